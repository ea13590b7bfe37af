/**
 * Measures startup time and memory with identical content in both servers: start a fresh process, send a fixed number
 * of puts, and restart. The puts arrive at a rate that both servers sustain, because in a closed loop the faster one
 * would end up with more data.
 */
import { runLoad } from "./generators.js";
import { idleResidentMiB, type ResidentMiB } from "./machine.js";
import type { BenchOptions } from "./options.js";
import type { Tools } from "./scenarios.js";
import { Server } from "./server.js";
import type { Implementation } from "./system-under-test.js";

const putsPerSecond = 8000;

/** Results of one run on one server. */
export interface ContentRun {
  /** Time from the start on an empty data directory until the server serves clients. */
  readonly startMs: number;
  readonly fresh: ResidentMiB;
  /** Revision after the puts, which indicates the amount of content. */
  readonly revision: number;
  readonly loaded: ResidentMiB;
  /** Time to restart with that content. */
  readonly restartMs: number;
  readonly restarted: ResidentMiB;
}

/** Starts a server, fills it, and restarts it, measuring memory after each step. */
export async function measureContent(
  implementation: Implementation,
  options: BenchOptions,
  tools: Tools,
): Promise<ContentRun> {
  const server = await Server.start(implementation, options.folder);
  try {
    const memory = (): Promise<ResidentMiB> => idleResidentMiB(server.pid);
    const fresh = await memory();
    const { keys, valueBytes, seed, contentPuts } = options;
    const measureMs = Math.round((1000 * contentPuts) / putsPerSecond);
    const shape = { call: "put", connections: 100, streams: 10, rate: putsPerSecond, warmupMs: 0 } as const;
    await runLoad(tools.load, server, { ...shape, measureMs, keys, valueBytes, seed, dir: tools.dir });
    const revision = await server.settledRevision();
    const loaded = await memory();
    const restartMs = await server.restart();
    if ((await server.revision()) !== revision)
      throw new Error(`${implementation.name}: a restart changed the revision`);
    const restarted = await memory();
    const { startMs } = server;
    await server.stop();
    return { startMs, fresh, revision, loaded, restartMs, restarted };
  } catch (error) {
    await server.discard();
    throw error;
  }
}
