/** Tests the leader's steps of a replacement of member 1 by member 4, with a fake Raft node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { ClusterView } from "./cluster-view.js";
import { Replacer } from "./replacer.js";

const member = (id: bigint, fields: Partial<Member> = {}): Member => ({
  id,
  name: "m",
  peerURLs: [],
  clientURLs: [],
  isLearner: false,
  ...fields,
});

function harness(members: readonly Member[], batches: readonly EntryBatch[] = []) {
  const calls: string[] = [];
  const clock = { nowMs: 0 };
  const progress = members.map(({ id, isLearner }) => ({ id, isLearner, isActive: true, match: Number(id) }));
  const node = {
    appliedIndex: 100,
    log: { prevIndex: 0 },
    transferee: 0n,
    progress: () => progress,
    propose: ({ types }: EntryBatch) => calls.push(`propose type ${types[0]}`),
    transferLeadership: (to: bigint) => calls.push(`transfer to ${to}`),
    stepDown: () => calls.push("step down"),
  };
  const raft = { node, isLeader: true, commitIndex: 100, cutUpTo: (index: number) => calls.push(`cut ${index}`) };
  const downgrade = { enabled: false, targetVersion: "" };
  const options = {
    view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade }),
    network: { requireReplacement: (isRequired: boolean) => calls.push(`require ${isRequired}`) },
    // Only the parts of `RaftLoop` that a replacement uses.
    raft: raft as unknown as RaftLoop,
    requests: { flush: () => {} },
    nowMs: () => clock.nowMs,
    electionMs: 1000,
  };
  return { replacer: new Replacer(options, batches), calls, clock, progress, raft };
}

test("swaps only for a responsive learner that is less than an election timeout behind (§4.2.1)", () => {
  const { replacer, calls, clock, progress, raft } = harness([
    member(1n, { replacedBy: 4n }),
    member(4n, { isLearner: true }),
  ]);
  replacer.tick();
  Object.assign(progress[1]!, { match: 100 });
  raft.commitIndex = 200;
  clock.nowMs = 1001;
  replacer.tick();
  Object.assign(progress[1]!, { match: 200, isActive: false });
  raft.commitIndex = 300;
  replacer.tick();
  assert.deepEqual(calls, ["require true"]);
  progress[1]!.isActive = true;
  replacer.tick();
  assert.deepEqual(calls, ["require true", `propose type ${EntryType.ConfChangeV2}`]);
});

test("a demoted leader hands over to the responsive voter with the longest Raft log, or else steps down", () => {
  const { replacer, calls, progress } = harness([
    member(1n, { replacedBy: 4n, isLearner: true }),
    member(2n),
    member(3n),
    member(4n),
  ]);
  progress[3]!.isActive = false;
  replacer.jointChangeApplied(100);
  replacer.tick();
  assert.deepEqual(calls, ["require true", "transfer to 3", "step down"]);
});

test("after a restart, requires support until the Raft log starts after the last ConfChangeV2", () => {
  const leave = EntryBatch.single({ term: 1, index: 90, type: EntryType.ConfChangeV2, data: new Uint8Array(0) });
  const { replacer, calls, raft } = harness([member(1n)], [leave]);
  assert.deepEqual(calls.splice(0), ["cut 90", "require true"]);
  raft.node.log.prevIndex = 90;
  replacer.tick();
  assert.deepEqual(calls, ["require false"]);
});
