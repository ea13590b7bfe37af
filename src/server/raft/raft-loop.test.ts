import assert from "node:assert/strict";
import { test } from "node:test";
import { noWaiterCallId } from "../../apply/index.js";
import { EntryBatch, EntryType, SeededPrng, silentLogger } from "../../platform/base/index.js";
import { message, ofKind } from "../../peer/messages.test-support.js";
import { none, type Message } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import { firstEntries } from "../bootstrap/bootstrap.js";
import { LogTruncation } from "../disk/log-truncation.js";
import { anonymousCaller, Callers } from "../requests/callers.js";
import { ProposalBuilder } from "../requests/proposal-builder.js";
import { RaftLoop, type RaftListener } from "./raft-loop.js";
import { raftStatusOf } from "./raft-status.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { Waiters } from "../requests/waiters.js";
import { emptyConfState, encodeRaftConfChange } from "../../proto/index.js";

const self = 0x77n;
/** A peer that appears only in a snapshot's configuration. */
const peer = 0x99n;
const proposedMs = 5;
const alone = { ...emptyConfState, voters: [self] };

/** Creates a single member whose WAL and apply thread progress only when the test says so. */
function createHarness() {
  const entries = firstEntries([{ id: self, name: "a", peerURLs: ["http://a:1"], clientURLs: [], isLearner: false }]);
  const hardState = { term: 1, vote: none, commit: 1 };
  const appends: WalAppend[] = [];
  const marks: { index: number }[] = [];
  const installMarks: { index: number; token: number }[] = [];
  const installed: number[] = [];
  const sent: Message[] = [];
  const applied: { batch: EntryBatch; callIds: number[]; startMs: number }[] = [];
  const progress = { appliedIndex: 0, flushedIndex: 0, watchStreams: 0 };
  const lines: string[] = [];
  const log = (message: string, fields = {}): void => void lines.push(`${message} ${JSON.stringify(fields)}`);
  let now = 0;
  const waiters = new Waiters();
  const ids = new RequestIdGenerator(self, 1);
  const truncation = new LogTruncation(
    { snapshotCount: 10, catchupEntries: 2, logBytesMax: 1 << 20 },
    { index: 0, confState: emptyConfState },
  );
  const listener: RaftListener = { leaderChanged: () => {}, readConfirmed: () => {}, committedIn: () => {} };
  const loop = new RaftLoop(
    {
      wal: {
        append: (work) => void appends.push(work),
        setQuiet: () => {},
        poll: () => {},
        appendSnapshotMark: (mark) => void marks.push(mark),
        appendInstall: ({ index }, _hardState, token) => void installMarks.push({ index, token }),
        release: () => {},
        read: () => assert.fail("unexpected read"),
      },
      apply: {
        blocked: false,
        progress,
        entries: (batch, callIds, _term, startMs) => void applied.push({ batch, callIds: [...callIds], startMs }),
        wake: () => {},
        commitLimit: () => assert.fail("applied ahead of the WAL"),
        install: (index) => void installed.push(index),
      },
      snapshots: { send: () => assert.fail("unexpected snapshot") },
      network: {
        acknowledgeWhenDurable: () => false,
        hasRoom: () => true,
        flush: () => {},
        send: (each) => {
          assert.equal(each.to, peer, "unexpected recipient");
          sent.push(each);
        },
      },
      waiters,
      ids,
      truncation,
      listener,
      logger: { ...silentLogger, info: log, warn: log },
      nowMs: () => now,
      createTimer: () => ({ start: () => {}, stop: () => {}, close: () => {} }),
    },
    {
      id: self,
      electionTicks: 10,
      preVote: true,
      appendBytesMax: 1 << 20,
      windowAppendsMax: 512,
      windowBytesMax: Infinity,
      applyingBytesMax: Infinity,
      unappliedBytesMax: Infinity,
      catchUpBytesMax: Infinity,
      catchUpGraceTicks: 0,
      prng: new SeededPrng(1),
      logger: silentLogger,
    },
    { hardState, prevIndex: 0, prevTerm: 0, entries: [entries], appliedIndex: 0, confState: emptyConfState },
  );
  const { node } = loop;
  const builder = new ProposalBuilder(
    ids,
    new Callers({ caller: () => {} }, { isEnabled: false, revision: 1 }),
    1 << 20,
  );
  return {
    loop,
    node,
    listener,
    appends,
    marks,
    installMarks,
    installed,
    sent,
    applied,
    progress,
    lines,
    advance: (ms: number) => void (now += ms),
    /** Completes all pending WAL writes. */
    sync: () => loop.durable(appends[appends.length - 1]!.token),
    /** Reports all committed entries as applied. */
    apply: () => {
      progress.appliedIndex = applied[applied.length - 1]!.batch.lastIndex;
      loop.applied();
    },
    propose: (...callIds: number[]) => {
      for (const callId of callIds) builder.addRequest(4, Uint8Array.of(0x0a, 1, 3), 0, 3, callId, anonymousCaller);
      const proposals = builder.takeBatch()!;
      waiters.registerGroup(proposals.firstSequence, proposals.callIds, proposedMs, 1e9);
      assert.equal(node.propose(proposals.batch), "ok");
      loop.pump();
    },
  };
}

/** Applies the first conf change and makes the member leader. */
function createLeader(): ReturnType<typeof createHarness> {
  const member = createHarness();
  member.loop.pump();
  member.loop.confChangeApplied(1, alone);
  member.apply();
  member.node.campaign();
  member.loop.pump();
  while (member.loop.writes.inFlight > 0) member.sync();
  member.apply();
  assert.equal(member.node.leader, self);
  return member;
}

test("passes an entry and its call ID to the apply thread only once it is durable", () => {
  const member = createLeader();
  const before = member.applied.length;
  member.propose(11, 0, 12);
  assert.equal(member.applied.length, before, "written, not yet synced");
  member.sync();
  assert.deepEqual(member.applied[before]!.callIds, [11, noWaiterCallId, 12]);
  assert.equal(member.applied[before]!.startMs, proposedMs);
});

test("logs leader changes and WAL writes slower than a second with etcd's messages", () => {
  const member = createLeader();
  assert.deepEqual(member.lines, ["raft.node: 77 elected leader 77 at term 2 {}"]);
  member.propose(11);
  member.advance(1000);
  member.sync();
  member.propose(12);
  member.advance(1001);
  member.sync();
  assert.deepEqual(member.lines.slice(1), ['slow fdatasync {"took":"1.001s","expected-duration":"1s"}']);
});

test("proposals of several wake-ups wait for one sync and are applied in order", () => {
  const member = createLeader();
  const before = member.applied.length;
  member.propose(1);
  member.propose(2);
  member.propose(3, 4);
  assert.equal(member.applied.length, before);
  member.sync();
  assert.deepEqual(
    member.applied.slice(before).flatMap(({ callIds }) => callIds),
    [1, 2, 3, 4],
  );
});

test("defers writing the commit index until the next append", () => {
  const member = createLeader();
  const before = member.appends.length;
  member.propose(1);
  member.sync();
  member.apply();
  assert.equal(member.appends.length, before + 1);
  assert.ok(member.appends[before]!.hardState!.commit < member.loop.commitIndex);
  member.propose(2);
  assert.equal(member.appends[before + 1]!.hardState!.commit, member.loop.commitIndex);
  member.sync();
  member.loop.stop();
  assert.equal(member.appends.length, before + 3);
  assert.equal(member.appends.at(-1)!.hardState!.commit, member.loop.commitIndex);
  member.loop.stop();
  assert.equal(member.appends.length, before + 3, "written once");
});

test("writes the commit index once the WAL has been idle for a heartbeat interval", () => {
  const member = createLeader();
  const writesOfTick = (): number => {
    const before = member.appends.length;
    member.loop.tick();
    return member.appends.length - before;
  };
  member.propose(1);
  member.sync();
  member.propose(2);
  assert.deepEqual([writesOfTick(), writesOfTick()], [0, 0], "a write is in flight");
  member.sync();
  member.propose(3);
  member.sync();
  assert.deepEqual([writesOfTick(), writesOfTick()], [0, 1]);
  assert.equal(member.appends.at(-1)!.hardState!.commit, member.loop.lastIndex);
  member.sync();
  assert.deepEqual([writesOfTick(), writesOfTick()], [0, 0]);
});

test("a proposal that the listener starts is written in the same pump", () => {
  for (const event of ["leaderChanged", "committedIn", "readConfirmed"] as const) {
    const member = createHarness();
    member.loop.pump();
    member.loop.confChangeApplied(1, alone);
    member.listener[event] = () => member.propose(7);
    member.node.campaign();
    member.loop.pump();
    member.sync();
    if (event === "readConfirmed") member.node.read(Uint8Array.of(1));
    if (event !== "leaderChanged") member.sync();
    assert.equal(member.appends.at(-1)!.batches.at(-1)!.lastIndex, 3, event);
  }
});

test("the leader's vote and term are durable before it leads (figure 2)", () => {
  const member = createHarness();
  member.loop.pump();
  member.loop.confChangeApplied(1, alone);
  member.apply();
  member.node.campaign();
  member.loop.pump();
  assert.equal(member.node.leader, none);
  const { hardState } = member.appends[member.appends.length - 1]!;
  assert.deepEqual([hardState!.term, hardState!.vote], [2, self]);
  member.sync();
  assert.equal(member.node.leader, self);
});

test("accepts a conf change once the previous one is applied, even if later entries are not", () => {
  const member = createLeader();
  const change = (): number => {
    const data = encodeRaftConfChange({ id: 1n, type: 1, nodeId: peer });
    assert.equal(member.node.propose(EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data })), "ok");
    member.loop.pump();
    return member.loop.lastIndex;
  };
  const index = change();
  member.propose(11);
  member.propose(12);
  assert.ok(member.node.hasPendingConfChange);
  member.sync();
  member.loop.confChangeApplied(index, alone);
  assert.equal(member.node.appliedIndex, index, "the two puts are not applied yet");
  assert.equal(member.node.hasPendingConfChange, false);
  const next = change();
  assert.equal(member.appends.at(-1)!.batches.at(-1)!.typeOf(next), EntryType.ConfChange);
});

test("truncates the Raft log up to the flushed index, and retains no catch-up entries without peers", () => {
  const member = createLeader();
  for (let i = 0; i < 20; i++) {
    member.propose(1);
    member.sync();
    member.apply();
  }
  assert.deepEqual(member.marks, []);
  member.progress.flushedIndex = 15;
  member.loop.applied();
  assert.deepEqual(
    member.marks.map(({ index }) => index),
    [15],
  );
  assert.equal(member.node.log.prevIndex, 15);
});

test("does not truncate the Raft log past a flushed conf change whose outcome has not arrived", () => {
  const member = createLeader();
  const data = encodeRaftConfChange({ id: 1n, type: 3, nodeId: peer });
  member.node.propose(EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data }));
  const index = member.loop.lastIndex;
  member.propose(...new Array<number>(30).fill(0));
  member.sync();
  Object.assign(member.progress, { appliedIndex: index + 20, flushedIndex: index + 15 });
  member.loop.applied();
  assert.deepEqual(member.marks, []);
  const confState = { ...alone, learners: [peer] };
  member.loop.confChangeApplied(index, confState);
  assert.deepEqual(member.marks, [{ index: index + 15, term: 2, confState }]);
});

test("installs and acknowledges a snapshot only once its mark is durable", () => {
  const member = createHarness();
  member.loop.pump();
  member.loop.confChangeApplied(1, alone);
  member.apply();
  const confState = { ...emptyConfState, voters: [self, peer] };
  const snapshot = { index: 50, term: 3, confState, data: new Uint8Array(0) };
  member.node.receive(message("snapshot", { to: self, from: peer, term: 3, snapshot }));
  member.loop.pump();
  const tokens = member.installMarks.map(({ index, token }) => [index, token]);
  assert.equal(tokens.length, 1);
  const [index, token] = tokens[0]!;
  assert.equal(index, 50);
  const acknowledged = (): number[] => ofKind("acknowledgment", member.sent).map((response) => response.index);
  // Only the write before the mark has completed.
  member.loop.durable(token! - 1);
  assert.deepEqual([member.installed, acknowledged()], [[], []]);
  member.loop.durable(token!);
  assert.deepEqual(member.installed, [50]);
  while (member.loop.writes.inFlight > 0) member.sync();
  assert.deepEqual(acknowledged(), [50]);
  assert.deepEqual(member.installed, [50], "once");
});

test("formats Raft's status as etcd does, with empty progress on a follower", () => {
  const member = createLeader();
  member.propose(1);
  const common = { id: "77", term: 2, vote: "77", commit: 2, applied: 2, leadtransferee: "0" };
  const progress = { 77: { match: 2, next: 4, state: "StateReplicate" } };
  assert.deepEqual(raftStatusOf(member.node), { ...common, lead: "77", raftState: "StateLeader", progress });
  member.node.stepDown();
  assert.deepEqual(raftStatusOf(member.node), { ...common, lead: "0", raftState: "StateFollower", progress: {} });
});
