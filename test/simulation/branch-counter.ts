/** Counts how often each rare branch and function runs. It uses V8's block coverage, so the server needs no probes. */
import { readFileSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import { serverModules } from "./module-reach.js";
import { compiledUrl } from "./mutation.js";
import { rareBranches, type RareBranch } from "./rare-branches.js";

export interface Coverage {
  /** Number of times that each rare branch ran. */
  readonly branchCounts: Record<string, number>;
  /** See `unreachedModules`. */
  readonly functionCounts: Record<string, number>;
}

/**
 * Starts counting, which must precede the import of the server's modules. Returns a function that returns the counts.
 */
export async function startCountingBranches(): Promise<() => Promise<Coverage>> {
  // Read the files now, because they may be rebuilt during a long run.
  const branches = Object.entries(rareBranches).map(([name, location]) => ({ name, ...resolve(location) }));
  const modules = serverModules();
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  return async () => {
    const { result } = await session.post("Profiler.takePreciseCoverage");
    const scripts = new Map(result.map(({ url, functions }) => [url, functions]));
    const branchCounts = Object.fromEntries(
      branches.map(({ name, url, offset, minusOffset }) => {
        const functions = scripts.get(url) ?? [];
        return [name, countAt(functions, offset) - (minusOffset === null ? 0 : countAt(functions, minusOffset))];
      }),
    );
    const calls = modules.flatMap((file) =>
      // The first function is the module's top level.
      (scripts.get(compiledUrl({ file }).href) ?? [])
        .slice(1)
        .map(({ ranges: [whole] }) => [`${file}:${whole!.startOffset}`, whole!.count] as const),
    );
    return { branchCounts, functionCounts: Object.fromEntries(calls) };
  };
}

function resolve(branch: RareBranch): { url: string; offset: number; minusOffset: number | null } {
  const url = compiledUrl(branch);
  const text = readFileSync(url, "utf8");
  const minusOffset = branch.minus === undefined ? null : text.indexOf(branch.minus);
  return { url: url.href, offset: text.indexOf(branch.find), minusOffset };
}

/** Returns the count of the innermost range that contains `offset`. */
function countAt(functions: readonly Profiler.FunctionCoverage[], offset: number): number {
  const enclosing = functions
    .flatMap(({ ranges }) => ranges)
    .filter(({ startOffset, endOffset }) => startOffset <= offset && offset < endOffset)
    .toSorted((a, b) => b.startOffset - a.startOffset || a.endOffset - b.endOffset);
  return enclosing[0]?.count ?? 0;
}
