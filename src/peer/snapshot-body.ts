/** The body of a snapshot's request: eight bytes that tell the message's length, the message, then the file to the end. */
const lengthBytes = 8;
/** Of the message alone; the file may be as large as it likes. */
const messageBytesMax = 64 << 20;

export class SnapshotBody {
  readonly #chunks: AsyncIterator<Buffer>;
  #rest: Buffer = Buffer.alloc(0);
  /** Read so far. */
  bytes = 0;

  constructor(body: AsyncIterable<Buffer>) {
    this.#chunks = body[Symbol.asyncIterator]();
  }

  /** The message's bytes. Rejects when the body ends before, or the message is too long. */
  async head(): Promise<Buffer> {
    const length = await this.#readExactly(lengthBytes);
    const size = length.readUInt32BE(0) * 2 ** 32 + length.readUInt32BE(4);
    if (size > messageBytesMax) throw new Error("error limit exceeded");
    return this.#readExactly(size);
  }

  /** The file, piece by piece. */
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
