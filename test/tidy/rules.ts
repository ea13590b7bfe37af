/** The tidy rules other than those for imports. Each takes a tree and returns one line per violation. */
import { codeOnly } from "./code.js";
import type { Tree } from "./tree.js";

/** Data tables and generated files, which are self-explanatory and need no header comment. */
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
    "NOTICE",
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

/** Every source file must start with a header comment: a doc comment in TypeScript, or //! in Rust. */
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
 * Bans language features that neither the compiler (erasableSyntaxOnly) nor the linter rejects. Generated code may be
 * re-exported with a wildcard.
 */
export function languageFindings(tree: Tree): string[] {
  return findInFiles(tree, isCode, (_, text) => {
    const code = codeOnly(text);
    return banned
      .filter(([pattern]) => [...text.matchAll(pattern)].some(({ index }) => code[index] !== " "))
      .map(([, name]) => name);
  });
}

/** Clients take RPC paths from the generated tables, such as `kvRpc`, which also say whether a retry is safe. */
export function rpcPathFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => /^src\/(client|server|tools)\/.*\.ts$/.test(path) && !isTest(path),
    (_, text) =>
      text
        .split("\n")
        .filter((line) => !/^\s*(\/\/|\/?\*)/.test(line))
        .flatMap((line) => /["`]\/(\w+pb|grpc|\$\{\w+\})\.[^"`]*["`]/.exec(line)?.[0] ?? [])
        .map((literal) => `spells out the RPC path ${literal}`),
  );
}

/** src/raft/ must be pure: no async functions, await or promises. */
export function pureFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => path.startsWith("src/raft/") && isSource(path) && !isTest(path),
    (_, text) => (/(?<![#.\w])(?:async|await|Promise)\b/.test(codeOnly(text)) ? ["async in raft/"] : []),
  );
}

/** Matches `===`, `<` and similar comparisons, except those with null or undefined. Does not match `=>`. */
const comparison = /===(?!\s*(?:null|undefined)\b)|(?<!=)[<>]/;

/**
 * An assertion that compares values must report them: `if (a !== b) fail("…", { a, b })`. `assert` is only for
 * conditions whose failure needs no further detail: a flag, null, undefined, or `!==`, whose operands must then have
 * been equal.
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

/** The build switches lazy compilation off and on in the process that writes the code caches. */
const codeCacheFlags = /setFlagsFromString\("--(no-)?lazy"\)/g;

/** V8 can crash if a flag changes while it runs, so flags belong on the command line (scripts/node-settings.conf). */
export function v8FlagFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => /\.(tsx?|mjs|rs)$/.test(path) && !path.startsWith("test/tidy"),
    (path, text) => {
      const checked = path === "src/bin/run-bundle.ts" ? text.replace(codeCacheFlags, "") : text;
      return /setFlagsFrom(String|CommandLine)/i.test(checked) ? ["changes V8's flags at run time"] : [];
    },
  );
}

/** The test server runs inside an application's process, and passes its environment on. */
const environmentReaders = ["src/bin/", "src/testing/"];

/** Only entry points may read the environment and the command-line arguments. */
export function environmentFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => isSource(path) && !isTest(path) && !environmentReaders.some((dir) => path.startsWith(dir)),
    (_, text) => (/\bprocess\.(?:env|argv)\b/.test(codeOnly(text)) ? ["reads process.env or process.argv"] : []),
  );
}

/** Settings of tests, each with the only file that may spell it out, and what the other files use instead. */
const testSettings: readonly (readonly [pattern: RegExp, owner: string, advice: string])[] = [
  [
    /process\.env(\["SEED"\]|\.SEED\b)|\bSEED\b[^{}]*\} = process\.env/,
    "src/platform/base/seed.test-support.ts",
    "reads SEED: call chooseSeed",
  ],
  [
    /process\.env(\["LONG"\]|\.LONG\b)|\bLONG\b[^{}]*\} = process\.env/,
    "src/platform/base/test-tier.test-support.ts",
    "reads LONG: use skipUnlessLong or isLongRun",
  ],
  [
    /packageRoot(\(\))?, "dist(", "|\/)bin\b|includes\("\/dist\//,
    "test/support/programs.ts",
    "names dist/bin: use ourBinaries",
  ],
];

/** The qualification gives every test a new seed and the programs of a release, so no test may choose its own. */
export function testSettingFindings(tree: Tree): string[] {
  return findInFiles(
    tree,
    (path) => isCode(path) && (isTest(path) || path.startsWith("test/")) && !path.startsWith("test/tidy"),
    (path, text) =>
      testSettings.flatMap(([pattern, owner, advice]) => (path !== owner && pattern.test(text) ? [advice] : [])),
  );
}

/** Matches machine-specific paths. The pattern is assembled at run time so that this file does not match it. */
const machinePaths = new RegExp(`(?<![\\w.])/(?:${["work", "root", "home/\\w+", "Users/\\w+"].join("|")})/`);

/** Finds paths and registry addresses that exist only on one developer's machine. */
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

/** Every TODO must reference an issue. */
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

/** The top level may contain only the entries in `topLevel` and names that start with a dot. */
export function layoutFindings(tree: Tree): string[] {
  const tops = new Set([...tree.keys()].map((path) => path.split("/")[0]!));
  return [...tops]
    .filter((top) => !top.startsWith(".") && !topLevel.has(top))
    .map((top) => `${top}: not an allowed top-level entry`);
}

/** Dependency versions must be pinned exactly, so that each upgrade is a separate commit. */
export function pinFindings(tree: Tree): string[] {
  const manifest = JSON.parse(tree.get("package.json") ?? "{}") as Record<string, Record<string, string> | undefined>;
  const groups = ["dependencies", "devDependencies", "optionalDependencies"];
  return groups.flatMap((group) =>
    Object.entries(manifest[group] ?? {})
      .filter(([, version]) => !/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
      .map(([name, version]) => `package.json: ${name} is ${version}, not an exact version`),
  );
}

/** The part of an option's definition that `optionFindings` needs. */
export interface OptionInfo {
  readonly noEffect?: string;
}

/** Every option must be read somewhere, unless it is marked `noEffect`, in which case it must not be read. */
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

/** Returns whether some file declares the class, interface or Rust type `typeName` and mentions the member `name`. */
function hasMember(tree: Tree, typeName: string, name: string): boolean {
  const declares = new RegExp(`\\b(?:class|interface|impl) ${typeName}\\b`);
  const names = new RegExp(`(?:^|[^\\w#])${name}\\b`);
  return [...tree].some(([path, text]) => /\.(ts|rs)$/.test(path) && declares.test(text) && names.test(text));
}

/** Code named in the docs must exist: files, directories, and class members written as `Class.member`. */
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
