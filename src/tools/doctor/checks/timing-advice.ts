/** Turns the values that the tuning rules recommend into steps, each of which leaves settings that a member accepts. */
import { electionMsMax, heartbeatsPerElectionMin, recommendTiming } from "../../tuning/index.js";
import type { ClusterTiming } from "../timing.js";
import { namesOf, rollingRestart } from "./check.js";

/** Returns a sentence that says which values are assumed, or none if all are known. */
export function assumptionsOf({ limits, assumedFor }: ClusterTiming): string[] {
  if (assumedFor.length === 0) return [];
  const values = `a heartbeat interval of ${limits.heartbeatMs} ms and an election timeout of ${limits.electionMs} ms`;
  return [`etcd does not report its timing, so doctor assumes ${values} for ${namesOf(assumedFor)}`];
}

/**
 * Returns the steps that raise the timing for these delays. The timeout comes first, because a member that sends rare
 * heartbeats would be deposed by peers that still have the short one.
 */
export function timingSteps(delays: Parameters<typeof recommendTiming>[0], timing: ClusterTiming): string {
  const { lowest, highest, assumedFor } = timing;
  const advice = recommendTiming(delays);
  const heartbeatMs = advice["heartbeat-interval"].value;
  const raisesHeartbeat = heartbeatMs > highest.heartbeatMs && delays.unstableElectionMs === undefined;
  const neededMs = Math.max(advice["election-timeout"].value, heartbeatsPerElectionMin * highest.heartbeatMs);
  const electionMs = Math.min(electionMsMax, Math.ceil(Math.max(highest.electionMs, neededMs)));
  const [first, second] = [
    ...(electionMs > lowest.electionMs ? [`--election-timeout=${electionMs}`] : []),
    ...(raisesHeartbeat ? [`--heartbeat-interval=${heartbeatMs}`] : []),
  ];
  if (first === undefined) return "keep the timing, because doctor knows of no better values.";
  const steps = rollingRestart(first) + (second === undefined ? "." : `, and then again with \`${second}\`.`);
  if (assumedFor.length === 0) return steps;
  return `check the timing that doctor assumes. If it differs, run doctor again with the members' --heartbeat-interval and --election-timeout. If it is right, ${steps}`;
}
