/**
 * Lossless conversion between bytes and strings. Arguments and input are arbitrary bytes, but JavaScript strings hold
 * characters. A byte that is not valid UTF-8 is decoded as a lone surrogate in U+DC80…U+DCFF, which valid text never
 * contains, and is encoded back to the same byte. Binary keys and values therefore pass through unchanged.
 */
import { readFileSync } from "node:fs";
import { quoteBytes, runeLength } from "../../platform/base/index.js";

const escapeBase = 0xdc00;
/** Matches by code point, so that half of a surrogate pair is not mistaken for an escaped byte. */
const escaped = /[\udc80-\udcff]+/gu;

export function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = buffer.toString("utf8");
  if (!text.includes("\ufffd")) return text;
  let exact = "";
  let from = 0;
  for (let at = 0; at < buffer.length;) {
    const length = runeLength(buffer, at);
    if (length > 0) {
      at += length;
      continue;
    }
    exact += buffer.toString("utf8", from, at) + String.fromCharCode(escapeBase + buffer[at]!);
    from = ++at;
  }
  return exact + buffer.toString("utf8", from);
}

export function bytesOf(text: string): Buffer {
  // `byteLength` counts an escaped byte as three bytes, so the buffer is large enough.
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(text));
  let length = 0;
  let from = 0;
  for (const { 0: run, index } of text.matchAll(escaped)) {
    length += bytes.write(text.slice(from, index), length);
    for (let i = 0; i < run.length; i++) bytes[length++] = run.charCodeAt(i) - escapeBase;
    from = index + run.length;
  }
  length += bytes.write(text.slice(from), length);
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
