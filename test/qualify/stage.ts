/** Defines a stage of the qualification, and converts it to suites for the runner in ../suites/. */
import { join, relative } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import { allSuites, type Suite } from "../suites/suites.js";

/** The stage that builds the programs for the others. */
export const releaseStage = "release";

export type Part =
  /** Prefixes of the paths of test files. A file belongs to the parts, in any stage, with the longest one that matches. */
  (
    | { readonly tests: readonly string[]; readonly nodeVersion?: string }
    /** The name of a suite in ../suites/suites.ts that is not a list of test files. */
    | { readonly suite: string }
    | { readonly name: string; readonly command: readonly [string, ...string[]] }
  ) & {
    readonly env?: NodeJS.ProcessEnv;
    /** Whether it waits for the other parts that run files of the same suite. */
    readonly isAlone?: boolean;
  };

export interface Stage {
  readonly name: string;
  /** Time budget on two cores. As with suites, only the absence of progress stops a stage. */
  readonly minutes: number;
  /** Whether it tests the checkout's build, and so needs no release. */
  readonly isSourceOnly?: boolean;
  /** Programs that must be installed. They are checked before the first stage starts. */
  readonly needs?: readonly string[];
  /** Number of suites that run at a time. Default: 2. */
  readonly concurrency?: number;
  readonly parts: (seed: number) => readonly Part[];
}

interface Context {
  readonly seed: number;
  /** The parent of the directories of the release and its programs. */
  readonly directory: string;
}

export const programsIn = (directory: string): string => join(directory, "programs");

/** Variables that shorten a test or change its subject. A stage does not inherit them from the caller. */
const testVariables = [
  ...["ALERTS", "BUNDLED_NODE", "HTTP_SERVER", "MEMBER_CORES", "OURS", "PROGRAMS", "RELEASE", "UPDATE"],
  ...["FUZZ_ATTACKS", "FUZZ_ROUNDS", "FUZZ_SECONDS", "KILLS", "MINUTES", "OPERATIONS", "ROUNDS", "STEPS"],
  ...["NODE_OPTIONS", "PATIENCE", "RAFT_SEED", "RAFT_SEEDS", "SEEDS", "SIMULATION_SEEDS"],
];

function environmentOf({ isSourceOnly = false }: Stage, { seed, directory }: Context): NodeJS.ProcessEnv {
  return {
    ...Object.fromEntries(testVariables.map((name) => [name, undefined])),
    ...(!isSourceOnly && { RELEASE: join(directory, "release"), PROGRAMS: programsIn(directory) }),
    CI: "true",
    LONG: "1",
    SEED: String(seed),
  };
}

export const prefixesOf = (stages: readonly Stage[]): string[] =>
  stages.flatMap(({ parts }) => parts(0)).flatMap((part) => ("tests" in part ? part.tests : []));

const compiled = join(packageRoot(), "dist");
// A release's members run on the bundled Node.js anyway.
const runnerSuites = allSuites().filter((suite) => suite.kind !== "node" || suite.usesBundledNode !== true);

/** `prefixes` are those of all stages, longest first. */
function suitesOfPart(part: Part, prefixes: readonly string[]): Suite[] {
  if ("suite" in part) return runnerSuites.filter(({ name }) => name === part.suite);
  if ("command" in part) {
    const [command, ...args] = part.command;
    return [{ kind: "command", name: part.name, command, args, after: [], quick: false, tier: null }];
  }
  const isIncluded = (file: string): boolean => {
    const path = relative(compiled, file);
    return part.tests.includes(prefixes.find((prefix) => path.startsWith(prefix)) ?? "");
  };
  return runnerSuites.flatMap((suite) =>
    suite.kind === "node" && suite.files.some(isIncluded)
      ? [{ ...suite, files: suite.files.filter(isIncluded), nodeVersion: part.nodeVersion }]
      : [],
  );
}

/** Returns the suites of one of `stages`, in the order of its parts. They run the tests of both tiers. */
export function suitesOf(stage: Stage, stages: readonly Stage[], context: Context): Suite[] {
  const prefixes = prefixesOf(stages).sort((a, b) => b.length - a.length);
  return stage.parts(context.seed).flatMap((part) => {
    const suites = suitesOfPart(part, prefixes);
    if (suites.length === 0) throw new Error(`${stage.name}: ${JSON.stringify(part)} selects nothing`);
    const env = { ...environmentOf(stage, context), ...part.env };
    return suites.map((suite) => ({
      ...suite,
      ...(part.isAlone && { name: `${suite.name} alone`, after: [suite.name] }),
      tier: null,
      env,
    }));
  });
}
