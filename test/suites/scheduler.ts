/** Decides when suites, and the files of a suite, start. */
import { cpus } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { SuiteResult } from "./run-suite.js";
import type { Suite } from "./suites.js";

const idleSampleMs = 2000;

const idleCpuMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);

/** Observes the machine briefly, and returns whether half a processor was idle. Waiting for the disk counts as busy. */
async function sampleIdleCpu(): Promise<boolean> {
  const [startMs, idleBeforeMs] = [performance.now(), idleCpuMs()];
  await delay(idleSampleMs);
  return idleCpuMs() - idleBeforeMs > (performance.now() - startMs) / 2;
}

/**
 * Runs the files in order, `concurrency` at a time. End-to-end tests mostly wait for timers and builds, so up to as many
 * again are started, one for each sample that finds idle CPU time. A concurrency of 1 is never exceeded.
 */
export async function runFilesConcurrently(
  files: readonly string[],
  concurrency: number,
  run: (file: string) => Promise<void>,
  hasIdleCpu = sampleIdleCpu,
): Promise<void> {
  const waiting = [...files];
  const work = async (): Promise<void> => {
    while (waiting.length > 0) await run(waiting.shift()!);
  };
  const workers = Array.from({ length: concurrency }, work);
  const additional = new Set<Promise<unknown>>();
  if (concurrency === 1) return workers[0];
  while (waiting.length > 0) {
    if (!(await hasIdleCpu()) || waiting.length === 0 || additional.size === concurrency) continue;
    const running: Promise<unknown> = run(waiting.shift()!).then(() => additional.delete(running));
    additional.add(running);
  }
  await Promise.all([...workers, ...additional]);
}

/**
 * Runs a limited number of suites concurrently. They start in order, each once its dependencies have finished. Returns
 * the results in the order of `suites`. `run` must not reject.
 */
export async function runConcurrently(
  suites: readonly Suite[],
  concurrency: number,
  run: (suite: Suite) => Promise<SuiteResult>,
): Promise<SuiteResult[]> {
  const results = new Map<Suite, SuiteResult>();
  const waiting = new Set(suites);
  const running = new Map<Suite, Promise<void>>();
  // A dependency that is not part of this run is ignored.
  const isPending = (name: string): boolean => suites.some((other) => other.name === name && !results.has(other));
  while (waiting.size > 0 || running.size > 0) {
    for (const suite of waiting) {
      if (running.size >= concurrency) break;
      if (suite.after.some(isPending)) continue;
      waiting.delete(suite);
      const finish = (result: SuiteResult): void => {
        results.set(suite, result);
        running.delete(suite);
      };
      running.set(suite, run(suite).then(finish));
    }
    if (running.size === 0)
      throw new Error(`circular dependency between suites: ${[...waiting].map(({ name }) => name).join()}`);
    await Promise.race(running.values());
  }
  return suites.map((suite) => results.get(suite)!);
}
