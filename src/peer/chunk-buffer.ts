/** Accumulates bytes and frames them as a single HTTP/1.1 chunk, so that they can be sent with one write. */
import { GrowableBuffer } from "../platform/base/index.js";

/** Size of the chunk header: the length as eight zero-padded hex digits, followed by CRLF. */
export const chunkHeadBytes = 8 + 2;
const chunkTailBytes = 2;
const bytesMin = 4 << 10;
const [carriageReturn, lineFeed] = [0x0d, 0x0a];
const hexDigits = Uint8Array.from(Buffer.from("0123456789abcdef"));

export class ChunkBuffer {
  readonly #buffer = new GrowableBuffer(bytesMin);
  end = chunkHeadBytes;

  /** The chunk. Callers `reserve` space, write at `end`, and then advance it. */
  get bytes(): Uint8Array {
    return this.#buffer.bytes;
  }

  /** Number of data bytes in the chunk. */
  get length(): number {
    return this.end - chunkHeadBytes;
  }

  /** Makes space for `count` more bytes, and returns the buffer. */
  reserve(count: number): Uint8Array {
    return this.#buffer.reserve(this.end + count + chunkTailBytes, this.end);
  }

  /** Writes the framing around the data, and returns the size of the whole chunk. */
  frame(): number {
    const { bytes, end } = this;
    for (let at = 7, rest = end - chunkHeadBytes; at >= 0; at--, rest >>>= 4) bytes[at] = hexDigits[rest & 15]!;
    bytes[8] = bytes[end] = carriageReturn;
    bytes[9] = bytes[end + 1] = lineFeed;
    return end + chunkTailBytes;
  }

  clear(): void {
    this.end = chunkHeadBytes;
    this.#buffer.trim();
  }
}
