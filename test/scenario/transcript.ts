/**
 * Parses transcripts in the "datadriven" format: commands with arguments, input and expected output. The README next to
 * the test data describes the format.
 */

/** One command of a transcript. */
export interface Directive {
  readonly file: string;
  readonly line: number;
  readonly command: string;
  /** Arguments in order. An argument without `=` has no values. */
  readonly args: readonly Argument[];
  readonly input: string;
  readonly expected: string;
}

interface Argument {
  readonly key: string;
  readonly values: readonly string[];
}

const separator = "----";

/** Parses all directives of a transcript. */
export function parseTranscript(file: string, text: string): Directive[] {
  const lines = text.split("\n");
  const directives: Directive[] = [];
  let at = 0;
  while (at < lines.length) {
    const head = lines[at]!.trim();
    if (head === "" || head.startsWith("#")) {
      at += 1;
      continue;
    }
    const line = at + 1;
    const inputStart = ++at;
    while (lines[at] !== separator) {
      if (at >= lines.length) throw new Error(`${file}:${line}: missing ${separator} separator`);
      at += 1;
    }
    const input = lines.slice(inputStart, at).join("\n");
    const output = readOutput(lines, at + 1);
    at = output.next;
    directives.push({ file, line, ...parseHead(head), input, expected: output.text });
  }
  return directives;
}

/**
 * Reads a command's expected output. It ends at an empty line or, if it starts with a separator, at two consecutive
 * separators.
 */
function readOutput(lines: readonly string[], start: number): { text: string; next: number } {
  let at = start;
  if (lines[at] !== separator) {
    while (at < lines.length && lines[at] !== "") at += 1;
    return { text: lines.slice(start, at).join("\n"), next: at };
  }
  at += 1;
  while (!(lines[at] === separator && lines[at + 1] === separator)) {
    if (at >= lines.length) throw new Error(`unterminated output starting at line ${start}`);
    at += 1;
  }
  return { text: lines.slice(start + 1, at).join("\n"), next: at + 2 };
}

/** Parses a line of the form `command word key=value key=(a, b)`. */
function parseHead(head: string): { command: string; args: Argument[] } {
  const words = head.match(/[^\s=]+=\([^)]*\)|\S+/g) ?? [];
  const args = words.slice(1).map((word): Argument => {
    const equals = word.indexOf("=");
    if (equals < 0) return { key: word, values: [] };
    const value = word.slice(equals + 1);
    const list = value.startsWith("(") ? value.slice(1, -1).split(",") : [value];
    return { key: word.slice(0, equals), values: list.map((item) => item.trim()).filter((item) => item !== "") };
  });
  return { command: words[0]!, args };
}

/** Returns the values of argument `key`, or an empty list if it is absent. */
export function valuesOf(directive: Directive, key: string): readonly string[] {
  return directive.args.find((arg) => arg.key === key)?.values ?? [];
}

/** Returns the arguments that have no values, as numbers. */
export function numbersOf(directive: Directive): number[] {
  return directive.args.filter((arg) => arg.values.length === 0).map((arg) => Number(arg.key));
}
