/** Tests the leader's steps of a replacement of member 1 by member 4, with a fake Raft node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { ConfChangeType, decodeRaftConfChange } from "../../proto/index.js";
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
  const checks: ((missingStep: string | null) => void)[] = [];
  const progress = members.map(({ id, isLearner }) => ({ id, isLearner, isActive: true, match: Number(id) }));
  const node = {
    appliedIndex: 100,
    compactedIndex: 0,
    transferee: 0n,
    progress: () => progress,
    propose: ({ types }: EntryBatch) => calls.push(`propose type ${types[0]}`),
  };
  const raft = { node, isLeader: true, commitIndex: 100, cutUpTo: (index: number) => calls.push(`cut ${index}`) };
  const downgrade = { enabled: false, targetVersion: "" };
  const options = {
    view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade }),
    network: { requireReplacement: (isRequired: boolean) => calls.push(`require ${isRequired}`) },
    // Only the parts of `RaftLoop` that a replacement uses.
    raft: raft as unknown as RaftLoop,
    requests: { flush: () => {} },
    readiness: { check: (_: Member, done: (typeof checks)[number]) => void checks.push(done) },
  };
  return { replacer: new Replacer(options, batches), calls, checks, progress, raft, view: options.view };
}

test("swaps only for a learner that is ready, and still responds", () => {
  const { replacer, calls, checks, progress } = harness([
    member(1n, { replacedBy: 4n }),
    member(4n, { isLearner: true }),
  ]);
  replacer.tick();
  replacer.tick();
  assert.equal(checks.length, 1);
  checks.pop()!("catch up");
  replacer.tick();
  progress[1]!.isActive = false;
  checks.pop()!(null);
  assert.deepEqual(calls, ["require true"]);
  progress[1]!.isActive = true;
  replacer.tick();
  checks.pop()!(null);
  assert.deepEqual(calls, ["require true", `propose type ${EntryType.ConfChangeV2}`]);
});

test("does not swap if the replacement was abandoned during the check", () => {
  const { replacer, calls, checks, view } = harness([member(1n, { replacedBy: 4n }), member(4n, { isLearner: true })]);
  replacer.tick();
  view.setMembers([member(1n)]);
  checks.pop()!(null);
  assert.deepEqual(calls, ["require true"]);
});

test("promotes the demoted member again if its successor has been removed", (t) => {
  const { replacer, raft } = harness([member(1n), member(2n, { replacedBy: 4n, isLearner: true })]);
  const propose = t.mock.method(raft.node, "propose");
  replacer.tick();
  const { type, nodeId } = decodeRaftConfChange(propose.mock.calls[0]!.arguments[0].bytes);
  assert.deepEqual([type, nodeId], [ConfChangeType.AddNode, 2n]);
});

test("takes no step while the members are those from before a snapshot", () => {
  const { replacer, calls, raft } = harness([member(1n), member(2n, { replacedBy: 4n, isLearner: true }), member(4n)]);
  Object.assign(raft, { isInstalling: true });
  replacer.tick();
  assert.deepEqual(calls, ["require true"]);
});

test("after a restart, requires support until the Raft log starts after the last ConfChangeV2", () => {
  const leave = EntryBatch.single({ term: 1, index: 90, type: EntryType.ConfChangeV2, data: new Uint8Array(0) });
  const { replacer, calls, raft } = harness([member(1n)], [leave]);
  assert.deepEqual(calls.splice(0), ["cut 90", "require true"]);
  raft.node.compactedIndex = 90;
  replacer.tick();
  assert.deepEqual(calls, ["require false"]);
});
