/** Detection of mistyped command and flag names. */

const distanceMax = 2;

/** Returns whether `typed` is probably a misspelling of `name`, by the rule of Go's cobra package. */
export function isTypoOf(typed: string, name: string): boolean {
  const word = typed.toLowerCase();
  return editDistance(word, name) <= distanceMax || name.startsWith(word);
}

/** Returns the "Did you mean this?" paragraph, or "" if there are no `names`. */
export function suggestionText(names: readonly string[]): string {
  return names.length === 0 ? "" : `\n\nDid you mean this?\n${names.map((name) => `\t${name}\n`).join("")}`;
}

/** Levenshtein distance. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++)
      next.push(a[i - 1] === b[j - 1] ? row[j - 1]! : 1 + Math.min(row[j]!, row[j - 1]!, next[j - 1]!));
    row = next;
  }
  return row[b.length]!;
}
