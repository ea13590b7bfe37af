/** Converts values to and from the text of the editor. The round trip never changes a byte. */
import { isUtf8 } from "node:buffer";
import type { Source } from "../protocol.js";

const hexBytesPerLine = 16;

export const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** Returns the bytes as text, or null if they are not UTF-8 or contain control characters other than whitespace. */
export function plainTextOf(bytes: Uint8Array): string | null {
  const text = isUtf8(bytes) ? bufferOf(bytes).toString() : null;
  return text === null || /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
}

export const spacedHex = (bytes: Uint8Array): string =>
  bufferOf(bytes)
    .toString("hex")
    .replace(/..(?!$)/g, "$& ");

/** A text field turns every CR into LF, so text with mixed line breaks is edited as hexadecimal. */
export function sourceOf(bytes: Uint8Array): Source {
  const text = plainTextOf(bytes);
  if (text !== null && !text.includes("\r")) return { encoding: "text", content: text };
  if (text !== null && !/\r(?!\n)|(?<!\r)\n/.test(text))
    return { encoding: "crlf", content: text.replaceAll("\r\n", "\n") };
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += hexBytesPerLine)
    lines.push(spacedHex(bytes.subarray(at, at + hexBytesPerLine)));
  return { encoding: "hex", content: lines.join("\n") };
}

/** Returns an error if the content does not denote bytes. */
export function bytesOfSource({ encoding, content }: Source): Uint8Array | Error {
  if (encoding === "hex") {
    const digits = content.replace(/\s+/g, "");
    const isValid = digits.length % 2 === 0 && !/[^\da-f]/i.test(digits);
    return isValid ? Buffer.from(digits, "hex") : new Error("The value must consist of pairs of hexadecimal digits.");
  }
  if (/\p{Surrogate}/u.test(content)) return new Error("The value is not valid Unicode.");
  return Buffer.from(encoding === "crlf" ? content.replaceAll("\n", "\r\n") : content);
}
