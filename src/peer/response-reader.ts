/**
 * An HTTP/1.1 answer, read in whatever pieces it comes. Its body goes on as views of what came: a stream between members
 * brings thousands of pieces a second, for each of which Node's own client makes objects and copies.
 */
import { latin1Of } from "../platform/base/index.js";
const headBytesMax = 64 << 10;
const [lineFeed, lineBytesMax] = [0x0a, 64];

export class HttpResponseError extends Error {
  override readonly name = "HttpResponseError";
}

export interface ResponseHead {
  readonly status: number;
  /** By their names in small letters. */
  readonly headers: Readonly<Record<string, string>>;
}

export class ResponseReader {
  #head: ResponseHead | null = null;
  /** The head, or the line before a chunk, as far as it has come. */
  #text = "";
  #isChunked = false;
  /** Bytes of the body, or of its chunk, that are still to come. */
  #remaining = 0;
  #isEnded = false;

  /** null: not all of it has come. */
  get head(): ResponseHead | null {
    return this.#head;
  }
  /** The body is whole. One whose length nobody has told ends with the connection. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Gives what is of the body to `take`. Throws AnswerError. */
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

  /** The line before a chunk, with the end of the chunk before it. */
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
