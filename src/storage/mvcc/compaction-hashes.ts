/**
 * Keeps the hashes computed by the ten compactions with the highest revisions. HashKV looks here first, so it can
 * return a hash even for a revision that has since been compacted.
 */
import type { KeyValueHash } from "./contract.js";

const hashesMax = 10;

export class CompactionHashes {
  #hashes: KeyValueHash[] = [];

  /** Stores a hash. It must come from a compaction that visited every record since the previous finished compaction. */
  store(hash: KeyValueHash): void {
    this.#hashes = [...this.#hashes, hash].toSorted((a, b) => a.revision - b.revision).slice(-hashesMax);
  }

  find(revision: number): KeyValueHash | undefined {
    return this.#hashes.find((hash) => hash.revision === revision);
  }

  /** Returns all hashes in revision order. */
  all(): readonly KeyValueHash[] {
    return this.#hashes;
  }
}
