/** The heartbeat interval and election timeout of a cluster. etcd-ts members report theirs, but etcd members do not. */
import { defaultSettings } from "../tuning/index.js";
import type { ClusterState, MemberState } from "./state.js";

interface Timing {
  readonly heartbeatMs: number;
  readonly electionMs: number;
}

/** The values that the user has given. 0 means that one was not given. */
export type GivenTiming = Timing;

export interface ClusterTiming {
  /** The values with which latencies are compared: the given ones, or else the lowest of any member. */
  readonly limits: Timing;
  /** The lowest and the highest values of any member. Advice never goes below the highest. */
  readonly lowest: Timing;
  readonly highest: Timing;
  /** The members whose values are neither reported nor given. They are assumed to be the others', or the defaults. */
  readonly assumedFor: readonly MemberState[];
}

function reportedTimingOf({ metrics }: MemberState): Timing | undefined {
  const labels = metrics.value?.series("etcd_ts_raft_settings_info")[0]?.labels;
  return (
    labels && { heartbeatMs: Number(labels["heartbeat_interval"]), electionMs: Number(labels["election_timeout"]) }
  );
}

export function timingOf({ members }: ClusterState, given: GivenTiming): ClusterTiming {
  const reported = members.flatMap((member) => reportedTimingOf(member) ?? []);
  const silent = members.filter((member) => member.metrics.value && reportedTimingOf(member) === undefined);
  const combine = (pick: (...values: number[]) => number, timings: readonly Timing[]): Timing => ({
    heartbeatMs: pick(...timings.map(({ heartbeatMs }) => heartbeatMs)),
    electionMs: pick(...timings.map(({ electionMs }) => electionMs)),
  });
  const defaults = {
    heartbeatMs: defaultSettings["heartbeat-interval"],
    electionMs: defaultSettings["election-timeout"],
  };
  const known = reported.length === 0 ? defaults : combine(Math.min, reported);
  const limits = {
    heartbeatMs: given.heartbeatMs || known.heartbeatMs,
    electionMs: given.electionMs || known.electionMs,
  };
  const all = silent.length > 0 || reported.length === 0 ? [...reported, limits] : reported;
  return {
    limits,
    lowest: combine(Math.min, all),
    highest: combine(Math.max, all),
    assumedFor: given.heartbeatMs > 0 && given.electionMs > 0 ? [] : silent,
  };
}
