/**
 * Converts keys between strings and bytes without loss. As in Python's "surrogateescape", a byte that is not part of
 * valid UTF-8 is represented by the lone surrogate U+DC00 plus its value.
 */
import { Buffer, isUtf8 } from "node:buffer";

const escapeBase = 0xdc00;
export const loneSurrogate = /\p{Surrogate}/u;
const sequenceBytesMax = 4;

export function keyToBytes(key: string): Buffer {
  if (!loneSurrogate.test(key)) return Buffer.from(key);
  return Buffer.concat(
    Array.from(key, (character) => {
      if (!loneSurrogate.test(character)) return Buffer.from(character);
      const byte = character.charCodeAt(0) - escapeBase;
      if (byte < 0x80 || byte > 0xff) throw new TypeError(`the key ${JSON.stringify(key)} is not valid Unicode`);
      return Buffer.of(byte);
    }),
  );
}

/** Converts the bytes from offset `start`. */
export function keyToString(key: Uint8Array, start = 0): string {
  const bytes = Buffer.from(key.buffer, key.byteOffset + start, key.length - start);
  const text = bytes.toString();
  if (!text.includes("\ufffd")) return text;
  let escaped = "";
  for (let at = 0; at < bytes.length;) {
    let length = 1;
    while (length <= sequenceBytesMax && !isUtf8(bytes.subarray(at, at + length))) length++;
    if (length > sequenceBytesMax) escaped += String.fromCharCode(escapeBase + bytes[at++]!);
    else escaped += bytes.toString("utf8", at, (at += length));
  }
  return escaped;
}
