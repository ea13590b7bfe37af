/** The built-in codecs. */
import { Buffer } from "node:buffer";
import { isMap, isPromise, isSet } from "node:util/types";
import type { Codec } from "./api/common.js";
import { loneSurrogate } from "./keys.js";

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** JSON has no form for these, and would store null or {} instead. A promise is usually a forgotten `await`. */
function rejectLossy(_name: string, value: unknown): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${value} has no JSON form`);
  if (isPromise(value) || isMap(value) || isSet(value))
    throw new TypeError(`a ${value.constructor.name} has no JSON form`);
  return value;
}

/** Values as they are stored. */
export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (!ArrayBuffer.isView(value)) throw new TypeError(`the value must be a Uint8Array, not ${typeof value}`);
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  },
  decode: (stored) => new Uint8Array(stored),
};

/** UTF-8 text. A value that is not valid UTF-8 is rejected rather than altered. */
export const text: Codec<string> = {
  encode(value) {
    if (typeof value !== "string") throw new TypeError(`the value must be a string, not ${typeof value}; see json()`);
    if (loneSurrogate.test(value)) throw new TypeError("the value is not valid Unicode");
    return Buffer.from(value);
  },
  decode: (stored) => utf8.decode(stored),
};

/**
 * JSON. It rejects NaN, maps, sets and promises, which would be stored as null or {}. `validate`, such as a schema's
 * `parse` method, checks each value that is read and throws if it is invalid.
 */
export function json<T = unknown>(validate?: (value: unknown) => T): Codec<T> {
  return {
    encode(value) {
      const encoded = JSON.stringify(value, rejectLossy) as string | undefined;
      if (encoded === undefined) throw new TypeError(`a value of type ${typeof value} has no JSON form`);
      return Buffer.from(encoded);
    },
    decode(stored) {
      const value: unknown = JSON.parse(utf8.decode(stored));
      // Without a validator, the type is the caller's claim.
      return validate === undefined ? (value as T) : validate(value);
    },
  };
}
