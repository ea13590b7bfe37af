/** Decides whether a disk meets the latency budget. */
import { diskVerdictOf, diskVerdictTexts, worstDiskVerdict } from "../../tuning/index.js";
import type { Latency } from "./latency.js";

/** The exit code for each verdict. They differ from `ExitCode`, which means that the check itself failed. */
export const verdictExitCodes = {
  fast: 0,
  adequate: 0,
  slow: 10,
  "not-durable": 11,
  hung: 12,
  inconclusive: 13,
} as const;

export interface Verdict {
  readonly verdict: keyof typeof verdictExitCodes;
  readonly reason: string;
}

/** `phases` has the latency of WAL writes with their fdatasync. `memoryPaths` are the directories that are in memory. */
export function verdictOf(phases: readonly Latency[], memoryPaths: readonly string[]): Verdict {
  if (memoryPaths.length > 0) {
    const reason = `Nothing written to ${memoryPaths.join(" or ")} is durable: fdatasync does not reach a disk there, so a reboot or power failure loses acknowledged writes.`;
    return { verdict: "not-durable", reason };
  }
  const verdict = worstDiskVerdict(
    phases.map(({ samples, samplesOver }) => diskVerdictOf({ samples, ...samplesOver })),
  );
  const phase = verdict === "fast" ? "In both phases" : "In the slower phase";
  const hint = verdict === "inconclusive" ? " Increase --duration." : "";
  return { verdict, reason: `${phase}, ${diskVerdictTexts[verdict]}.${hint}` };
}
