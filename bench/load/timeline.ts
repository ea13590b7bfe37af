/** Reads the timeline file that the load generator writes. */
import { readFileSync } from "node:fs";

/** The scheduled time and the response time of each call, in µs since the epoch, ordered by response time. */
export type Timeline = readonly (readonly [due: number, responded: number])[];

export function readTimeline(path: string): Timeline {
  const bytes = readFileSync(path);
  const times = Array.from({ length: bytes.length / 8 }, (_, i) => Number(bytes.readBigUInt64LE(8 * i)));
  return Array.from({ length: times.length / 2 }, (_, i) => [times[2 * i]!, times[2 * i + 1]!]);
}

/** Returns the longest time, in ms, during which a call was waiting and no call got a response. */
export function longestPauseMs(timeline: Timeline): number {
  let [last, longest] = [0, 0];
  for (const [due, responded] of timeline) {
    longest = Math.max(longest, responded - Math.max(due, last));
    last = responded;
  }
  return longest / 1000;
}
