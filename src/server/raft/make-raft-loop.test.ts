/** Tests that a member configures Raft with etcd's settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodePutRequest } from "../../proto/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { message, ofKind, type MessageKind, type MessageOf } from "../../peer/messages.test-support.js";
import { lastIndexOf, type Append, type RaftNode } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import { MemberCore } from "../member/member-core.js";
import { MemberHarness } from "../member/member-harness.test-support.js";
import { anonymousCaller } from "../requests/callers.js";
import type { MemberSnapshots } from "./snapshot-sender.js";

const putField = 4;

/** One member of three, whose WAL writes complete immediately. */
class Harness extends MemberHarness {
  readonly core: MemberCore;

  constructor(flags: readonly string[] = [], logBytesMax?: number) {
    super(3, { flags });
    this.core = new MemberCore(this.dependencies, { ...this.state, logBytesMax });
    this.core.start();
  }

  override appended(work: WalAppend): void {
    super.appended(work);
    queueMicrotask(() => this.core.onDurable(work.token));
  }

  receive<K extends MessageKind>(kind: K, fields: Partial<MessageOf<K>> = {}): void {
    assert.equal(this.core.raft.node.receive(message(kind, fields)), "ok");
    this.core.raft.pump();
  }

  /** Ticks until the member campaigns, and returns whether it starts with a pre-vote. */
  async tickUntilCampaign(): Promise<boolean> {
    for (let i = 0; i < 20 && this.sent.length === 0; i++) {
      this.core.tick();
      await settled();
    }
    return ofKind("voteRequest", this.sent)[0]!.isPreVote;
  }

  /** Wins an election with member 2's vote, and replicates the whole Raft log to member 2. */
  async becomeLeader(): Promise<void> {
    await this.tickUntilCampaign();
    this.receive("voteResponse", { isPreVote: true });
    await settled();
    this.receive("voteResponse");
    await settled();
    assert.ok(this.core.isLeader);
    await this.acknowledgeAll();
  }

  /** Acknowledges appends as member 2 until it has caught up. Returns the appends that had entries. */
  async acknowledgeAll(): Promise<Append[]> {
    const acknowledged: Append[] = [];
    for (let n = 0; ; n++) {
      assert.ok(n < 1000, "appends never stop");
      const appends = this.takeAppends().filter(({ entries }) => entries.length > 0);
      if (appends.length === 0) return acknowledged;
      acknowledged.push(...appends);
      for (const { entries } of appends) this.receive("acknowledgment", { index: entries.at(-1)!.lastIndex });
      await settled();
    }
  }

  propose(bytes: number): void {
    const request = encodePutRequest({ key: new Uint8Array(bytes) });
    assert.equal(this.core.requests.propose(putField, request, 0, request.length, 0, anonymousCaller), null);
  }

  /** Returns the appends sent to member 2 since the last call, and clears `sent`. */
  takeAppends(): Append[] {
    const appends = ofKind("append", this.sent).filter(({ to }) => to === 2n);
    this.sent.length = 0;
    return appends;
  }
}

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

/** A leader that truncates its Raft log after every write and has sent a snapshot to member 3. */
class Sender extends Harness {
  sentIndex = 0;
  snapshotsSent = 0;
  releasedIndex = 0;

  static async start(logBytesMax: number): Promise<Sender> {
    const harness = new Sender([], logBytesMax);
    const open: MemberSnapshots["open"] = (_to, opened) => {
      const snapshot = {
        index: harness.progress.flushedIndex,
        term: 2,
        confState: harness.core.raft.node.confState,
        data: new Uint8Array(0),
      };
      queueMicrotask(() => opened({ snapshot, bytes: noBytes(), size: 0, drop: () => {} }));
    };
    const sendSnapshot: PeerNetwork["sendSnapshot"] = (_message, _file, done) => {
      harness.snapshotsSent++;
      queueMicrotask(() => done(null));
    };
    Object.assign(harness.dependencies.snapshots, { open });
    Object.assign(harness.dependencies.network, { sendSnapshot });
    const release = (index: number): void => void (harness.releasedIndex = index);
    Object.assign(harness.dependencies.wal, { release, read: () => Promise.reject(new Error("I/O error")) });
    await harness.becomeLeader();
    await harness.write();
    harness.sentIndex = harness.log.lastIndex;
    harness.core.tick();
    harness.receive("rejection", { from: 3n, prevIndex: 3, hintIndex: 0, hintTerm: 0 });
    await settled();
    assert.equal(harness.snapshotsSent, 1);
    return harness;
  }

  get log(): RaftNode["log"] {
    return this.core.raft.node.log;
  }

  /** Writes 20 entries, which member 2 acknowledges at once. Member 3 acknowledges up to `acknowledged`, if given. */
  async write(acknowledged?: number): Promise<void> {
    for (let i = 0; i < 20; i++) this.propose(1000);
    this.core.requests.flush();
    if (acknowledged !== undefined) this.receive("acknowledgment", { from: 3n, index: acknowledged });
    await this.acknowledgeAll();
    this.applyAll();
    this.core.onProgress();
  }
}

/** Resolves after pending microtasks have run. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("--pre-vote: a campaign starts with a pre-vote unless disabled (thesis §9.6)", async () => {
  for (const [flags, isPreVote] of [
    [[], true],
    [["--pre-vote=false"], false],
  ] as const) {
    const harness = new Harness(flags);
    assert.equal(await harness.tickUntilCampaign(), isPreVote);
  }
});

test("a candidate requests votes only once its term and vote are durable (figure 2)", () => {
  const { dependencies, state, sent, appends } = new MemberHarness(3);
  const core = new MemberCore(dependencies, state);
  core.start();
  core.receiveAll([message("timeoutNow", { term: 1 })]);
  assert.deepEqual(appends.at(-1)!.hardState, { term: 2, vote: 1n, commit: 3 });
  assert.equal(sent.length, 0);
  core.onDurable(appends.at(-1)!.token);
  assert.deepEqual(
    sent.map(({ kind, to }) => [kind, to]),
    [
      ["voteRequest", 2n],
      ["voteRequest", 3n],
    ],
  );
});

test("a leader steps down after two election timeouts without responses (thesis §6.2)", async () => {
  const harness = new Harness();
  await harness.becomeLeader();
  for (let i = 0; i < 20; i++) harness.core.tick();
  assert.equal(harness.core.isLeader, false);
});

test("limits an append to 1 MiB of entries", async () => {
  const harness = new Harness();
  await harness.becomeLeader();
  for (let i = 0; i < 40; i++) harness.propose(100_000);
  harness.core.requests.flush();
  const appends = await harness.acknowledgeAll();
  const sizes = appends.map(({ entries }) => entries.reduce((sum, batch) => sum + batch.bytes.length, 0));
  const total = sizes.reduce((a, b) => a + b);
  assert.ok(total > 40 * 100_000, `${total} bytes sent`);
  assert.ok(Math.max(...sizes) <= 1 << 20, `${Math.max(...sizes)} bytes in one`);
  assert.ok(appends.length <= 6, "appends are no smaller than necessary");
});

test("limits in-flight appends to 512 per follower", async () => {
  const harness = new Harness();
  await harness.becomeLeader();
  for (let i = 0; i < 600; i++) {
    harness.propose(10);
    harness.core.requests.flush();
  }
  const appends = harness.takeAppends().filter(({ entries }) => entries.length > 0);
  assert.equal(appends.length, 512);
  harness.receive("acknowledgment", { index: appends[0]!.entries.at(-1)!.lastIndex });
  assert.equal(harness.takeAppends().length, 1);
});

test("probes an unreachable follower with one append at a time until it responds (§5.3)", async () => {
  const harness = new Harness();
  await harness.becomeLeader();
  const appendsOfThree = (): number => {
    for (let i = 0; i < 3; i++) {
      harness.propose(10);
      harness.core.requests.flush();
    }
    return harness.takeAppends().length;
  };
  assert.equal(appendsOfThree(), 3);
  const index = harness.core.raft.lastIndex;
  harness.core.unreachable(2n);
  assert.equal(appendsOfThree(), 1);
  harness.core.unreachable(2n);
  assert.equal(appendsOfThree(), 0);
  harness.receive("acknowledgment", { index: index + 1 });
  assert.equal(lastIndexOf(harness.takeAppends().at(-1)!), index + 6);
  assert.equal(appendsOfThree(), 3);
});

test("builds no appends while a connection has no room, and then sends the entries together", async () => {
  const harness = new Harness();
  await harness.becomeLeader();
  const { lastIndex } = harness.core.raft;
  harness.dependencies.network.hasRoom = (id) => id !== 2n;
  for (let i = 0; i < 3; i++) {
    harness.propose(10);
    harness.core.requests.flush();
  }
  assert.deepEqual(harness.takeAppends(), []);
  harness.dependencies.network.hasRoom = () => true;
  harness.core.raft.pump();
  assert.deepEqual(
    harness.takeAppends().map((append) => [append.prevIndex, lastIndexOf(append)]),
    [[lastIndex, lastIndex + 3]],
  );
});

test("keeps the entries for a snapshot's receiver in the WAL, not in memory, until it has caught up", async () => {
  const harness = await Sender.start(10_000);
  await harness.write();
  assert.deepEqual([harness.log.prevIndex, harness.releasedIndex], [harness.log.lastIndex, harness.sentIndex]);
  harness.receive("acknowledgment", { from: 3n, index: harness.log.lastIndex });
  harness.core.tick();
  assert.equal(harness.releasedIndex, harness.log.lastIndex, "no further write is needed");
});

test("sends another snapshot if the WAL cannot be read", async () => {
  const harness = await Sender.start(10_000);
  await harness.write();
  harness.receive("acknowledgment", { from: 3n, index: harness.sentIndex });
  await settled();
  harness.core.tick();
  harness.receive("heartbeatResponse", { from: 3n });
  await settled();
  assert.deepEqual([harness.snapshotsSent, harness.fatals], [2, []]);
});

test("a forced truncation also withholds the entries that the WAL keeps for a receiver", async () => {
  const harness = await Sender.start(10_000);
  await harness.write();
  const { raft } = harness.core;
  assert.equal(raft.node.compactedIndex, harness.sentIndex);
  raft.cutUpTo(harness.sentIndex + 5);
  raft.truncateLog();
  assert.ok(raft.node.compactedIndex >= harness.sentIndex + 5);
});

test("only a sole voter campaigns at startup", () => {
  for (const [count, term] of [
    [1, 2],
    [2, 1],
  ] as const) {
    const { dependencies, state } = new MemberHarness(count, { flags: ["--pre-vote=false"] });
    const core = new MemberCore(dependencies, state);
    core.start();
    assert.equal(core.term, term);
  }
});
