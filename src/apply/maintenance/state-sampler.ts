/**
 * Takes samples of the replicated state, which members compare to detect divergence. A sample reads only running
 * totals, so its cost does not depend on the size of the store.
 *
 * Members must sample the same Raft indexes without coordinating. Each keeps one sample per power of two: the newest
 * whose index is an odd multiple of it. Two members that are n entries apart then share a sample that is at most about
 * 2n entries older than the slower one's state.
 *
 * Thread: apply.
 */
import type { AuthStore } from "../../state/auth/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import { checksumsModulus, type Backend, type RecordVisitor } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { StateSample } from "../messages/control.js";
import type { Compactor } from "./compactor.js";

/** The distance between samples doubles after this many, so that their number grows only with the logarithm of the load. */
const samplesPerStride = 4;
const scanSlice = { records: 250, bytes: 256 << 10 } as const;

interface StateSamplerOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly leases: Pick<LeaseTable, "count" | "attachedKeys">;
  readonly auth: Pick<AuthStore, "isEnabled" | "counts">;
  readonly compactor: Pick<Compactor, "isRunning">;
  readonly isBusy: () => boolean;
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

/**
 * Sums the checksums of the tombstones at the compaction revision. Some etcd releases drop these and others keep them,
 * so members that were adopted from etcd may differ in them. HashKV leaves them out too.
 */
class TombstoneSum implements RecordVisitor {
  readonly revision: number;
  sum = 0;
  hasEnough: boolean;

  constructor(revision: number) {
    this.revision = revision;
    this.hasEnough = revision <= 0;
  }

  visit(
    main: number,
    _sub: number,
    tombstone: boolean,
    _bytes: Uint8Array,
    _start: number,
    _end: number,
    checksum = 0,
  ): void {
    if (main > this.revision) this.hasEnough = true;
    else if (tombstone) this.sum = (this.sum + checksum) % checksumsModulus;
  }
}

export class StateSampler {
  readonly #options: StateSamplerOptions;
  /** Samples by the largest power of two that divides their index. */
  readonly #samples = new Map<number, StateSample>();
  #stride = 1;
  #takenCount = 0;
  #epoch = 0;
  #tombstones: TombstoneSum | null = null;

  constructor(options: StateSamplerOptions) {
    this.#options = options;
  }

  /** Called after each entry. */
  applied(index: number): void {
    if (index % this.#stride !== 0) return;
    this.#take();
    if (++this.#takenCount % samplesPerStride === 0) this.#stride *= 2;
  }

  /** Returns the samples in index order. They include the current state, unless an entry is partly applied. */
  collect(): StateSample[] {
    this.#stride = 1;
    if (!this.#options.isBusy()) this.#take();
    return [...this.#samples.values()].toSorted((a, b) => a.index - b.index);
  }

  /** Abandons any scan, so that the backend can be closed. */
  stop(): void {
    this.#tombstones = null;
  }

  #take(): void {
    const { store, backend, leases, auth } = this.#options;
    const index = backend.consistentIndex;
    if (index === 0 || backend.checksumTotals === undefined) return;
    if (store.epoch !== this.#epoch) {
      // The records of a snapshot were not written here, so earlier totals are no longer comparable with later ones.
      this.#epoch = store.epoch;
      this.#samples.clear();
      this.#tombstones = null;
    }
    const { stored, written } = backend.checksumTotals();
    const excluded = this.#excludedChecksums();
    // The bytes of leases and users are left out: a lease's TTL depends on the member's election timeout, and etcd 3.4
    // salted passwords separately on each member. So is the auth revision, which old etcd releases raised again when
    // they replayed entries after a restart.
    const state = {
      revision: store.currentRevision,
      "compact-revision": Math.max(0, store.compactRevision),
      keys: store.liveKeys,
      bytes: store.liveBytes,
      leases: leases.count,
      "leased-keys": leases.attachedKeys,
      "auth-enabled": Number(auth.isEnabled),
      ...auth.counts,
      ...(excluded !== null && { checksum: (stored - excluded + checksumsModulus) % checksumsModulus }),
    };
    let power = 1;
    while (index % (2 * power) === 0) power *= 2;
    this.#samples.set(power, { index, state, written });
  }

  /** Returns the checksum sum of the records that peers need not have, or null while that is unknown. */
  #excludedChecksums(): number | null {
    const { store, compactor, fatal } = this.#options;
    // Each member deletes compacted records at its own pace.
    if (compactor.isRunning || store.pendingCompactions.length > 0) return null;
    if (this.#tombstones?.revision !== store.compactRevision) {
      this.#tombstones = new TombstoneSum(store.compactRevision);
      this.#scan(this.#tombstones).catch(fatal);
    }
    return this.#tombstones.hasEnough ? this.#tombstones.sum : null;
  }

  async #scan(tombstones: TombstoneSum): Promise<void> {
    const position = { main: tombstones.revision, sub: 0 };
    while (this.#tombstones === tombstones && !tombstones.hasEnough) {
      if (!this.#options.backend.scanRecords(position, scanSlice, tombstones)) tombstones.hasEnough = true;
      await this.#options.yield();
    }
  }
}
