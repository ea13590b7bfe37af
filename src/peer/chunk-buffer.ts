/** Accumulates bytes and frames them as a single HTTP/1.1 chunk, so that they can be sent with one write. */

/** Size of the chunk header: the length as eight zero-padded hex digits, followed by CRLF. */
export const chunkHeadBytes = 8 + 2;
const chunkTailBytes = 2;
const bytesMin = 4 << 10;
/** Maximum size of a buffer that is kept for reuse. */
const reusedBytesMax = 2 << 20;
const [carriageReturn, lineFeed] = [0x0d, 0x0a];
const hexDigits = Uint8Array.from(Buffer.from("0123456789abcdef"));

export class ChunkBuffer {
  /** The chunk. Callers `reserve` space, write at `end`, and then advance it. */
  bytes = new Uint8Array(bytesMin);
  end = chunkHeadBytes;

  /** Number of data bytes in the chunk. */
  get length(): number {
    return this.end - chunkHeadBytes;
  }

  /** Makes space for `count` more bytes, and returns the buffer. */
  reserve(count: number): Uint8Array {
    const size = this.end + count + chunkTailBytes;
    if (size > this.bytes.length) {
      const larger = new Uint8Array(Math.max(size, 2 * this.bytes.length));
      larger.set(this.bytes.subarray(0, this.end));
      this.bytes = larger;
    }
    return this.bytes;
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
    if (this.bytes.length > reusedBytesMax) this.bytes = new Uint8Array(bytesMin);
  }
}
