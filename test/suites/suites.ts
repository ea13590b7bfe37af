/**
 * The table of suites, in the order in which they start. A test file that no suite runs fails the run (see run.ts).
 *
 * Suites run concurrently, often on busy machines. No test may assert on elapsed time, and no limit applies to the
 * duration of a suite or a run: only the absence of progress stops one.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import type { Tier } from "../../src/platform/base/test-tier.test-support.js";
import { hasTestsOf, needsLong, runsOnBundledNode } from "./tiers.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

interface Common {
  readonly name: string;
  /** Names of the suites that must finish first, if they are part of the run. */
  readonly after: readonly string[];
  /** Whether `npm run check` runs it. */
  readonly quick: boolean;
  /** The tier that a command belongs to, or that a suite of test files is restricted to. Null: both. */
  readonly tier: Tier | null;
  /** Variables to set or, if undefined, to remove. */
  readonly env?: NodeJS.ProcessEnv;
}

/** A suite is a list of node:test files, a run of `cargo test`, or a command that passes or fails as a whole. */
export type Suite =
  | (Common & {
      readonly kind: "node";
      readonly files: readonly string[];
      /** Number of concurrent processes. `runFilesConcurrently` starts more while the machine is idle. */
      readonly concurrency: number;
      /** Whether the files of a directory share a process. Many take longer to load their imports than to run. */
      readonly isByDirectory: boolean;
      /** Whether retryable failures are retried. Only for suites whose real processes can miss a deadline. */
      readonly isRetried?: boolean;
      /** Whether members run on the Node.js that releases bundle. The extended tier runs such a suite in full. */
      readonly usesBundledNode?: boolean;
      /** The cached version of Node.js that runs the test files themselves. Default: that of the runner. */
      readonly nodeVersion?: string | undefined;
    })
  | (Common & { readonly kind: "cargo"; readonly args: readonly string[] })
  | (Common & { readonly kind: "command"; readonly command: string; readonly args: readonly string[] });

interface Command {
  readonly command: string;
  readonly args: readonly string[];
}

const compiled = join(packageRoot(), "dist");

/** Returns the compiled test files below a directory of dist/, sorted. */
export function testFiles(directory: string): string[] {
  const path = join(compiled, directory);
  if (!existsSync(path)) return [];
  return readdirSync(path, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".test.js"))
    .map((name) => join(path, name))
    .sort();
}

/** Like testFiles, without subdirectories. */
function testFilesIn(directory: string): string[] {
  const path = join(compiled, directory);
  return testFiles(directory).filter((file) => !file.slice(path.length + 1).includes("/"));
}

/** Files that take minutes start first, so that none runs alone at the end. Those that need no Go program come first. */
const firstFiles = ["crash", "failures", "faults", "under-load", "install", "etcd-tests", "apiserver", "alerts"];

function longestFirst(files: readonly string[]): string[] {
  const long = firstFiles.flatMap((name) => files.filter((file) => file.endsWith(`/${name}.test.js`)));
  return [...new Set([...long, ...files])];
}

const bin = (name: string, ...args: string[]): Command => ({
  command: join(packageRoot(), "node_modules", ".bin", name),
  args,
});

const cargo = (verb: string, ...args: string[]): Command => ({
  command: "cargo",
  args: [verb, "--manifest-path", join(packageRoot(), "native", "Cargo.toml"), ...args],
});

const script = (name: string, ...args: string[]): Command => ({
  command: process.execPath,
  args: [join(packageRoot(), name), ...args],
});

const check = (name: string, command: Command, after: readonly string[] = []): Suite => ({
  kind: "command",
  name,
  quick: true,
  tier: "basic",
  after,
  ...command,
});

/** A suite that builds or downloads external programs into the cache. */
const externalPrograms = (name: string, after: readonly string[] = []): Suite => ({
  ...check(name, script("dist/test/suites/prepare.js", name), after),
  quick: false,
  tier: "extended",
});

interface NodeSuiteOptions {
  readonly quick?: boolean;
  readonly after?: readonly string[];
  readonly concurrency?: number;
  readonly isByDirectory?: boolean;
  readonly isRetried?: boolean;
}

const node = (
  name: string,
  files: readonly string[],
  { quick = false, after = [], concurrency = 1, isByDirectory = false, isRetried = false }: NodeSuiteOptions,
): Suite & { kind: "node" } => ({
  kind: "node",
  name,
  files,
  quick,
  tier: null,
  after: ["addon", ...after],
  concurrency,
  isByDirectory,
  isRetried,
});

/** The model checker takes a minute to build. */
const checksModel = isLongRun();

/** Uses the release profile, whose macros and C libraries are already compiled. */
const clippy = cargo(
  "clippy",
  "--release",
  "--config",
  'profile.release.panic="unwind"',
  "--workspace",
  ...(checksModel ? [] : ["--exclude", "etcd-model"]),
  "--all-targets",
  "--locked",
  "--",
  "-Dwarnings",
);

/** Excludes the examples, which clippy checks. */
const cargoTest = cargo(
  "test",
  "-p",
  "etcd-core",
  "-p",
  "etcd-loadgen",
  ...(checksModel ? ["-p", "etcd-model"] : []),
  "--locked",
  "--tests",
);

/** Returns all suites. */
export function allSuites(): readonly Suite[] {
  const alone = testFiles("test/e2e/alone");
  const others = concurrentSuites(testFiles("test/e2e").filter((file) => !alone.includes(file)));
  // Some of etcd's own tests have time limits that hold only on an idle machine.
  return [...others, node("alone", alone, { after: others.map(({ name }) => name) })];
}

function concurrentSuites(e2eFiles: readonly string[]): readonly Suite[] {
  return [
    // These two start first, because other suites depend on them.
    { ...check("addon", script("scripts/setup.mjs")), quick: false, tier: null },
    externalPrograms("etcd"),
    // The longest suite, though it is often idle. A file whose program is not built yet waits for that build.
    node("e2e", longestFirst(e2eFiles), { after: ["etcd"], concurrency: 3, isRetried: true }),
    externalPrograms("programs", ["etcd"]),
    // Much of this build uses one processor, so it runs next to e2e, before the tests of the release wait for it.
    externalPrograms("release", ["addon"]),
    check("format", bin("oxfmt", "--check", ".")),
    check("lint", bin("oxlint", "--type-aware", "--deny-warnings")),
    check("generated code", script("dist/scripts/generate-proto.js", "--check")),
    check("generated docs", script("dist/scripts/generate-docs.js", "--check"), ["addon"]),
    check("cargo fmt", cargo("fmt", "--all", "--check")),
    check("clippy", clippy, ["addon"]),
    { kind: "cargo", name: "cargo test", quick: true, tier: "basic", after: [], args: cargoTest.args },
    node("tidy", testFilesIn("test"), { quick: true }),
    node("suites", [...testFiles("test/suites"), ...testFiles("test/qualify"), ...testFiles("scripts")], {
      quick: true,
    }),
    node("unit", testFiles("src"), { quick: true, concurrency: 2, isByDirectory: true }),
    node("bench", testFiles("bench"), { quick: true, isByDirectory: true }),
    node("simulation", testFiles("test/simulation"), { quick: true }),
    node("exhaustive", testFiles("test/exhaustive"), { quick: true }),
    node("scenario", testFiles("test/scenario"), { quick: true, isByDirectory: true }),
    node("conformance", testFiles("test/conformance"), { after: ["etcd"], isRetried: true }),
    node("gateway", testFiles("test/gateway"), { after: ["etcd"], isRetried: true }),
    node("fuzz", testFiles("test/fuzz"), { after: ["programs"] }),
    // Waits for e2e, so that the clusters of the two suites do not compete for the processors.
    {
      ...node("bundled-node", longestFirst(e2eFiles.filter(runsOnBundledNode)), {
        after: ["etcd", "e2e"],
        concurrency: 3,
        isRetried: true,
      }),
      usesBundledNode: true,
    },
  ];
}

/** Returns the parts of `suites` that belong to `tier`. */
export function suitesOfTier(suites: readonly Suite[], tier: Tier): Suite[] {
  return suites.flatMap((suite): Suite[] => {
    if (suite.kind !== "node") return (suite.tier ?? tier) === tier ? [suite] : [];
    const included = suite.files.filter((file) => !needsLong(tier, file));
    if (suite.usesBundledNode === true) return tier === "extended" ? [{ ...suite, files: included }] : [];
    const files = included.filter((file) => hasTestsOf(tier, file) && (tier === "basic" || !runsOnBundledNode(file)));
    return files.length > 0 ? [{ ...suite, files, tier }] : [];
  });
}
