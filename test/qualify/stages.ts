/**
 * The stages of the qualification, in the order in which they run (docs/internals/qualification.md). Each gets
 * LONG=1, its own SEED and, unless it is source-only, the programs of the release. The longest parts come first.
 */
import { cycleLength, scheduleOf } from "../e2e/comparison/schedule.js";
import { mutations } from "../simulation/mutations.js";
import { bundledNodeVersion } from "../support/node-cache.js";
import { releaseStage, type Part, type Stage } from "./stage.js";

const tests = (...prefixes: string[]): Part => ({ tests: prefixes });
/** For tests that run the server's code in their own process. */
const onBundledNode = (...prefixes: string[]): Part => ({ tests: prefixes, nodeVersion: bundledNodeVersion });
const e2e = (...prefixes: string[]): Part => tests(...prefixes.map((prefix) => `test/e2e/${prefix}`));
const suites = (...names: string[]): Part[] => names.map((suite) => ({ suite }));

/** Runs a script of test/simulation/, which is faster on the bundled Node.js. It takes its seeds as arguments. */
const simulator = (name: string, ...args: string[]): Part => ({
  name,
  command: [process.execPath, "dist/test/qualify/on-bundled-node.js", `dist/test/simulation/${name}.js`, ...args],
  env: { LONG: undefined, SEED: undefined },
});

/** Mutants measure the tests, not the server, so they keep the seeds that are known to detect them. */
const halfOfMutants = (half: number): Part =>
  simulator("mutants", "--workers=1", "--", ...mutations.filter((_, i) => i % 2 === half).map(({ name }) => name));

/**
 * Splits a cycle of schedules. Two halves run at a time, in which schedules with the same first fault stay together, to
 * compare their rates. Restarts run alone, because a busy machine delays the start of etcd-ts more than that of etcd.
 */
function comparisonParts(seed: number): Part[] {
  const seeds = Array.from({ length: cycleLength }, (_, i) => seed + i);
  const restarts = seeds.filter((each) => scheduleOf(each).faults.some(({ kind }) => kind === "restart"));
  const halves = [0, 1].map((half) => seeds.filter((each) => each % 2 === half && !restarts.includes(each)));
  const partOf = (some: number[]): Part => ({ ...e2e("comparison/under-faults."), env: { SEEDS: some.join() } });
  return [...halves.map(partOf), { ...partOf(restarts), isAlone: true }];
}

export const stages: readonly Stage[] = [
  {
    name: releaseStage,
    minutes: 9,
    needs: ["go"],
    parts: () => [
      { name: "artifacts", command: [process.execPath, "dist/test/qualify/build-release.js"] },
      ...suites("etcd", "programs"),
    ],
  },
  {
    name: "checks",
    minutes: 8,
    isSourceOnly: true,
    parts: () => [
      ...suites("cargo test", "clippy", "lint", "format", "cargo fmt", "generated code", "generated docs"),
      tests("test/tidy.", "test/monitoring.", "test/suites/", "test/qualify/", "scripts/", "bench/"),
    ],
  },
  {
    name: "unit",
    minutes: 10,
    isSourceOnly: true,
    needs: ["strace"],
    parts: () => [onBundledNode("src/", "test/exhaustive/", "test/scenario/")],
  },
  {
    name: "simulation",
    minutes: 18,
    isSourceOnly: true,
    parts: (seed) => [
      onBundledNode("test/simulation/"),
      simulator("simulate", `--first=${seed}`, "--seeds=2000", "--no-coverage"),
    ],
  },
  { name: "mutants", minutes: 7, isSourceOnly: true, parts: () => [halfOfMutants(0), halfOfMutants(1)] },
  { name: "sanitizers", minutes: 6, isSourceOnly: true, parts: () => [e2e("native/")] },
  { name: "fuzzers", minutes: 6, isSourceOnly: true, parts: () => [e2e("native/fuzz.")] },
  { name: "robustness", minutes: 5, parts: () => [e2e("alone/")] },
  {
    name: "conformance",
    minutes: 33,
    concurrency: 3,
    parts: () => [
      e2e("etcd-tests.", "apiserver."),
      { ...tests("test/conformance/boundaries."), env: { MINUTES: "0" } },
      tests("test/conformance/", "test/gateway/", "test/fuzz/"),
    ],
  },
  {
    name: "server",
    minutes: 25,
    needs: ["curl", "faketime", "ip", "mkfs.exfat", "mount.exfat-fuse", "ps", "setcap", "strace"],
    parts: () => [e2e("read-memory."), e2e("")],
  },
  {
    name: "tools",
    minutes: 24,
    needs: ["fish", "strace", "zsh"],
    parts: () => [e2e("bench-", "console/", "doctor/", "etcdctl", "install.", "library/", "own-", "tools/")],
  },
  { name: "clusters", minutes: 15, needs: ["strace"], parts: () => [e2e("cluster/")] },
  {
    name: "faults",
    minutes: 21,
    needs: ["strace"],
    parts: () => [e2e("power-loss/", "patroni/", "cluster/rolling-upgrades.")],
  },
  {
    name: "comparison",
    minutes: 36,
    needs: ["javac", "mvn"],
    parts: comparisonParts,
  },
  {
    name: "artifacts",
    minutes: 22,
    needs: ["qemu-aarch64", "strace"],
    // Without RELEASE, the test for arm64 builds its own archive.
    parts: () => [e2e("release/"), { ...e2e("release/arm64."), env: { RELEASE: undefined } }],
  },
  { name: "kubernetes", minutes: 10, parts: () => [e2e("helm/", "release/kubeadm.")] },
  { name: "large", minutes: 25, parts: () => [{ ...e2e("large/full-size."), env: { FULL_SIZE_GB: "8" } }] },
  { name: "allocator", minutes: 20, parts: () => [{ ...e2e("large/free-list."), env: { SOAK_MINUTES: "10" } }] },
];
