/**
 * Lossless conversion between bytes and strings. Arguments and input are arbitrary bytes, but JavaScript strings hold
 * characters. A byte that is not valid UTF-8 is decoded as a lone surrogate in U+DC80…U+DCFF, which valid text never
 * contains, and is encoded back to the same byte. Binary keys and values therefore pass through unchanged.
 */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { quoteBytes, runeLength } from "../../platform/base/index.js";

const escapeBase = 0xdc00;

// Binary data has an escape at every other byte, so neither function makes a call or a string for each run.

export function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(buffer)) return buffer.toString("utf8");
  const units = Buffer.allocUnsafe(2 * buffer.length);
  let size = 0;
  for (let at = 0; at < buffer.length;) {
    const length = runeLength(buffer, at);
    if (length > 1) size += units.write(buffer.toString("utf8", at, at + length), size, "utf16le");
    else size = units.writeUInt16LE(buffer[at]! + (length === 0 ? escapeBase : 0), size);
    at += Math.max(length, 1);
  }
  return units.toString("utf16le", 0, size);
}

export function bytesOf(text: string): Buffer {
  if (!/\p{Surrogate}/u.test(text)) return Buffer.from(text);
  // `byteLength` counts an escaped byte as three bytes, so the buffer is large enough.
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(text));
  let length = 0;
  for (let at = 0; at < text.length;) {
    const point = text.codePointAt(at)!;
    at += point > 0xffff ? 2 : 1;
    if (point < 0x80 || point >> 7 === (escapeBase + 0x80) >> 7) bytes[length++] = point & 0xff;
    else length += bytes.write(String.fromCodePoint(point), length);
  }
  return bytes.subarray(0, length);
}

/** Control characters, bytes that are not UTF-8, and characters that break lines or reorder text. */
const unprintable = /[\p{Cc}\p{Surrogate}\p{Bidi_Control}\u2028\u2029]/gu;

/** Escapes everything that a terminal might interpret, as \xHH for each byte. Characters in `kept` pass unchanged. */
export function printable(text: string, kept = ""): string {
  return text.replace(unprintable, (char) =>
    kept.includes(char) ? char : bytesOf(char).toString("hex").replace(/../g, "\\x$&"),
  );
}

/** Quotes a string like Go's %q. */
export function quoted(text: string): string {
  return quoteBytes(bytesOf(text));
}

/**
 * Returns the arguments with their original bytes. Node replaces invalid UTF-8 with U+FFFD; in that case the arguments
 * are reread from /proc/self/cmdline.
 */
export function exactArguments(args: readonly string[]): readonly string[] {
  if (args.length === 0 || !args.some((arg) => arg.includes("\ufffd"))) return args;
  try {
    const line = readFileSync("/proc/self/cmdline");
    const all: string[] = [];
    for (let from = 0; from < line.length;) {
      const end = line.indexOf(0, from);
      all.push(textOf(line.subarray(from, end)));
      from = end + 1;
    }
    return all.slice(-args.length);
  } catch {
    return args;
  }
}
