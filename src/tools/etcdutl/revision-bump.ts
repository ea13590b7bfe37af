/**
 * Interprets --bump-revision. A number is added to the revision, as in etcd, so two restores of one snapshot arrive at
 * the same revision. A time sets the revision instead, to a number that grows faster than a cluster's own. Each
 * restore then passes all revisions before it, without knowing them.
 */
import { parseTime, TimeError } from "../../platform/base/index.js";
import { badArguments, uintFlag, type Flag } from "../cli/index.js";

/**
 * The revision of a time counts 100,000 per second from this moment. That keeps it at 14 digits until 2057, which is as
 * many as Lua clients print exactly.
 */
const epochMs = Date.UTC(2026, 0, 1);
const revisionsPerMs = 100;
/** A later restore could fall below a time in the future, and an old time has probably been used before. */
const offsetMsMax = { future: 5 * 60_000, past: 24 * 3_600_000 };

/** A number of revisions, or the text of a time. */
export function bumpFlag(usage: string): Flag<number | string> {
  const number = uintFlag(usage);
  const parse = (text: string): number | string => (/^(now$|@|\d{4}-)/.test(text) ? text : number.parse(text, 0, true));
  return { ...number, parse };
}

/** Returns the revision that a time stands for. Throws CommandError. */
export function revisionAt(time: string, { nowMs, isAlone }: { nowMs: number; isAlone: boolean }): number {
  const invalid = (reason: string): Error => badArguments(`invalid --bump-revision ${JSON.stringify(time)}: ${reason}`);
  if (time === "now" && !isAlone) throw invalid("all members need the same time; take it once, with date +@%s");
  let timeMs: number;
  try {
    timeMs = time === "now" ? nowMs : parseTime(time);
  } catch (error) {
    throw error instanceof TimeError ? invalid(error.message) : error;
  }
  if (timeMs - nowMs > offsetMsMax.future) throw invalid("it is in the future; check the clocks of the hosts");
  if (nowMs - timeMs > offsetMsMax.past)
    throw invalid("it is more than a day ago; each restore needs the current time");
  if (timeMs <= epochMs) throw invalid("it is before 2026; check the clock");
  return (timeMs - epochMs) * revisionsPerMs;
}
