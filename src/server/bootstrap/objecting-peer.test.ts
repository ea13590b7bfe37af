/** Tests which peers a starting member waits for. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { ClusterMembers, PeerNetwork } from "../../peer/index.js";
import { makeConfig } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { findObjectingPeer } from "./objecting-peer.js";

const memberAt = (host: number, changes: Partial<Member> = {}): Member => ({
  id: BigInt(host),
  name: `m${host}`,
  peerURLs: [`http://m${host}:2380`],
  clientURLs: [`http://m${host}:2379`],
  isLearner: false,
  ...changes,
});
const [own, second, third] = [memberAt(1), memberAt(2), memberAt(3)];
const successor = memberAt(1, { id: 9n, name: "", clientURLs: [] });

/** Starts the search. Peers respond, and time passes, only when the test says so. */
function search(members: readonly Member[] = [own, second, third], peers = members.slice(1)) {
  const requests = new Map<Member, (response: { value: ClusterMembers } | null) => void>();
  const timers: (() => void)[] = [];
  const network = {
    sendRequest: (peer: Member, _: unknown, respond: () => void) => void requests.set(peer, respond),
  } as unknown as PeerNetwork;
  const sleep = (): Promise<void> => new Promise((resolve) => void timers.push(resolve));
  let result: Member | null | "waiting" = "waiting";
  const known = { clusterId: 1n, own, members, removed: new Set<bigint>() };
  const late: Member[] = [];
  const ports = { config: makeConfig(new Map()), network, sleep };
  void findObjectingPeer(ports, peers, known, (peer) => late.push(peer)).then((found) => (result = found));
  return {
    late,
    /** `listed` is the member that the peer has at this member's URL. Null fails the request. */
    async respond(peer: Member, listed: Member | null, clusterId = 1n) {
      requests.get(peer)!(listed && { value: { clusterId, members: [listed, ...members.slice(1)] } });
      await nextTurn();
      return result;
    },
    async passTime() {
      for (const wake of timers) wake();
      await nextTurn();
      return result;
    },
  };
}

test("a silent peer does not hold up a member that completes a quorum", async () => {
  const { respond, passTime } = search();
  assert.equal(await respond(second, own), "waiting");
  assert.equal(await passTime(), null);
});

test("a reachable peer can still object after a quorum has agreed", async () => {
  const { respond } = search();
  await respond(second, own);
  assert.equal(await respond(third, successor), third);
});

test("nothing is awaited once all peers have responded", async () => {
  const { respond } = search();
  await respond(second, own);
  assert.equal(await respond(third, null), null);
});

test("without a quorum, every peer is awaited", async () => {
  const learner = memberAt(4, { isLearner: true });
  const { respond, passTime } = search([own, second, third, learner]);
  await respond(second, null);
  await respond(learner, own);
  assert.equal(await passTime(), "waiting");
  assert.equal(await respond(third, successor), third);
});

test("an objection that arrives after the start is still reported", async () => {
  const { respond, passTime, late } = search();
  await respond(second, own);
  await passTime();
  await respond(third, successor);
  assert.deepEqual(late, [third]);
});

test("a silent learner does not hold up the only voter", async () => {
  const { passTime } = search([own, memberAt(2, { isLearner: true })]);
  assert.equal(await passTime(), null);
});

test("the only voter waits for configured peers that its data does not list", async () => {
  const { respond, passTime } = search([own], [second, third]);
  assert.equal(await passTime(), "waiting");
  assert.equal(await respond(second, successor), second);
});

test("a peer that the data does not list may belong to the same cluster, which has grown", async () => {
  const { respond } = search([own], [second]);
  assert.equal(await respond(second, own), null);
});

test("a peer of another cluster objects only if that cluster has a quorum", async () => {
  for (const hasQuorum of [false, true]) {
    const { respond } = search([own], [second]);
    assert.equal(await respond(second, own, 2n), "waiting");
    // The next request is the linearizable read.
    const afterRead = await respond(second, hasQuorum ? own : null, 2n);
    assert.equal(hasQuorum ? await respond(second, own, 2n) : afterRead, hasQuorum ? second : null);
  }
});

test("a peer of another cluster does not object if its read shows that the URL has been removed", async () => {
  const { respond } = search([own], [second]);
  await respond(second, own, 2n);
  await respond(second, own, 2n);
  assert.equal(await respond(second, third, 2n), null);
});
