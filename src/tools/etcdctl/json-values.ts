/**
 * Reads a stream of JSON values as users' tools save it: gzipped or not, UTF-8 or UTF-16, one value per line or
 * pretty-printed. The elements of a top-level array are separate values. Only one value is in memory at a time.
 */
import { constants } from "node:buffer";
import { encodingOf } from "../../platform/base/index.js";

/** The input is malformed. */
export class InputError extends Error {
  override readonly name = "InputError";
}

export interface JsonValue {
  readonly value: unknown;
  /** Line on which it starts. */
  readonly line: number;
}

type Chunks = AsyncIterable<Buffer>;

/** Number of bytes that identify a compression format or a text encoding. */
const signatureBytes = 2;

/** Throws InputError, and whatever reading `input` throws. */
export async function* jsonValues(input: Iterable<Buffer>): AsyncGenerator<JsonValue, void, undefined> {
  const splitter = new Splitter();
  for await (const text of decoded(await decompressed(input))) yield* splitter.add(text);
  splitter.end();
}

/** Returns the first bytes, and all chunks including those bytes. */
async function peek(input: Iterable<Buffer> | Chunks): Promise<{ head: Buffer; chunks: Chunks }> {
  const rest = (async function* (): AsyncGenerator<Buffer, void, undefined> {
    yield* input;
  })();
  let head = Buffer.alloc(0);
  while (head.length < signatureBytes) {
    const next = await rest.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  const chunks = (async function* (): Chunks {
    yield head;
    yield* rest;
  })();
  return { head, chunks };
}

async function decompressed(input: Iterable<Buffer>): Promise<Chunks> {
  const { head, chunks } = await peek(input);
  return head[0] === 0x1f && head[1] === 0x8b ? gunzipped(chunks) : chunks;
}

/** Accepts zero padding at the end. zlib stops at the padding, and would silently ignore any data after it. */
async function* gunzipped(chunks: Chunks): Chunks {
  const { pipeline } = process.getBuiltinModule("node:stream");
  const gunzip = process.getBuiltinModule("node:zlib").createGunzip();
  const trailingData = "the input has more data after the end of the gzip stream";
  let unpaddedBytes = 0;
  const measured = (async function* (): AsyncGenerator<Buffer, void, undefined> {
    let offset = 0;
    for await (const chunk of chunks) {
      const last = chunk.findLastIndex((byte) => byte !== 0);
      if (last >= 0) unpaddedBytes = offset + last + 1;
      offset += chunk.length;
      yield chunk;
    }
  })();
  // Without a `return` method, the pipeline cannot close the input before the rest has been measured.
  const source: Chunks = { [Symbol.asyncIterator]: () => ({ next: () => measured.next() }) };
  try {
    // The pipeline passes an error on to its last stream.
    yield* pipeline(source, gunzip, () => {});
    for await (const _ of measured);
    if (unpaddedBytes > gunzip.bytesWritten) throw new InputError(trailingData);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    // zlib resumes after the padding if another gzip stream starts exactly at a chunk boundary.
    if (code === "ERR_STREAM_PUSH_AFTER_EOF") throw new InputError(trailingData);
    throw code?.startsWith("Z_") === true ? new InputError(`the gzip data is corrupt: ${message}`) : error;
  } finally {
    await measured.return();
  }
}

async function* decoded(input: Chunks): AsyncGenerator<string, void, undefined> {
  const { head, chunks } = await peek(input);
  // JSON starts with an ASCII character, so UTF-16 can be recognized without a byte order mark.
  const encoding = encodingOf(head, head[0] === 0 ? "utf-16be" : head[1] === 0 ? "utf-16le" : "utf-8");
  const decoder = new TextDecoder(encoding, { fatal: true });
  const decode = (chunk?: Buffer): string => {
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw new InputError(`the input is not valid ${encoding.toUpperCase()}; save it as UTF-8`);
    }
  };
  for await (const chunk of chunks) yield decode(chunk);
  yield decode();
}

/** Finds where top-level objects start and end; JSON.parse validates them. */
class Splitter {
  #line = 1;
  #startLine = 1;
  #pending = "";
  #depth = 0;
  #isInArray = false;
  #isInString = false;
  #isEscaped = false;

  *add(text: string): Generator<JsonValue, void, undefined> {
    let start = 0;
    for (let at = 0; at < text.length; at++) {
      if (this.#isInString) {
        at = this.#skipString(text, at);
        continue;
      }
      const char = text[at]!;
      if (char === "\n") this.#line++;
      else if (this.#depth === 0) {
        this.#readBetweenObjects(char);
        start = at;
      } else if (char === '"') this.#isInString = true;
      else if (char === "{") this.#depth++;
      else if (char === "}" && --this.#depth === 0) yield this.#parse(text.slice(start, at + 1));
    }
    if (this.#depth > 0) this.#append(text.slice(start));
  }

  end(): void {
    if (this.#depth > 0) throw new InputError(`line ${this.#startLine}: the record is incomplete`);
    if (this.#isInArray) throw new InputError(`line ${this.#line}: the input ends inside an array`);
  }

  /** Returns the position of the last character consumed. */
  #skipString(text: string, at: number): number {
    if (this.#isEscaped) {
      this.#isEscaped = false;
      return at;
    }
    const special = /["\\\n]/g;
    special.lastIndex = at;
    const found = special.exec(text);
    if (found === null) return text.length;
    if (found[0] === "\n") throw new InputError(`line ${this.#line}: the record is incomplete`);
    if (found[0] === '"') this.#isInString = false;
    else this.#isEscaped = true;
    return found.index;
  }

  #readBetweenObjects(char: string): void {
    if (char === "{") {
      this.#depth = 1;
      this.#startLine = this.#line;
    } else if (char === (this.#isInArray ? "]" : "[")) this.#isInArray = !this.#isInArray;
    // \s includes the byte-order marks that concatenated files have in the middle.
    else if (!/[\s,]/.test(char))
      throw new InputError(`line ${this.#line}: expected a JSON object, as printed by export or get -w json`);
  }

  #append(text: string): void {
    if (this.#pending.length + text.length > constants.MAX_STRING_LENGTH)
      throw new InputError(`line ${this.#startLine}: the record is too large; use export instead of get -w json`);
    this.#pending += text;
  }

  #parse(tail: string): JsonValue {
    this.#append(tail);
    const text = this.#pending;
    this.#pending = "";
    try {
      return { value: JSON.parse(text) as unknown, line: this.#startLine };
    } catch {
      // The parser's message would quote the data.
      throw new InputError(`line ${this.#startLine}: the record is not valid JSON`);
    }
  }
}
