/**
 * Failover workloads. The leader is killed, paused or shut down gracefully while puts arrive through the other members,
 * which shows the outage as clients see it. A put that is lost with the old leader is not retried.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterMember } from "../../../test/support/index.js";
import type { ServerCluster } from "../server-cluster.js";
import { readTimeline, type Timeline } from "../timeline.js";
import type { WorkloadContext, Readings, Workload } from "./workload.js";

const rate = 2000;
/**
 * Duration of the load before and after the leader fails. etcd waits for up to two election timeouts, and votes may be
 * split.
 */
const beforeMs = 2000;
const afterMs = 6000;
const stepMs = 100;

/** A pause that starts later than this after the failure is attributed to the machine, not to the failover. */
const failoverWindowUs = 1_000_000;

/** Returns the longest time, in ms, without a response to any put that was scheduled after the leader failed. */
export function outageMs(timeline: Timeline, failureUs: number, untilUs: number): number {
  let last = failureUs;
  let longest = 0;
  for (const [due, responded] of [...timeline, [untilUs, untilUs]] as const) {
    if (due < failureUs) continue;
    if (last < failureUs + failoverWindowUs) longest = Math.max(longest, responded - last);
    last = Math.max(last, responded);
  }
  return longest / 1000;
}

/** Returns the puts per second around the failure, in steps of 0.1 s. */
export function ratesAround(timeline: Timeline, failureUs: number): [seconds: number, rate: number][] {
  const steps = (beforeMs + afterMs) / stepMs;
  const counts = Array.from({ length: steps }, () => 0);
  for (const [, responded] of timeline) {
    const step = Math.floor(((responded - failureUs) / 1000 + beforeMs) / stepMs);
    if (step >= 0 && step < steps) counts[step]!++;
  }
  return counts.map((count, i) => [(i * stepMs - beforeMs) / 1000, (count * 1000) / stepMs]);
}

async function restart(member: ClusterMember): Promise<void> {
  await member.member!.exited;
  await member.relaunch().ready();
}

/** The signal to send to the leader, and the duration of the load before and after it. */
interface LeaderFailure {
  readonly signal: NodeJS.Signals;
  readonly beforeMs: number;
  readonly afterMs: number;
}

/**
 * Signals the leader while puts go through the other members. On return, that member is running again, and the revision
 * has been checked to show that no acknowledged put was lost.
 */
export async function failLeaderUnderLoad(
  context: WorkloadContext<ServerCluster>,
  { signal, beforeMs, afterMs }: LeaderFailure,
): Promise<{ timeline: Timeline; failureUs: number; failed: number }> {
  const { server } = context;
  const leader = await server.leader();
  const others = server.cluster.members.filter((each) => each !== leader);
  const address = others.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join();
  const before = await server.revision();
  const timelineFile = context.file("timeline");
  const loaded = context.requests(
    { connections: 20, rate, warmupMs: 0, measureMs: beforeMs + afterMs, timelineFile },
    { address, pids: others.map(({ member }) => member!.pid) },
  );
  await delay(beforeMs);
  const failureUs = Date.now() * 1000;
  leader.member!.signal(signal);
  const { succeededMin, succeededMax, failed } = await loaded;
  if (signal === "SIGSTOP") leader.member!.signal("SIGCONT");
  else await restart(leader);
  await server.leader();
  await server.checkPutCount(before, succeededMin, succeededMax);
  const timeline = readTimeline(timelineFile);
  context.remove("timeline");
  return { timeline, failureUs, failed };
}

async function run(context: WorkloadContext<ServerCluster>, signal: NodeJS.Signals, title: string): Promise<Readings> {
  await context.warmUp();
  const { timeline, failureUs, failed } = await failLeaderUnderLoad(context, { signal, beforeMs, afterMs });
  await context.server.check();
  context.addCurve("failover", title, ratesAround(timeline, failureUs));
  return { outage: outageMs(timeline, failureUs, failureUs + afterMs * 1000), failed };
}

const failover = (
  name: string,
  title: string,
  { signal, withinMs }: { readonly signal: NodeJS.Signals; readonly withinMs: number },
): Workload<ServerCluster> => ({
  name,
  title,
  resultRows: {
    outage: ["longest time without a successful put, ms", 0],
    failed: [`failed puts, out of ${((beforeMs + afterMs) * rate) / 1000}`, 0],
  },
  run: (context) => run(context, signal, title),
  goals: (ours) => [{ goal: "time until the new leader serves, ms (at most)", value: ours["outage"]!, max: withinMs }],
});

export const failoverWorkloads: readonly Workload<ServerCluster>[] = [
  failover("failover-kill", "the leader is killed (kill -9)", { signal: "SIGKILL", withinMs: 300 }),
  failover("failover-pause", "the leader is paused (SIGSTOP)", { signal: "SIGSTOP", withinMs: 1500 }),
  failover("failover-stop", "the leader shuts down gracefully (SIGTERM)", { signal: "SIGTERM", withinMs: 100 }),
];
