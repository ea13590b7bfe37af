/**
 * Defines a mutation: a deliberate bug that the simulation must detect. The mutations are listed in mutations.ts,
 * mutations-state.ts and mutations-watches.ts.
 */

interface Edit {
  /** Path without extension: relative to src/, or starting with test/simulation/. */
  readonly file: string;
  /** Text that must occur exactly once in the compiled file. */
  readonly find: string;
  readonly replace: string;
}

export interface Mutation {
  readonly name: string;
  /** The rule that the mutation violates. */
  readonly rule: string;
  readonly edits: readonly Edit[];
  /** If the simulation cannot detect the mutation, the reason why. */
  readonly undetectable?: string;
}

export const edit = (file: string, find: string, replace: string): Edit => ({ file, find, replace });

/** Returns the path of an edit's compiled file, relative to the output directory. */
export const compiledPath = ({ file }: Edit): string => `${file.startsWith("test/") ? file : `src/${file}`}.js`;
