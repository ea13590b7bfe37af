/** Finds what ran out when a limit was missed. It names a resource only if a measurement shows it. */
import { bytesText } from "../../../src/platform/base/index.js";
import { timeText } from "../../../src/tools/tuning/index.js";
import type { Histogram } from "../metrics.js";
import { memoryAllowanceBytes, type Space } from "./footprint.js";
import { writeMsMax, type Miss, type Phase } from "./limits.js";

export interface Cause {
  /** Fits the sentence "… ran out". */
  readonly name: string;
  readonly evidence: string;
  readonly advice: string;
  /** Whether the benchmark is at fault, so that the miss says nothing about the cluster. */
  readonly isOwn?: true;
}

/** Utilization from which a thread or a host counts as exhausted. */
const busyMin = 0.9;
/** A delay explains a missed latency if it is at least half of the strictest limit. */
const delayMsMin = writeMsMax / 2;

const percent = (share: number): string => `${Math.round(100 * Math.min(1, share))}%`;

const ownAdvice = "The cluster may carry more. Run etcd-bench on an idle host with more cores, apart from the members.";

function generatorCause({ what, phase }: Miss): Cause | undefined {
  if (what === "compaction" || what === "election") return undefined;
  const { sendDelayP99Ms, generatorShare, sharedHostShare } = phase;
  const own = (name: string, evidence: string): Cause => ({ name, evidence, advice: ownAdvice, isOwn: true });
  if (sendDelayP99Ms >= Math.max(delayMsMin, (what === "watch" ? phase.watchP99Ms : phase.writeP99Ms) / 2))
    return own("the load generator", `it sent 1% of the writes at least ${timeText(sendDelayP99Ms)} late`);
  if (generatorShare >= busyMin)
    return own("the load generator", `its busiest thread was ${percent(generatorShare)} busy`);
  if (sharedHostShare >= busyMin)
    return own(
      "CPU time on the load generator's host",
      `its cores, which a member shares, were ${percent(sharedHostShare)} busy`,
    );
  return undefined;
}

function threadCause({ members }: Phase): Cause | undefined {
  const { name, thread } = members.find((each) => (each.thread?.share ?? 0) >= busyMin) ?? {};
  if (!thread) return undefined;
  return {
    name: `the ${thread.name} thread`,
    evidence: `it was ${percent(thread.share)} busy on ${name}`,
    advice: "Use faster cores, or move events and leases to a second cluster.",
  };
}

function cpuCause({ members }: Phase): Cause | undefined {
  const member = members.find(({ cpuShare }) => cpuShare >= busyMin);
  if (member === undefined) return undefined;
  return {
    name: "the members' CPU time",
    evidence: `${member.name} used ${percent(member.cpuShare)} of its cores`,
    advice: "Give the members more cores.",
  };
}

/** Returns a lower bound of the time spent in syncs of at least `secondsMin` each. */
function slowSyncSeconds({ buckets }: Histogram, secondsMin: number): number {
  return buckets.reduce((sum, [, upTo], i) => {
    const [lower, below] = buckets[i - 1] ?? [0, 0];
    return lower >= secondsMin ? sum + lower * (upTo - below) : sum;
  }, 0);
}

/** Writes arrive at random times, so slow syncs that take 1% of the time delay 1% of them. A quorum must have them. */
function diskCause({ members, seconds, writeP99Ms }: Phase): Cause | undefined {
  // A write waits for the sync in progress and for its own, and a bucket's lower bound is half of its upper one.
  const syncMsMin = Math.max(delayMsMin, writeP99Ms / 2) / 2;
  const shares = members.map(({ syncs }) => slowSyncSeconds(syncs, syncMsMin / 1000) / seconds).sort((a, b) => a - b);
  const share = shares[shares.length >> 1] ?? 0;
  if (!(share >= 0.01)) return undefined;
  return {
    name: "disk sync",
    evidence: `WAL syncs of over ${timeText(syncMsMin)} took at least ${percent(share)} of the time`,
    advice: "Put the WAL on a faster disk of its own (--wal-dir), and check that disk with etcdutl disk-check.",
  };
}

function networkCause({ writeP99Ms }: Phase, roundTripMs: number): Cause | undefined {
  if (!(roundTripMs >= Math.max(delayMsMin, writeP99Ms / 2))) return undefined;
  return {
    name: "the network",
    evidence: `the round trips to a member and on to a quorum take ${timeText(roundTripMs)} without any load`,
    advice: "Place the members closer to each other, and run etcd-bench where the API servers are.",
  };
}

/** Returns every resource that the measurements show as exhausted. `roundTripMs` was measured before the load. */
export function causesOf(miss: Miss, roundTripMs: number): Cause[] {
  const { what, phase } = miss;
  // Late events are due to the path of a write only if the writes were late too.
  const isWritePath = what !== "compaction" && (what !== "watch" || phase.writeP99Ms >= phase.watchP99Ms / 2);
  return [
    threadCause(phase),
    cpuCause(phase),
    isWritePath ? diskCause(phase) : undefined,
    isWritePath ? networkCause(phase, roundTripMs) : undefined,
    generatorCause(miss),
  ].filter((cause) => cause !== undefined);
}

/** Says what is known about a miss without a cause, and where to look. */
export function unknownCauseText({ members, bytesPerSecond }: Phase): string {
  const known = members.some(({ cpuShare }) => Number.isNaN(cpuShare))
    ? "the metrics of a member could not be read. Name the members themselves in --endpoints, at URLs that serve /metrics"
    : "no measured resource was exhausted. Look for other load on the members' hosts, and for a database that exceeds the page cache";
  return `What ran out is unknown: ${known}. Check also that the links can carry the ${bytesText(bytesPerSecond)}/s that the load generator sent and received.`;
}

export const spaceCauses: Readonly<Record<Space, Pick<Cause, "name" | "advice">>> = {
  database: { name: "the quota", advice: "Raise --quota-backend-bytes on all members, and repeat the run." },
  memory: { name: "memory", advice: "Give the members more memory, and repeat the run." },
  keyIndex: { name: "memory for the key index", advice: "Raise the members' memory limit, and repeat the run." },
};

export const unknownMemoryAdvice = `The members do not report their memory limit, so the load adds at most ${memoryAllowanceBytes / 2 ** 30} GiB to each. State the limit with --member-memory.`;
