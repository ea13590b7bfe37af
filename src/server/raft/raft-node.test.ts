/** Tests that a member configures Raft with etcd's settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerNetwork } from "../../peer/index.js";
import { message, MessageType, type Message, type RawNode } from "../../raft/index.js";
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

  receive(fields: Partial<Message> & { readonly type: MessageType }): void {
    assert.equal(this.core.step(message({ to: 1n, from: 2n, term: this.core.term, ...fields })), "ok");
    this.core.raft.pump();
  }

  /** Ticks until the member campaigns, and returns the type of its vote request. */
  async tickUntilCampaign(): Promise<MessageType> {
    const isVoteRequest = ({ type }: Message): boolean => type === MessageType.PreVote || type === MessageType.Vote;
    for (let i = 0; i < 20 && !this.sent.some(isVoteRequest); i++) {
      this.core.tick();
      await settled();
    }
    return this.sent.find(isVoteRequest)!.type;
  }

  /** Wins an election with member 2's vote, and replicates the whole Raft log to member 2. */
  async becomeLeader(): Promise<void> {
    await this.tickUntilCampaign();
    this.receive({ type: MessageType.PreVoteResp, term: this.core.term + 1 });
    await settled();
    this.receive({ type: MessageType.VoteResp });
    await settled();
    assert.ok(this.core.isLeader);
    await this.acknowledgeAll();
  }

  /** Acknowledges appends as member 2 until it has caught up. Returns the appends that had entries. */
  async acknowledgeAll(): Promise<Message[]> {
    const acknowledged: Message[] = [];
    for (let n = 0; ; n++) {
      assert.ok(n < 1000, "appends never stop");
      const appends = this.takeAppends().filter(({ entries }) => entries.length > 0);
      if (appends.length === 0) return acknowledged;
      acknowledged.push(...appends);
      for (const { entries } of appends) this.receive({ type: MessageType.AppResp, index: entries.at(-1)!.lastIndex });
      await settled();
    }
  }

  propose(bytes: number): void {
    const request = new Uint8Array(bytes);
    assert.equal(this.core.requests.propose(putField, request, 0, request.length, 0, anonymousCaller), null);
  }

  /** Returns the appends sent to member 2 since the last call, and clears `sent`. */
  takeAppends(): Message[] {
    const appends = this.sent.filter(({ type, to }) => type === MessageType.App && to === 2n);
    this.sent.length = 0;
    return appends;
  }
}

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

/** A leader that truncates its Raft log after every write and has sent a snapshot to member 3. */
class Sender extends Harness {
  sentIndex = 0;

  static async start(logBytesMax: number): Promise<Sender> {
    const harness = new Sender([], logBytesMax);
    const open: MemberSnapshots["open"] = (wanted, opened) =>
      opened({ message: wanted, bytes: noBytes(), size: 0, drop: () => {} });
    const sendSnapshot: PeerNetwork["sendSnapshot"] = (_message, _file, done) => queueMicrotask(() => done(null));
    Object.assign(harness.dependencies.snapshots, { open });
    Object.assign(harness.dependencies.network, { sendSnapshot });
    await harness.becomeLeader();
    await harness.write();
    harness.sentIndex = harness.node.lastIndex;
    harness.receive({ type: MessageType.HeartbeatResp, from: 3n });
    await settled();
    return harness;
  }

  get node(): RawNode {
    return this.core.raft.node;
  }

  /** Writes 20 entries, which member 2 acknowledges at once. Member 3 acknowledges up to `acknowledged`, if given. */
  async write(acknowledged?: number): Promise<void> {
    for (let i = 0; i < 20; i++) this.propose(1000);
    this.core.requests.flush();
    if (acknowledged !== undefined) this.receive({ type: MessageType.AppResp, from: 3n, index: acknowledged });
    await this.acknowledgeAll();
    this.applyAll();
    this.core.onProgress();
  }
}

/** Resolves after pending microtasks have run. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("--pre-vote: a campaign starts with a pre-vote unless disabled (thesis §9.6)", async () => {
  for (const [flags, type] of [
    [[], MessageType.PreVote],
    [["--pre-vote=false"], MessageType.Vote],
  ] as const) {
    const harness = new Harness(flags);
    assert.equal(await harness.tickUntilCampaign(), type);
  }
});

test("a candidate requests votes only once its term and vote are durable (figure 2)", () => {
  const { dependencies, state, sent, appends } = new MemberHarness(3);
  const core = new MemberCore(dependencies, state);
  core.start();
  core.receiveAll([message({ type: MessageType.TimeoutNow, from: 2n, to: 1n, term: 1 })]);
  assert.deepEqual(appends.at(-1)!.hardState, { term: 2, vote: 1n, commit: 3 });
  assert.equal(sent.length, 0);
  core.onDurable(appends.at(-1)!.token);
  assert.deepEqual(
    sent.map(({ type, to }) => [type, to]),
    [
      [MessageType.Vote, 2n],
      [MessageType.Vote, 3n],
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
  harness.receive({ type: MessageType.AppResp, index: appends[0]!.entries.at(-1)!.lastIndex });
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
    return harness.takeAppends().filter(({ entries }) => entries.length > 0).length;
  };
  assert.equal(appendsOfThree(), 3);
  harness.core.unreachable(2n);
  assert.equal(appendsOfThree(), 1);
});

test("does not send another snapshot to a receiver that lacks a few large entries", async () => {
  const harness = await Sender.start(10_000);
  await harness.write(harness.sentIndex);
  assert.equal(harness.node.firstIndex, harness.sentIndex + 1);
});

test("drops the entries retained for a snapshot receiver once it has caught up, even without writes", async () => {
  const harness = await Sender.start(10_000);
  await harness.write();
  assert.equal(harness.node.firstIndex, harness.sentIndex + 1, "the receiver resumes after the snapshot");
  harness.receive({ type: MessageType.AppResp, from: 3n, index: harness.node.lastIndex });
  harness.core.tick();
  assert.equal(harness.node.firstIndex, harness.node.lastIndex + 1);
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
