/**
 * Gives the plain values of stored records that have passed their checksum. Compressed ones, whose form
 * `native/core/src/lmdb/compression/` has, are expanded into memory that the next one reuses.
 */
import { decompressRecord, uncompressedLength } from "../../platform/native/index.js";
import { checksumBytes } from "./checks.js";

/** A compressed record begins with this; a plain one with the tag of its key. */
const magic = [0x28, 0xb5, 0x2f, 0xfd] as const;

function isCompressed(stored: Uint8Array): boolean {
  return stored[0] === magic[0] && stored[1] === magic[1] && stored[2] === magic[2] && stored[3] === magic[3];
}

/** The length of the plain value of `stored[0, length)`; −1: it cannot be one. */
export function plainBytesOf(stored: Uint8Array, length: number): number {
  return isCompressed(stored) ? uncompressedLength(stored) : length - checksumBytes;
}

export class RecordUnpacker {
  #buffer = new Uint8Array(0);
  /** The value opened last is `bytes[0, end)`. */
  bytes: Uint8Array = this.#buffer;
  end = 0;

  /** Opens what is stored in `stored[0, length)`; false: it is damaged. */
  unpack(key: Uint8Array, stored: Uint8Array, length: number): boolean {
    this.bytes = stored;
    this.end = plainBytesOf(stored, length);
    if (this.end < 0) return false;
    if (!isCompressed(stored)) return true;
    if (this.end > this.#buffer.length) this.#buffer = new Uint8Array(2 * this.end);
    this.bytes = this.#buffer;
    return decompressRecord(key, stored, length, this.#buffer);
  }
}
