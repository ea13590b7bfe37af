/** Tests when a leader sends a commit index that no entries carry. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { message, ofKind } from "../../peer/messages.test-support.js";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { ConfChangeType, emptyConfState, encodeRaftConfChange } from "../../proto/index.js";
import { lastIndexOf } from "../../raft/index.js";
import { MemberCore } from "../member/member-core.js";
import { MemberHarness } from "../member/member-harness.test-support.js";

/** The leader of three members, which all know that its first entry, 4, is committed. */
class Leader extends MemberHarness {
  readonly core = new MemberCore(this.dependencies, this.state);

  constructor() {
    super(3);
    this.core.start();
    this.core.raft.node.campaign();
    for (const isPreVote of [true, false]) {
      this.core.receiveAll([message("voteResponse", { isPreVote })]);
      this.#sync();
    }
    this.acknowledge([2n, 3n], false);
    assert.deepEqual([this.core.commitIndex, this.commitTimer.isRunning], [4, false]);
    this.commitTimer.delaysMs.length = this.sent.length = 0;
  }

  #sync(): void {
    this.core.onDurable(this.appends.at(-1)!.token);
  }

  /** Appends an entry and makes it durable. */
  write(type: EntryType = EntryType.Normal, data: Uint8Array = Uint8Array.of(1)): void {
    assert.equal(this.core.raft.node.propose(EntryBatch.single({ term: 0, index: 0, type, data })), "ok");
    this.core.raft.pump();
    this.#sync();
  }

  acknowledge(ids: readonly bigint[], canCommitWait: boolean, index = this.core.raft.lastIndex): void {
    this.core.receiveAll(ids.map((from) => message("acknowledgment", { from, index, canCommitWait })));
  }

  /** Describes the appends since the last call. */
  takeAppends(): string[] {
    return ofKind("append", this.sent.splice(0)).map(
      (append) => `to ${append.to}: ${lastIndexOf(append) - append.prevIndex} entries, commit ${append.commit}`,
    );
  }
}

/** Returns a leader that is delaying commit index 5 for both followers. */
function delayingLeader(...entry: Parameters<Leader["write"]>): Leader {
  const leader = new Leader();
  leader.write(...entry);
  leader.takeAppends();
  leader.acknowledge([2n, 3n], true);
  assert.deepEqual([leader.core.commitIndex, leader.takeAppends()], [5, []]);
  return leader;
}

const onlyCommit = (index: number): string[] => [2, 3].map((to) => `to ${to}: 0 entries, commit ${index}`);

test("sends a commit index that no follower waits for after 10 ms", () => {
  const leader = delayingLeader();
  assert.deepEqual(leader.commitTimer.delaysMs, [10]);
  leader.commitTimer.fire();
  assert.deepEqual([leader.takeAppends(), leader.commitTimer.isRunning], [onlyCommit(5), false]);
  leader.write();
  leader.acknowledge([2n, 3n], true);
  assert.deepEqual(leader.commitTimer.delaysMs, [10, 10]);
});

test("stops the timer when entries carry the commit index", () => {
  const leader = delayingLeader();
  leader.write();
  assert.deepEqual(leader.takeAppends(), ["to 2: 1 entries, commit 5", "to 3: 1 entries, commit 5"]);
  assert.equal(leader.commitTimer.isRunning, false);
});

test("a later commit index keeps the deadline of the one that it replaces", () => {
  const leader = new Leader();
  leader.write();
  leader.write();
  leader.takeAppends();
  for (const index of [5, 6]) leader.acknowledge([2n, 3n], true, index);
  assert.deepEqual(leader.commitTimer.delaysMs, [10]);
  leader.commitTimer.fire();
  assert.deepEqual(leader.takeAppends(), onlyCommit(6));
});

test("sends the commit index as soon as a waiting follower has acknowledged the entries", () => {
  const leader = new Leader();
  leader.write();
  leader.takeAppends();
  leader.acknowledge([2n], false);
  assert.deepEqual(leader.takeAppends(), ["to 2: 0 entries, commit 5"], "member 3 cannot apply the entry yet");
  leader.acknowledge([3n], false);
  assert.deepEqual([leader.takeAppends(), leader.commitTimer.isRunning], [["to 3: 0 entries, commit 5"], false]);
});

test("sends a follower the commit index before the response to its read", () => {
  const leader = delayingLeader();
  leader.core.receiveAll([message("readRequest", { context: Uint8Array.of(1), readerTerm: 2 })]);
  assert.deepEqual(
    leader.sent.filter(({ to }) => to === 2n).map(({ kind }) => kind),
    ["append", "readResponse"],
  );
  assert.deepEqual(leader.takeAppends(), ["to 2: 0 entries, commit 5"]);
});

test("sends a delayed commit index at shutdown", () => {
  const leader = delayingLeader();
  leader.core.raft.sendCommit();
  assert.deepEqual(leader.takeAppends(), onlyCommit(5));
  leader.core.raft.stop();
  assert.equal(leader.commitTimer.isRunning, false);
});

test("does not run the timer for connections that have no room, or after the leadership has ended", () => {
  const congested = delayingLeader();
  congested.dependencies.network.hasRoom = () => false;
  congested.commitTimer.fire();
  assert.deepEqual([congested.takeAppends(), congested.commitTimer.isRunning], [[], false]);
  const deposed = delayingLeader();
  deposed.core.receiveAll([message("heartbeat", { term: 3 })]);
  assert.equal(deposed.commitTimer.isRunning, false);
});

test("tells a removed member that its removal is committed before its connection closes", () => {
  const change = { id: 7n, type: ConfChangeType.RemoveNode, nodeId: 3n };
  const leader = delayingLeader(EntryType.ConfChange, encodeRaftConfChange(change));
  const sentBeforeClose: string[][] = [];
  leader.dependencies.network.setMembers = () => void sentBeforeClose.push(leader.takeAppends());
  leader.core.onApplyEvent({
    type: "confChange",
    index: 5,
    accepted: true,
    id: change.id,
    changeType: change.type,
    nodeId: change.nodeId,
    context: null,
    rejection: null,
    confState: { ...emptyConfState, voters: [1n, 2n] },
    members: leader.state.ready.members.slice(0, 2),
    removedSelf: false,
  });
  assert.deepEqual(sentBeforeClose, [onlyCommit(5)]);
});
