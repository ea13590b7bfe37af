/**
 * The leader of a cluster is killed, stands still, or stops in order, while puts come through the other members: they
 * are what clients of a cluster see of it. A put that the old leader took with it is not tried again.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterMember } from "../../../test/support/index.js";
import type { ServerCluster } from "../server-cluster.js";
import { readAnswers, type Answers } from "../timeline.js";
import type { Arena, Readings, Trial } from "./trial.js";

const rate = 2000;
/** Before the leader goes, and after it: etcd waits for up to two election timeouts, and votes may be split. */
const beforeMs = 2000;
const afterMs = 6000;
const stepMs = 100;

/** Pauses that begin later than this after the leader went are the machine's. */
const aftermathUs = 1_000_000;

/** The longest time, in ms, in which no put was answered that was due after the leader went. */
export function outageMs(answers: Answers, goneUs: number, untilUs: number): number {
  let last = goneUs;
  let longest = 0;
  for (const [due, answered] of [...answers, [untilUs, untilUs]] as const) {
    if (due < goneUs) continue;
    if (last < goneUs + aftermathUs) longest = Math.max(longest, answered - last);
    last = Math.max(last, answered);
  }
  return longest / 1000;
}

/** Puts a second around the moment in steps of 0.1 s. */
export function ratesAround(answers: Answers, goneUs: number): [seconds: number, rate: number][] {
  const steps = (beforeMs + afterMs) / stepMs;
  const counts = Array.from({ length: steps }, () => 0);
  for (const [, answered] of answers) {
    const step = Math.floor(((answered - goneUs) / 1000 + beforeMs) / stepMs);
    if (step >= 0 && step < steps) counts[step]!++;
  }
  return counts.map((count, i) => [(i * stepMs - beforeMs) / 1000, (count * 1000) / stepMs]);
}

async function restart(member: ClusterMember): Promise<void> {
  await member.member!.exited;
  await member.relaunch().ready();
}

/** What to do to a leader, and how long puts come before and after it. */
interface Blow {
  readonly signal: NodeJS.Signals;
  readonly beforeMs: number;
  readonly afterMs: number;
}

/** Puts through the other members, while the leader goes; it is back when this resolves, and no answered put is lost. */
export async function strikeLeader(
  arena: Arena<ServerCluster>,
  { signal, beforeMs, afterMs }: Blow,
): Promise<{ answers: Answers; goneUs: number; failed: number }> {
  const { server } = arena;
  const leader = await server.leader();
  const others = server.cluster.members.filter((each) => each !== leader);
  const address = others.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join();
  const before = await server.revision();
  const timelineFile = arena.file("timeline");
  const loaded = arena.requests(
    { connections: 20, rate, warmupMs: 0, measureMs: beforeMs + afterMs, timelineFile },
    { address, pids: others.map(({ member }) => member!.pid) },
  );
  await delay(beforeMs);
  const goneUs = Date.now() * 1000;
  leader.member!.signal(signal);
  const { succeededMin, succeededMax, failed } = await loaded;
  if (signal === "SIGSTOP") leader.member!.signal("SIGCONT");
  else await restart(leader);
  await server.leader();
  const grown = (await server.settledRevision()) - before;
  if (grown < succeededMin || grown > succeededMax) {
    throw new Error(
      `${server.name}: counted ${succeededMin} … ${succeededMax} successful puts, but the revision increased by ${grown}`,
    );
  }
  const answers = readAnswers(timelineFile);
  arena.remove("timeline");
  return { answers, goneUs, failed };
}

async function run(arena: Arena<ServerCluster>, signal: NodeJS.Signals, title: string): Promise<Readings> {
  await arena.warmUp();
  const { answers, goneUs, failed } = await strikeLeader(arena, { signal, beforeMs, afterMs });
  await arena.server.check();
  arena.draw("failover", title, ratesAround(answers, goneUs));
  return { outage: outageMs(answers, goneUs, goneUs + afterMs * 1000), failed };
}

const failover = (
  name: string,
  title: string,
  { signal, withinMs }: { readonly signal: NodeJS.Signals; readonly withinMs: number },
): Trial<ServerCluster> => ({
  name,
  title,
  figures: {
    outage: ["longest time without a successful put, ms", 0],
    failed: [`failed puts, out of ${((beforeMs + afterMs) * rate) / 1000}`, 0],
  },
  run: (arena) => run(arena, signal, title),
  goals: (ours) => [{ goal: "time until the new leader serves, ms (at most)", value: ours["outage"]!, max: withinMs }],
});

export const failoverTrials: readonly Trial<ServerCluster>[] = [
  failover("failover-kill", "the leader is killed (kill -9)", { signal: "SIGKILL", withinMs: 300 }),
  failover("failover-pause", "the leader is paused (SIGSTOP)", { signal: "SIGSTOP", withinMs: 1500 }),
  failover("failover-stop", "the leader shuts down gracefully (SIGTERM)", { signal: "SIGTERM", withinMs: 100 }),
];
