/** Tests which wake-ups of the main and apply threads a member skips, and that it skips none that a client waits for. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { RequestField } from "../../proto/index.js";
import { message, ofKind, type MessageKind, type MessageOf } from "../../peer/messages.test-support.js";
import { MemberCore } from "../member/member-core.js";
import { MemberHarness } from "../member/member-harness.test-support.js";
import { anonymousCaller } from "../requests/callers.js";

/** An empty request of the given kind, as an entry's data. */
const requestOf = (field: number): Uint8Array => Uint8Array.of(field * 8 + 2, 0);

/** Member 1 of a cluster whose WAL, like the real one, reports a completed write only if it is not quiet. */
class Harness extends MemberHarness {
  isWalQuiet = false;
  hasStream = true;
  readonly handedOver: { readonly index: number; readonly token: number; readonly canCommitWait: boolean }[] = [];
  /** For each batch sent to the apply thread, whether the thread was left asleep. */
  readonly delays: boolean[] = [];
  applyWakes = 0;
  readonly core: MemberCore;
  #syncedToken = 0;

  constructor(count = 3) {
    super(count);
    const { wal, apply, network } = this.dependencies;
    Object.assign(wal, {
      setQuiet: (isQuiet: boolean) => (this.isWalQuiet = isQuiet),
      poll: () => this.core.onDurable(this.#syncedToken),
    });
    Object.assign(apply, {
      entries: (...[, , , , canWait]: Parameters<typeof apply.entries>) => this.delays.push(canWait),
      wake: () => this.applyWakes++,
    });
    network.acknowledgeWhenDurable = ({ index, canCommitWait }, token) =>
      this.hasStream && this.handedOver.push({ index, token, canCommitWait }) > 0;
    this.core = new MemberCore(this.dependencies, this.state);
    this.core.start();
  }

  /** Completes all WAL writes. */
  sync(): void {
    this.#syncedToken = this.appends.at(-1)!.token;
    if (!this.isWalQuiet) this.core.onDurable(this.#syncedToken);
  }

  receive<K extends MessageKind>(kind: K, fields: Partial<MessageOf<K>> = {}): void {
    this.core.receiveAll([message(kind, fields)]);
  }

  /** Receives one entry from the leader, with the commit index of the entries before it. */
  receiveEntry(field: number = RequestField.Put): void {
    const { lastIndex: index, node } = this.core.raft;
    const entries = [EntryBatch.single({ term: 2, index: index + 1, type: EntryType.Normal, data: requestOf(field) })];
    this.receive("append", { prevIndex: index, prevTerm: node.log.termAt(index), entries, commit: index });
  }

  receiveCommit(): void {
    const { lastIndex: index } = this.core.raft;
    this.receive("append", { prevIndex: index, prevTerm: 2, commit: index });
  }

  /** Replicates and commits one entry. Returns whether the commit index and the apply thread were allowed to wait. */
  replicate(field?: number): [boolean, boolean] {
    this.receiveEntry(field);
    this.sync();
    this.receiveCommit();
    return [this.handedOver.at(-1)!.canCommitWait, this.delays.at(-1)!];
  }

  propose(): void {
    this.core.requests.propose(RequestField.Put, Uint8Array.of(0x0a, 1, 107), 0, 3, 7, anonymousCaller);
    this.core.requests.flush();
  }

  get acknowledgments(): number[] {
    return ofKind("acknowledgment", this.sent).map(({ index }) => index);
  }
}

function startFollower(): Harness {
  const harness = new Harness();
  harness.receive("heartbeat", { commit: 3 });
  harness.sync();
  harness.core.raft.writes.poll();
  return harness;
}

test("a follower leaves its acknowledgment to the WAL's thread, and notices the sync with the next message", () => {
  const harness = startFollower();
  harness.receiveEntry();
  assert.deepEqual(harness.handedOver, [{ index: 4, token: harness.appends.at(-1)!.token, canCommitWait: true }]);
  assert.equal(harness.isWalQuiet, true);
  harness.sync();
  harness.receiveCommit();
  assert.equal(harness.delays.length, 1);
  assert.deepEqual(harness.acknowledgments, [], "the commit index needs no second acknowledgment");
  harness.receiveCommit();
  assert.deepEqual(harness.acknowledgments, [4], "a probe does");
});

test("a follower waits for the sync if it has no stream, or the entry is already committed", () => {
  const harness = startFollower();
  harness.receiveEntry();
  harness.receiveCommit();
  assert.deepEqual([harness.isWalQuiet, harness.delays.length], [false, 0]);
  harness.sync();
  assert.equal(harness.delays.length, 1);
  harness.hasStream = false;
  harness.receiveEntry();
  assert.deepEqual(harness.acknowledgments, []);
  harness.sync();
  assert.deepEqual(harness.acknowledgments, [5]);
});

test("a vote, a rejection and a snapshot wake the main thread when their write completes", () => {
  const voter = new Harness();
  voter.receive("voteRequest", { lastIndex: 3, lastTerm: 1 });
  assert.equal(voter.sent.length, 0);
  voter.sync();
  assert.deepEqual(voter.sent, [message("voteResponse", { from: 1n, to: 2n })]);

  const follower = startFollower();
  follower.receiveEntry();
  follower.receive("append", { prevIndex: 9, prevTerm: 2 });
  assert.equal(ofKind("rejection", follower.sent).length, 0);
  follower.sync();
  assert.equal(ofKind("rejection", follower.sent).length, 1);

  follower.receive("append", { prevIndex: 4, prevTerm: 2 });
  follower.receiveEntry();
  assert.equal(follower.isWalQuiet, true);
  Object.assign(follower.dependencies.wal, { appendInstall: () => {} });
  const snapshot = { index: 50, term: 2, confState: follower.state.ready.confState!, data: new Uint8Array(0) };
  follower.receive("snapshot", { snapshot });
  assert.equal(follower.isWalQuiet, false);
});

test("a leader waits for its own sync only once a follower is ahead of it", () => {
  const harness = new Harness();
  harness.core.raft.node.campaign();
  harness.core.raft.pump();
  harness.receive("voteResponse", { isPreVote: true });
  harness.sync();
  harness.receive("voteResponse");
  assert.deepEqual([harness.core.isLeader, harness.isWalQuiet], [true, true]);
  harness.receive("acknowledgment", { index: 4 });
  assert.deepEqual([harness.core.commitIndex, harness.isWalQuiet], [3, false]);
  harness.sync();
  assert.equal(harness.core.commitIndex, 4);
  harness.propose();
  harness.sync();
  const { lastIndex } = harness.core.raft;
  harness.receive("acknowledgment", { index: lastIndex });
  assert.equal(harness.core.commitIndex, lastIndex, "the acknowledgment finds the quiet write complete");
});

test("a tick finds a completed quiet write, and waits for one that is still in flight", () => {
  const harness = startFollower();
  harness.receiveEntry();
  harness.sync();
  harness.now += 5000;
  harness.core.tick();
  assert.equal(harness.core.raft.writes.stalledMs(harness.now), 0);
  harness.receiveEntry();
  assert.equal(harness.isWalQuiet, true);
  harness.core.tick();
  assert.equal(harness.isWalQuiet, false);
});

test("a WAL that works through a long queue of writes is slow, but not stalled", () => {
  const harness = startFollower();
  const { raft } = harness.core;
  for (let i = 0; i < 20; i++) harness.receiveEntry();
  harness.core.tick();
  for (const { token } of harness.appends.slice(-20, -1)) {
    harness.now += 200;
    assert.equal(raft.writes.stalledMs(harness.now), 200);
    harness.core.onDurable(token);
  }
  assert.equal(raft.writes.isSlow, true);
  harness.now += 3000;
  assert.equal(raft.writes.stalledMs(harness.now), 3000);
});

test("only puts and transactions that no client waits for are applied late, and at most until the next tick", () => {
  const harness = startFollower();
  assert.deepEqual(harness.replicate(), [true, true]);
  assert.deepEqual(harness.replicate(RequestField.Txn), [true, true]);
  harness.core.raft.tick();
  harness.core.raft.tick();
  assert.equal(harness.applyWakes, 1);
  assert.deepEqual(harness.replicate(RequestField.LeaseGrant), [false, false]);
  const delays = Array.from({ length: 17 }, () => harness.replicate()[1]);
  assert.equal(delays.indexOf(false), 16, "the backlog is bounded");

  harness.progress.watchStreams = 1;
  assert.deepEqual(harness.replicate(), [false, false]);
  harness.progress.watchStreams = 0;
  harness.core.requests.calls.send(0, new Uint8Array(0), 0);
  assert.deepEqual(harness.replicate(), [false, false], "more reads are likely to follow a read");
  for (let i = 0; i < 10; i++) harness.core.raft.tick();
  assert.deepEqual(harness.replicate(), [true, true]);
  harness.propose();
  assert.equal(harness.replicate()[0], false, "a client of this member is waiting");
});

test("each tick retries the messages that are held for a full mailbox, even without a progress report", () => {
  const harness = new Harness();
  harness.core.tick();
  const before = harness.applyWakes;
  Object.assign(harness.dependencies.apply, { blocked: true });
  harness.core.tick();
  harness.core.tick();
  assert.equal(harness.applyWakes, before + 2);
});

test("a follower with a stalled WAL reports what it has received, and a gap, in its heartbeat responses", () => {
  const harness = startFollower();
  const report = (): unknown[] => {
    harness.receive("heartbeat", { commit: 3 });
    const { receivedIndex, receivedTerm, hasGap } = ofKind("heartbeatResponse", harness.sent).at(-1)!;
    return [receivedIndex, receivedTerm, hasGap];
  };
  harness.receiveEntry();
  assert.deepEqual(report(), [0, 0, false]);
  harness.now += 30;
  harness.receiveCommit();
  assert.deepEqual(report(), [4, 2, false]);
  harness.receive("append", { prevIndex: 9, prevTerm: 2 });
  assert.deepEqual(
    [report(), report()],
    [
      [4, 2, true],
      [4, 2, false],
    ],
  );
});

test("a follower applies committed entries ahead of a slow WAL, and keeps its database from committing them", () => {
  const harness = startFollower();
  harness.receiveEntry();
  const { token } = harness.appends.at(-1)!;
  harness.receiveEntry();
  assert.equal(harness.delays.length, 0);
  harness.now += 30;
  harness.receiveCommit();
  assert.deepEqual([harness.delays.length, harness.commitLimits, harness.acknowledgments], [2, [3], []]);
  harness.core.onDurable(token);
  harness.sync();
  assert.deepEqual(harness.commitLimits, [3, 4, Infinity]);
});
