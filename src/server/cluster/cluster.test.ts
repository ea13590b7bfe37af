/** Which of etcd's time-outs a late proposal gets (etcdserver's parseProposeCtxErr), and conf changes without a leader. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { NoNetwork } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import { Cluster } from "./cluster.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { emptyConfState } from "../../proto/index.js";

class Rig {
  now = 100_000;
  lead = none;
  readonly active = new Map<bigint, number>();
  readonly proposed: Uint8Array[] = [];
  readonly node = {
    hasPendingConfChange: false,
    proposeConfChange: (_type: number, data: Uint8Array) => {
      this.proposed.push(data);
      this.node.hasPendingConfChange = true;
      return "ok";
    },
  };
  readonly cluster: Cluster;
  removals = 0;

  constructor() {
    const { config } = loadConfig([], {}) as { config: Config };
    const members = [1n, 2n, 3n].map((id): Member => {
      return { id, name: "m", peerURLs: [`http://m${id}:1`], clientURLs: [], isLearner: false };
    });
    // Only what is asked of Raft here.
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
        requests: { flush: () => {}, readLinearizable: () => {} } as unknown as Requests,
        removed: () => void this.removals++,
      },
      { members, removedMembers: [], clusterVersion: "3.7.0", downgrade },
    );
  }

  late(startMs: number): string {
    return this.cluster.lateError(startMs).message.replace("etcdserver: request timed out", "late");
  }
}

test("a timed-out proposal reports a leader failure, a lost connection, or a plain timeout", () => {
  const rig = new Rig();
  assert.equal(rig.late(93_000), "late", "no leader");
  rig.lead = 2n;
  rig.cluster.leaderChanged();
  assert.equal(rig.late(99_000), "late, possibly due to previous leader failure");
  assert.equal(
    rig.late(97_000),
    "late, possibly due to connection lost",
    "proposed more than two election timeouts before the leader change",
  );
  rig.active.set(2n, 90_000);
  assert.equal(rig.late(97_000), "late");
  rig.lead = 1n;
  assert.equal(rig.late(97_000), "late", "a leader connected to one of its two peers");
  rig.active.set(2n, 98_000);
  assert.equal(rig.late(97_000), "late, possibly due to connection lost", "the peer connected only after the proposal");
});

test("a membership change waits for a leader unless its caller cancels", () => {
  const rig = new Rig();
  const giveUp = rig.cluster.reconfiguration.remove(3n, () => {});
  rig.cluster.reconfiguration.remove(2n, () => {});
  assert.equal(rig.proposed.length, 0);
  giveUp();
  rig.lead = 2n;
  rig.cluster.leaderChanged();
  assert.equal(rig.proposed.length, 1);
});

test("a membership change waits until the previous one is applied", () => {
  const rig = new Rig();
  rig.lead = 1n;
  rig.node.hasPendingConfChange = true;
  const refuse = (): void => assert.fail("the change has not been applied, so it has no outcome");
  for (const member of [2n, 3n]) rig.cluster.reconfiguration.remove(member, refuse);
  rig.cluster.entriesApplied();
  assert.equal(rig.proposed.length, 0);
  rig.node.hasPendingConfChange = false;
  rig.cluster.entriesApplied();
  assert.equal(rig.proposed.length, 1, "the second change waits for the first");
  rig.node.hasPendingConfChange = false;
  rig.cluster.entriesApplied();
  assert.equal(rig.proposed.length, 2);
});

test("rejects a queued change if too few members remain by the time it is proposed", () => {
  const rig = new Rig();
  rig.lead = 1n;
  rig.node.hasPendingConfChange = true;
  const errors: (string | undefined)[] = [];
  rig.cluster.reconfiguration.remove(3n, ({ error }) => void errors.push(error?.message));
  rig.cluster.view.setMembers([rig.cluster.view.members.get(3n)!]);
  rig.node.hasPendingConfChange = false;
  rig.cluster.entriesApplied();
  assert.deepEqual(
    [errors, rig.proposed],
    [["etcdserver: re-configuration failed due to not enough started members"], []],
  );
});

test("notifies the server when this member is removed, but not when a peer is", () => {
  const rig = new Rig();
  const members = [...rig.cluster.view.members.values()];
  const change = { type: "confChange", accepted: true, id: 0n, changeType: 1, refusal: null } as const;
  const confState = { ...emptyConfState, voters: [1n, 2n] };
  rig.cluster.applied({ ...change, index: 4, nodeId: 3n, confState, members: members.slice(0, 2), removedSelf: false });
  assert.equal(rig.removals, 0);
  rig.cluster.applied({ ...change, index: 5, nodeId: 1n, confState, members: members.slice(1, 2), removedSelf: true });
  assert.equal(rig.removals, 1);
});
