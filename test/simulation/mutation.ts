/**
 * Defines a mutation: a deliberate bug that the simulation, or a named test, must detect. mutations.ts collects them.
 */

export interface CodeLocation {
  /**
   * Path without extension: relative to src/, or starting with test/simulation/. With the extension .ts, it names the
   * source instead of the compiled file.
   */
  readonly file: string;
  /** Text that must occur exactly once in the compiled file. */
  readonly find: string;
}

interface Edit extends CodeLocation {
  readonly replace: string;
}

export interface Mutation {
  readonly name: string;
  /** The rule that the mutation violates. */
  readonly rule: string;
  readonly edits: readonly Edit[];
  /** The test that must fail, instead of the simulation: its path without `.test.ts`, and a pattern for its name. */
  readonly test?: { readonly file: string; readonly name: string };
  /** A seed that has detected it. The search starts there, to save time. Default: 1. */
  readonly firstSeed?: number;
  /** If the simulation cannot detect the mutation, the reason why. */
  readonly undetectable?: string;
}

export const edit = (file: string, find: string, replace: string): Edit => ({ file, find, replace });

/** Returns the path of a location's compiled file, relative to the output directory. */
export function compiledPath({ file }: Pick<CodeLocation, "file">): string {
  if (file.endsWith(".ts")) return `../src/${file}`;
  return `${file.startsWith("test/") ? file : `src/${file}`}.js`;
}

export const compiledUrl = (location: Pick<CodeLocation, "file">): URL =>
  new URL(`../../${compiledPath(location)}`, import.meta.url);

/** Returns the text of a compiled file with the edit applied. Throws unless the edit matches exactly once. */
export function applyEdit(text: string, { file, find, replace }: Edit): string {
  const parts = text.split(find);
  if (parts.length !== 2) throw new Error(`${file} must contain exactly one occurrence of: ${find}`);
  return parts.join(replace);
}
