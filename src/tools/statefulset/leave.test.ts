import assert from "node:assert/strict";
import { test } from "node:test";
import { InaccessibleError, type StatefulSet } from "./kubernetes-api.js";
import { leaveIfSurplus } from "./leave.js";

const shrunk: StatefulSet = {
  wanted: ["0"],
  mode: "normal",
  checksum: "",
  revision: "",
  isAvailable: true,
  selector: "",
};
const timeout = new Error("timed out");

/** Runs the hook of pod 1 among three ready voters, and returns those that remain. The last response repeats. */
async function votersAfterHook(...responses: (StatefulSet | Error)[]): Promise<string[]> {
  let voters = ["0", "1", "2"];
  const statefulSet = (): Promise<StatefulSet> => {
    const response = responses.length > 1 ? responses.shift()! : responses[0]!;
    return response instanceof Error ? Promise.reject(response) : Promise.resolve(response);
  };
  const members: Parameters<typeof leaveIfSurplus>[1] = {
    observe: (wanted) =>
      Promise.resolve({
        wanted,
        ready: new Map(voters.map((pod) => [pod, { isLeader: pod === "0", memberCount: voters.length, history: [] }])),
        members: voters.map((pod) => ({ id: BigInt(pod), pod, isLearner: false })),
      }),
    change: ({ pod }) => {
      voters = voters.filter((voter) => voter !== pod);
      return Promise.resolve();
    },
  };
  await leaveIfSurplus({ statefulSet }, members, "1", 0);
  return voters;
}

test("a surplus voter keeps running until the API server responds", async () => {
  assert.deepEqual(await votersAfterHook(timeout, timeout, timeout, timeout, shrunk), ["0"]);
});

test("a shrink that has begun finishes without the API server", async () => {
  assert.deepEqual(await votersAfterHook(shrunk, timeout), ["0"]);
});

test("a pod stops as a member once the release is uninstalled", async () => {
  const denied = new InaccessibleError("forbidden");
  assert.deepEqual(await votersAfterHook(denied), ["0", "1", "2"]);
  assert.deepEqual(await votersAfterHook(shrunk, denied), ["0", "1"]);
  assert.deepEqual(await votersAfterHook(denied, shrunk), ["0"]);
});
