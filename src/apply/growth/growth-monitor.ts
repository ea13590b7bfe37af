/**
 * Determines what has filled the database, for the main thread's `Containment`. The result follows from the stored
 * records alone, so a member that has restarted or received a snapshot agrees with one that has seen every write.
 * See docs/internals/storage-internals.md.
 *
 * Thread: apply. It only reads, so it cannot make members differ.
 */
import type { Backend, BackendSizes } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { Growth, ResponsiblePrefix } from "../messages/control.js";
import { bytesOfLatin1 } from "./prefixes.js";
import { RecordSamples, type Sample } from "./record-samples.js";
import { responsiblePrefix } from "./responsible-prefix.js";

/** Share of the quota that must be in use before any record is read, and a prefix is named. */
export const warningShare = 0.8;
/** The newest data, in which the responsible prefix is sought, as a share of the quota. */
const newestShare = 0.2;
const slice = { records: 1000, bytes: 4 << 20 } as const;

type Cause = Pick<Growth, "responsible" | "othersBytes">;
const unknownCause: Cause = { responsible: null, othersBytes: 0 };

interface GrowthMonitorOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly compactor: { readonly isRunning: boolean };
  readonly quotaBytes: number;
  readonly yield: () => Promise<void>;
}

export class GrowthMonitor {
  readonly #options: GrowthMonitorOptions;
  #sampled: RecordSamples;
  #sampledGeneration = "";
  #isStopped = false;

  constructor(options: GrowthMonitorOptions) {
    this.#options = options;
    this.#sampled = new RecordSamples(options.backend, options.quotaBytes);
  }

  /** Only one call may be pending. Rejects if a record is corrupt. */
  async growth(): Promise<Growth> {
    const { store, backend, compactor, quotaBytes } = this.#options;
    const [sizes, generation] = [backend.sizes(0), this.#generation];
    const isCompacting = compactor.isRunning || store.pendingCompactions.length > 0;
    // A warning can wait for the end of a compaction, but a restriction cannot, because the next one may follow at once.
    const isNeeded = sizes.inUse >= (isCompacting ? 1 : warningShare) * quotaBytes;
    if (isNeeded) await this.#sample(sizes.packed);
    return {
      ...(isNeeded ? this.#cause(sizes) : unknownCause),
      totalBytes: sizes.total,
      inUseBytes: sizes.inUse,
      isProvisional: isCompacting || generation !== this.#generation,
    };
  }

  /** Must be called before the backend is closed. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Changes with each snapshot, and when a compaction begins or ends. Otherwise records are only appended. */
  get #generation(): string {
    const { store, compactor } = this.#options;
    return [store.epoch, store.compactRevision, store.pendingCompactions.length, compactor.isRunning].join();
  }

  /** Extends the samples to the first `bytes` of the records. */
  async #sample(bytes: number): Promise<void> {
    const { backend, quotaBytes, yield: yieldNow } = this.#options;
    if (this.#sampledGeneration !== this.#generation) this.#sampled = new RecordSamples(backend, quotaBytes);
    this.#sampledGeneration = this.#generation;
    let hasFlushed = false;
    while (this.#sampled.bytes < bytes && !this.#isStopped) {
      const records = await backend.verifyRecords(this.#sampled.position, slice);
      if (this.#isStopped || (records.length === 0 && hasFlushed)) return;
      for (const record of records) this.#sampled.add(record);
      // The sizes can include a commit that the reader threads see only after its flush.
      hasFlushed = records.length === 0;
      await (hasFlushed ? backend.flush() : yieldNow());
    }
  }

  #cause({ inUse, packed }: BackendSizes): Cause {
    const { store, quotaBytes } = this.#options;
    const { samples, bytesPerSample } = this.#sampled;
    // The samples before `end` fill the quota. Later ones are in the reserve, and must not shift the blame.
    const end = Math.min(samples.length, Math.round((Math.min(1, quotaBytes / inUse) * packed) / bytesPerSample));
    const start = end - Math.ceil((newestShare * quotaBytes) / bytesPerSample);
    // Something other than keys takes the space, such as leases.
    if (start < 0) return unknownCause;
    const newestOf = (ordered: readonly Sample[]): ResponsiblePrefix | null =>
      responsiblePrefix(
        ordered.slice(start, end).map(({ key }) => key),
        (prefix) => store.usageOf(bytesOfLatin1(prefix)).keys,
      );
    // Once the previous values are compacted, an update only holds the space that its key has had since its creation.
    const addedAt = ({ revision, createRevision }: Sample): number =>
      revision > store.compactRevision ? revision : (createRevision ?? revision);
    const added = samples.toSorted((a, b) => addedAt(a) - addedAt(b));
    const responsible = newestOf(added);
    if (responsible === null || isInDoubt(responsible, newestOf(samples), samples)) return unknownCause;
    const isOthersPut = ({ key, createRevision }: Sample): boolean =>
      createRevision !== null && !key.startsWith(responsible.prefix);
    return { responsible, othersBytes: added.slice(end).filter(isOthersPut).length * bytesPerSample };
  }
}

/** Returns whether a separate, larger prefix was updated last. Its values may have grown, which no record shows any more. */
function isInDoubt(added: ResponsiblePrefix, updated: ResponsiblePrefix | null, samples: readonly Sample[]): boolean {
  const sizeOf = ({ prefix }: ResponsiblePrefix): number => samples.filter(({ key }) => key.startsWith(prefix)).length;
  return updated !== null && !added.prefix.startsWith(updated.prefix) && sizeOf(updated) > sizeOf(added);
}
