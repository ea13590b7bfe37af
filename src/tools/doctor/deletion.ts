/**
 * Finds a large deletion that is still in the history, by comparing key counts at old revisions with the current ones.
 *
 * A count reads only the key index, whereas a watch from an old revision makes etcd load every value since then. Counts
 * also ignore routine churn, in which new keys replace the deleted ones. The price is that keys are missed if they were
 * both created and deleted between two samples.
 */
import type { EtcdClient } from "../../client/index.js";
import { childPrefixLength, prefixEnd } from "../../platform/base/index.js";
import { ErrCompacted } from "../../proto/errors/index.js";
import { kvRpc, type RangeRequestInit, type RangeResponse } from "../../proto/index.js";
import { findDeletedNamespaces } from "./namespaces.js";
import type { Deletion, KeyLoss } from "./state.js";

/** A deletion is large if this many keys are gone, and they were this share of one prefix or of all keys. */
const lostKeysMin = 100;
const lostShareMin = { prefix: 0.5, all: 0.1 };
/** Maximum age of a sample, in revisions. */
const ageMax = 1_000_000;
/** A count visits every key, so a database gets as many samples as it fits into `bytes`. */
const sampleBudget = { min: 8, max: 64, bytes: 1e9 };
/** Number of falls in the key count that are examined, the largest first. */
const fallsMax = 2;
/** Limits of the search by prefix: the pages for each revision, and the keys that the member visits for all of them. */
const searchBudget = { pages: 32, keys: 10e6 };

/** The prefixes of `etcdctl check` and etcd-bench, which delete their own keys when they end. */
const loadTestPrefixes = ["/etcdctl-check-perf/", "/etcdctl-check-datascale/", "etcd-ts-bench/"].map((text) =>
  Buffer.from(text),
);

const separator = Buffer.from("/");
/** As a key, the first of all. As a range end, the end of the key space. */
const zero = Buffer.of(0);

interface SearchOptions {
  readonly revision: number;
  /** The revision of the last compaction, or 0 if there was none or it is unknown. */
  readonly compactRevision: number;
  readonly dbBytes: number;
  readonly timeoutMs: number;
}

interface Sample {
  readonly revision: number;
  readonly keys: number;
}

type Count = Omit<KeyLoss, "prefix">;

const lostOf = ({ before, after }: Count): number => before - after;
const without = (all: Count, part: Count): Count => ({
  before: all.before - part.before,
  after: all.after - part.after,
});
const isLarge = (count: Count, shareMin: number): boolean =>
  lostOf(count) >= Math.max(lostKeysMin, shareMin * count.before);

/** Returns the revisions to sample, oldest first. Their distance grows with their age. */
function sampledRevisions({ revision, compactRevision, dbBytes }: SearchOptions): number[] {
  const span = Math.min(ageMax, revision - Math.max(1, compactRevision));
  const count = Math.max(sampleBudget.min, Math.min(sampleBudget.max, Math.floor(sampleBudget.bytes / dbBytes)));
  const revisions: number[] = [];
  for (let age = 1, left = count - 1; age <= span; left--) {
    revisions.unshift(revision - age);
    if (left === 0) break;
    age = Math.max(age + 1, Math.round(age * (span / age) ** (1 / left)));
  }
  return revisions;
}

/**
 * Returns the samples to compare with the present: those before the largest falls, and the oldest one, in case growth
 * elsewhere has hidden a fall. Returns none if the count never fell by much.
 */
function candidatesOf(samples: readonly Sample[]): Sample[] {
  const falls: { peak: Sample; keys: number }[] = [];
  let peak = samples[0]!;
  for (const [i, sample] of samples.entries()) {
    const next = samples[i + 1];
    if (next !== undefined && next.keys < sample.keys) continue;
    if (peak.keys - sample.keys >= lostKeysMin / 2) falls.push({ peak, keys: peak.keys - sample.keys });
    peak = next ?? peak;
  }
  const largest = falls.sort((a, b) => b.keys - a.keys).slice(0, fallsMax);
  return largest.length === 0 ? [] : [...new Set([...largest.map((fall) => fall.peak), samples[0]!])];
}

/** Returns the first two segments of a key, such as /registry/pods/, or as many as end with a separator. */
function prefixOf(key: Uint8Array): Buffer {
  const first = Math.max(0, childPrefixLength(key, 0, separator));
  return Buffer.from(key.subarray(0, Math.max(first, childPrefixLength(key, first, separator))));
}

/** A compaction may overtake the search. The deleted keys are then gone, and there is nothing to report. */
function nullIfCompacted(error: unknown): null {
  if (error instanceof ErrCompacted) return null;
  throw error;
}

export class DeletionSearch {
  readonly #client: Pick<EtcdClient, "invoke">;
  readonly #options: SearchOptions;
  readonly #startMs = performance.now();
  #visitedKeys = 0;

  constructor(client: Pick<EtcdClient, "invoke">, options: SearchOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Returns null if neither a large deletion nor that of a Kubernetes namespace is found. Throws EtcdError. */
  async run(): Promise<Deletion | null> {
    const { revision } = this.#options;
    const range = (request: RangeRequestInit): Promise<RangeResponse | null> =>
      this.#range(request).catch(nullIfCompacted);
    const namespaces = await findDeletedNamespaces(range, revision, sampledRevisions(this.#options));
    const large = await this.#largeDeletion();
    return large === null && namespaces.length === 0 ? null : { revision, losses: [], ...large, namespaces };
  }

  async #largeDeletion(): Promise<Omit<Deletion, "namespaces"> | null> {
    const sample = async (revision: number): Promise<Sample> => ({
      revision,
      keys: await this.#count(zero, zero, revision),
    });
    const now = await sample(this.#options.revision).catch(nullIfCompacted);
    if (now === null) return null;
    const old = await Promise.all(sampledRevisions(this.#options).map((each) => sample(each).catch(nullIfCompacted)));
    this.#visitedKeys = 0;
    for (const { revision, keys } of candidatesOf([...old.filter((each) => each !== null), now])) {
      const losses = await this.#lossesSince(revision, { before: keys, after: now.keys }).catch(nullIfCompacted);
      if (losses !== null && losses.length > 0) return { revision, losses };
    }
    return null;
  }

  get #isExhausted(): boolean {
    const elapsedMs = performance.now() - this.#startMs;
    return this.#visitedKeys >= searchBudget.keys || elapsedMs >= this.#options.timeoutMs / 2;
  }

  /**
   * Walks through the keys of `revision`. A page has `lostKeysMin` keys, so every prefix that is large enough holds the
   * last key of one. If that key had a lease, its neighbors count as keys that expire, and are taken out of `all`.
   */
  async #lossesSince(revision: number, all: Count): Promise<KeyLoss[]> {
    const losses: KeyLoss[] = [];
    for (const prefix of loadTestPrefixes) all = without(all, await this.#compare(prefix, prefixEnd(prefix), revision));
    let start: Buffer | null = zero;
    for (let pages = 0; start !== null && pages < searchBudget.pages && !this.#isExhausted; pages++) {
      const page = await this.#range({ key: start, rangeEnd: zero, revision, limit: lostKeysMin, keysOnly: true });
      const key = page.kvs[lostKeysMin - 1]?.key;
      if (key === undefined) {
        start = null;
        break;
      }
      const loadTest = loadTestPrefixes.find((each) => each.equals(key.subarray(0, each.length)));
      if (loadTest !== undefined) {
        start = prefixEnd(loadTest);
        continue;
      }
      const prefix = prefixOf(key);
      const end = prefixEnd(prefix);
      // A keys-only response may lack the lease.
      const [record] = (await this.#range({ key, revision })).kvs;
      if (record?.lease === 0n) {
        const count = await this.#compare(prefix.compare(start) > 0 ? prefix : start, end, revision);
        if (isLarge(count, lostShareMin.prefix)) losses.push({ prefix, ...count });
      } else {
        all = without(all, await this.#compare(start, end, revision));
      }
      start = end.equals(zero) ? null : end;
    }
    const unexplained = losses.reduce((rest, loss) => rest - lostOf(loss), lostOf(all));
    // The keys that the walk did not reach may have had leases, so more of them must be gone.
    if (unexplained >= lostKeysMin && isLarge(all, start === null ? lostShareMin.all : lostShareMin.prefix))
      losses.push({ prefix: new Uint8Array(0), ...all });
    return losses.sort((a, b) => lostOf(b) - lostOf(a));
  }

  async #compare(key: Uint8Array, rangeEnd: Uint8Array, revision: number): Promise<Count> {
    const [before, after] = await Promise.all([
      this.#count(key, rangeEnd, revision),
      this.#count(key, rangeEnd, this.#options.revision),
    ]);
    return { before, after };
  }

  async #count(key: Uint8Array, rangeEnd: Uint8Array, revision: number): Promise<number> {
    return (await this.#range({ key, rangeEnd, revision, countOnly: true })).count;
  }

  async #range(request: RangeRequestInit): Promise<RangeResponse> {
    const options = { deadline: this.#startMs + this.#options.timeoutMs, isRepeatable: false };
    const response = await this.#client.invoke(kvRpc.Range, { ...request, serializable: true }, options);
    this.#visitedKeys += response.count;
    return response;
  }
}
