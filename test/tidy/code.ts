/** Minimal TypeScript parsing for the tidy rules: strips comments and strings from code, and extracts imports. */

/**
 * Matches tokens whose contents may look like code: comments, strings, templates, and regular expressions after an
 * operator.
 */
const nonCodeTokens =
  /\/\/[^\n]*|\/\*[\s\S]*?\*\/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`(?:[^`\\]|\\.)*`|(?<=(?:[=(,:;!&|?{}[+]|return|=>)\s*)\/(?![*/])(?:[^/\\\n[]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\//g;

/** Returns the text with comments, strings and regular expressions replaced by spaces. Line numbers are preserved. */
export function codeOnly(text: string): string {
  return text.replace(nonCodeTokens, (token) => token.replace(/[^\n]/g, " "));
}

interface Import {
  /** The module specifier as written. */
  readonly specifier: string;
  /** Whether this is an `import type` or `export type`, which the compiler erases. */
  readonly isType: boolean;
}

const importForms =
  /^(?:import|export)\s+(type\s+)?(?:[\w$*{][^;"]*?\sfrom\s+)?"([^"\n]+)"|\bimport\(\s*"([^"\n]+)"\s*\)/gm;

/** Returns the file's imports and re-exports, ignoring lookalikes inside strings and comments. */
export function importsOf(text: string): Import[] {
  const code = codeOnly(text);
  return [...text.matchAll(importForms)]
    .filter(({ index }) => code[index] !== " ")
    .map(([, type, fixed, dynamic]) => ({ specifier: fixed ?? dynamic!, isType: type !== undefined }));
}

/** "a/b/../c" → "a/c". */
function normalize(path: string): string {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

/** Resolves a relative specifier to its source file. Returns undefined for a package. */
export function targetOf(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  return normalize(`${from.slice(0, from.lastIndexOf("/"))}/${specifier}`).replace(/\.js$/, ".ts");
}

/** Returns a specifier's package name: "@a/b/c" → "@a/b", "yaml/x" → "yaml". */
export function packageOf(specifier: string): string {
  const parts = specifier.split("/");
  return specifier.startsWith("@") ? parts.slice(0, 2).join("/") : parts[0]!;
}
