/** Reads the entries of a corrupt LMDB file, which LMDB must not open. The file is not changed. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { openBucketSalvage, registerDictionary, type SalvagedEntry } from "../../platform/native/index.js";
import type { RecordsDigest } from "./backend.js";
import type { Bucket } from "./bucket.js";
import { addToDigest, checksDatabase, checksKey, checksumOf, Digests, StoreCorruptError } from "./checks.js";
import { isDictionaryKey } from "./dictionaries.js";
import { entryFromStored } from "./long-keys.js";

const entriesPerTurn = 256;

/** How the intact entries of a bucket compare with those that were written. */
export interface BucketCensus {
  readonly found: RecordsDigest;
  /** Undefined if the digests are corrupt themselves. */
  readonly written: RecordsDigest | undefined;
}

/** Its methods throw `StoreCorruptError` if a bucket cannot be found at all. */
export class CorruptFile {
  readonly #path: string;
  readonly #digests: Digests | undefined;

  constructor(path: string) {
    this.#path = path;
    for (const { key, value, isIntact } of this.#entries(checksDatabase)) {
      if (isIntact && isDictionaryKey(key)) registerDictionary(value);
      if (isIntact && Buffer.compare(key, checksKey.digests) === 0) this.#digests = Digests.decode(value);
    }
  }

  /** Visits the entries of a bucket. An entry that is out of order comes from a wrong page, and counts as corrupt. */
  async read(bucket: Bucket, visit: (entry: SalvagedEntry) => void | Promise<void>): Promise<BucketCensus> {
    const found = { count: 0, sum: 0 };
    let lastKey: Uint8Array = new Uint8Array(0);
    for (const entry of this.#entries(bucket)) {
      const isIntact = entry.isIntact && Buffer.compare(entry.key, lastKey) > 0;
      if (isIntact) {
        lastKey = entry.key;
        addToDigest(found, bucket, entry.key, checksumOf(entry.key, entry.value));
      }
      // Node.js frees the native memory of the entries only between turns of the event loop.
      if (found.count % entriesPerTurn === 0) await nextTurn();
      await visit({ ...(isIntact ? entryFromStored(bucket, entry) : entry), isIntact });
    }
    return { found, written: this.#digests?.of(bucket) };
  }

  *#entries(bucket: string): Generator<SalvagedEntry> {
    let salvage;
    try {
      salvage = openBucketSalvage(this.#path, bucket);
    } catch (error) {
      throw new StoreCorruptError(`${this.#path} cannot be salvaged: ${(error as Error).message}`);
    }
    for (let leaf = salvage.nextLeaf(); leaf !== null; leaf = salvage.nextLeaf()) yield* leaf;
  }
}
