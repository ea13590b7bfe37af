/** Runs a scenario in the current process. Nothing else may run in the process at the same time. */
import type { Scenario } from "./scenario.js";
import { Trace } from "./trace.js";
import { World, type Outcome } from "./world.js";

let current: World | null = null;

/** Attributes uncaught exceptions and unhandled rejections to the current run. */
function captureUncaughtErrors(): void {
  for (const name of ["uncaughtException", "unhandledRejection"] as const) {
    if (process.listenerCount(name) > 0) continue;
    process.on(name, (error: unknown) => {
      if (current === null) throw error;
      current.failed(error, name);
    });
  }
}

/** Runs a scenario to completion. If `traced` is set, the outcome includes a trace of the run. */
export async function runScenario(
  scenario: Scenario,
  traced = false,
): Promise<Outcome & { readonly trace: Trace | null }> {
  if (current !== null) throw new Error("another scenario is already running");
  captureUncaughtErrors();
  const trace = traced ? new Trace() : null;
  current = new World(scenario, trace);
  try {
    return { ...(await current.run()), trace };
  } finally {
    current = null;
  }
}
