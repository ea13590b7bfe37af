/**
 * Converts user and role names between their bytes and strings, without loss. etcd 3.7 rejects a request with a name
 * that is not valid UTF-8, but 3.6 and older store it, so it can arrive in an entry, a snapshot or an adopted directory.
 */
import { isUtf8 } from "node:buffer";
import { WireReader } from "../../proto/index.js";

/** Precedes the Latin-1 form of a name that is not valid UTF-8. No valid name contains a lone surrogate. */
const invalidMark = "\ud800";

/** Returns the string that stands for a name. */
export function nameFromBytes(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? buffer.toString() : invalidMark + buffer.toString("latin1");
}

/** Returns the bytes of a name, as the inverse of `nameFromBytes`. */
export function bytesOfName(name: string): Uint8Array {
  // The code point differs from the mark if the surrogate is part of a pair.
  return name.codePointAt(0) === invalidMark.codePointAt(0) ? Buffer.from(name.slice(1), "latin1") : Buffer.from(name);
}

/** Reads the auth request of a committed entry, in which strings need not be valid UTF-8. */
export class NameReader extends WireReader {
  override string(end: number): string {
    return nameFromBytes(this.bytes(end));
  }
}
