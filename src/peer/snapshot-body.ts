/** Parses the body of a snapshot request: an 8-byte message length, the Raft message, and then the snapshot file. */
const lengthBytes = 8;
/** Maximum size of the Raft message. The file's size is unlimited. */
const messageBytesMax = 64 << 20;

export class SnapshotBody {
  readonly #chunks: AsyncIterator<Buffer>;
  #rest: Buffer = Buffer.alloc(0);
  /** Number of bytes read so far. */
  bytes = 0;

  constructor(body: AsyncIterable<Buffer>) {
    this.#chunks = body[Symbol.asyncIterator]();
  }

  /** Returns the encoded Raft message. Rejects if the body ends early or the message is too long. */
  async head(): Promise<Buffer> {
    const length = await this.#readExactly(lengthBytes);
    const size = length.readUInt32BE(0) * 2 ** 32 + length.readUInt32BE(4);
    if (size > messageBytesMax) throw new Error("error limit exceeded");
    return this.#readExactly(size);
  }

  /** Yields the snapshot file in chunks. */
  async *file(): AsyncGenerator<Buffer> {
    if (this.#rest.length > 0) yield this.#rest;
    for (let next = await this.#next(); next !== null; next = await this.#next()) yield next;
  }

  async #readExactly(size: number): Promise<Buffer> {
    const chunks = [this.#rest];
    let length = this.#rest.length;
    while (length < size) {
      const next = await this.#next();
      if (next === null) throw new Error("unexpected EOF");
      chunks.push(next);
      length += next.length;
    }
    const whole = chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
    this.#rest = whole.subarray(size);
    return whole.subarray(0, size);
  }

  async #next(): Promise<Buffer | null> {
    const next = await this.#chunks.next();
    if (next.done === true) return null;
    this.bytes += next.value.length;
    return next.value;
  }
}
