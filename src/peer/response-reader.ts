/**
 * Incrementally parses an HTTP/1.1 response from arbitrary chunks, and passes on the body as views of the input. A peer
 * stream delivers thousands of chunks per second, and Node's HTTP client would allocate objects and copy data for each.
 */
import { latin1Of } from "../platform/base/index.js";
const headBytesMax = 64 << 10;
const [lineFeed, lineBytesMax] = [0x0a, 64];

export class HttpResponseError extends Error {
  override readonly name = "HttpResponseError";
}

export interface ResponseHead {
  readonly status: number;
  /** Headers by lowercase name. */
  readonly headers: Readonly<Record<string, string>>;
}

export class ResponseReader {
  #head: ResponseHead | null = null;
  /** The part of the status line and headers, or of a chunk-size line, that has been received so far. */
  #text = "";
  #isChunked = false;
  /** Number of bytes remaining in the body or in the current HTTP chunk. */
  #remaining = 0;
  #isEnded = false;

  /** The status and headers, or null until they are complete. */
  get head(): ResponseHead | null {
    return this.#head;
  }
  /** Whether the body is complete. A body of unspecified length ends only when the connection closes. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Parses `bytes` and passes the body data in them to `onData`. Throws HttpResponseError. */
  read(bytes: Uint8Array, onData: (data: Uint8Array) => void): void {
    let at = this.#head === null ? this.#readHead(bytes) : 0;
    while (at < bytes.length && !this.#isEnded) {
      if (this.#remaining === 0) at = this.#readLine(bytes, at);
      else {
        const end = Math.min(bytes.length, at + this.#remaining);
        this.#remaining -= end - at;
        if (this.#remaining === 0 && !this.#isChunked) this.#isEnded = true;
        onData(bytes.subarray(at, end));
        at = end;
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
  #readLine(bytes: Uint8Array, at: number): number {
    const feed = bytes.indexOf(lineFeed, at);
    const end = feed === -1 ? bytes.length : feed + 1;
    this.#text += String.fromCharCode(...bytes.subarray(at, Math.min(end, at + lineBytesMax + 1)));
    if (this.#text.length > lineBytesMax) throw new HttpResponseError("malformed chunked encoding");
    if (feed === -1) return end;
    const line = this.#text.trim();
    this.#text = "";
    if (line === "") return end;
    if (!/^[0-9a-f]+$/i.test(line)) throw new HttpResponseError("malformed chunked encoding");
    this.#remaining = Number.parseInt(line, 16);
    this.#isEnded = this.#remaining === 0;
    return end;
  }
}
