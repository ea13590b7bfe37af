/** Tests which cluster version a leader chooses (etcd's version monitor), with a fake Raft log and fake peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type LogFields } from "../../platform/base/index.js";
import { checkTable, columnsOf } from "../../platform/base/table.test-support.js";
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
  readonly enabled?: boolean;
  readonly isLeaderInDoubt?: boolean;
}

/** Returns what the first check proposes: a cluster version, the end of a downgrade, or nothing. */
function firstProposal(
  { cluster, others, target, enabled = target !== undefined, isLeaderInDoubt = false }: Case,
  logger = silentLogger,
): string | null {
  const members = others.map((_, i): Member => {
    return { id: BigInt(i + 2), name: "m", peerURLs: [], clientURLs: [], isLearner: false };
  });
  const downgrade = { enabled, targetVersion: target ?? "" };
  let proposed: string | null = null;
  const versions = new ClusterVersions({
    localId: 1n,
    view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: cluster, downgrade }),
    network: new FakePeers(({ peer, respond }) => {
      const server = others[Number(peer.id) - 2]!;
      respond(server === null ? null : { value: { server, cluster: "3.6.0", runsEtcdTs: false, backsUp: false } });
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

test("chooses the cluster version as in the table", () =>
  checkTable("server/cluster/cluster-versions", (input) => {
    const [[current] = [], peers = [], [target] = []] = columnsOf(input);
    const errors: unknown[] = [];
    const error = (message: string, fields?: LogFields): void => {
      assert.equal(message, "Failed to monitor cluster version");
      errors.push(fields?.["error"]);
    };
    const others = peers.map((peer) => (peer === "unreachable" ? null : peer));
    const given = { cluster: current === "none" ? null : current!, others, ...(target !== undefined && { target }) };
    const proposed = firstProposal(given, { ...silentLogger, error });
    return [proposed ?? [], errors].flat().join() || "unchanged";
  }));

test("the target of a downgrade that is not enabled has no effect", () => {
  assert.equal(firstProposal({ cluster: "3.6.0", others: [], target: "3.6.0", enabled: false }), "3.7.0");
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
