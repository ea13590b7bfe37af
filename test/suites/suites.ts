/**
 * Every suite, in the order in which they begin, with the time after which it hangs. `npm run check` runs those marked
 * quick, `npm test` all. A test file that no suite here runs fails the run (see run.ts).
 *
 * Suites run side by side, and on machines that do much else: none may measure time, and the limits are wide.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/base/index.js";
import { patience } from "../support/until.js";

interface About {
  readonly name: string;
  /** Seconds after which the suite is killed and counts as failed: several times what it takes on a busy machine. */
  readonly budgetS: number;
  /** Names of suites that must have ended before. */
  readonly after: readonly string[];
  /** Also in `npm run check`. */
  readonly quick: boolean;
}

/** A suite is files for node:test, cargo's tests, or a command that passes or fails as a whole. */
export type Suite =
  | (About & {
      readonly kind: "node";
      readonly files: readonly string[];
      /** Processes at a time. */
      readonly concurrency: number;
      /** The files of a folder share a process: loading what they import takes many of them longer than their tests. */
      readonly isByFolder: boolean;
    })
  | (About & { readonly kind: "cargo"; readonly args: readonly string[] })
  | (About & { readonly kind: "command"; readonly command: string; readonly args: readonly string[] });

/** All suites together, set-up not included: CI ends a run after 60 minutes, and then nobody hears what failed. */
export const runSecondsMax = 50 * 60 * patience;

const compiled = join(packageRoot(), "dist");

/** Compiled test files below a folder of dist/, sorted. */
export function testFiles(folder: string): string[] {
  const path = join(compiled, folder);
  if (!existsSync(path)) return [];
  return readdirSync(path, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".test.js"))
    .map((name) => join(path, name))
    .sort();
}

/** Those of one folder alone, not of the folders below it. */
function testFilesIn(folder: string): string[] {
  const path = join(compiled, folder);
  return testFiles(folder).filter((file) => !file.slice(path.length + 1).includes("/"));
}

/** Files of minutes begin first, as one of them that comes last runs alone; those that need no program in Go before the others. */
const longFiles = ["crash", "failures", "faults", "install", "etcd-tests", "apiserver", "alerts"];

function longestFirst(files: readonly string[]): string[] {
  const long = longFiles.flatMap((name) => files.filter((file) => file.endsWith(`/${name}.test.js`)));
  return [...new Set([...long, ...files])];
}

const bin = (name: string): string => join(packageRoot(), "node_modules", ".bin", name);

const cargo = (verb: string, ...args: string[]): { command: string; args: string[] } => ({
  command: "cargo",
  args: [verb, "--manifest-path", join(packageRoot(), "native", "Cargo.toml"), ...args],
});

const command = (name: string, budgetS: number, what: { command: string; args: readonly string[] }) => ({
  kind: "command" as const,
  name,
  budgetS,
  quick: true,
  after: [],
  ...what,
});

interface NodeSuite {
  readonly budgetS: number;
  readonly quick?: boolean;
  readonly after?: readonly string[];
  readonly concurrency?: number;
  readonly isByFolder?: boolean;
}

const node = (
  name: string,
  files: readonly string[],
  { budgetS, quick = false, after = [], concurrency = 1, isByFolder = false }: NodeSuite,
): Suite => ({
  kind: "node",
  name,
  files,
  budgetS,
  quick,
  after: ["addon", ...after],
  concurrency,
  isByFolder,
});

const script = (name: string, ...args: string[]): { command: string; args: string[] } => ({
  command: process.execPath,
  args: [join(compiled, name), ...args],
});

/** What is built once to compare with, from Go's modules. */
const built = (name: string, what: string, after: readonly string[] = []): Suite => ({
  ...command(name, 1200, script("test/suites/prepare.js", what)),
  quick: false,
  after,
});

/** The table. */
export function allSuites(): readonly Suite[] {
  const suites: readonly Suite[] = [
    // First, as others wait for them.
    {
      ...command("addon", 1800, { command: process.execPath, args: [join(packageRoot(), "scripts", "setup.mjs")] }),
      quick: false,
    },
    built("etcd", "etcd"),
    // The longest, and much of it is waiting. A file whose program is not built yet waits for that.
    node("e2e", longestFirst(testFiles("test/e2e")), { budgetS: 2700, after: ["etcd"], concurrency: 3 }),
    built("programs", "programs", ["etcd"]),
    command("format", 600, { command: bin("oxfmt"), args: ["--check", "."] }),
    command("lint", 900, { command: bin("oxlint"), args: ["--type-aware", "--deny-warnings"] }),
    command("generated code", 600, script("scripts/generate-proto.js", "--check")),
    { ...command("generated docs", 600, script("scripts/generate-docs.js", "--check")), after: ["addon"] },
    command("cargo fmt", 600, cargo("fmt", "--all", "--check")),
    // With the addon's profile, whose macros and C libraries are compiled already.
    {
      ...command(
        "clippy",
        1800,
        cargo(
          "clippy",
          "--release",
          "--config",
          'profile.release.panic="unwind"',
          "--workspace",
          "--all-targets",
          "--locked",
          "--",
          "-Dwarnings",
        ),
      ),
      after: ["addon"],
    },
    {
      kind: "cargo",
      name: "cargo test",
      budgetS: 1800,
      quick: true,
      after: [],
      // Without the examples, which clippy has checked.
      ...cargo("test", "-p", "etcd-core", "--locked", "--lib", "--tests"),
    },
    node("tidy", testFilesIn("test"), { budgetS: 900, quick: true }),
    node("suites", testFiles("test/suites"), { budgetS: 900, quick: true }),
    node("unit", testFiles("src"), { budgetS: 2400, quick: true, concurrency: 2, isByFolder: true }),
    node("bench", testFiles("bench"), { budgetS: 900, quick: true, isByFolder: true }),
    node("simulation", testFiles("test/simulation"), { budgetS: 2400, quick: true }),
    node("scenario", testFiles("test/scenario"), { budgetS: 900, quick: true, isByFolder: true }),
    node("conformance", testFiles("test/conformance"), { budgetS: 2400, after: ["etcd"] }),
    node("gateway", testFiles("test/gateway"), { budgetS: 900, after: ["etcd"] }),
    node("fuzz", testFiles("test/fuzz"), { budgetS: 900, after: ["programs"] }),
  ];
  return suites.map((suite) => ({ ...suite, budgetS: suite.budgetS * patience }));
}
