/**
 * Bytes that are written one after another and leave together, as one chunk of an HTTP/1.1 body and by one write. Their
 * memory is used again once it has left.
 */
const numberBytes = 8;
/** The chunk's length in hex, with zeros before it, and a line break. */
const headBytes = 8 + 2;
const tailBytes = 2;
const bytesMin = 4 << 10;
/** A larger buffer is given up after use. */
const reusedBytesMax = 1 << 20;
const [carriageReturn, lineFeed] = [0x0d, 0x0a];

/** Returns the data of a chunk from `take`, without its HTTP/1.1 framing. */
export const chunkData = (chunk: Uint8Array): Uint8Array => chunk.subarray(headBytes, chunk.length - tailBytes);

export class ChunkBuffer {
  #bytes: Buffer = Buffer.allocUnsafeSlow(bytesMin);
  #length = headBytes;
  #spare: Buffer | null = null;

  /** Bytes of the chunk's data. */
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

  /** The whole chunk. It stays as it is until it is given back. */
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

  /** Nobody reads the chunk any more. */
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
