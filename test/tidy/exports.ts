/** Finds exports under src/ that no file imports, directly or through an index.ts. */
import { targetOf } from "./code.js";
import type { Tree } from "./tree.js";

const namedList = /^(import|export)(?: type)? \{([^}]*)\} from "([^"]+)";/gm;
const declaration = /^export (?:abstract |async )?(?:class|const|function\*?|interface|let|type) (\w+)/gm;
const wholeModule = /(?:\bimport\(|^import (?:type )?\* as \w+ from )"([^"]+)"/gm;

/** Generated code is exported whole, and piscina looks up a worker's export by name. */
const exempt = /\/gen\/|\.worker\.ts$/;
/** The package's entry points, which applications import. */
const publicModules = ["src/client/library/index.ts", "src/testing/index.ts"];

/** Parses `a, type B, c as d` into pairs of the name in the source module and the local name. */
function namesOf(list: string): (readonly [source: string, local: string])[] {
  return [...list.matchAll(/(?:type )?(\w+)(?: as (\w+))?/g)].map(([, source, local]) => [source!, local ?? source!]);
}

export function unusedExportFindings(tree: Tree): string[] {
  /** Every export as "path: name", with the export that it forwards, if any. */
  const exports = new Map<string, string | undefined>();
  const imported: string[] = [];
  const importedWhole = new Set<string | undefined>(publicModules);
  for (const [path, text] of tree) {
    if (!path.endsWith(".ts")) continue;
    for (const [, name] of text.matchAll(declaration)) exports.set(`${path}: ${name}`, undefined);
    for (const [, specifier] of text.matchAll(wholeModule)) importedWhole.add(targetOf(path, specifier!));
    for (const [, keyword, list, specifier] of text.matchAll(namedList)) {
      for (const [source, local] of namesOf(list!)) {
        const origin = `${targetOf(path, specifier!)}: ${source}`;
        if (keyword === "import") imported.push(origin);
        else exports.set(`${path}: ${local}`, origin);
      }
    }
  }
  const pathOf = (key: string): string => key.slice(0, key.indexOf(":"));
  const used = new Set([...imported, ...[...exports.keys()].filter((key) => importedWhole.has(pathOf(key)))]);
  // A Set's iterator visits elements added during iteration, so this follows chains of re-exports.
  for (const key of used) used.add(exports.get(key) ?? key);
  return [...exports.keys()]
    .filter((key) => key.startsWith("src/") && !exempt.test(pathOf(key)) && !used.has(key))
    .map((key) => `${key} is exported but never imported`);
}
