/** A read-only view of a database's history for offline tools: its revisions, key count and HashKV. */
import { RevisionStatus, type HashResult, type HistoryOptions, type Revisions } from "./contract.js";
import { hashKv } from "./hash-kv.js";
import { KeyIndex } from "./key-index.js";
import { readRevisions, restoreIndex } from "./restore.js";

export class History implements Revisions {
  readonly #options: HistoryOptions;
  readonly #index = new KeyIndex();
  #currentRevision = 1;
  #compactRevision = -1;
  readonly epoch = 0;

  private constructor(options: HistoryOptions) {
    this.#options = options;
  }

  /** Builds the key index by reading all records once. */
  static async open(options: HistoryOptions): Promise<History> {
    const history = new History(options);
    const lastMain = await restoreIndex(history.#index, options);
    const { currentRevision, compactRevision } = readRevisions(options.backend, lastMain);
    history.#currentRevision = currentRevision;
    history.#compactRevision = compactRevision;
    return history;
  }

  get currentRevision(): number {
    return this.#currentRevision;
  }
  get visibleRevision(): number {
    return this.#currentRevision;
  }
  /** The compaction revision, or −1 if the store was never compacted. */
  get compactRevision(): number {
    return this.#compactRevision;
  }
  /** Number of keys that exist at the current revision. */
  get liveKeys(): number {
    return this.#index.liveKeys;
  }

  checkRevision(revision: number): RevisionStatus {
    if (revision > this.#currentRevision) return RevisionStatus.Future;
    return revision > 0 && revision < this.#compactRevision ? RevisionStatus.Compacted : RevisionStatus.Ok;
  }

  /** Computes HashKV, like `MvccStore.hashKv`. */
  hashKv(revision: number): Promise<HashResult> {
    return hashKv(this, this.#index, this.#options, revision);
  }
}
