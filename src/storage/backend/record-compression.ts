/**
 * Compresses records with a shared dictionary before they are written to LMDB. Compression runs on libuv's thread pool.
 *
 * A separate thread trains dictionaries on samples of the written records. The transaction that stores a dictionary is
 * the first to use it, so a record is never stored without its dictionary. Records are stored uncompressed until the
 * first dictionary exists.
 *
 * Thread: the one that writes the environment.
 */
import { assert } from "../../platform/base/index.js";
import { newRecordPacker } from "../../platform/native/index.js";
import { checksKey, compressedLayout } from "./checks.js";
import { dictionaryKey, type Dictionary } from "./dictionaries.js";
import type { LmdbStores } from "./lmdb-stores.js";
import type { SegmentQueue } from "./segment-queue.js";
import type { WriteSegment } from "./write-segment.js";

export class RecordCompression {
  readonly #packer = newRecordPacker();
  #stores: LmdbStores;
  /** Number of the newest dictionary, whether stored or still queued. */
  #number = 0;
  /** A dictionary to store with the next segment. */
  #next: Uint8Array | null;
  #held = false;

  /** `first` is a dictionary from another environment with which to seed a new one. */
  constructor(stores: LmdbStores, first: Uint8Array | null = null) {
    this.#stores = stores;
    this.#next = first;
    this.switchTo(stores);
  }

  /** Switches to another environment and its dictionaries. No transaction may be in flight. */
  switchTo(stores: LmdbStores): void {
    this.#stores = stores;
    this.#use(stores.dictionary);
  }

  #use(dictionary: Dictionary | null): void {
    this.#number = Math.max(this.#number, dictionary?.number ?? 0);
    const isValid = this.#packer.setDictionary(dictionary?.bytes ?? new Uint8Array(0), dictionary?.number ?? 0);
    assert(isValid, "backend: invalid compression dictionary");
  }

  /** Defers storing new dictionaries until `release` is called. */
  hold(): void {
    this.#held = true;
  }

  release(): void {
    this.#held = false;
  }

  /** Adds a newly trained dictionary to the segment, if one is ready. */
  addDictionary(segment: WriteSegment): void {
    if (this.#held) return;
    const bytes = this.#next ?? this.#packer.takeTrainedDictionary();
    this.#next = null;
    if (bytes === null) return;
    const { checksDbi } = this.#stores;
    segment.dictionary = { number: ++this.#number, bytes };
    segment.addPut(checksDbi, dictionaryKey(this.#number), bytes);
    segment.addPut(checksDbi, checksKey.layout, compressedLayout);
  }

  /**
   * Compresses the records of the first `count` segments, which form one transaction. Resolves when LMDB may write
   * them.
   */
  pack(queue: SegmentQueue, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const { dictionary } = queue.at(i);
      if (dictionary !== null) this.#use(dictionary);
    }
    return this.#packer.pack(queue.at(0).address, this.#stores.dbiOf("key"));
  }
}
