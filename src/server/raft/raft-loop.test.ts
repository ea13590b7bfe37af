import assert from "node:assert/strict";
import { test } from "node:test";
import { noWaiterCallId } from "../../apply/index.js";
import { EntryType, SeededPrng, silentLogger, type EntryBatch } from "../../platform/base/index.js";
import { message, MessageType, none, RawNode, Role, type Message, type Status } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import { firstEntries } from "../bootstrap/bootstrap.js";
import { LogTruncation } from "../disk/log-truncation.js";
import { anonymousCaller, Callers } from "../requests/callers.js";
import { ProposalBuilder } from "../requests/proposal-builder.js";
import { RaftLoop, raftStatusOf } from "./raft-loop.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { Waiters } from "../requests/waiters.js";
import { type ConfState, emptyConfState, encodeRaftConfChange } from "../../proto/index.js";

const self = 0x77n;
/** A peer that appears only in a snapshot's configuration. */
const peer = 0x99n;
const proposedMs = 5;

/** Creates a single member whose WAL and apply thread progress only when the test says so. */
function createHarness() {
  const entries = firstEntries([{ id: self, name: "a", peerURLs: ["http://a:1"], clientURLs: [], isLearner: false }]);
  const hardState = { term: 1, vote: none, commit: 1 };
  const node = new RawNode({
    id: self,
    electionTicks: 10,
    heartbeatTicks: 1,
    preVote: true,
    checkQuorum: true,
    maxSizePerMessage: 1 << 20,
    maxInflightMessages: 512,
    maxUncommittedSize: Number.POSITIVE_INFINITY,
    asyncStorageWrites: true,
    prng: new SeededPrng(1),
    snapshot: () => null,
    initialState: {
      hardState,
      confState: emptyConfState,
      prevIndex: 0,
      prevTerm: 0,
      entries: [entries],
      applied: 0,
    },
  });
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
    { snapshotCount: 10, catchupEntries: 2, logBytesMax: 1 << 20, receiversBytesMax: 1 << 20 },
    { index: 0, confState: emptyConfState },
  );
  const loop = new RaftLoop(
    {
      id: self,
      node,
      wal: {
        append: (work) => void appends.push(work),
        setQuiet: () => {},
        poll: () => {},
        appendSnapshotMark: (mark) => void marks.push(mark),
        appendInstall: ({ index }, _hardState, token) => void installMarks.push({ index, token }),
        release: () => {},
      },
      apply: {
        blocked: false,
        progress,
        entries: (batch, callIds, _term, startMs) => void applied.push({ batch, callIds: [...callIds], startMs }),
        wake: () => {},
        commitLimit: () => assert.fail("applied ahead of the WAL"),
        install: (index) => void installed.push(index),
      },
      snapshots: { send: () => assert.fail("unexpected snapshot"), neededIndex: () => Infinity, logCut: () => {} },
      network: {
        acknowledgeWhenDurable: () => false,
        send: (messages) => {
          assert.ok(
            messages.every(({ to }) => to === peer),
            "unexpected recipient",
          );
          sent.push(...messages);
        },
      },
      waiters,
      ids,
      truncation,
      listener: { softStateChanged: () => {}, readIndexConfirmed: () => {}, committedIn: () => {} },
      logger: { ...silentLogger, info: log, warn: log },
      nowMs: () => now,
    },
    hardState,
  );
  const builder = new ProposalBuilder(
    ids,
    new Callers({ caller: () => {} }, { isEnabled: false, revision: 1 }),
    1 << 20,
  );
  return {
    loop,
    node,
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
      for (const callId of callIds) builder.addRequest(4, Uint8Array.of(1, 2, 3), 0, 3, callId, anonymousCaller);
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
  member.loop.confChangeApplied(1, (node): ConfState =>
    node.applyConfChange({ transition: 0, changes: [{ type: 0, nodeId: self }] }, 1),
  );
  member.apply();
  member.node.campaign();
  member.loop.pump();
  while (!member.loop.allDurable) member.sync();
  member.apply();
  assert.equal(member.node.lead, self);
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
  member.loop.writeCommit();
  assert.equal(member.appends.length, before + 3);
  member.loop.writeCommit();
  assert.equal(member.appends.length, before + 3, "written once");
});

test("the leader's vote and term are durable before it leads (figure 2)", () => {
  const member = createHarness();
  member.loop.pump();
  member.loop.confChangeApplied(1, (node) =>
    node.applyConfChange({ transition: 0, changes: [{ type: 0, nodeId: self }] }, 1),
  );
  member.apply();
  member.node.campaign();
  member.loop.pump();
  assert.equal(member.node.lead, none);
  const { hardState } = member.appends[member.appends.length - 1]!;
  assert.deepEqual([hardState!.term, hardState!.vote], [2, self]);
  member.sync();
  assert.equal(member.node.lead, self);
});

test("accepts a conf change once the previous one is applied, even if later entries are not", () => {
  const member = createLeader();
  const change = (): number => {
    const data = encodeRaftConfChange({ id: 1n, type: 1, nodeId: peer });
    assert.equal(member.node.proposeConfChange(EntryType.ConfChange, data), "ok");
    member.loop.pump();
    return member.node.lastIndex;
  };
  const index = change();
  member.propose(11);
  member.propose(12);
  assert.ok(member.node.hasPendingConfChange);
  member.sync();
  member.loop.confChangeApplied(index, (node) =>
    node.applyConfChange({ transition: 0, changes: [{ type: 1, nodeId: none }] }, index),
  );
  assert.ok(member.node.appliedIndex < index, "the two puts are in the same unfinished apply batch");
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
  assert.equal(member.node.firstIndex, 16);
});

test("does not truncate the Raft log within a partly applied batch, even if its start is flushed", () => {
  const member = createLeader();
  member.propose(...new Array<number>(30).fill(0));
  member.sync();
  const { firstIndex } = member.applied[member.applied.length - 1]!.batch;
  Object.assign(member.progress, { appliedIndex: firstIndex + 20, flushedIndex: firstIndex + 15 });
  member.loop.applied();
  assert.deepEqual(member.marks, []);
  member.apply();
  assert.deepEqual(
    member.marks.map(({ index }) => index),
    [firstIndex + 15],
  );
});

test("installs and acknowledges a snapshot only once its mark is durable", () => {
  const member = createHarness();
  member.loop.pump();
  member.loop.confChangeApplied(1, (node): ConfState =>
    node.applyConfChange({ transition: 0, changes: [{ type: 0, nodeId: self }] }, 1),
  );
  member.apply();
  const confState = { ...emptyConfState, voters: [self, peer] };
  const snapshot = { index: 50, term: 3, confState, data: new Uint8Array(0) };
  member.node.step(message({ type: MessageType.Snap, to: self, from: peer, term: 3, snapshot }));
  member.loop.pump();
  const tokens = member.installMarks.map(({ index, token }) => [index, token]);
  assert.equal(tokens.length, 1);
  const [index, token] = tokens[0]!;
  assert.equal(index, 50);
  const acknowledged = (): number[] =>
    member.sent.filter(({ type }) => type === MessageType.AppResp).map((response) => response.index);
  // Only the write before the mark has completed.
  member.loop.durable(token! - 1);
  assert.deepEqual([member.installed, acknowledged()], [[], []]);
  member.loop.durable(token!);
  assert.deepEqual(member.installed, [50]);
  while (!member.loop.allDurable) member.sync();
  assert.deepEqual(acknowledged(), [50]);
  assert.deepEqual(member.installed, [50], "once");
});

test("formats Raft's status as etcd does, with empty progress on a follower", () => {
  const status: Status = {
    id: 0x8e9e05c52164694dn,
    hardState: { term: 2, vote: 0x8e9e05c52164694dn, commit: 4 },
    softState: { lead: 0n, role: Role.Follower },
    applied: 3,
    leadTransferee: 0n,
    confState: emptyConfState,
    progress: [],
  };
  const id = "8e9e05c52164694d";
  const expected = { id, term: 2, vote: id, commit: 4, lead: "0", raftState: "StateFollower", applied: 3 };
  assert.deepEqual(raftStatusOf(status), { ...expected, progress: {}, leadtransferee: "0" });
});
