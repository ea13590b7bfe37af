/**
 * Compresses records on their way to LMDB, on a thread of libuv's pool, with a dictionary of what they have in common.
 *
 * Dictionaries are made, on yet another thread, of samples of the records that come by. The transaction that stores one
 * is the first to use it: no record is ever without its dictionary. Until there is one, records are stored plain.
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
  /** That of the last dictionary, stored or on its way. */
  #number = 0;
  /** To be stored with the next segment. */
  #next: Uint8Array | null;
  #held = false;

  /** `first`: a dictionary of another environment for a new one. */
  constructor(stores: LmdbStores, first: Uint8Array | null = null) {
    this.#stores = stores;
    this.#next = first;
    this.switchTo(stores);
  }

  /** Goes on in another environment, which has dictionaries of its own. No transaction is under way. */
  switchTo(stores: LmdbStores): void {
    this.#stores = stores;
    this.#use(stores.dictionary);
  }

  #use(dictionary: Dictionary | null): void {
    this.#number = Math.max(this.#number, dictionary?.number ?? 0);
    const isValid = this.#packer.setDictionary(dictionary?.bytes ?? new Uint8Array(0), dictionary?.number ?? 0);
    assert(isValid, "backend: invalid compression dictionary");
  }

  /** Stores no new dictionary until `release`. */
  hold(): void {
    this.#held = true;
  }

  release(): void {
    this.#held = false;
  }

  /** Has a new dictionary stored with this segment, if there is one. */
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

  /** Compresses the records of the first `count` segments, which are one transaction. They may then be given to LMDB. */
  pack(queue: SegmentQueue, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const { dictionary } = queue.at(i);
      if (dictionary !== null) this.#use(dictionary);
    }
    return this.#packer.pack(queue.at(0).address, this.#stores.dbiOf("key"));
  }
}
