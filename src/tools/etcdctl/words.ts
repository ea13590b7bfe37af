/** Splits the input lines of txn and watch into words and quoted strings. */
import { CommandError, ExitCode, textOf } from "../cli/index.js";

const words = /"(?:[^"\\]|\\.)*"|'[^']*'|[^'"\s]\S*[^'"\s]?/gs;

/** Splits a line into words. Double-quoted strings support Go's escape sequences; single-quoted strings are literal. */
export function splitWords(line: string): string[] {
  return (line.match(words) ?? []).map((word) => {
    if (word.startsWith("'")) return word.slice(1, -1);
    if (!word.startsWith('"')) return word;
    const scanned = scanQuoted(word, 0);
    if (scanned === undefined) throw new CommandError(ExitCode.InvalidInput, "bad quoted string");
    return scanned.text;
  });
}

const simpleEscapes: Readonly<Record<string, number>> = {
  a: 7,
  b: 8,
  t: 9,
  n: 10,
  v: 11,
  f: 12,
  r: 13,
  "\\": 92,
  '"': 34,
};
const escape = /^\\(?:([abtnvfr\\"])|x([0-9a-fA-F]{2})|([0-7]{3})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))/;

/**
 * Scans a Go string literal ("…" or `…`) at `from`, skipping leading whitespace. Returns undefined if there is no valid
 * literal.
 */
export function scanQuoted(line: string, from: number): { text: string; end: number } | undefined {
  const start = from + /^\s*/.exec(line.slice(from))![0].length;
  if (line[start] === "`") {
    const end = line.indexOf("`", start + 1);
    return end === -1 ? undefined : { text: line.slice(start + 1, end), end: end + 1 };
  }
  if (line[start] !== '"') return undefined;
  let at = start + 1;
  let text = "";
  const bytes: number[] = [];
  const flush = (): void => void (text += textOf(Buffer.from(bytes.splice(0))));
  while (at < line.length && line[at] !== '"') {
    if (line[at] !== "\\") {
      flush();
      text += line[at++]!;
      continue;
    }
    const match = escape.exec(line.slice(at));
    if (match === null) return undefined;
    const [whole, short, hex, octal, four, eight] = match;
    const rune = four ?? eight;
    if (short !== undefined) bytes.push(simpleEscapes[short]!);
    else if (hex !== undefined) bytes.push(Number.parseInt(hex, 16));
    else if (octal !== undefined) bytes.push(Number.parseInt(octal, 8) & 0xff);
    else bytes.push(...Buffer.from(String.fromCodePoint(Math.min(0x10ffff, Number.parseInt(rune!, 16)))));
    at += whole.length;
  }
  flush();
  return line[at] === '"' ? { text, end: at + 1 } : undefined;
}
