/** The keys of the puts and deletes that a transaction has yet to execute. All offsets refer to its request. */
import { compareBytes, isOpenEnd } from "../../platform/base/index.js";
import type { KeySpan } from "../../storage/mvcc/index.js";

/** Maximum number of writes with which a range is compared, so that a transaction does not take quadratic time. */
const comparedMax = 128;
const offsetsPerWrite = 4;

type Keys = Omit<KeySpan, "bytes">;

export class RemainingWrites {
  readonly #offsets: number[] = [];
  #start = 0;
  #end = 0;

  clear(): void {
    this.#start = this.#end = 0;
  }

  add(keyStart: number, keyEnd: number, endStart = 0, endEnd = 0): void {
    this.#offsets[this.#end++] = keyStart;
    this.#offsets[this.#end++] = keyEnd;
    this.#offsets[this.#end++] = endStart;
    this.#offsets[this.#end++] = endEnd;
  }

  dropFirst(): void {
    this.#start += offsetsPerWrite;
  }

  /** Returns false only if none of the writes can change a key of `range`. */
  mayChange(bytes: Uint8Array, range: Keys): boolean {
    if (this.#end - this.#start > comparedMax * offsetsPerWrite) return true;
    const offsets = this.#offsets;
    for (let at = this.#start; at < this.#end;) {
      const write = {
        keyStart: offsets[at++]!,
        keyEnd: offsets[at++]!,
        endStart: offsets[at++]!,
        endEnd: offsets[at++]!,
      };
      if (!precedes(bytes, write, range) && !precedes(bytes, range, write)) return true;
    }
    return false;
  }
}

/** Returns whether all keys of `a` sort before the first key of `b`. */
function precedes(bytes: Uint8Array, a: Keys, b: Keys): boolean {
  if (a.endStart === a.endEnd) return compareBytes(bytes, bytes, b.keyStart, b.keyEnd, a.keyStart, a.keyEnd) < 0;
  if (isOpenEnd(bytes, a.endStart, a.endEnd)) return false;
  return compareBytes(bytes, bytes, b.keyStart, b.keyEnd, a.endStart, a.endEnd) <= 0;
}
