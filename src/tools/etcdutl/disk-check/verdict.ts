/** Decides whether a disk meets the latency budget. */
import { syncBudgetMs } from "../../tuning/index.js";
import { budgetMs, msText, p99SamplesMin, tailSamplesMin, type Latency } from "./latency.js";

/** The exit code for each verdict. They differ from `ExitCode`, which means that the check itself failed. */
export const verdictExitCodes = { pass: 0, slow: 10, "not-durable": 11, hung: 12, inconclusive: 13 } as const;

export interface Verdict {
  readonly verdict: keyof typeof verdictExitCodes;
  readonly reason: string;
}

/** The limit for the p99 of WAL fsyncs in etcd's documentation, which is not specific to NVMe. */
const generalBudgetMs = syncBudgetMs.general;
const budgetText = `the NVMe budget (p99 below ${budgetMs} ms)`;

/** `phases` has the latency of WAL writes with their fdatasync. `memoryPaths` are the directories that are in memory. */
export function verdictOf(phases: readonly Latency[], memoryPaths: readonly string[]): Verdict {
  if (memoryPaths.length > 0) {
    const reason = `Nothing written to ${memoryPaths.join(" or ")} is durable: fdatasync does not reach a disk there, so a reboot or power failure loses acknowledged writes.`;
    return { verdict: "not-durable", reason };
  }
  const p99Ms = Math.max(...phases.map((phase) => phase.p99Ms ?? 0));
  const isComplete = phases.every((phase) => phase.p99Ms !== null);
  if (p99Ms >= budgetMs) {
    const general = p99Ms >= generalBudgetMs ? " It also exceeds" : isComplete ? " It is within" : "";
    const comparison = general && `${general} etcd's general limit of ${generalBudgetMs} ms.`;
    return { verdict: "slow", reason: `A p99 of ${msText(p99Ms)} exceeds ${budgetText}.${comparison}` };
  }
  // A very slow disk yields too few samples for a p99, but enough to show that more than 1% are over the budget.
  const slow = phases.find((phase) => phase.p99Ms === null && phase.samplesOverBudget >= tailSamplesMin);
  if (slow !== undefined) {
    const reason = `${slow.samplesOverBudget} of ${slow.samples} writes took ${budgetMs} ms or longer, which exceeds ${budgetText}.`;
    return { verdict: "slow", reason };
  }
  if (isComplete) return { verdict: "pass", reason: `A p99 of ${msText(p99Ms)} meets ${budgetText}.` };
  return {
    verdict: "inconclusive",
    reason: `A p99 needs ${p99SamplesMin} samples in each phase. Increase --duration.`,
  };
}
