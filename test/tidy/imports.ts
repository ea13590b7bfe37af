/**
 * Checks a tree against the import table and the layer order, and finds import cycles between directories and between
 * files.
 */
import { importsOf, packageOf, targetOf } from "./code.js";
import { allowedDeepImports, type DirectoryRule } from "./import-table.js";
import type { Tree } from "./tree.js";

type Table = Readonly<Record<string, DirectoryRule>>;

const isTest = (path: string): boolean => /\.test(-support)?\.ts$/.test(path);

const isCode = (path: string): boolean => /^(src|test|bench|scripts)\/.*\.ts$/.test(path);

/** Returns the table directory that a file in src/ belongs to. The longest match wins. */
function tableDirOf(path: string, table: Table): string | undefined {
  const dirs = Object.keys(table).filter((dir) => path.startsWith(`src/${dir}/`));
  return dirs.sort((a, b) => b.length - a.length)[0];
}

/** Returns a finding for every import that the table does not allow. */
export function importFindings(tree: Tree, table: Table): string[] {
  const findings: string[] = [];
  for (const [path, text] of tree) {
    if (!isCode(path)) continue;
    for (const { specifier } of importsOf(text)) {
      const target = targetOf(path, specifier);
      const problem = target === undefined ? packageFinding(path, specifier, table) : fileFinding(path, target, table);
      if (problem !== undefined) findings.push(`${path}: ${specifier}: ${problem}`);
    }
    if (path.startsWith("src/") && tableDirOf(path, table) === undefined)
      findings.push(`${path}: its directory is not in the import table`);
  }
  return findings;
}

function packageFinding(path: string, specifier: string, table: Table): string | undefined {
  const dir = path.startsWith("src/") ? tableDirOf(path, table) : undefined;
  if (dir === undefined) return undefined;
  const { packages = [], pure = false } = table[dir]!;
  if (specifier.startsWith("node:")) return pure && !isTest(path) ? `${dir} must not do I/O` : undefined;
  return packages.includes(packageOf(specifier)) ? undefined : `not an allowed package for ${dir}`;
}

function fileFinding(path: string, target: string, table: Table): string | undefined {
  if (allowedDeepImports.has(`${path} → ${target}`)) return undefined;
  // The qualification writes the summary that the release script requires.
  if (path.startsWith("test/qualify/") && target.startsWith("scripts/release/")) return undefined;
  const from = path.startsWith("src/") ? tableDirOf(path, table) : undefined;
  const top = target.slice(0, target.indexOf("/"));
  if (top !== "src") {
    if (path.startsWith("src/") || (top !== path.slice(0, path.indexOf("/")) && top !== "test"))
      return "cannot be imported from here";
    return top === "test" && path.startsWith("scripts/") ? "cannot be imported from here" : undefined;
  }
  const to = tableDirOf(target, table);
  if (to === undefined) return "its directory is not in the import table";
  if (from === to) return undefined;
  // Code outside src/ may import any index.ts, including that of a subdirectory such as api/http/, and test support
  // files.
  if (from === undefined)
    return /\/index\.ts$|\.test-support\.ts$/.test(target)
      ? undefined
      : "only an index.js may be imported from outside";
  const isForTests = isTest(path) && target.endsWith(".test-support.ts");
  if (target !== `src/${to}/index.ts` && !isForTests) return `only src/${to}/index.js may be imported from outside`;
  if (to === "platform/base" || table[from]!.dirs.includes(to)) return undefined;
  return `${from} may not import ${to}`;
}

/** Returns the layer of a file within `dir`, or "" for a file at its top level. */
function layerOf(path: string, dir: string): string {
  const rest = path.slice(`src/${dir}/`.length);
  return rest.includes("/") ? rest.slice(0, rest.indexOf("/")) : "";
}

/** Finds imports from a lower layer to a higher one, and layers that are missing from `order`. */
export function layerFindings(tree: Tree, order: Readonly<Record<string, readonly string[]>>): string[] {
  const findings: string[] = [];
  for (const [path, text] of tree) {
    const dir = Object.keys(order).find((name) => path.startsWith(`src/${name}/`));
    if (dir === undefined || !isCode(path) || isTest(path)) continue;
    const layers = order[dir]!;
    const from = layerOf(path, dir);
    if (from === "") continue;
    if (!layers.includes(from)) findings.push(`${path}: its layer is not in the layer order of ${dir}/`);
    for (const { specifier } of importsOf(text)) {
      const target = targetOf(path, specifier);
      if (target === undefined || !target.startsWith(`src/${dir}/`)) continue;
      const to = layerOf(target, dir);
      if (to === "" || layers.indexOf(to) > layers.indexOf(from))
        findings.push(`${path}: ${specifier}: ${from}/ is a lower layer than ${to === "" ? `the top of ${dir}` : to}/`);
    }
  }
  return findings;
}

export type Graph = Map<string, Set<string>>;

export function addEdge(graph: Graph, from: string, to: string): void {
  graph.set(from, (graph.get(from) ?? new Set()).add(to));
}

/** Returns one cycle as a string, or undefined if there is none. */
export function cycleIn(graph: Graph): string | undefined {
  const done = new Set<string>();
  const path: string[] = [];
  const visit = (node: string): string | undefined => {
    const at = path.indexOf(node);
    if (at >= 0) return [...path.slice(at), node].join(" → ");
    if (done.has(node)) return undefined;
    path.push(node);
    for (const next of graph.get(node) ?? []) {
      const found = visit(next);
      if (found !== undefined) return found;
    }
    path.pop();
    done.add(node);
    return undefined;
  };
  for (const node of graph.keys()) {
    const found = visit(node);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Finds import cycles between directories of src/ and between files. Outside src/, type-only imports are ignored. */
export function cycleFindings(tree: Tree, table: Table): string[] {
  const dirs: Graph = new Map();
  const files: Graph = new Map();
  for (const [path, text] of tree) {
    if (!isCode(path)) continue;
    for (const { specifier, isType } of importsOf(text)) {
      const target = targetOf(path, specifier);
      if (target === undefined) continue;
      if (!isType || path.startsWith("src/")) addEdge(files, path, target);
      const [from, to] = [tableDirOf(path, table), tableDirOf(target, table)];
      if (from !== undefined && to !== undefined && from !== to) addEdge(dirs, from, to);
    }
  }
  const between = (what: string, cycle: string | undefined): string[] =>
    cycle === undefined ? [] : [`cycle between ${what}: ${cycle}`];
  return [...between("directories", cycleIn(dirs)), ...between("files", cycleIn(files))];
}
