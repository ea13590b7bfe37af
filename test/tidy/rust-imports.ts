/** Finds import cycles between the modules of the Rust crates. */
import { addEdge, cycleIn, type Graph } from "./imports.js";
import type { Tree } from "./tree.js";

/** A module's path, which starts with the crate's source directory: `["native/core/src", "edge", "wire"]`. */
type ModulePath = readonly string[];

/** Returns the module that a file defines, or undefined if the file is not Rust source or contains only tests. */
function moduleOf(path: string): ModulePath | undefined {
  const [, root, file] = /^(native\/[^/]+\/src)\/(.*)\.rs$/.exec(path) ?? [];
  if (root === undefined || file === undefined) return undefined;
  const names = file.replace(/(^|\/)mod$|^(lib|main)$/, "").split("/");
  return names.includes("tests") ? undefined : [root, ...names.filter((name) => name !== "")];
}

/** Returns the text without comments and without the test module at its end. */
function productCode(text: string): string {
  return text.replace(/^#\[cfg\(test\)\]\nmod \w+ \{[^]*/m, "").replace(/\/\/.*/g, "");
}

/** Returns the paths that the code names, with groups expanded: `a::{b, c::d}` → `a::b`, `a::c::d`. */
function pathsIn(code: string): string[] {
  const innermostGroup = /([\w:]+::)\{([^{}]*)\}/g;
  const expand = (_: string, prefix: string, items: string): string => items.replace(/[\w:]+/g, `${prefix}$&`);
  let expanded = code;
  while (innermostGroup.test(expanded)) expanded = expanded.replace(innermostGroup, expand);
  return expanded.match(/(?<![\w:])\w+(?:::\w+)+/g) ?? [];
}

/** Returns the innermost module that a path names. A path into another crate resolves to `from`. */
function resolve(from: ModulePath, path: string, modules: ReadonlySet<string>): ModulePath {
  let module = from;
  for (const name of path.split("::")) {
    if (name === "crate") module = module.slice(0, 1);
    else if (name === "super") module = module.slice(0, -1);
    else if (modules.has([...module, name].join("/"))) module = [...module, name];
    else if (name !== "self") break;
  }
  return module;
}

/**
 * Finds a cycle among the modules below `dir`. An import counts where the paths of the two modules diverge, so a
 * directory may not import a sibling that imports any of its files. A `mod.rs` is a sibling of the files next to it.
 */
export function rustCycleFindings(tree: Tree, dir: string): string[] {
  const sources = [...tree].flatMap(([path, text]) => {
    const module = path.startsWith(dir) ? moduleOf(path) : undefined;
    return module === undefined ? [] : [{ module, text }];
  });
  const modules = new Set(sources.map(({ module }) => module.join("/")));
  const graph: Graph = new Map();
  for (const { module: from, text } of sources) {
    for (const path of pathsIn(productCode(text))) {
      const to = resolve(from, path, modules);
      if (to.join("/") === from.join("/")) continue;
      const common = [...from, "mod"].findIndex((name, depth) => name !== to[depth]);
      const node = (module: ModulePath): string => [...module, "mod"].slice(0, common + 1).join("/");
      addEdge(graph, node(from), node(to));
    }
  }
  const cycle = cycleIn(graph);
  return cycle === undefined ? [] : [`cycle between Rust modules: ${cycle}`];
}
