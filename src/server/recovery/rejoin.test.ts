/** Tests the identity chosen for a member without data, in the cases that make no membership change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { makeConfig } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { NoNetwork } from "../../peer/index.js";
import { rejoin } from "./rejoin.js";

const member = (id: bigint, fields: Partial<Member> = {}): Member => ({
  id,
  name: `m${id}`,
  peerURLs: [`http://m${id}:2380`],
  clientURLs: [`http://m${id}:2379`],
  isLearner: false,
  ...fields,
});
const dependencies = { config: makeConfig(new Map()), logger: silentLogger, network: new NoNetwork(silentLogger) };
const unstarted = { name: "", clientURLs: [] };
const self = member(1n, { clientURLs: [] });

test("a late initial member bootstraps normally, and an added member that never started joins under its new ID", async () => {
  const rejoinWith = (...members: Member[]) => rejoin({ clusterId: 9n, members }, self, dependencies);
  assert.equal(
    await rejoinWith(member(1n, { clientURLs: [] }), member(2n, { clientURLs: [] })),
    null,
    "no member has started",
  );
  assert.equal(await rejoinWith(member(1n, { clientURLs: [] }), member(2n)), null, "it is an initial member");
  const added = member(7n, { ...unstarted, peerURLs: self.peerURLs, isLearner: true });
  assert.deepEqual(await rejoinWith(added, member(2n)), {
    founders: [],
    joined: [member(2n)],
    memberId: 7n,
    clusterId: 9n,
  });
});

test("fails if there is no voter to request the membership change from", async () => {
  const other = member(2n, { clientURLs: ["http://127.0.0.1:1"], isLearner: true });
  await assert.rejects(rejoin({ clusterId: 9n, members: [member(1n), other] }, self, dependencies), /cannot rejoin/);
});
