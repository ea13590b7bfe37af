/**
 * Reads the tokens of a JSON value that is known to be well-formed (json-scan.ts), as protojson does. Error positions
 * are given as line and character, and strings must be valid UTF-8 with complete surrogate pairs.
 */
import { isUtf8 } from "node:buffer";
import { quoteBytes, runeLength } from "../../platform/base/index.js";
import { skipSpace } from "./json-scan.js";

/** Thrown if a body is valid JSON but not a valid message. The error text matches protojson's. */
export class ProtoJsonError extends Error {
  override readonly name = "ProtoJsonError";
}

const escapes: Readonly<Record<string, string>> = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };

export class JsonReader {
  readonly #bytes: Buffer;
  #at: number;
  #rawStart = 0;
  #rawEnd = 0;

  constructor(value: Uint8Array) {
    this.#bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
    this.#at = 0;
  }

  /** Offset at which the next token starts. */
  get position(): number {
    this.#toToken();
    return this.#at;
  }

  /** The source text of the last token read. */
  get lastRaw(): string {
    return this.#bytes.toString("utf8", this.#rawStart, this.#rawEnd);
  }

  /** Returns an error that points to the token at `position`. */
  error(position: number, text: string): ProtoJsonError {
    return new ProtoJsonError(`proto: (${this.#formatPosition(position)}): ${text}`);
  }

  /** Consumes `{` or `[`. Throws on any other token. */
  open(bracket: "{" | "["): void {
    this.#toToken();
    if (this.#bytes[this.#at] === bracket.charCodeAt(0)) {
      this.#at++;
      return;
    }
    const position = this.#at;
    this.#token();
    throw this.#syntaxError(position, `unexpected token ${this.lastRaw}`);
  }

  /** Consumes `}` or `]` and returns true if it is the next token. */
  tryClose(bracket: "}" | "]"): boolean {
    this.#toToken();
    if (this.#bytes[this.#at] !== bracket.charCodeAt(0)) return false;
    this.#at++;
    return true;
  }

  /** Consumes a field name and its colon. */
  name(): string {
    this.#toToken();
    const name = this.#string();
    this.#at = skipSpace(this.#bytes, this.#at) + 1;
    return name;
  }

  /** Consumes `null` and returns true if it is the next token. */
  tryReadNull(): boolean {
    this.#toToken();
    if (this.#bytes[this.#at] !== 0x6e) return false;
    this.#token();
    return true;
  }

  /**
   * Consumes one token and returns it as a scalar. Returns undefined for null and for the start of an object or array.
   */
  scalar(): { kind: "string" | "number" | "bool"; text: string } | undefined {
    this.#toToken();
    const byte = this.#bytes[this.#at]!;
    if (byte === 0x22) return { kind: "string", text: this.#string() };
    this.#token();
    if (byte === 0x7b || byte === 0x5b || byte === 0x6e) return undefined;
    return { kind: byte === 0x74 || byte === 0x66 ? "bool" : "number", text: this.lastRaw };
  }

  /** Skips a value of any kind, but still validates its strings. */
  skipValue(): void {
    let open = 0;
    do {
      this.#toToken();
      const byte = this.#bytes[this.#at]!;
      if (byte === 0x22) {
        this.#string();
        this.#at = skipSpace(this.#bytes, this.#at);
        if (this.#bytes[this.#at] === 0x3a) this.#at++;
      } else {
        this.#token();
        if (byte === 0x7b || byte === 0x5b) open++;
        else if (byte === 0x7d || byte === 0x5d) open--;
      }
    } while (open > 0);
  }

  /** Advances to the next token, skipping whitespace and a comma. */
  #toToken(): void {
    this.#at = skipSpace(this.#bytes, this.#at);
    if (this.#bytes[this.#at] === 0x2c) this.#at = skipSpace(this.#bytes, this.#at + 1);
  }

  /** Consumes a bracket, literal, number or string. */
  #token(): void {
    const bytes = this.#bytes;
    const byte = bytes[this.#at]!;
    if (byte === 0x22) {
      this.#string();
      return;
    }
    this.#rawStart = this.#at++;
    if (byte !== 0x7b && byte !== 0x7d && byte !== 0x5b && byte !== 0x5d) {
      while (this.#at < bytes.length && isWordByte(bytes[this.#at]!)) this.#at++;
    }
    this.#rawEnd = this.#at;
  }

  #string(): string {
    const bytes = this.#bytes;
    const start = this.#at;
    let at = start + 1;
    let hasEscape = false;
    let isAscii = true;
    for (; bytes[at] !== 0x22; at++) {
      if (bytes[at] === 0x5c) {
        hasEscape = true;
        at++;
      } else if (bytes[at]! >= 0x80) isAscii = false;
    }
    this.#rawStart = start;
    this.#at = this.#rawEnd = at + 1;
    if (hasEscape) return this.#unescape(start, at);
    if (isAscii) return bytes.toString("latin1", start + 1, at);
    if (!isUtf8(bytes.subarray(start + 1, at))) throw this.#syntaxError(start, "invalid UTF-8 in string");
    return bytes.toString("utf8", start + 1, at);
  }

  /** Decodes a string that contains escapes. `start` and `end` are the offsets of its quotes. */
  #unescape(start: number, end: number): string {
    const bytes = this.#bytes;
    let text = "";
    for (let at = start + 1; at < end;) {
      if (bytes[at] !== 0x5c) {
        const from = at;
        while (at < end && bytes[at] !== 0x5c) {
          const length = runeLength(bytes, at);
          if (length === 0) throw this.#syntaxError(start, "invalid UTF-8 in string");
          at += length;
        }
        text += bytes.toString("utf8", from, at);
        continue;
      }
      const kind = String.fromCharCode(bytes[at + 1]!);
      if (kind !== "u") {
        text += escapes[kind] ?? kind;
        at += 2;
        continue;
      }
      const code = this.#hex(at + 2);
      at += 6;
      text += String.fromCharCode(code);
      if (code < 0xd800 || code > 0xdfff) continue;
      text += String.fromCharCode(this.#lowSurrogate(start, at, code));
      at += 6;
    }
    return text;
  }

  #hex(at: number): number {
    return Number.parseInt(this.#bytes.toString("latin1", at, at + 4), 16);
  }

  /**
   * Reads the low half of a surrogate pair, which must be at `at`. Like Go, it examines the next six bytes, whatever
   * they are.
   */
  #lowSurrogate(start: number, at: number, high: number): number {
    const bytes = this.#bytes;
    if (bytes.length - at < 6) throw new ProtoJsonError("proto: unexpected EOF");
    const isEscape = /^\\u[0-9a-fA-F]{4}$/.test(bytes.toString("latin1", at, at + 6));
    const low = isEscape ? this.#hex(at + 2) : 0;
    if (high < 0xdc00 && low >= 0xdc00 && low <= 0xdfff) return low;
    throw this.#syntaxError(start, `invalid escape code ${quoteBytes(bytes.subarray(at, at + 6))} in string`);
  }

  #syntaxError(position: number, text: string): ProtoJsonError {
    return new ProtoJsonError(`proto: syntax error (${this.#formatPosition(position)}): ${text}`);
  }

  /** Formats a position as "line 1:7". Both numbers start at 1, and columns count characters. */
  #formatPosition(position: number): string {
    const before = this.#bytes.subarray(0, position);
    let line = 1;
    for (const byte of before) if (byte === 0x0a) line++;
    let column = 1;
    for (let at = before.lastIndexOf(0x0a) + 1; at < before.length; column++) at += runeLength(before, at) || 1;
    return `line ${line}:${column}`;
  }
}

/** Returns true if the byte can be part of a literal or a number. */
function isWordByte(byte: number): boolean {
  return (
    (byte >= 0x30 && byte <= 0x39) ||
    (byte >= 0x61 && byte <= 0x7a) ||
    (byte >= 0x41 && byte <= 0x5a) ||
    byte === 0x2d ||
    byte === 0x2b ||
    byte === 0x2e
  );
}
