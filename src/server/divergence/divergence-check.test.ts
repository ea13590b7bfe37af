import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerReport } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import { DivergenceCheck } from "./divergence-check.js";

const voters = [1n, 2n, 3n].map((id) => ({ id, isLearner: false }));
const sharedRequest = { kind: "request", term: 2, firstIndex: 10, lastIndex: 10, digest: "d" };

/** Returns the check of a follower that has joined a cluster of three. */
async function memberWith(memberId: bigint, identity: readonly string[] = []) {
  const history = {
    identity,
    formerIdentity: [],
    segments: [sharedRequest],
    setIdentity: (ids: readonly string[]) => void (history.identity = ids),
  };
  const core = {
    ready: Promise.resolve(),
    leader: 1n,
    isQuarantined: false,
    quarantine: () => void (core.isQuarantined = true),
    raft: { lastIndex: 10, node: { progress: () => [] } },
    cluster: { view: { voters, members: new Map(voters.map((voter) => [voter.id, voter])) } },
  };
  const apply = { progress: { appliedIndex: 10 }, stateSamples: () => Promise.resolve([]) };
  const outputs = { mark: { write: () => {} }, logger: { warn: () => {}, error: () => {} } };
  const ids = { identity: { memberId, clusterId: 9n }, directoryId: `dir${memberId}` };
  const options = { ...ids, ...outputs, core, history, apply };
  const check = new DivergenceCheck(options as unknown as ConstructorParameters<typeof DivergenceCheck>[0]);
  await core.ready;
  return { check, core, history };
}

/** Returns the identity of member 2 after `leaderReport`. It has long agreed with member 3, which has no identity. */
async function identityAfter(leaderReport: PeerReport): Promise<readonly string[]> {
  const { check, core, history } = await memberWith(2n);
  check.reported(3n, (await memberWith(3n)).check.report());
  for (const leader of [1n, none, 1n]) {
    core.leader = leader;
    check.tick();
    assert.deepEqual(history.identity, []);
  }
  check.reported(1n, leaderReport);
  check.tick();
  return history.identity;
}

test("a quorum of followers forms no identity while their leader may have one", async () => {
  const leader = await memberWith(1n, ["old"]);
  assert.deepEqual(await identityAfter(leader.check.report()), ["old"]);
});

test("followers form an identity once their leader has reported without a claim, as etcd does", async () => {
  assert.deepEqual(await identityAfter({ claim: undefined }), ["dir2", "dir3"]);
});

test("a quorum with an unrelated identity quarantines a member, unless that member has been removed", async () => {
  for (const isRemoved of [false, true]) {
    const { check, core, history } = await memberWith(3n, ["old"]);
    history.segments = [];
    for (const id of [1n, 2n]) check.reported(id, (await memberWith(id, ["new"])).check.report());
    if (isRemoved) check.stop();
    check.tick();
    assert.equal(core.isQuarantined, !isRemoved);
  }
});
