/**
 * The message of a Sample record: six little-endian f64, and then the first bytes of the request and of the response.
 * The numbers are the weight, the four fields of `Amounts`, and the length of the request's part.
 *
 * native/core/src/edge/calls/load_sampler.rs samples gRPC calls, and explains the method. The calls of the JSON gateway
 * do not pass through the edge as calls, so the HTTP thread samples them.
 */
import { emptyBytes } from "../../proto/index.js";

interface Amounts {
  readonly requests: number;
  readonly requestBytes: number;
  readonly responseBytes: number;
  /** Number of keys in the ranges that were read or deleted. */
  readonly keys: number;
}

export interface Sample extends Amounts {
  /** Number of similar responses that the sample stands for. */
  readonly weight: number;
  /** Both messages may be truncated. */
  readonly request: Uint8Array;
  readonly response: Uint8Array;
}

const numbersBytes = 48;
export const headBytes = 256;
const requestHeadBytes = 4096;
const periodMs = 1000;
const samplesPerPeriod = 64;
const baseCost = 1024;

export function decodeSample(bytes: Uint8Array, start: number, end: number): Sample {
  const view = new DataView(bytes.buffer, bytes.byteOffset + start, numbersBytes);
  const at = (index: number): number => view.getFloat64(8 * index, true);
  const requestEnd = start + numbersBytes + at(5);
  return {
    weight: at(0),
    requests: at(1),
    requestBytes: at(2),
    responseBytes: at(3),
    keys: at(4),
    request: bytes.subarray(start + numbersBytes, requestEnd),
    response: bytes.subarray(requestEnd, end),
  };
}

export function encodeSample(sample: Sample): Uint8Array {
  const { weight, requests, requestBytes, responseBytes, keys } = sample;
  const request = sample.request.subarray(0, requestHeadBytes);
  const numbers = Float64Array.of(weight, requests, requestBytes, responseBytes, keys, request.length);
  return Buffer.concat([new Uint8Array(numbers.buffer), request, sample.response.subarray(0, headBytes)]);
}

/** Selects a bounded number of events per second, and prefers large ones. */
export class Sampler {
  #previous = 0;
  #current = 0;
  #periodEndMs = 0;

  /** Returns the weight of an event, or 0 if it is not sampled. */
  weigh(bytes: number): number {
    const nowMs = performance.now();
    if (nowMs >= this.#periodEndMs) {
      this.#previous = nowMs < this.#periodEndMs + periodMs ? this.#current : 0;
      this.#current = 0;
      this.#periodEndMs = nowMs + periodMs;
    }
    const cost = baseCost + bytes;
    this.#current += cost;
    const weight = Math.max(1, Math.max(this.#previous, this.#current) / samplesPerPeriod / cost);
    return Math.random() * weight < 1 ? weight : 0;
  }
}

export interface Field {
  readonly contents: Uint8Array;
  /** The length of the contents before the message was truncated. */
  readonly bytes: number;
}

/** Returns each field with this number. The message may be truncated or malformed. */
export function sizedFieldsOf(message: Uint8Array, number: number): Field[] {
  const found: Field[] = [];
  for (let at = 0; at < message.length;) {
    // The messages in question have only one-byte tags, varints and length-delimited fields.
    const tag = message[at++]!;
    let start = at;
    while (message[at++]! >= 0x80);
    if ((tag & 7) === 2) [start, at] = [at, at + Number(varintOf(message.subarray(start, at)))];
    if (tag >> 3 === number) found.push({ contents: message.subarray(start, at), bytes: at - start });
  }
  return found;
}

export function fieldsOf(message: Uint8Array, number: number): Uint8Array[] {
  return sizedFieldsOf(message, number).map(({ contents }) => contents);
}

/** Follows a path of field numbers. Returns no bytes if a field is absent. */
export function fieldAt(message: Uint8Array, ...path: readonly number[]): Uint8Array {
  return path.reduce((parent, number) => fieldsOf(parent, number)[0] ?? emptyBytes, message);
}

export function varintOf(bytes: Uint8Array): bigint {
  return bytes.subarray(0, 10).reduceRight((value, byte) => (value << 7n) | BigInt(byte & 0x7f), 0n);
}
