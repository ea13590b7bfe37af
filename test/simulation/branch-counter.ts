/** Counts how often each rare branch runs. It uses V8's block coverage, so the server needs no probes. */
import { readFileSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import { compiledUrl } from "./mutation.js";
import { rareBranches, type RareBranch } from "./rare-branches.js";

/**
 * Starts counting, which must precede the import of the server's modules. Returns a function that returns the counts
 * by branch name.
 */
export async function startCountingBranches(): Promise<() => Promise<Record<string, number>>> {
  // Read the files now, because they may be rebuilt during a long run.
  const branches = Object.entries(rareBranches).map(([name, location]) => ({ name, ...resolve(location) }));
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  return async () => {
    const { result } = await session.post("Profiler.takePreciseCoverage");
    const scripts = new Map(result.map(({ url, functions }) => [url, functions]));
    return Object.fromEntries(
      branches.map(({ name, url, offset, minusOffset }) => {
        const functions = scripts.get(url) ?? [];
        return [name, countAt(functions, offset) - (minusOffset === null ? 0 : countAt(functions, minusOffset))];
      }),
    );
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
