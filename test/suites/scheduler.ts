/** Runs a limited number of suites concurrently. They start in order, each once its dependencies have finished. */
import type { SuiteResult } from "./run-suite.js";
import type { Suite } from "./suites.js";

/** Returns the results in the order of `suites`. `run` must not reject. */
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
