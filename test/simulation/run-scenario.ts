/** Runs a scenario in the current process. Nothing else may run in the process at the same time. */
import { runSite } from "./hosts/episodes.js";
import { Site } from "./hosts/site.js";
import type { Scenario } from "./scenario.js";
import { Trace } from "./trace.js";
import { World, type Outcome } from "./world.js";

let current: World | Site | null = null;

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
  const world = (current = new World(scenario, trace));
  try {
    return { ...(await world.run()), trace };
  } finally {
    current = null;
  }
}

/**
 * Runs the simulation of hosts, in which members are started, emptied and replaced. Only every third seed has one. Returns
 * the failure, if any, and what has happened.
 */
export async function runHosts(seed: number): Promise<Pick<Outcome, "failure"> & Pick<Site, "events">> {
  if (seed % 3 !== 0) return { failure: null, events: [] };
  if (current !== null) throw new Error("another scenario is already running");
  captureUncaughtErrors();
  const site = (current = new Site(seed / 3));
  try {
    return { failure: await runSite(site), events: site.events };
  } finally {
    current = null;
  }
}
