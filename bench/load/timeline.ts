/** The generator's timeline of a run. */
import { readFileSync } from "node:fs";

/** When each call was due and when it was answered, in µs since the epoch, in the order of the answers. */
export type Timeline = readonly (readonly [due: number, responded: number])[];

export function readTimeline(path: string): Timeline {
  const bytes = readFileSync(path);
  const times = Array.from({ length: bytes.length / 8 }, (_, i) => Number(bytes.readBigUInt64LE(8 * i)));
  return Array.from({ length: times.length / 2 }, (_, i) => [times[2 * i]!, times[2 * i + 1]!]);
}

/** The longest time, in ms, in which a call waited and none was answered. */
export function longestPauseMs(timeline: Timeline): number {
  let [last, longest] = [0, 0];
  for (const [due, responded] of timeline) {
    longest = Math.max(longest, responded - Math.max(due, last));
    last = responded;
  }
  return longest / 1000;
}
