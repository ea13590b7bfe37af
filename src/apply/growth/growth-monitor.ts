/**
 * Samples the puts that are applied, in proportion to their size, and forgets those that a compaction removes. The
 * samples thus show what has made the database grow, whether by new keys or by old revisions. The main thread's
 * `Containment` asks for the result.
 *
 * Thread: apply. It only observes, so it cannot make members differ.
 */
import { latin1Of, type Prng } from "../../platform/base/index.js";
import type { MvccStore, WriteListener } from "../../storage/mvcc/index.js";
import type { Growth, Restriction } from "../messages/control.js";
import { bytesOfLatin1 } from "./prefixes.js";
import { responsiblePrefix } from "./responsible-prefix.js";

/** The newest data, in which the responsible prefix is sought, as a share of the quota. */
const newestShare = 0.2;
/** Number of samples that represent a full database. No more are kept. */
const samplesMax = 2048;
/** Fewer samples than these could be a coincidence. */
const samplesMin = 16;
/** Number of current keys that are looked up if there are too few samples. */
const probes = 128;
const keyBytesMax = 512;
/** Approximate size of a record without its key and value. */
const recordBytes = 48;

/** A record that stands for a fixed number of stored bytes. A large record appears several times. */
interface Sample {
  readonly key: string;
  readonly revision: number;
}

interface GrowthMonitorOptions {
  readonly store: MvccStore;
  readonly quotaBytes: number;
  readonly prng: Prng;
  readonly schedule: (run: () => void) => void;
}

export class GrowthMonitor implements WriteListener {
  readonly #options: GrowthMonitorOptions;
  readonly #bytesPerSample: number;
  /** Oldest first. */
  #samples: Sample[] = [];
  #bytesUntilSample = 0;
  #compactRevision = -1;
  #epoch: number;
  #isScheduled = false;

  constructor(options: GrowthMonitorOptions) {
    this.#options = options;
    this.#bytesPerSample = Math.ceil(options.quotaBytes / samplesMax);
    this.#epoch = options.store.epoch;
  }

  keyWritten(bytes: Uint8Array, keyStart: number, keyEnd: number, valueBytes: number, revision: number): void {
    if (valueBytes === -1) return;
    this.#bytesUntilSample -= recordBytes + keyEnd - keyStart + valueBytes;
    if (this.#bytesUntilSample <= 0)
      this.#sample(latin1Of(bytes.subarray(keyStart, Math.min(keyEnd, keyStart + keyBytesMax))), revision);
  }

  growth(restriction: Restriction | null): Growth {
    const { store } = this.#options;
    this.#forget();
    const isOther = ({ key, revision }: Sample): boolean =>
      restriction !== null && revision > restriction.revision && !key.startsWith(restriction.prefix);
    const countKeys = (prefix: string): number => store.usageOf(bytesOfLatin1(prefix)).keys;
    const keys = this.#newest().map(({ key }) => key);
    return {
      revision: store.currentRevision,
      responsible: responsiblePrefix(keys, countKeys),
      othersBytes: this.#samples.filter(isOther).length * this.#bytesPerSample,
    };
  }

  #newest(): readonly Sample[] {
    const { store, quotaBytes } = this.#options;
    if (this.#samples.length >= samplesMin) return this.#samples.slice(-Math.ceil(newestShare * samplesMax));
    // The member has just started or installed a snapshot, and knows only the current keys. If they are too small to
    // have caused the growth, it was old revisions.
    const share = (newestShare * quotaBytes) / store.liveBytes;
    if (share > 1) return [];
    const current = Array.from({ length: probes }, (_, i): Sample => {
      const key = store.keyAtLiveByte((i * store.liveBytes) / probes);
      store.findKey(key, 0, key.length, 0);
      return { key: latin1Of(key.subarray(0, keyBytesMax)), revision: store.foundModRevision };
    });
    return current.sort((a, b) => a.revision - b.revision).slice(-Math.max(samplesMin, Math.ceil(share * probes)));
  }

  #sample(key: string, revision: number): void {
    const { prng, schedule } = this.#options;
    while (this.#bytesUntilSample <= 0) {
      if (this.#samples.push({ key, revision }) > samplesMax) this.#samples.shift();
      // A fixed distance could always hit the same one of several clients that take turns.
      this.#bytesUntilSample += this.#bytesPerSample * (0.5 + prng.uint32() / 2 ** 32);
    }
    if (!this.#isScheduled) schedule(this.#forget);
    this.#isScheduled = true;
  }

  /** Drops the samples that a compaction has removed, and all of them after a snapshot has skipped newer writes. */
  readonly #forget = (): void => {
    const { store } = this.#options;
    const { compactRevision, epoch } = store;
    this.#isScheduled = false;
    if (epoch !== this.#epoch) this.#samples = [];
    this.#epoch = epoch;
    if (compactRevision === this.#compactRevision || store.pendingCompactions.length > 0) return;
    this.#compactRevision = compactRevision;
    this.#samples = this.#samples.filter(
      ({ key, revision }) =>
        revision > compactRevision ||
        (store.findKey(bytesOfLatin1(key), 0, key.length, compactRevision) && store.foundModRevision === revision),
    );
  };
}
