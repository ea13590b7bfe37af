/**
 * Extracts the plain values of stored records whose checksums have been verified. Compressed records, whose format is
 * defined in `native/core/src/lmdb/compression/`, are decompressed into a reused buffer.
 */
import { decompressRecord, uncompressedLength } from "../../platform/native/index.js";
import { checksumBytes } from "./checks.js";

/** A compressed record starts with this magic number. A plain one starts with the protobuf tag of its key. */
const magic = [0x28, 0xb5, 0x2f, 0xfd] as const;

function isCompressed(stored: Uint8Array): boolean {
  return stored[0] === magic[0] && stored[1] === magic[1] && stored[2] === magic[2] && stored[3] === magic[3];
}

/** Returns the uncompressed length of the value in `stored[0, length)`, or a negative number if it is malformed. */
export function plainBytesOf(stored: Uint8Array, length: number): number {
  return isCompressed(stored) ? uncompressedLength(stored) : length - checksumBytes;
}

export class RecordUnpacker {
  #buffer = new Uint8Array(0);
  /** The last unpacked value is `bytes[0, end)`. */
  bytes: Uint8Array = this.#buffer;
  end = 0;

  /** Unpacks the value in `stored[0, length)`. Returns false if it is corrupt. */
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
