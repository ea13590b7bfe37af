/** Tests which of etcd's timeout errors a late proposal gets, and how configuration changes are queued. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type EntryBatch } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { formatMember, type Member } from "../../state/membership/index.js";
import { NoNetwork } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import { Cluster } from "./cluster.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { confChangeEntries, ReplayedLog } from "../bootstrap/bootstrap.js";
import { ConfChangeType, emptyConfState, encodeRaftConfChange } from "../../proto/index.js";

class Harness {
  now = 100_000;
  lead = none;
  readonly active = new Map<bigint, number>();
  readonly proposed: Uint8Array[] = [];
  readonly node = {
    hasPendingConfChange: false,
    appliedIndex: 100,
    log: { prevIndex: 0 },
    propose: ({ bytes }: EntryBatch) => {
      this.proposed.push(bytes);
      this.node.hasPendingConfChange = true;
      return "ok";
    },
  };
  readonly cluster: Cluster;
  removals = 0;

  constructor(log = new ReplayedLog(), removedMembers: bigint[] = []) {
    const { config } = loadConfig([], {}) as { config: Config };
    const members = [1n, 2n, 3n].map((id): Member => {
      return { id, name: "m", peerURLs: [`http://m${id}:1`], clientURLs: [], isLearner: false };
    });
    // Only the parts of `RaftLoop` that these tests use.
    const raft = Object.defineProperties({ node: this.node } as unknown as RaftLoop, {
      leader: { get: () => this.lead },
      isLeader: { get: () => this.lead === 1n },
    });
    const downgrade = { enabled: false, targetVersion: "" };
    this.cluster = new Cluster(
      {
        config,
        identity: { memberId: 1n, clusterId: 9n },
        logger: silentLogger,
        network: Object.assign(new NoNetwork(silentLogger), {
          activeSince: (id: bigint) => this.active.get(id) ?? null,
        }),
        ids: new RequestIdGenerator(1n, 1),
        nowMs: () => this.now,
        wallMs: () => this.now,
        raft,
        pauses: { isLeaderInDoubt: false },
        requests: { flush: () => {}, readLinearizable: () => {} } as unknown as Requests,
        removed: () => void this.removals++,
      },
      { members, removedMembers, clusterVersion: "3.7.0", downgrade },
      log,
    );
  }

  late(startMs: number): string {
    return this.cluster.lateError(startMs).message.replace("etcdserver: request timed out", "late");
  }
}

test("a timed-out proposal reports a leader failure, a lost connection, or a plain timeout", () => {
  const harness = new Harness();
  assert.equal(harness.late(93_000), "late", "no leader");
  harness.lead = 2n;
  harness.cluster.leaderChanged();
  assert.equal(harness.late(99_000), "late, possibly due to previous leader failure");
  assert.equal(
    harness.late(97_000),
    "late, possibly due to connection lost",
    "proposed more than two election timeouts before the leader change",
  );
  harness.active.set(2n, 90_000);
  assert.equal(harness.late(97_000), "late");
  harness.lead = 1n;
  assert.equal(harness.late(97_000), "late", "a leader connected to one of its two peers");
  harness.active.set(2n, 98_000);
  assert.equal(
    harness.late(97_000),
    "late, possibly due to connection lost",
    "the peer connected only after the proposal",
  );
});

test("a membership change waits for a leader unless its caller cancels", () => {
  const harness = new Harness();
  const cancel = harness.cluster.reconfiguration.remove(3n, () => {});
  harness.cluster.reconfiguration.remove(2n, () => {});
  assert.equal(harness.proposed.length, 0);
  cancel();
  harness.lead = 2n;
  harness.cluster.leaderChanged();
  assert.equal(harness.proposed.length, 1);
});

test("a membership change waits until the previous one is applied", () => {
  const harness = new Harness();
  harness.lead = 1n;
  harness.node.hasPendingConfChange = true;
  const unexpectedOutcome = (): void => assert.fail("the change has not been applied, so it has no outcome");
  for (const member of [2n, 3n]) harness.cluster.reconfiguration.remove(member, unexpectedOutcome);
  harness.cluster.entriesApplied();
  assert.equal(harness.proposed.length, 0);
  harness.node.hasPendingConfChange = false;
  harness.cluster.entriesApplied();
  assert.equal(harness.proposed.length, 1, "the second change waits for the first");
  harness.node.hasPendingConfChange = false;
  harness.cluster.entriesApplied();
  assert.equal(harness.proposed.length, 2);
});

test("rejects a queued change if too few members remain by the time it is proposed", () => {
  const harness = new Harness();
  harness.lead = 1n;
  harness.node.hasPendingConfChange = true;
  const errors: (string | undefined)[] = [];
  harness.cluster.reconfiguration.remove(3n, ({ error }) => void errors.push(error?.message));
  harness.cluster.view.setMembers([harness.cluster.view.members.get(3n)!]);
  harness.node.hasPendingConfChange = false;
  harness.cluster.entriesApplied();
  assert.deepEqual(
    [errors, harness.proposed],
    [["etcdserver: re-configuration failed due to not enough started members"], []],
  );
});

test("after a restart, a removal that was rejected is not taken for the last change", () => {
  const context = formatMember({ id: 3n, name: "", peerURLs: ["http://m3:1"], clientURLs: [], isLearner: false });
  const add = encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: 3n, context });
  const remove = (nodeId: bigint): Uint8Array => encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId });
  const lastAfter = (voters: bigint[], ...changes: Uint8Array[]): bigint | undefined => {
    const log = new ReplayedLog();
    log.snapshotMark({ index: 9, term: 2, confState: { ...emptyConfState, voters } });
    log.entriesRecord(confChangeEntries({ term: 2, firstIndex: 10 }, changes));
    return new Harness(log, [4n]).cluster.view.lastChange?.nodeId;
  };
  assert.equal(lastAfter([1n, 2n, 4n], remove(4n), add, remove(4n)), 3n);
  assert.equal(lastAfter([1n, 2n, 3n], remove(4n)), undefined, "a snapshot hides the first removal");
  assert.equal(lastAfter([1n, 2n, 4n], add, remove(4n), remove(4n), remove(2n)), 4n);
});

test("notifies the server when this member is removed, but not when a peer is", () => {
  const harness = new Harness();
  const members = [...harness.cluster.view.members.values()];
  const change = { type: "confChange", accepted: true, id: 0n, changeType: 1, context: null, rejection: null } as const;
  const confState = { ...emptyConfState, voters: [1n, 2n] };
  harness.cluster.applied({
    ...change,
    index: 4,
    nodeId: 3n,
    confState,
    members: members.slice(0, 2),
    removedSelf: false,
  });
  assert.equal(harness.removals, 0);
  harness.cluster.applied({
    ...change,
    index: 5,
    nodeId: 1n,
    confState,
    members: members.slice(1, 2),
    removedSelf: true,
  });
  assert.equal(harness.removals, 1);
});
