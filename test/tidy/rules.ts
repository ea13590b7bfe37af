/** The tidy rules beside imports. Each takes a tree and gives a line for every finding. */
import { codeOnly } from "./code.js";
import type { Tree } from "./tree.js";

/** Tables, whose rows say what they are. */
const tables = /^src\/(platform\/config\/options|platform\/metrics\/definitions|proto\/errors\/errors)\.ts$|\/gen\//;

const topLevel = new Set([
  ...["src", "test", "bench", "scripts", "native", "docs"],
  ...[
    "package.json",
    "package-lock.json",
    "tsconfig.json",
    "README.md",
    "CHANGELOG.md",
    "LICENSE",
    "CONTRIBUTING.md",
    "SECURITY.md",
  ],
]);

const isSource = (path: string): boolean => /^src\/.*\.ts$/.test(path);
const isTest = (path: string): boolean => /\.test(-support)?\.ts$/.test(path);
const isCode = (path: string): boolean => /^(src|test|bench|scripts)\/.*\.ts$/.test(path);

function findInFiles(
  tree: Tree,
  appliesTo: (path: string) => boolean,
  find: (path: string, text: string) => string[],
): string[] {
  return [...tree]
    .filter(([path]) => appliesTo(path))
    .flatMap(([path, text]) => find(path, text).map((what) => `${path}: ${what}`));
}

/** Every source file opens with its contract: a doc comment in TypeScript, //! in Rust. */
export function headerFindings(tree: Tree): string[] {
  return [
    ...findInFiles(
      tree,
      (path) => isSource(path) && !isTest(path) && !tables.test(path),
      (_, text) => (text.startsWith("/**") ? [] : ["does not start with a doc comment"]),
    ),
    ...findInFiles(
      tree,
      (path) => /^native\/.*\/src\/.*\.rs$/.test(path),
      (_, text) => (text.startsWith("//!") ? [] : ["does not start with a //! comment"]),
    ),
  ];
}

const banned: readonly (readonly [RegExp, string])[] = [
  [/(?<=^[ \t]*)@\w+/gm, "decorator"],
  [/^export\s+\*\s+from\b(?!\s+"\.\/gen\/)/gm, "wildcard re-export"],
];

/**
 * Language that is not used here and that neither the compiler (erasableSyntaxOnly) nor lint refuses. What is
 * generated is re-exported as a whole.
 */
export function languageFindings(tree: Tree): string[] {
  return findInFiles(tree, isCode, (_, text) => {
    const code = codeOnly(text);
    return banned
      .filter(([pattern]) => [...text.matchAll(pattern)].some(({ index }) => code[index] !== " "))
      .map(([, name]) => name);
  });
}

/** raft/ is pure: it neither waits nor knows of promises. */
export function pureFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => path.startsWith("src/raft/") && isSource(path) && !isTest(path),
    (_, text) => (/(?<![#.\w])(?:async|await|Promise)\b(?!Storage)/.test(codeOnly(text)) ? ["async in raft/"] : []),
  );
}

/** `===`, `<` and the like, but for null and undefined; `=>` is none. */
const comparison = /===(?!\s*(?:null|undefined)\b)|(?<!=)[<>]/;

/**
 * An assertion that compares shows the values that were wrong: `if (a !== b) fail("…", { a, b })`. `assert` is for what
 * says all when it fails: a flag, null, undefined, and `!==`, whose two sides were equal then.
 */
export function assertionFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => isSource(path) && !isTest(path),
    (_, text) =>
      [...codeOnly(text).matchAll(/(?<![.#\w])assert\([^;]*;/g)]
        .filter(([assertion]) => comparison.test(assertion))
        .map(
          ({ index }) =>
            `line ${text.slice(0, index).split("\n").length}: the assertion compares values without reporting them`,
        ),
  );
}

/** The environment and the arguments are read in one place. */
export function environmentFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => isSource(path) && !isTest(path) && !path.startsWith("src/bin/"),
    (_, text) => (/\bprocess\.(?:env|argv)\b/.test(codeOnly(text)) ? ["reads process.env or process.argv"] : []),
  );
}

/** Paths of one machine; put together here so that this file is not itself a finding. */
const machinePaths = new RegExp(`(?<![\\w.])/(?:${["work", "root", "home/\\w+", "Users/\\w+"].join("|")})/`);

/** What only exists on the machine where it was written. */
export function machineFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    () => true,
    (path, text) => [
      ...(machinePaths.test(text) ? [`machine-specific path ${machinePaths.exec(text)![0]}…`] : []),
      ...(path === "package-lock.json" && /"resolved": "(?!https:\/\/registry\.npmjs\.org\/)/.test(text)
        ? ["a package URL outside the public npm registry"]
        : []),
    ],
  );
}

/** A TODO names its issue. */
export function todoFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => isCode(path) || path.endsWith(".rs"),
    (path, text) =>
      !path.startsWith("test/tidy") && /\b(?:TODO|FIXME|XXX)\b(?![^\n]*#\d)/.test(text)
        ? ["a TODO without an issue number"]
        : [],
  );
}

/** No other top-level folders but those of the layout and dot-folders. */
export function layoutFindings(tree: Tree): string[] {
  const tops = new Set([...tree.keys()].map((path) => path.split("/")[0]!));
  return [...tops]
    .filter((top) => !top.startsWith(".") && !topLevel.has(top))
    .map((top) => `${top}: not an allowed top-level entry`);
}

/** Versions are pinned exactly; an upgrade is its own commit. */
export function pinFindings(tree: Tree): string[] {
  const manifest = JSON.parse(tree.get("package.json") ?? "{}") as Record<string, Record<string, string> | undefined>;
  const groups = ["dependencies", "devDependencies", "optionalDependencies"];
  return groups.flatMap((group) =>
    Object.entries(manifest[group] ?? {})
      .filter(([, version]) => !/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
      .map(([name, version]) => `package.json: ${name} is ${version}, not an exact version`),
  );
}

/** What tidy needs to know of an option. */
export interface OptionInfo {
  readonly noEffect?: string;
}

/** An option that is taken in earnest is read by something; one that says it has no effect is read by nothing. */
export function optionFindings(tree: Tree, table: Readonly<Record<string, OptionInfo>>): string[] {
  const code = [...tree]
    .filter(
      ([path]) =>
        isSource(path) &&
        !isTest(path) &&
        !/^src\/platform\/config\/(options|config|advertise|ignored-settings)\.ts$/.test(path),
    )
    .map(([, text]) => codeOnly(text))
    .join("\n");
  return Object.entries(table).flatMap(([name, { noEffect }]) => {
    const property = name.replace(/-([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
    const isRead = new RegExp(`\\b${property}\\b`).test(code);
    if (noEffect !== undefined && isRead) return [`${name} is marked noEffect but is read`];
    return !isRead && noEffect === undefined ? [`${name} is never read but is not marked noEffect`] : [];
  });
}

const isCodePath = /^(?:src|test|scripts|native)\/[\w./-]+$/;
const member = /^(\w+)(?:\.|::)(#?[a-z]\w*)$/;

/** Whether some file declares the class, interface or Rust type, and has the member in it. */
function hasMember(tree: Tree, typeName: string, name: string): boolean {
  const declares = new RegExp(`\\b(?:class|interface|impl) ${typeName}\\b`);
  const names = new RegExp(`(?:^|[^\\w#])${name}\\b`);
  return [...tree].some(([path, text]) => /\.(ts|rs)$/.test(path) && declares.test(text) && names.test(text));
}

/** Code that the docs name is there: files, folders, and members of classes as `Class.member`. */
export function namedCodeFindings(tree: Tree): string[] {
  const paths = [...tree.keys()];
  const exists = (named: string): boolean => {
    if (isCodePath.test(named)) return paths.some((path) => path === named || path.startsWith(named));
    const [, typeName, name] = member.exec(named) ?? [];
    return typeName === undefined || !/^[A-Z]/.test(typeName) || hasMember(tree, typeName, name!);
  };
  return findInFiles(
    tree,
    (path) => /^docs\/.*\.md$/.test(path),
    (_, text) => {
      const named = [...text.matchAll(/`([^`\n]+)`/g)].map(([, span]) => span!);
      return named.filter((span) => !exists(span)).map((span) => `names ${span}, which does not exist`);
    },
  );
}
