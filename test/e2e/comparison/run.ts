/** Runs a schedule once against each server. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { patience, until } from "../../support/index.js";
import { Deployment } from "./deployment.js";
import { runFault } from "./faults.js";
import { leaseTtlMs } from "./outcome.js";
import type { Programs } from "./programs.js";
import type { Schedule } from "./schedule.js";
import {
  callIntervalMs,
  hasIsolation,
  hasWrongResult,
  isDrainOnly,
  revocationMs,
  type Result,
  type Run,
} from "./verdict.js";

/** Longer than the interval of the client library's progress requests, so that its timer's phase does not matter. */
const warmUpMs = 6500;
const writeIntervalMs = 500;
const storeProbeIntervalMs = 1000;
/** Time within which both servers revoke a lease that has run out, including a new leader's extension. */
const expiryMarginMs = 4000;
/** Time after which a member that does not serve has failed. */
const recoveryMsMax = 60_000 * patience;
/** Time after which a watch that does not deliver a write is silent. */
const deliveryMsMax = 15_000 * patience;

/** Waits until `condition` is true, or `msMax` have passed. */
async function within(msMax: number, condition: () => boolean | Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + msMax; !(await condition()) && performance.now() < endMs;) await delay(200);
}

/** Runs a phase on each deployment. It waits for all even if one fails, so that nothing starts after the cleanup. */
async function onEach<T>(all: readonly Deployment[], phase: (each: Deployment) => Promise<T>): Promise<T[]> {
  const started = all.map(phase);
  await Promise.allSettled(started);
  return Promise.all(started);
}

/** One run of a schedule. */
interface Trial {
  readonly schedule: Schedule;
  readonly programs: Programs;
  /** Number of completed runs of this schedule. */
  readonly earlierRuns: number;
  /** Receives the members' log output. */
  readonly logDirectory: string | undefined;
}

/** Starts the clients' calls and the writes of the busy key, and returns a function that stops them. */
function startLoad(schedule: Schedule, deployment: Deployment): () => void {
  // Every 500 ms, clientv3 logs in and reopens a lease stream that has failed. With exactly one call in between, its
  // balancer would choose the same member for that stream every time.
  const callsAtOnce = hasIsolation(schedule) ? 2 : 1;
  const callClients = (): void => {
    for (let i = 0; i < callsAtOnce; i++) deployment.callClients();
  };
  const timers = [
    setInterval(callClients, callsAtOnce * callIntervalMs(schedule)),
    setInterval(() => void deployment.write("busy"), writeIntervalMs),
    setInterval(() => deployment.probeStores(), storeProbeIntervalMs),
  ];
  return () => timers.forEach(clearInterval);
}

/**
 * Runs the faults, and measures until a fixed time after this cluster's own recovery. A fault can take effect later on
 * the other one: after SIGTERM, etcd keeps serving for 7 s if a JSON watch is open. With a common end, a client that
 * never recovers on either server would seem to do worse on the one that stops first.
 */
async function measure(schedule: Schedule, deployment: Deployment, stopLoad: () => void): Promise<Result> {
  const { faults, leader, hasPasswords } = schedule;
  const revoke = async (): Promise<void> => {
    await delay(revocationMs(schedule));
    if (hasPasswords) await deployment.revokeGuest();
  };
  deployment.markStart();
  await Promise.all([revoke(), ...faults.map((fault) => runFault(deployment, fault, leader))]);
  await within(recoveryMsMax, async () => (await deployment.unreadyMembers()).length === 0);
  // A lease whose renewals have stopped expires in this time, even if a queued renewal was served during the recovery.
  await delay(leaseTtlMs + expiryMarginMs);
  stopLoad();
  for (const name of ["busy", "quiet"] as const)
    await until(() => deployment.write(name), `${deployment.server} accepts writes`);
  await within(deliveryMsMax, () => deployment.isSettled);
  return deployment.result();
}

/**
 * Returns the offset of the faults from the clients' periodic calls, which repeat within a second. It differs from run to
 * run, or a race that a client can lose on either server would always end the same way. For example, `etcd3` deadlocks
 * if the call that tests its circuit breaker is unary and has a token from before a restart.
 */
const phaseMs = ({ schedule, earlierRuns }: Trial): number => ((schedule.seed + earlierRuns) * 618) % 1000;

/** Runs the faults under load. If the start was disturbed, it injects none and returns the reasons. */
async function runLoad(trial: Trial, all: readonly Deployment[]): Promise<Result[] | string> {
  const { schedule } = trial;
  const stops = new Map(all.map((each) => [each, startLoad(schedule, each)]));
  try {
    await delay(warmUpMs + phaseMs(trial));
    const problems = (await onEach(all, (each) => each.begin())).flat();
    if (problems.length > 0) return problems.join("; ");
    return await onEach(all, (each) => measure(schedule, each, stops.get(each)!));
  } finally {
    for (const stop of stops.values()) stop();
  }
}

/** Starts the faults of these servers' clusters together, so that a busy machine affects them alike. */
async function runTogether(servers: readonly (keyof Run)[], trial: Trial): Promise<Result[] | string> {
  const { schedule, logDirectory } = trial;
  const { etcd, adapters } = trial.programs;
  const all = servers.map((server) => new Deployment(server, schedule, etcd));
  try {
    await onEach(all, (each) => each.startMembers());
    // An adapter exits if one of its first calls times out.
    const started = await onEach(all, (each) => each.startClients(adapters)).catch((error: Error) => error.message);
    return typeof started === "string" ? started : await runLoad(trial, all);
  } finally {
    await onEach(all, (each) => each.stop());
    if (logDirectory !== undefined) {
      await mkdir(logDirectory, { recursive: true });
      await onEach(all, (each) => writeFile(join(logDirectory, `${each.server}.log`), each.logOutput));
    }
  }
}

/**
 * Returns the servers that run together in each turn. A restart is bound by CPU time, so during large writes its
 * duration would depend on the load from the other server's cluster. etcd goes first, so that a disturbed start never
 * discards a result of etcd-ts.
 */
function turnsOf({ faults }: Schedule): (keyof Run)[][] {
  const kinds = faults.map(({ kind }) => kind);
  return kinds.includes("restart") && kinds.includes("burst") ? [["etcd"], ["ours"]] : [["etcd", "ours"]];
}

/** Returns a description instead if the machine has disturbed the run. */
export async function runSchedule(trial: Trial): Promise<Run | string> {
  const { schedule } = trial;
  const results: Result[] = [];
  for (const servers of turnsOf(schedule)) {
    const turn = await runTogether(servers, trial);
    if (typeof turn === "string") return turn;
    results.push(...turn);
  }
  const run = { etcd: results[0]!, ours: results[1]! };
  const isOverloaded = isDrainOnly(schedule) && run.etcd.outcomes.some(({ failedCalls }) => failedCalls > 0);
  return isOverloaded && !hasWrongResult(run.ours) ? "calls failed on etcd, which had no fault" : run;
}
