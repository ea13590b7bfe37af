import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterRpc, encodeMemberListResponse, encodeReadinessResponse, replacementRpc } from "../../proto/index.js";
import { Join } from "./member-join.js";

test("promotes a learner only once it is ready, even if the leader would accept it earlier", async () => {
  const list = { header: { clusterId: 1n }, members: [{ ID: 2n, name: "new", isLearner: true }] };
  const missingSteps = ["catch up", "catch up", ""];
  const events: string[] = [];
  const respond = (path: string): Uint8Array => {
    if (path === clusterRpc.MemberList.path) return encodeMemberListResponse(list);
    if (path === replacementRpc.Readiness.path) return encodeReadinessResponse({ missingStep: missingSteps.shift() });
    events.push(path);
    return new Uint8Array(0);
  };
  const join = await Join.on({
    session: { endpoints: ["leader"], deadline: Infinity, isTimeoutGiven: false },
    client: { endpoints: [], failOver: () => assert.fail(), invoke: async (rpc) => rpc.decode(respond(rpc.path)) },
    nowMs: () => 0,
    delay: async () => void events.push("delay"),
    printError: (text) => void events.push(text),
  });
  await join.promote(2n);
  assert.deepEqual(events, ["Waiting for member 2 to catch up\n", "delay", "delay", clusterRpc.MemberPromote.path]);
});
