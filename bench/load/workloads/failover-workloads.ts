/**
 * The leader of a cluster is killed, stands still, or stops in order, while puts come through the other members: they
 * are what clients of a cluster see of it. A put that the old leader took with it is not tried again.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterMember } from "../../../test/support/index.js";
import type { ServerCluster } from "../server-cluster.js";
import { readTimeline, type Timeline } from "../timeline.js";
import type { WorkloadContext, Readings, Workload } from "./workload.js";

const rate = 2000;
/** Before the leader goes, and after it: etcd waits for up to two election timeouts, and votes may be split. */
const beforeMs = 2000;
const afterMs = 6000;
const stepMs = 100;

/** Pauses that begin later than this after the leader went are the machine's. */
const failoverWindowUs = 1_000_000;

/** The longest time, in ms, in which no put was answered that was due after the leader went. */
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

/** Puts a second around the moment in steps of 0.1 s. */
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

/** What to do to a leader, and how long puts come before and after it. */
interface LeaderFailure {
  readonly signal: NodeJS.Signals;
  readonly beforeMs: number;
  readonly afterMs: number;
}

/** Puts through the other members, while the leader goes; it is back when this resolves, and no answered put is lost. */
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
  const revisionIncrease = (await server.settledRevision()) - before;
  if (revisionIncrease < succeededMin || revisionIncrease > succeededMax) {
    throw new Error(
      `${server.name}: counted ${succeededMin} … ${succeededMax} successful puts, but the revision increased by ${revisionIncrease}`,
    );
  }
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
