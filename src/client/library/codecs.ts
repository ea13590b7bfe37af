/** The built-in codecs. */
import { Buffer } from "node:buffer";
import type { Codec } from "./api/common.js";

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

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
    return Buffer.from(value);
  },
  decode: (stored) => utf8.decode(stored),
};

/** JSON. `validate`, such as a schema's `parse` method, checks each value that is read and throws if it is invalid. */
export function json<T = unknown>(validate?: (value: unknown) => T): Codec<T> {
  return {
    encode(value) {
      const encoded = JSON.stringify(value) as string | undefined;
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
