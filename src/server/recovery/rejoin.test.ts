/** Tests the identity chosen for a member without data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { makeConfig } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { NoNetwork, type PeerNetwork } from "../../peer/index.js";
import { clusterRpc } from "../../proto/index.js";
import { planMember } from "../bootstrap/join.js";
import type { JoinPorts } from "./ports.js";
import { rejoin } from "./rejoin.js";
import { systemJoinPorts } from "./system-ports.js";

const member = (id: bigint, fields: Partial<Member> = {}): Member => ({
  id,
  name: `m${id}`,
  peerURLs: [`http://m${id}:2380`],
  clientURLs: [`http://m${id}:2379`],
  isLearner: false,
  ...fields,
});
const unstarted = { name: "", clientURLs: [] };
const self = member(1n, { clientURLs: [] });
const newId = 100n;

/** Returns ports on which each peer lists `membersAt(id)`. Only those in `quorum` can read linearizably, or replace. */
function portsWith(membersAt: (id: bigint) => Member[], quorum = [2n, 3n]): JoinPorts {
  const sendRequest: PeerNetwork["sendRequest"] = ({ peerURLs }, { topic }, done) => {
    // A peer from --initial-cluster has a computed ID.
    const id = BigInt(new URL(peerURLs[0]!).hostname.slice(1));
    const respond = (value: unknown): void => done({ value } as Parameters<typeof done>[0]);
    if (topic === "members") respond({ clusterId: 9n, members: membersAt(id) });
    else if (topic !== "version" && quorum.includes(id)) respond(topic === "replaceMember" && newId);
    else done(null);
  };
  const config = { ...makeConfig(new Map()), name: "m1", initialCluster: "m1=http://m1:2380,m2=http://m2:2380" };
  const network = Object.assign(new NoNetwork(silentLogger), { sendRequest });
  const connect: JoinPorts["connect"] = () => ({ invoke: () => Promise.reject(new Error("timeout")), close: () => {} });
  return { ...systemJoinPorts({ config, logger: silentLogger, network }), connect };
}

test("a late initial member bootstraps normally, and an added member that never started joins under its new ID", async () => {
  const rejoinWith = (...members: Member[]) =>
    rejoin(
      { clusterId: 9n, members },
      self,
      portsWith(() => members),
    );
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
  await assert.rejects(
    rejoin(
      { clusterId: 9n, members: [member(1n), other] },
      self,
      portsWith(() => []),
    ),
    /cannot rejoin/,
  );
});

const listing = (id: bigint, fields: Partial<Member>): Member[] => [
  member(id, { ...fields, peerURLs: self.peerURLs }),
  member(2n),
  member(3n),
];

test("does not reuse an ID that only an outdated peer lists as unstarted", async () => {
  for (const [id, isLearner] of [
    [1n, false],
    [7n, false],
    [7n, true],
  ] as const) {
    const members = listing(id, { ...unstarted, isLearner });
    const ports = portsWith((peer) => (peer === 2n ? members : listing(id, {})), [3n]);
    assert.equal((await rejoin({ clusterId: 9n, members }, self, ports))?.memberId, newId);
  }
});

test("without a quorum, an added voter joins, because the quorum may need it, and a learner does not", async () => {
  const join = (members: Member[]) =>
    rejoin(
      { clusterId: 9n, members },
      self,
      portsWith(() => members, []),
    );
  assert.equal((await join(listing(7n, unstarted)))?.memberId, 7n);
  await assert.rejects(join(listing(7n, { ...unstarted, isLearner: true })), /no quorum/);
});

test("a member that has had data needs a new ID from a quorum, even if it is listed as unstarted", async () => {
  const plan = (quorum: bigint[]) =>
    planMember(
      portsWith(() => listing(7n, unstarted), quorum),
      { isRejoining: true },
    );
  assert.equal((await plan([2n, 3n])).memberId, newId);
  await assert.rejects(plan([]), /no quorum.*move its old data away/);
});

test("a peer that still lists the predecessor does not keep an added voter from joining", async () => {
  const members = listing(7n, unstarted);
  const ports = portsWith((peer) => (peer === 2n ? members : listing(1n, {})), []);
  assert.equal((await rejoin({ clusterId: 9n, members }, self, ports))?.memberId, 7n);
});

test("an empty member joins as the learner that its earlier request has added, instead of removing it", async () => {
  const cluster = { clusterId: 9n, members: listing(1n, {}) };
  const later = listing(7n, { ...unstarted, isLearner: true });
  const throughPeer = portsWith(() => later);
  const response = { members: later.map((each) => ({ ...each, ID: each.id })) };
  const throughClientApi: JoinPorts = {
    ...portsWith(() => cluster.members, []),
    // Only MemberList may be called.
    connect: () => ({ invoke: () => Promise.resolve(response as never), close: () => {} }),
  };
  for (const ports of [throughPeer, throughClientApi]) assert.equal((await rejoin(cluster, self, ports))?.memberId, 7n);
});

test("an empty member does not remove the voter that an operator has just added for it", async () => {
  const cluster = { clusterId: 9n, members: listing(1n, {}) };
  const response = { members: listing(7n, unstarted).map((each) => ({ ...each, ID: each.id })) };
  const methods = new Set<unknown>();
  const invoke = (method: unknown): Promise<never> => {
    methods.add(method);
    return Promise.resolve(response as never);
  };
  const ports: JoinPorts = { ...portsWith(() => cluster.members, []), connect: () => ({ invoke, close: () => {} }) };
  await assert.rejects(rejoin(cluster, self, ports), /has just been added as 7; start it again/);
  assert.deepEqual([...methods], [clusterRpc.MemberList]);
});

/** Starts m1 as an added member. The first response lists `first`, and all others `later`. */
function joinAdded([first, later]: readonly [Member[], Member[]], quorum: bigint[], rejoinAfterLoss = false) {
  let responses = 0;
  const ports = portsWith(() => (responses++ === 0 ? first : later), quorum);
  const initialCluster = ["m1", "m2", "m3"].map((name) => `${name}=http://${name}:2380`).join();
  const config = { ...ports.config, initialCluster, initialClusterState: "existing", rejoinAfterLoss } as const;
  return planMember({ ...ports, config }, { isRejoining: false });
}

const [unlisted, justAdded] = [[member(2n), member(3n)], listing(7n, unstarted)];

test("an added member joins although the first peer to respond has not applied its addition", async () => {
  for (const quorum of [[3n], []]) {
    assert.equal((await joinAdded([unlisted, justAdded], quorum)).memberId, 7n);
    assert.equal((await joinAdded([unlisted, justAdded], quorum, true)).memberId, 7n);
    assert.equal((await joinAdded([listing(1n, {}), justAdded], quorum)).memberId, 7n);
  }
});

test("a member does not join if neither list has it, or if either shows that it has started", async () => {
  await assert.rejects(joinAdded([unlisted, unlisted], [3n]), /member count is unequal/);
  await assert.rejects(joinAdded([unlisted, listing(7n, {})], [3n]), /already been bootstrapped/);
  await assert.rejects(joinAdded([listing(7n, {}), justAdded], []), /already been bootstrapped/);
});

test("without a quorum, a removed founder does not bootstrap again with a peer that is further behind", async () => {
  const founders = [1n, 2n, 3n].map((id) => member(id, { clientURLs: [] }));
  const ports = portsWith((peer) => (peer === 2n ? unlisted.toReversed() : founders), []);
  const config = { ...ports.config, rejoinAfterLoss: true };
  await assert.rejects(planMember({ ...ports, config }, { isRejoining: false }), /cannot rejoin as a new member/);
});
