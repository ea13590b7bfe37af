/** Tests which cluster version a leader chooses (etcd's version monitor), with a fake Raft log and fake peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import { decodeClusterVersionSetRequest, decodeDowngradeInfoSetRequest } from "../../proto/index.js";
import type { Barriers } from "../requests/barriers.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { ClusterVersions } from "./cluster-versions.js";
import { ClusterView } from "./cluster-view.js";

interface Case {
  readonly cluster: string | null;
  /** The peers' versions, with null for an unreachable peer. The leader itself runs 3.7.5. */
  readonly others: readonly (string | null)[];
  /** The target version, if a downgrade is enabled. */
  readonly target?: string;
  readonly isLeaderInDoubt?: boolean;
}

/** Returns what the first check proposes: a cluster version, the end of a downgrade, or nothing. */
function firstProposal(
  { cluster, others, target, isLeaderInDoubt = false }: Case,
  logger = silentLogger,
): string | null {
  const members = others.map((_, i): Member => {
    return { id: BigInt(i + 2), name: "m", peerURLs: [], clientURLs: [], isLearner: false };
  });
  const downgrade = { enabled: target !== undefined, targetVersion: target ?? "" };
  let proposed: string | null = null;
  const versions = new ClusterVersions({
    localId: 1n,
    view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: cluster, downgrade }),
    network: new FakePeers(({ peer, respond }) => {
      const server = others[Number(peer.id) - 2]!;
      respond(server === null ? null : { value: { server, cluster: "3.6.0", knowsTenants: false } });
    }),
    barriers: { linearizable: (done) => done(null) } as Barriers,
    timeoutMs: 7000,
    electionMs: 1000,
    downgradeCheckMs: 5000,
    logger,
    raft: { isLeader: true },
    pauses: { isLeaderInDoubt },
    requests: {
      proposeInternal: (field, message) => {
        if (field === 1300) proposed = decodeClusterVersionSetRequest(message).ver;
        else proposed = `downgrade ${decodeDowngradeInfoSetRequest(message).enabled ? "begins" : "ends"}`;
      },
    },
  });
  versions.tick(0);
  return proposed;
}

test("the cluster version is that of the oldest member", () => {
  assert.equal(firstProposal({ cluster: null, others: [] }), "3.7.0");
  assert.equal(firstProposal({ cluster: null, others: ["3.7.5", "3.6.4"] }), "3.6.0");
  assert.equal(
    firstProposal({ cluster: null, others: ["3.7.5", null] }),
    "3.0.0",
    "the lowest version while a member is unreachable",
  );
  assert.equal(firstProposal({ cluster: "3.0.0", others: ["3.7.5", "3.7.2"] }), "3.7.0");
  assert.equal(
    firstProposal({ cluster: "3.6.0", others: ["3.7.5", null] }),
    null,
    "an unknown version changes nothing",
  );
  assert.equal(firstProposal({ cluster: "3.7.0", others: ["3.6.4"] }), null, "never drops without a downgrade");
});

test("a downgrade lowers the cluster version by one minor version, and ends when all members run it", () => {
  assert.equal(firstProposal({ cluster: "3.7.0", others: ["3.7.5"], target: "3.6.0" }), "3.6.0");
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["3.7.5"], target: "3.6.0" }), null);
  assert.equal(firstProposal({ cluster: "3.7.0", others: ["3.7.5"], target: "3.5.0" }), null);
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["3.7.0"], target: "3.7.0" }), "downgrade ends");
});

test("a member that does not respond keeps a downgrade from lowering the cluster version, and from ending", () => {
  assert.equal(firstProposal({ cluster: "3.7.0", others: ["3.7.5", null], target: "3.6.0" }), null);
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["3.7.0", null], target: "3.7.0" }), null);
});

test("a leader that may have been replaced during a pause decides nothing", () => {
  assert.equal(firstProposal({ cluster: null, others: [null], isLeaderInDoubt: true }), null);
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["3.7.0"], target: "3.7.0", isLeaderInDoubt: true }), null);
});

test("the cluster version does not rise to another major version", () => {
  assert.equal(firstProposal({ cluster: "2.3.0", others: ["3.7.5"] }), null);
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["4.0.0"] }), "3.7.0");
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["2.9.0"] }), null);
});

test("a downgrade whose target does not parse is ignored", () => {
  assert.equal(firstProposal({ cluster: "3.6.0", others: ["3.7.5"], target: "3.6" }), "3.7.0");
});

test("logs an error if the target is not one minor version below both the cluster and its oldest member", () => {
  for (const invalid of [
    { cluster: "3.7.0", others: ["3.7.5"], target: "3.5.0" },
    { cluster: "3.7.0", others: ["3.7.5"], target: "2.6.0" },
    { cluster: "3.7.0", others: ["3.6.4"], target: "3.6.0" },
    { cluster: "3.5.0", others: ["3.7.5"], target: "3.6.0" },
  ]) {
    const errors: unknown[] = [];
    assert.equal(firstProposal(invalid, { ...silentLogger, error: (...line) => void errors.push(line) }), null);
    assert.deepEqual(errors, [["Failed to monitor cluster version", { error: "invalid downgrade target" }]]);
  }
});
