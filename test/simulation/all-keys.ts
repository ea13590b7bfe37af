/**
 * Final check of a run: reads all keys from one member and compares them with the oracle. This catches errors that all
 * members share, which the equal-state check misses, in keys that no client read or watched.
 */
import { decodeRangeResponse, encodeRangeRequest, kvRpc } from "../../src/proto/index.js";
import type { SimulatedMember } from "./member.js";
import { describeRange } from "./oracle.js";
import { callUnary } from "./streams.js";
import type { World } from "./world.js";

const timeoutMs = 3000;
const retryDelayMs = 50;

/** Tries the members in turn until one responds, checks its response, and calls `done`. */
export function checkAllKeys(world: World, members: readonly SimulatedMember[], done: () => void): void {
  const [member, ...others] = members;
  if (member === undefined) return done();
  const everything = new Uint8Array(1);
  const message = encodeRangeRequest({ key: everything, rangeEnd: everything });
  callUnary(world, member, { rpc: kvRpc.Range, message, timeoutMs }, ({ reply }) => {
    if (reply?.code !== 0) {
      world.timeline.after(retryDelayMs, () => checkAllKeys(world, [...others, member], done));
      return;
    }
    const actual = describeRange(decodeRangeResponse(reply.message));
    const expected = world.checker.oracle.all();
    if (actual !== expected)
      world.fail("all keys match the committed log", `${member.name}: ${differenceOf(actual, expected)}`);
    done();
  });
}

/** Returns short excerpts of both strings around their first difference. */
function differenceOf(actual: string, expected: string): string {
  let at = 0;
  while (actual[at] === expected[at]) at++;
  const part = (text: string): string => text.slice(Math.max(0, at - 40), at + 80);
  return `${part(actual)}, not ${part(expected)}`;
}
