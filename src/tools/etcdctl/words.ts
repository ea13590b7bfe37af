/** Splits the input lines of txn and watch into words and quoted strings. */
import { CommandError, ExitCode, textOf } from "../cli/index.js";

const doubleQuoted = String.raw`"(?<escaped>[^"\\]*(?:\\.[^"\\]*)*)"`;
/** Only ASCII whitespace separates words. A quote that is never closed matches nothing, and is therefore dropped. */
const word = new RegExp(String.raw`${doubleQuoted}|'(?<raw>[^']*)'|[^ \t\n\f\r"'][^ \t\n\f\r]*`, "gs");
const leadingString = new RegExp(`^\\s*(?:${doubleQuoted}|\`(?<raw>[^\`]*)\`)`, "s");

/** An escape sequence of a Go string literal, or the backslash of an invalid one. */
const escapeSequence = /(\\(?:[abfnrtv\\"]|[0-3][0-7]{2}|x\p{AHex}{2}|u\p{AHex}{4}|U\p{AHex}{8})?)/u;

/** Splits a line into words. Throws CommandError if a double-quoted one has an invalid escape sequence. */
export function splitWords(line: string): string[] {
  return Array.from(line.matchAll(word), (match) => {
    const text = contentsOf(match);
    if (text === undefined) throw new CommandError(ExitCode.InvalidInput, "bad quoted string");
    return text;
  });
}

/** Reads a double-quoted or backquoted string at `from`. Returns undefined if there is no valid one. */
export function scanQuoted(line: string, from: number): { text: string; end: number } | undefined {
  const match = leadingString.exec(line.slice(from));
  if (match === null) return undefined;
  const text = contentsOf(match);
  return text === undefined ? undefined : { text, end: from + match[0].length };
}

function contentsOf(match: RegExpMatchArray): string | undefined {
  const { escaped, raw } = match.groups!;
  if (escaped === undefined) return raw ?? match[0];
  const parts = escaped.split(escapeSequence).map((part) => (part.startsWith("\\") ? meaningOf(part.slice(1)) : part));
  return parts.includes(undefined) ? undefined : parts.join("");
}

/** Returns the text that an escape sequence, given without its backslash, stands for. */
function meaningOf(sequence: string): string | undefined {
  if (sequence === "") return undefined;
  if (sequence.length === 1) return '\x07\b\f\n\r\t\v\\"'['abfnrtv\\"'.indexOf(sequence)];
  const code = /^\d/.test(sequence) ? parseInt(sequence, 8) : parseInt(sequence.slice(1), 16);
  if (!/^u/i.test(sequence)) return textOf(Uint8Array.of(code));
  return code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff) ? undefined : String.fromCodePoint(code);
}
