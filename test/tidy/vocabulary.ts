/**
 * Rejects words that have a standard technical equivalent, in documentation, comments and string literals. Only
 * unambiguous words are listed: "take" or "behind" are often correct, so review has to catch their misuse.
 */
import type { Tree } from "./tree.js";

/** Each rejected term, as a regular expression for whole words, with what to write instead. */
const glossary: readonly (readonly [pattern: string, replacement: string])[] = [
  ["folders?", "directory"],
  ["mend(?:s|ed|ing)?", "repair"],
  ["damag(?:e|es|ed|ing)", "corruption, corrupt"],
  ["under way", "in flight, in progress"],
  ["anew", "again, restart"],
  ["for good", "permanently"],
  ["meanwhile", "concurrently, during"],
  ["beside", "concurrently with, during, next to"],
  ["whoever|nobody|somebody|anybody|everybody", "the client, the peer, the caller"],
  ["answer(?:s|ed|ing)?", "response, respond"],
  ["judg(?:e|es|ed|ing)", "authorize, validate, check"],
  ["vouch(?:es|ed)?", "CA, sign"],
  ["(?:send|sends|sent) away", "reject"],
  ["(?:lets?|letting) in", "accept"],
  ["(?:stands?|stood|standing) still", "stall"],
  ["stopped in order", "shut down gracefully"],
  ["the system's cache", "page cache"],
  ["users are on", "authentication is enabled"],
  ["not an option of etcd's", "etcd-ts extension"],
  ["in vain", "unnecessarily"],
  ["upkeep", "maintenance"],
];

/** A term is not matched inside a flag, path, identifier or property access, such as `--folder` or `a.answer`. */
const rules = glossary.map(([pattern, replacement]) => ({
  term: new RegExp(`(?<![\\w./#$-])(?:${pattern.replaceAll(" ", "[\\s*/!#]+")})(?![\\w/(-]|\\.\\w)`, "gi"),
  replacement,
}));

/** Generated code, stored test data, this rule's own examples, and the changelog, which quotes replaced messages. */
const exempt = /\/(?:gen|fixtures|testdata)\/|^test\/tidy\/vocabulary|^CHANGELOG\.md$/;

/** Literal texts that are allowed: names, and statuses of `etcdutl check` that scripts may parse. */
const literals: readonly string[] = ["the user nobody", "answered=", "log damaged,", ",database damaged"];

const commentsAndStrings =
  /\/\/[^\n]*|\/\*[\s\S]*?\*\/|"(?:[^"\\]|\\[\s\S])*"|'(?:[^'\\\n]|\\.)'|`(?:[^`\\]|\\[\s\S])*`/g;

const blank = (text: string): string => text.replace(/[^\n]/g, " ");

/** Blanks out everything except comments and string literals that contain a space. Offsets are preserved. */
function proseOfSource(text: string): string {
  let prose = "";
  for (const { 0: token, index } of text.matchAll(commentsAndStrings)) {
    prose += blank(text.slice(prose.length, index));
    // Code in a comment and placeholders in a string are identifiers, not prose.
    const code = token.startsWith("/") ? /`[^`]*`/g : /\$?\{[^}]*\}/g;
    prose += token.includes(" ") ? token.replace(code, blank) : blank(token);
  }
  return prose;
}

function proseOf(path: string, text: string): string {
  if (exempt.test(path)) return "";
  if (/\.(?:ts|mjs|rs|go)$/.test(path)) return proseOfSource(text);
  // A one-word code span is a literal, such as a field name or a status that scripts parse.
  if (path.endsWith(".md")) return text.replace(/`[\w-]+`/g, blank);
  return /\.(?:svg|ya?ml|sh|toml|py)$|^scripts\/.*\.json$|^\.ci\//.test(path) ? text : "";
}

export function vocabularyFindings(tree: Tree): string[] {
  return [...tree].flatMap(([path, text]) => {
    const prose = literals.reduce((rest, literal) => rest.replaceAll(literal, blank), proseOf(path, text));
    return rules.flatMap(({ term, replacement }) =>
      [...prose.matchAll(term)].map(
        ({ 0: found, index }) =>
          `${path}:${prose.slice(0, index).split("\n").length}: "${found}": write ${replacement}`,
      ),
    );
  });
}
