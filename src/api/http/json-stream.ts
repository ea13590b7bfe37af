/**
 * Splits a streamed body into its top-level JSON objects, which are the requests of a stream. Any other value breaks
 * the stream, because only an object can be a message. Syntax is not checked here but by the decoder. Each byte is
 * examined once, however the body is chunked, and an object is limited to `bytesMax`.
 */
import { copyOf } from "../../platform/base/index.js";

const quote = 0x22;
const backslash = 0x5c;
/** A buffer that has grown beyond this size is released after its object is emitted. */
const retainedBufferBytesMax = 4096;

function isSpace(byte: number): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

export class JsonStream {
  readonly #bytesMax: number;
  readonly #onObject: (value: Uint8Array) => void;
  #buffer = new Uint8Array(256);
  #length = 0;
  /** Number of open objects and arrays. It is 0 between top-level values. */
  #depth = 0;
  #isInString = false;
  #isEscaped = false;
  #state: "open" | "broken" | "tooLarge" = "open";

  /** `onObject` receives a copy of each object. If it throws, the stream becomes broken. */
  constructor(bytesMax: number, onObject: (value: Uint8Array) => void) {
    this.#bytesMax = bytesMax;
    this.#onObject = onObject;
  }

  /**
   * The stream's state: "broken" after something that is not an object, or "tooLarge" after an oversized object. In
   * both cases further input is ignored.
   */
  get state(): "open" | "broken" | "tooLarge" {
    return this.#state;
  }

  /** Consumes a chunk, copying whatever must be retained. */
  push(chunk: Uint8Array): void {
    let start = 0;
    for (let at = 0; at < chunk.length && this.#state === "open"; at++) {
      const byte = chunk[at]!;
      if (this.#depth === 0) {
        if (isSpace(byte)) continue;
        if (byte !== 0x7b) return this.#stop("broken");
        start = at;
        this.#depth = 1;
      } else if (this.#consumeByte(byte)) {
        this.#append(chunk.subarray(start, at + 1));
        this.#emitObject();
      }
    }
    if (this.#state === "open" && this.#depth > 0) this.#append(chunk.subarray(start));
  }

  /** Signals the end of the body. An incomplete object breaks the stream. */
  end(): void {
    if (this.#state === "open" && this.#depth > 0) this.#stop("broken");
  }

  /** Consumes one byte inside an object. Returns true if it ends the object. */
  #consumeByte(byte: number): boolean {
    if (this.#isInString) {
      if (this.#isEscaped) this.#isEscaped = false;
      else if (byte === backslash) this.#isEscaped = true;
      else if (byte === quote) this.#isInString = false;
      return false;
    }
    if (byte === quote) this.#isInString = true;
    else if (byte === 0x7b || byte === 0x5b) this.#depth++;
    else if (byte === 0x7d || byte === 0x5d) this.#depth--;
    return this.#depth === 0;
  }

  #append(chunk: Uint8Array): void {
    const length = this.#length + chunk.length;
    if (length > this.#bytesMax) return this.#stop("tooLarge");
    if (length > this.#buffer.length) {
      const larger = new Uint8Array(Math.max(length, 2 * this.#buffer.length));
      larger.set(this.#buffer.subarray(0, this.#length));
      this.#buffer = larger;
    }
    this.#buffer.set(chunk, this.#length);
    this.#length = length;
  }

  #emitObject(): void {
    if (this.#state !== "open") return;
    const value = copyOf(this.#buffer, 0, this.#length);
    this.#length = 0;
    if (this.#buffer.length > retainedBufferBytesMax) this.#buffer = new Uint8Array(0);
    try {
      this.#onObject(value);
    } catch (error) {
      this.#stop("broken");
      throw error;
    }
  }

  #stop(state: "broken" | "tooLarge"): void {
    this.#state = state;
    this.#buffer = new Uint8Array(0);
  }
}
