/**
 * Command lines and inputs hold bytes, JavaScript's strings hold characters. A byte that is no UTF-8 becomes one of
 * U+DC80…U+DCFF, which no text has otherwise, and becomes that byte again: keys and values pass as they are.
 */
import { readFileSync } from "node:fs";
import { quoteBytes, runeLength } from "../../platform/base/index.js";

const escapeBase = 0xdc00;
/** By code points: half of a pair is no escaped byte. */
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
  // An escaped byte counts as three.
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

/** As Go's %q writes it. */
export function quoted(text: string): string {
  return quoteBytes(bytesOf(text));
}

/** A command's arguments. Node has replaced what is no UTF-8: then they are read where the kernel has them. */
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
