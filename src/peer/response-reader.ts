/**
 * Incrementally parses an HTTP/1.1 response from arbitrary chunks, and passes on the body as ranges of the input. A peer
 * stream delivers thousands of chunks per second, and Node's HTTP client would allocate objects and copy data for each.
 */
import { latin1Of } from "../platform/base/index.js";
const headBytesMax = 64 << 10;
const lineBytesMax = 64;
const lineFeed = 0x0a;
const space = 0x20;

export class HttpResponseError extends Error {
  override readonly name = "HttpResponseError";
}

export interface ResponseHead {
  readonly status: number;
  /** Headers by lowercase name. */
  readonly headers: Readonly<Record<string, string>>;
}

/** Receives the body data `bytes[start, end)`. */
type BodyListener = (bytes: Uint8Array, start: number, end: number) => void;

export class ResponseReader {
  readonly #onBody: BodyListener;
  readonly #onHead: ((head: ResponseHead) => void) | undefined;
  #head: ResponseHead | null = null;
  /** The part of the status line and headers that has been received so far. */
  #text = "";
  #isChunked = false;
  /** Number of bytes remaining in the body or in the current HTTP chunk. */
  #remaining = 0;
  #isEnded = false;
  /** The length of the chunk-size line so far, and its value, which is -1 before the first digit. */
  #lineBytes = 0;
  #chunkSize = -1;

  constructor(onBody: BodyListener, onHead?: (head: ResponseHead) => void) {
    this.#onHead = onHead;
    this.#onBody = onBody;
  }

  /** The status and headers, or null until they are complete. */
  get head(): ResponseHead | null {
    return this.#head;
  }
  /** Whether the body is complete. A body of unspecified length ends only when the connection closes. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Parses `bytes[at, end)` and passes on the body data in them. Throws HttpResponseError. */
  read(bytes: Uint8Array, at: number, end: number): void {
    if (this.#head === null) {
      at += this.#readHead(bytes.subarray(at, end));
      if (this.head !== null) this.#onHead?.(this.head);
    }
    while (at < end && !this.#isEnded) {
      if (this.#remaining === 0) at = this.#readLine(bytes, at, end);
      else {
        const dataEnd = Math.min(end, at + this.#remaining);
        this.#remaining -= dataEnd - at;
        if (this.#remaining === 0 && !this.#isChunked) this.#isEnded = true;
        this.#onBody(bytes, at, dataEnd);
        at = dataEnd;
      }
    }
  }

  #readHead(bytes: Uint8Array): number {
    const before = this.#text.length;
    this.#text += latin1Of(bytes);
    const end = this.#text.indexOf("\r\n\r\n");
    if (end === -1) {
      if (this.#text.length > headBytesMax) throw new HttpResponseError("HTTP response headers are too long");
      return bytes.length;
    }
    const [status = "", ...fields] = this.#text.slice(0, end).split("\r\n");
    const code = /^HTTP\/1\.[01] (\d{3})/.exec(status)?.[1];
    if (code === undefined) throw new HttpResponseError("malformed HTTP response");
    const headers = Object.fromEntries(
      fields.map((field) => {
        const colon = field.indexOf(":");
        return [field.slice(0, colon).toLowerCase(), field.slice(colon + 1).trim()] as const;
      }),
    );
    this.#head = { status: Number(code), headers };
    this.#isChunked = headers["transfer-encoding"]?.toLowerCase() === "chunked";
    this.#remaining = this.#isChunked ? 0 : Number(headers["content-length"] ?? Infinity);
    this.#isEnded = !this.#isChunked && this.#remaining === 0;
    this.#text = "";
    return end + 4 - before;
  }

  /** Reads a chunk-size line, skipping the line break that ends the previous chunk. */
  #readLine(bytes: Uint8Array, at: number, end: number): number {
    let size = this.#chunkSize;
    let length = this.#lineBytes;
    while (at < end) {
      const byte = bytes[at++]!;
      if (++length > lineBytesMax) throw new HttpResponseError("malformed chunked encoding");
      if (byte === lineFeed && size !== -1) {
        this.#remaining = size;
        this.#isEnded = size === 0;
        size = -1;
        length = 0;
        break;
      }
      if (byte > space) size = (size === -1 ? 0 : size * 16) + hexValue(byte);
    }
    this.#chunkSize = size;
    this.#lineBytes = length;
    return at;
  }
}

/** Returns the value of a hexadecimal digit. Throws HttpResponseError for any other character. */
function hexValue(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  const lower = byte | 0x20;
  if (lower >= 0x61 && lower <= 0x66) return lower - 0x61 + 10;
  throw new HttpResponseError("malformed chunked encoding");
}
