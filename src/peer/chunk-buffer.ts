/**
 * Accumulates bytes and frames them as a single HTTP/1.1 chunk, so that they can be sent with one write. The buffer is
 * reused after the chunk has been written.
 */
const numberBytes = 8;
/** Size of the chunk header: the length as eight zero-padded hex digits, followed by CRLF. */
const headBytes = 8 + 2;
const tailBytes = 2;
const bytesMin = 4 << 10;
/** Maximum size of a buffer that is kept for reuse. */
const reusedBytesMax = 1 << 20;
const [carriageReturn, lineFeed] = [0x0d, 0x0a];

/** Returns the data of a chunk from `takeChunk`, without its HTTP/1.1 framing. */
export const chunkData = (chunk: Uint8Array): Uint8Array => chunk.subarray(headBytes, chunk.length - tailBytes);

export class ChunkBuffer {
  #bytes: Buffer = Buffer.allocUnsafeSlow(bytesMin);
  #length = headBytes;
  #spare: Buffer | null = null;

  /** Number of data bytes in the current chunk. */
  get length(): number {
    return this.#length - headBytes;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
  }

  number(value: number): void {
    this.#reserve(numberBytes);
    this.#bytes.writeUInt32BE(Math.floor(value / 2 ** 32), this.#length);
    this.#bytes.writeUInt32BE(value % 2 ** 32, this.#length + 4);
    this.#length += numberBytes;
  }

  bytes(value: Uint8Array): void {
    this.#reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  /**
   * Returns the framed chunk and starts a new one. The returned bytes stay valid until they are passed to `recycle`.
   */
  takeChunk(): Uint8Array {
    const taken = this.#bytes;
    const end = this.#length;
    taken.write((end - headBytes).toString(16).padStart(headBytes - 2, "0"), "latin1");
    for (const at of [headBytes - 2, end]) {
      taken[at] = carriageReturn;
      taken[at + 1] = lineFeed;
    }
    this.#bytes = this.#spare ?? Buffer.allocUnsafeSlow(bytesMin);
    this.#spare = null;
    this.#length = headBytes;
    return taken.subarray(0, end + tailBytes);
  }

  /** Makes a chunk's buffer available for reuse. The caller must have finished reading it. */
  recycle({ buffer }: Uint8Array): void {
    if (buffer.byteLength <= reusedBytesMax) this.#spare = Buffer.from(buffer);
  }

  #reserve(bytes: number): void {
    const size = this.#length + bytes + tailBytes;
    if (size <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(size, 2 * this.#bytes.length));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}
