/**
 * Samples the records that are written, in proportion to their size, and forgets those that a compaction removes. The
 * samples thus show what has recently made the database grow, whether by new keys or by old revisions. Near the quota,
 * it reports the responsible prefix to the main thread, whose `Containment` rejects further puts.
 *
 * Thread: apply. It only observes, so it cannot make members differ.
 */
import { latin1Of, type Prng } from "../../platform/base/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore, WriteListener } from "../../storage/mvcc/index.js";
import type { FromApply } from "../messages/control.js";
import { bytesOfLatin1 } from "./prefixes.js";
import { responsiblePrefix, type Sample } from "./responsible-prefix.js";

/** No prefix is restricted while more than this share of the quota is free. */
const reserveShare = 0.2;
/** Number of samples that represent a full database. No more are kept. */
const samplesMax = 2048;
const keyBytesMax = 512;
/** Approximate size of a record without its key and value. */
const recordBytes = 48;

interface GrowthMonitorOptions {
  readonly store: Pick<MvccStore, "compactRevision" | "findKey" | "foundModRevision" | "usageOf">;
  readonly backend: Pick<Backend, "consistentIndex" | "flushedIndex" | "sizes">;
  readonly quotaBytes: number;
  readonly prng: Prng;
  readonly schedule: (run: () => void) => void;
  readonly post: (event: FromApply) => void;
}

export class GrowthMonitor implements WriteListener {
  readonly #options: GrowthMonitorOptions;
  readonly #bytesPerSample: number;
  /** Oldest first. `index` is that of the record's Raft entry. */
  #samples: (Sample & { readonly index: number })[] = [];
  #bytesUntilSample = 0;
  #compactRevision = -1;
  /** Growth up to this revision has been attributed to a prefix, and does not count against another. */
  #reportedRevision = 0;
  #isCheckScheduled = false;

  constructor(options: GrowthMonitorOptions) {
    this.#options = options;
    this.#bytesPerSample = Math.ceil(options.quotaBytes / samplesMax);
  }

  keyWritten(bytes: Uint8Array, keyStart: number, keyEnd: number, valueBytes: number, revision: number): void {
    if (valueBytes === -1) return;
    this.#bytesUntilSample -= recordBytes + keyEnd - keyStart + valueBytes;
    if (this.#bytesUntilSample <= 0)
      this.#sample(latin1Of(bytes.subarray(keyStart, Math.min(keyEnd, keyStart + keyBytesMax))), revision);
  }

  #sample(key: string, revision: number): void {
    const { backend, prng, schedule } = this.#options;
    while (this.#bytesUntilSample <= 0) {
      if (this.#samples.push({ key, revision, index: backend.consistentIndex + 1 }) > samplesMax) this.#samples.shift();
      // A fixed distance could always hit the same one of several clients that take turns.
      this.#bytesUntilSample += this.#bytesPerSample * (0.5 + prng.uint32() / 2 ** 32);
    }
    if (!this.#isCheckScheduled) schedule(this.#check);
    this.#isCheckScheduled = true;
  }

  readonly #check = (): void => {
    const { store, backend, quotaBytes, post } = this.#options;
    this.#isCheckScheduled = false;
    this.#forgetCompacted();
    const unflushed =
      this.#samples.length - 1 - this.#samples.findLastIndex(({ index }) => index <= backend.flushedIndex);
    const freeBytes = Math.max(0, quotaBytes - backend.sizes(0).inUse - unflushed * this.#bytesPerSample);
    if (freeBytes > reserveShare * quotaBytes) return;
    const countKeys = (prefix: string): number => store.usageOf(bytesOfLatin1(prefix)).keys;
    const samples = this.#samples.filter(({ revision }) => revision > this.#reportedRevision);
    const prefix = responsiblePrefix(samples, freeBytes / this.#bytesPerSample, countKeys);
    if (prefix === null) return;
    this.#reportedRevision = samples.at(-1)!.revision;
    post({ type: "runaway", prefix, freeBytes });
  };

  #forgetCompacted(): void {
    const { store } = this.#options;
    const { compactRevision } = store;
    if (compactRevision === this.#compactRevision) return;
    this.#compactRevision = compactRevision;
    this.#samples = this.#samples.filter(
      ({ key, revision }) =>
        revision > compactRevision ||
        (store.findKey(bytesOfLatin1(key), 0, key.length, compactRevision) && store.foundModRevision === revision),
    );
  }
}
