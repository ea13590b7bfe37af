/** Finds the newest records of a short range, and their size, from the key index alone. */
import type { RangeQuery } from "./contract.js";
import { KeyIndexCursor, type KeyIndex } from "./key-index.js";

/** Maximum number of keys that are visited, including deleted ones. */
const visitedMax = 100;

export class ShortScan {
  /** The revisions of the `count` records that were found, in key order. */
  readonly mains = new Float64Array(visitedMax);
  readonly subs = new Uint32Array(visitedMax);
  count = 0;
  /** Total size of their keys and values. */
  bytes = 0;
  readonly #index: KeyIndex;
  readonly #cursor: KeyIndexCursor;

  /** Use `MvccStore.newShortScan` to create a scan. */
  constructor(index: KeyIndex) {
    this.#index = index;
    this.#cursor = new KeyIndexCursor(index);
  }

  /** Returns false if the range is too long, or exceeds its limit. The changes of an open transaction are visible. */
  find(range: Pick<RangeQuery, "bytes" | "keyStart" | "keyEnd" | "endStart" | "endEnd" | "limit">): boolean {
    const { bytes, keyStart, keyEnd, endStart, endEnd, limit } = range;
    const { records } = this.#index;
    this.#cursor.seek(bytes, keyStart, keyEnd, bytes, endStart, endEnd, Infinity);
    this.count = this.bytes = 0;
    for (let visited = 0; visited < visitedMax; visited++) {
      const record = this.#cursor.nextRecord();
      if (record === 0) return true;
      if (!records.read(record, Infinity)) continue;
      if (limit > 0 && this.count === limit) return false;
      this.mains[this.count] = records.modMain;
      this.subs[this.count++] = records.modSub;
      this.bytes += records.keyLength(record) + records.valueBytes(record);
    }
    return false;
  }
}
