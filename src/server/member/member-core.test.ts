/** Tests `MemberCore` as a whole: backpressure, requests held while there is no leader, and fatal conditions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { InternalCallWriter, InternalOp } from "../../apply/index.js";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import { callRecord } from "../../platform/native/index.js";
import {
  ConfChangeType,
  decodeInternalRaftRequest,
  emptyConfState,
  RequestField,
  type InternalRaftRequest,
  encodePutRequest,
} from "../../proto/index.js";
import { message, ofKind, type MessageKind, type MessageOf } from "../../peer/messages.test-support.js";
import { none, type Message } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import type { DiskSpace } from "../disk/disk-space.js";
import { FakeDisk } from "../disk/fake-disk.test-support.js";
import { leaseEvent } from "../leases/lease-harness.test-support.js";
import { MemberCore } from "./member-core.js";
import { MemberHarness } from "./member-harness.test-support.js";
import { anonymousCaller } from "../requests/callers.js";

const putField = 4;
const put = Uint8Array.of(0x0a, 1, 107);

/** A member whose WAL writes complete immediately unless `isDiskFast` is false. */
class Harness extends MemberHarness {
  isDiskFast = true;
  readonly core: MemberCore;

  constructor(count: number, flags: readonly string[] = [], disk?: DiskSpace) {
    super(count, { flags });
    this.core = new MemberCore({ ...this.dependencies, ...(disk && { disk }) }, this.state);
    this.core.start();
  }

  override appended(work: WalAppend): void {
    super.appended(work);
    if (this.isDiskFast) queueMicrotask(() => this.sync());
  }

  /** Completes all pending WAL writes. */
  sync(): void {
    this.core.onDurable(this.appends.at(-1)!.token);
  }

  /** Reports all committed entries as applied. */
  applied(): void {
    this.applyAll();
    this.core.onProgress();
  }

  receive<K extends MessageKind>(kind: K, fields: Partial<MessageOf<K>> = {}): void {
    this.core.receiveAll([message(kind, fields)]);
  }

  async winElection(vote: Partial<MessageOf<"voteResponse">> = {}): Promise<void> {
    this.core.raft.node.campaign();
    this.core.raft.pump();
    for (const isPreVote of [true, false]) {
      await nextTurn();
      this.receive("voteResponse", { ...vote, isPreVote });
    }
    await nextTurn();
    assert.ok(this.core.isLeader);
  }

  get hasCampaigned(): boolean {
    return ofKind("voteRequest", this.sent).some(({ isPreVote }) => isPreVote);
  }

  propose(callId: number, request: Uint8Array = put): EtcdError | null {
    const error = this.core.requests.propose(putField, request, 0, request.length, callId, anonymousCaller);
    this.core.requests.flush();
    return error;
  }
}

/** Resolves after pending microtasks have run. */
const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Starts a single-member cluster and waits until the member is the leader. */
async function startSingleMember(flags: readonly string[] = []): Promise<Harness> {
  const harness = new Harness(1, flags);
  for (let i = 0; i < 3; i++) {
    await nextTurn();
    harness.applied();
  }
  assert.ok(harness.core.isLeader);
  return harness;
}

test("rejects requests only once a backlog of over 5,000 entries has waited for the request timeout", async () => {
  const harness = await startSingleMember();
  for (let callId = 1; callId <= 5001; callId++) {
    assert.equal(harness.core.requests.propose(putField, put, 0, put.length, callId, anonymousCaller), null);
  }
  harness.core.requests.flush();
  await nextTurn();
  assert.equal(harness.core.commitIndex, harness.progress.appliedIndex + 5001);
  assert.equal(harness.propose(6000), null);
  harness.now += 7000;
  assert.equal(harness.propose(6001), null);
  harness.now += 1;
  assert.equal(harness.propose(6002)?.message, "etcdserver: too many requests");
  harness.applied();
  assert.equal(harness.propose(6003), null);
});

test("accepts requests for as long as each backlog is applied in time", async () => {
  const harness = await startSingleMember();
  for (let callId = 1; callId < 20_000; harness.now += 4000) {
    for (let i = 0; i < 6000; i++)
      harness.core.requests.propose(putField, put, 0, put.length, callId++, anonymousCaller);
    harness.core.requests.flush();
    await nextTurn();
    assert.ok(harness.core.commitIndex > harness.progress.appliedIndex + 5000);
    assert.equal(harness.propose(callId++), null);
    harness.applied();
  }
});

test("--feature-gates=PriorityRequest=true: accepts lease revokes while other requests are rejected", async () => {
  const errorsWith = async (flags: readonly string[]): Promise<(string | undefined)[]> => {
    const harness = await startSingleMember(flags);
    for (let callId = 1; callId <= 5001; callId++)
      harness.core.requests.propose(putField, put, 0, put.length, callId, anonymousCaller);
    harness.core.requests.flush();
    await nextTurn();
    harness.propose(5999);
    harness.now += 7001;
    const lease = Uint8Array.of(0x08, 7);
    const { requests } = harness.core;
    const revoke = requests.propose(RequestField.LeaseRevoke, lease, 0, lease.length, 6000, anonymousCaller);
    return [harness.propose(6001)?.message, revoke?.message];
  };
  const tooMany = "etcdserver: too many requests";
  assert.deepEqual(await errorsWith([]), [tooMany, tooMany]);
  assert.deepEqual(await errorsWith(["--feature-gates=PriorityRequest=true"]), [tooMany, undefined]);
});

test("blocks calls when too much is waiting for a slow disk, and unblocks when the disk catches up", async () => {
  const harness = await startSingleMember();
  harness.isDiskFast = false;
  const large = encodePutRequest({ key: new Uint8Array(1 << 20) });
  for (let callId = 1; callId <= 64; callId++) harness.propose(callId, large);
  assert.equal(harness.core.requests.blocked, true);
  harness.sync();
  assert.equal(harness.core.requests.blocked, false);
});

test("a follower accepts calls while it catches up", () => {
  const harness = new Harness(3);
  harness.isDiskFast = false;
  const data = new Uint8Array(65 << 20);
  const entries = [EntryBatch.single({ term: 2, index: 4, type: EntryType.Normal, data })];
  harness.receive("append", { prevIndex: 3, prevTerm: 1, entries, commit: 3 });
  assert.equal(harness.appends.at(-1)!.batches[0]?.lastIndex, 4);
  assert.equal(harness.core.requests.blocked, false);
});

test("a leader whose apply thread has stalled drops proposals and rejects its own clients' requests", async () => {
  const harness = await startSingleMember();
  const large = encodePutRequest({ key: new Uint8Array(1 << 20) });
  let rejected = 0;
  for (let callId = 1; callId <= 300; callId++) {
    harness.propose(callId, large);
    if (harness.failed.get(callId)?.message === "etcdserver: too many requests") rejected++;
  }
  assert.ok(rejected > 30 && rejected < 60, `${rejected} rejected`);
  await nextTurn();
  harness.applied();
  await nextTurn();
  harness.applied();
  harness.propose(1000, large);
  assert.equal(harness.failed.get(1000), undefined);
});

test("campaigns after one to two times --election-timeout without a leader, in ticks of --heartbeat-interval (§5.2)", () => {
  for (const [flags, ticksMin] of [
    [[], 10],
    [["--heartbeat-interval=50", "--election-timeout=1500"], 30],
  ] as const) {
    const harness = new Harness(3, flags);
    let ticks = 0;
    while (!harness.hasCampaigned) {
      assert.ok(ticks < 2 * ticksMin, `${ticks} ticks`);
      harness.core.tick();
      ticks++;
    }
    assert.ok(ticks >= ticksMin, `${ticks} ticks`);
  }
});

test("without a leader, holds proposals and reads up to a limit, rejects further ones, and times them out as etcd does", () => {
  const harness = new Harness(3);
  const large = encodePutRequest({ key: new Uint8Array(1 << 20) });
  harness.propose(7);
  const read = new InternalCallWriter();
  read.appendCall(8, InternalOp.Head, 0, 0, 0, 0);
  const { requests } = harness.core;
  requests.readLinearizable(read.bytes, 0, read.length);
  requests.flush();
  for (let callId = 100; callId < 164; callId++) assert.equal(harness.propose(callId, large), null);
  assert.equal(requests.blocked, true, "requests that add data wait");
  for (let callId = 200; callId < 264; callId++) assert.equal(harness.propose(callId, large), null);
  assert.equal(harness.propose(164)?.message, "etcdserver: too many requests");
  const record = callRecord(9, 0, large);
  for (let i = 0; i < 64; i++) requests.readLinearizable(record, 0, record.length);
  assert.equal(harness.failed.size, 0);
  requests.readLinearizable(record, 0, record.length);
  assert.equal(harness.failed.get(9)?.message, "etcdserver: too many requests");
  harness.failed.clear();
  assert.equal(requests.isSaturated, false, "calls that need no leader are still served");
  harness.now += 6999;
  harness.core.tick();
  assert.equal(harness.failed.size, 0);
  harness.now += 1;
  harness.core.tick();
  assert.equal(harness.failed.get(7)?.message, "context deadline exceeded");
  assert.equal(harness.failed.get(8)?.message, "etcdserver: request timed out");
  assert.equal(harness.propose(165), null);
});

test("forwards held proposals to a new leader and matches the committed entries to their callers", async () => {
  const harness = new Harness(3);
  harness.propose(7);
  harness.receive("heartbeat", { commit: 0 });
  const forwarded = ofKind("proposal", harness.sent)[0]!;
  assert.deepEqual([forwarded.to, forwarded.entries[0]!.count], [2n, 1]);
  const entries = [forwarded.entries[0]!.at(2, 4)];
  harness.receive("append", { prevIndex: 3, prevTerm: 1, entries, commit: 4 });
  await nextTurn();
  assert.deepEqual(harness.sentToApply.at(-1)!.callIds, [7]);
});

test("without a leader, holds a peer's writes until there is one or they time out, but no membership change", async () => {
  for (const waitMs of [7000, 7001]) {
    const harness = new Harness(3);
    const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: put })];
    harness.receive("proposal", { from: 3n, entries });
    const change = EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data: new Uint8Array() });
    harness.receive("proposal", { from: 3n, entries: [change] });
    harness.core.tick();
    harness.now += waitMs;
    harness.receive("heartbeat", { commit: 0 });
    await nextTurn();
    harness.core.tick();
    const forwarded = ofKind("proposal", harness.sent).filter(({ from }) => from === 3n);
    assert.deepEqual(forwarded, waitMs === 7000 ? [{ kind: "proposal", from: 3n, to: 2n, entries }] : []);
  }
});

test("holds proposals after the leader has disconnected, until it or a successor sends a message", async () => {
  for (const next of [{ from: 2n }, { from: 3n, term: 3 }]) {
    const harness = new Harness(3);
    const request = encodePutRequest({ key: Buffer.from("a client's key") });
    const receivers = (): bigint[] =>
      ofKind("proposal", harness.sent)
        .filter(({ entries }) => Buffer.from(entries[0]!.bytes).includes(Buffer.from(request)))
        .map(({ to }) => to);
    harness.receive("heartbeat", { commit: 0 });
    harness.core.peerDisconnected(3n);
    harness.propose(7, request);
    harness.core.peerDisconnected(2n);
    harness.propose(8, request);
    harness.core.tick();
    assert.deepEqual(receivers(), [2n]);
    harness.receive("heartbeat", { commit: 0, ...next });
    await nextTurn();
    assert.deepEqual(receivers(), [2n, next.from]);
  }
});

test("a proposal that is held for a disconnected leader times out like one that was sent", () => {
  const harness = new Harness(3);
  harness.receive("heartbeat", { commit: 0 });
  harness.propose(7);
  harness.core.peerDisconnected(2n);
  harness.propose(8);
  harness.now += 7000;
  harness.core.tick();
  assert.match(harness.failed.get(7)!.message, /^etcdserver: request timed out/);
  assert.equal(harness.failed.get(8)?.message, harness.failed.get(7)!.message);
});

test("presumes a leader after its exit until every follower's election timeout has passed", () => {
  const harness = new Harness(3, ["--pre-vote=false", "--election-timeout=1000"]);
  harness.receive("heartbeat", { commit: 3 });
  harness.core.peerExited(2n);
  harness.now += 1999;
  assert.deepEqual([harness.core.leader, harness.core.presumesLeader], [none, true]);
  harness.now += 1;
  assert.equal(harness.core.presumesLeader, false);
});

test("fails proposals lost with an exited leader once the next leader commits an entry", async () => {
  for (const hasExited of [true, false]) {
    const harness = new Harness(3);
    harness.receive("heartbeat", { commit: 3 });
    harness.propose(7);
    harness.propose(8);
    const [, kept] = ofKind("proposal", harness.sent);
    harness.receive("append", { prevIndex: 3, prevTerm: 1, entries: [kept!.entries[0]!.at(2, 4)], commit: 3 });
    if (hasExited) harness.core.peerExited(2n);
    const entries = [EntryBatch.single({ term: 3, index: 5, type: EntryType.Normal, data: new Uint8Array() })];
    harness.receive("append", { from: 3n, term: 3, prevIndex: 4, prevTerm: 2, entries, commit: 5 });
    await nextTurn();
    assert.deepEqual(
      harness.sentToApply.flatMap(({ callIds }) => callIds),
      [8, 0],
    );
    // A previous leader that is still running may yet forward the proposal.
    const expected = hasExited ? [[7, "etcdserver: request timed out, possibly due to previous leader failure"]] : [];
    assert.deepEqual(
      [...harness.failed].map(([callId, { message }]) => [callId, message]),
      expected,
    );
  }
});

test("a deposed leader fails the proposals that its successor does not have", async () => {
  const harness = await startLeader();
  harness.propose(7);
  await nextTurn();
  const entries = [EntryBatch.single({ term: 3, index: 4, type: EntryType.Normal, data: new Uint8Array() })];
  harness.receive("append", { from: 3n, term: 3, prevIndex: 3, prevTerm: 1, entries, commit: 3 });
  await nextTurn();
  assert.equal(harness.failed.size, 0, "the outcome is not known yet");
  harness.receive("heartbeat", { from: 3n, term: 3, commit: 4 });
  await nextTurn();
  assert.equal(
    harness.failed.get(7)?.message,
    "etcdserver: request timed out, possibly due to previous leader failure",
  );
});

test("a deposed leader keeps waiting for the proposals that it had forwarded to its predecessor", async () => {
  const harness = new Harness(3);
  harness.receive("heartbeat", { commit: 3 });
  harness.propose(7);
  await harness.winElection({ from: 3n, term: 3 });
  harness.propose(8);
  await nextTurn();
  const entries = [EntryBatch.single({ term: 4, index: 4, type: EntryType.Normal, data: new Uint8Array() })];
  harness.receive("append", { from: 3n, term: 4, prevIndex: 3, prevTerm: 1, entries, commit: 4 });
  await nextTurn();
  assert.deepEqual([...harness.failed.keys()], [8]);
});

test("sends the ReadIndex for a waiting read as soon as a leader is known", () => {
  const harness = new Harness(3);
  const read = new InternalCallWriter();
  read.appendCall(8, InternalOp.Head, 0, 0, 0, 0);
  harness.core.requests.readLinearizable(read.bytes, 0, read.length);
  harness.core.requests.flush();
  harness.receive("heartbeat", { commit: 0 });
  assert.deepEqual(
    ofKind("readRequest", harness.sent).map(({ to }) => to),
    [2n],
  );
});

test("--strict-reconfig-check: rejects adding a member to an unhealthy cluster, unless disabled", () => {
  for (const [flags, expectedError] of [
    [[], "etcdserver: unhealthy cluster"],
    [["--strict-reconfig-check=false"], undefined],
  ] as const) {
    const harness = new Harness(3, flags);
    let text: string | undefined;
    harness.core.cluster.reconfiguration.add(["http://d:1"], false, ({ error }) => (text = error?.message));
    assert.equal(text, expectedError);
  }
});

test("entries count toward the memory limit until they are durable and passed to the apply thread", () => {
  const harness = new Harness(3);
  const { raft } = harness.core;
  harness.isDiskFast = false;
  const data = new Uint8Array(40 << 20);
  const receive = (term: number, index: number, prevTerm: number): void => {
    const entries = [EntryBatch.single({ term, index, type: EntryType.Normal, data })];
    harness.receive("append", { term, prevIndex: index - 1, prevTerm, entries, commit: 3 });
    assert.deepEqual([raft.lastIndex, raft.node.log.termAt(index)], [index, term]);
  };
  for (let term = 2; term <= 12; term++) receive(term, 4, 1);
  assert.equal(raft.hasMemoryForMore, true, "entries that a new leader has replaced do not count");
  receive(12, 5, 12);
  assert.equal(raft.hasMemoryForMore, false);
  harness.now += 30;
  harness.receive("heartbeat", { term: 12, commit: 4 });
  assert.deepEqual([raft.applyingIndex, raft.hasMemoryForMore], [4, false], "it is applied ahead of the WAL");
  harness.sync();
  assert.equal(raft.hasMemoryForMore, true);

  receive(12, 6, 12);
  harness.sync();
  assert.equal(raft.hasMemoryForMore, false, "durable, but not committed");
  Object.assign(harness.dependencies.wal, { appendInstall: () => {} });
  const snapshot = { index: 50, term: 13, confState: harness.state.ready.confState!, data: new Uint8Array(0) };
  harness.receive("snapshot", { term: 13, snapshot });
  assert.equal(raft.hasMemoryForMore, true, "a snapshot has replaced them");
});

test("a follower that is short of memory drops entries without a response, but still takes the commit index", () => {
  const harness = new MemberHarness(3);
  const garbage = { isPaused: false };
  const core = new MemberCore({ ...harness.dependencies, garbage }, harness.state);
  core.start();
  const entriesAt = (index: number): EntryBatch[] => [
    EntryBatch.single({ term: 2, index, type: EntryType.Normal, data: put }),
  ];
  core.receiveAll([message("append", { prevIndex: 3, prevTerm: 1, entries: entriesAt(4), commit: 3 })]);
  core.onDurable(harness.appends.at(-1)!.token);
  harness.sent.length = 0;
  garbage.isPaused = true;
  core.receiveAll([message("append", { prevIndex: 4, prevTerm: 2, entries: entriesAt(5), commit: 3 })]);
  assert.deepEqual([core.raft.lastIndex, harness.sent], [4, []]);
  core.receiveAll([message("append", { prevIndex: 4, prevTerm: 2, commit: 4 })]);
  assert.equal(core.commitIndex, 4);
});

test("a quarantined member knows no leader and does not campaign, even as the sole voter", async () => {
  const follower = new Harness(3);
  follower.receive("heartbeat");
  for (const harness of [follower, await startSingleMember()]) {
    assert.notEqual(harness.core.leader, none);
    harness.core.quarantine();
    for (let i = 0; i < 40; i++) harness.core.tick();
    harness.applied();
    await nextTurn();
    assert.deepEqual([harness.core.leader, harness.core.term, harness.hasCampaigned], [none, 2, false]);
  }
});

async function startLeader(flags: readonly string[] = []): Promise<Harness> {
  const harness = new Harness(3, flags);
  await harness.winElection();
  return harness;
}

test("a leader that was paused holds proposals until it knows whether it has a successor", async () => {
  for (const hasSuccessor of [true, false]) {
    const harness = await startLeader();
    harness.core.tick();
    harness.now += 4000;
    const { lastIndex, term } = harness.core.raft;
    harness.propose(7);
    harness.core.tick();
    const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: put })];
    harness.receive("proposal", { from: 3n, entries });
    assert.equal(harness.core.raft.lastIndex, lastIndex);
    if (hasSuccessor) harness.receive("heartbeat", { term: term + 1, commit: 0 });
    else for (let i = 0; i < 3; i++) harness.core.tick();
    await nextTurn();
    const [appended, forwarded] = [harness.core.raft.lastIndex - lastIndex, ofKind("proposal", harness.sent).length];
    assert.deepEqual([appended, forwarded], hasSuccessor ? [0, 2] : [2, 0]);
  }
});

test("a leader that was paused does not hold its own requests for a successor", async () => {
  const harness = await startLeader();
  harness.core.tick();
  harness.now += 4000;
  harness.core.requests.proposeInternal(RequestField.LeaseRevoke, Uint8Array.of(8, 1));
  harness.receive("heartbeat", { term: harness.core.raft.term + 1, commit: 0 });
  await nextTurn();
  const forwarded = ofKind("proposal", harness.sent).flatMap(({ entries }) => entries);
  assert.ok(forwarded.every(({ bytes }) => decodeInternalRaftRequest(bytes).leaseRevoke === undefined));
});

test("a leader that was paused keeps holding proposals when requests of its own are due", async () => {
  for (const [ttl, field] of [
    [2, "leaseRevoke"],
    [1000, "leaseCheckpoint"],
  ] as const) {
    const harness = await startLeader(["--feature-gates=LeaseCheckpoint=true"]);
    const { core } = harness;
    const tick = (): void => {
      harness.now += 100;
      core.tick();
      harness.receive("heartbeatResponse", { context: ofKind("heartbeat", harness.sent).at(-1)!.context });
    };
    harness.receive("acknowledgment", { index: core.raft.lastIndex });
    for (let i = 0; i < 2; i++) tick();
    // The leader acts on leases once it has applied its predecessors' entries.
    for (const token of [1, 2]) core.onApplyEvent({ type: "barrier", token });
    core.leases.handleEvents(leaseEvent({ applied: core.raft.lastIndex, id: 1, ttl }), 0);
    const { lastIndex } = core.raft;
    harness.now += 400_000;
    harness.propose(7);
    for (let i = 0; i < 3; i++) tick();
    assert.equal(core.raft.lastIndex, lastIndex);
    tick();
    const requests = harness.appends
      .flatMap(({ batches }) => batches)
      .filter(({ firstIndex }) => firstIndex > lastIndex)
      .map(({ bytes }) => decodeInternalRaftRequest(bytes));
    for (const name of ["put", "clusterMemberAttrSet", field] as const)
      assert.ok(
        requests.some((request) => request[name] !== undefined),
        name,
      );
  }
});

test("passes proposals received during a leadership transfer to the next leader", async () => {
  const lead = async (): Promise<Harness> => {
    const harness = await startLeader();
    harness.core.raft.node.transferLeadership(2n);
    const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: put })];
    const { lastIndex } = harness.core.raft;
    harness.receive("proposal", { from: 3n, entries });
    assert.equal(harness.core.raft.lastIndex, lastIndex);
    return harness;
  };
  const followed = await lead();
  followed.receive("heartbeat", { term: 3, commit: 3 });
  await nextTurn();
  const forwarded = ofKind("proposal", followed.sent);
  assert.deepEqual(
    forwarded.map(({ to, entries }) => [to, entries[0]!.count]),
    [[2n, 1]],
  );
  const stayed = await lead();
  const { lastIndex } = stayed.core.raft;
  stayed.core.tick();
  assert.equal(stayed.core.raft.lastIndex, lastIndex);
  // The peers keep responding to this leader.
  for (let i = 0; i < 10; i++) {
    for (const from of [2n, 3n]) stayed.receive("heartbeatResponse", { from });
    stayed.core.tick();
  }
  assert.equal(stayed.core.raft.lastIndex, lastIndex + 1, "the transfer was aborted");
});

test("drops a membership change received during a transfer once there is no leader, since the successor may have failed", async () => {
  const harness = await startLeader();
  harness.core.raft.node.transferLeadership(2n);
  const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data: new Uint8Array() })];
  harness.receive("proposal", { from: 3n, entries });
  harness.receive("voteRequest", { term: 3, isTransfer: true, lastIndex: harness.core.raft.lastIndex, lastTerm: 2 });
  await nextTurn();
  harness.core.tick();
  assert.equal(harness.core.leader, none);
  harness.receive("heartbeat", { term: 3, commit: 3 });
  await nextTurn();
  assert.deepEqual([harness.core.leader, ofKind("proposal", harness.sent)], [2n, []]);
});

test("a fast failover leaves a lease as much time as etcd's slowest, and a transfer as much as on etcd", async () => {
  /** Returns the time from the previous leader's last message until a lease of 10 s expires. */
  const lifetimeMs = async (replaceLeader: (harness: Harness) => void): Promise<number> => {
    const harness = new Harness(3);
    const { core } = harness;
    core.leases.handleEvents(leaseEvent({ applied: 3, id: 1, ttl: 10 }), 0);
    harness.receive("heartbeat", { commit: 3 });
    core.tick();
    const heardMs = harness.now;
    replaceLeader(harness);
    for (const isPreVote of [true, false]) {
      await nextTurn();
      harness.receive("voteResponse", { from: 3n, term: 3, isPreVote });
    }
    await nextTurn();
    harness.receive("acknowledgment", { from: 3n, term: 3, index: core.raft.lastIndex });
    let status = core.leases.statusOf(1, 0);
    for (let token = 1; status === null && token < 10; token++) {
      core.tick();
      const { context } = ofKind("heartbeat", harness.sent).at(-1)!;
      harness.receive("heartbeatResponse", { from: 3n, term: 3, context });
      core.onApplyEvent({ type: "barrier", token });
      status = core.leases.statusOf(1, 0);
    }
    assert.ok(status !== null && status !== "gone");
    return Math.round(harness.now - heardMs + status.remainingMs);
  };
  const awaitTimeout = (harness: Harness): void => {
    for (let i = 0; i < 20 && !harness.hasCampaigned; i++) {
      harness.now += 100;
      harness.core.tick();
    }
  };
  assert.equal(await lifetimeMs(awaitTimeout), 13_000);
  assert.equal(await lifetimeMs(({ core }) => core.peerExited(2n)), 13_000);
  assert.equal(await lifetimeMs((harness) => harness.receive("timeoutNow")), 11_000);
});

test("a leader holds forwarded proposals that it cannot store, until it has space or their clients have given up", async () => {
  for (const waitMs of [7000, 7001]) {
    const disk = new FakeDisk(0);
    const harness = new Harness(3, [], disk.space);
    const { core } = harness;
    await harness.winElection();
    await disk.leave(5 << 20);
    const proposal = (bytes: number): Message => {
      const entry = EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: new Uint8Array(bytes) });
      return message("proposal", { from: 3n, to: 1n, entries: [entry] });
    };
    const stored = (): number[] =>
      harness.appends.flatMap(({ batches }) => batches.map(({ bytes }) => bytes.length)).filter((n) => n >= 1000);
    core.receiveAll([proposal(1 << 20), proposal(1000)]);
    assert.deepEqual(stored(), [], "it first waits for its peers' reports, or for another leader");
    harness.now += 3500;
    core.tick();
    assert.deepEqual(stored(), [1000]);
    harness.now += waitMs - 3500;
    core.tick();
    await disk.leave(2 ** 30);
    // The jump of the clock counts as a pause, after which a leader waits for three ticks.
    for (let i = 0; i < 3; i++) core.tick();
    assert.deepEqual(stored(), waitMs === 7000 ? [1000, 1 << 20] : [1000]);
  }
});

test("a follower with a hung disk accumulates no work from heartbeats and empty appends", () => {
  const harness = new Harness(3);
  harness.isDiskFast = false;
  harness.receive("heartbeat", { commit: 0 });
  const before = harness.appends.length;
  for (let i = 0; i < 1000; i++) {
    harness.receive("heartbeat", { commit: 3 });
    harness.receive("append", { prevIndex: 3, prevTerm: 1, commit: 3 });
    harness.core.tick();
  }
  assert.equal(harness.appends.length, before);
  const responses = (): number => ofKind("acknowledgment", harness.sent).length;
  assert.equal(responses(), 0, "nothing is acknowledged");
  harness.sync();
  assert.equal(responses(), 1);
});

test("a follower does not campaign while its disk is stalled, and does once it recovers", () => {
  const harness = new Harness(3);
  harness.isDiskFast = false;
  const entries = [EntryBatch.single({ term: 2, index: 4, type: EntryType.Normal, data: new Uint8Array(1) })];
  harness.receive("append", { prevIndex: 3, prevTerm: 1, entries, commit: 3 });
  harness.now += 2001;
  const advance = (): void => {
    for (let i = 0; i < 40; i++) harness.core.tick();
  };
  advance();
  assert.equal(harness.hasCampaigned, false);
  harness.sync();
  advance();
  assert.equal(harness.hasCampaigned, true);
});

test("exits with etcd's message if acknowledged entries are missing from the WAL", () => {
  const harness = new Harness(3);
  harness.receive("heartbeat", { commit: 3 });
  assert.deepEqual(harness.fatals, []);
  harness.receive("heartbeat", { commit: 5 });
  assert.deepEqual(harness.fatals, [
    "tocommit(5) is out of range [lastIndex(3)]. Was the raft log corrupted, truncated, or lost?",
  ]);
});

/** Returns all committed requests. */
function committed(harness: Harness): InternalRaftRequest[] {
  return harness.sentToApply.flatMap(({ batch }) =>
    Array.from({ length: batch.count }, (_, i) => decodeInternalRaftRequest(batch.dataOf(batch.firstIndex + i))),
  );
}

test("NOSPACE: proposes an alarm for this member when the apply thread reports that the quota is exceeded", async () => {
  const harness = await startSingleMember();
  harness.core.onApplyEvent({ type: "noSpace" });
  await nextTurn();
  const alarms = committed(harness).flatMap(({ alarm }) => alarm ?? []);
  assert.deepEqual(
    alarms.map(({ action, memberID, alarm }) => [action, memberID, alarm]),
    [[1, 1n, 1]],
  );
  harness.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 1n, alarm: 1 }] });
  assert.deepEqual(harness.core.space.alarms, [{ memberId: 1n, alarm: 1 }]);
});

test("auto-compaction: the leader proposes compactions as configured", async () => {
  for (const [flags, revisions] of [
    [["--auto-compaction-mode=periodic", "--auto-compaction-retention=5m"], [10]],
    [["--auto-compaction-mode=revision", "--auto-compaction-retention=4"], [96]],
    [["--auto-compaction-mode=revision"], []],
  ] as const) {
    const harness = await startSingleMember(flags);
    for (const revision of [10, 100]) {
      Object.assign(harness.progress, { revision });
      harness.core.tick();
      await nextTurn();
      harness.now += 5 * 60_000;
    }
    // The second tick is five minutes after the first.
    const compactions = committed(harness).flatMap(({ compaction }) => compaction ?? []);
    assert.deepEqual(
      compactions.map(({ revision }) => revision),
      revisions,
      flags.join(" "),
    );
  }
});

test("auto-compaction: proposes nothing while the cluster is corrupt", async () => {
  const harness = await startSingleMember(["--auto-compaction-mode=revision", "--auto-compaction-retention=4"]);
  harness.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 2n, alarm: 2 }] });
  Object.assign(harness.progress, { revision: 100 });
  for (let i = 0; i < 2; i++) {
    harness.core.tick();
    await nextTurn();
    harness.now += 5 * 60_000;
  }
  assert.deepEqual(
    committed(harness).flatMap(({ compaction }) => compaction ?? []),
    [],
  );
});

test("rejects calls over the quota once the alarm is active or they time out", async () => {
  const harness = await startSingleMember(["--quota-backend-bytes=10000"]);
  harness.core.space.rejectWithNoSpace(5);
  harness.core.tick();
  assert.equal(harness.failed.size, 0);
  harness.now += 3000;
  harness.core.space.rejectWithNoSpace(6);
  harness.now += 4000;
  harness.core.tick();
  assert.deepEqual([...harness.failed.keys()], [5], "5 s and two election timeouts");
  harness.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 2n, alarm: 1 }] });
  assert.deepEqual([...harness.failed.keys()], [5], "the alarm belongs to another member");
  harness.core.onApplyEvent({ type: "alarms", index: 10, alarms: [{ memberId: 1n, alarm: 1 }] });
  harness.core.space.rejectWithNoSpace(8);
  assert.deepEqual([...harness.failed.keys()], [5, 6, 8]);
});

test("at startup, applies only the committed entries after the consistent index", async () => {
  const harness = new MemberHarness(1);
  const data = new Uint8Array(8);
  for (let index = 2; index <= 9; index++)
    harness.state.log.entriesRecord(EntryBatch.single({ term: 1, index, type: EntryType.Normal, data }));
  harness.state.log.hardStateRecord({ term: 1, vote: none, commit: 8 });
  const core = new MemberCore(harness.dependencies, {
    ...harness.state,
    ready: { ...harness.state.ready, consistentIndex: 5 },
  });
  core.start();
  await nextTurn();
  const indexes = harness.sentToApply.flatMap(({ batch }) =>
    Array.from({ length: batch.count }, (_, i) => batch.firstIndex + i),
  );
  assert.deepEqual(indexes, [6, 7, 8], "9 is not known to be committed");
});

test("becomes ready when its own publish proposal is applied, not on one replayed from a previous run", async () => {
  const { core, dependencies } = await startSingleMember();
  const isReady = (): Promise<boolean> =>
    Promise.race([core.ready.then(() => true), new Promise<boolean>((resolve) => setImmediate(resolve, false))]);
  const { name, advertiseClientUrls } = dependencies.config;
  const clientURLs = advertiseClientUrls.map(({ text }) => text);
  const members = [{ id: 1n, name, peerURLs: [], clientURLs, isLearner: false }];
  core.onApplyEvent({ type: "members", index: 5, members, isOwn: false });
  assert.equal(await isReady(), false);
  core.onApplyEvent({ type: "members", index: 9, members, isOwn: true });
  assert.equal(await isReady(), true);
});

test("calls stateChanged after a promoted learner has become a voter", () => {
  const harness = new MemberHarness(2);
  const { ready } = harness.state;
  const members = ready.members.map((member) => ({ ...member, isLearner: member.id === 1n }));
  const confState = { ...emptyConfState, voters: [2n], learners: [1n] };
  const observed: (boolean | undefined)[] = [];
  const stateChanged = (): void => void observed.push(core.cluster.view.local?.isLearner);
  const core = new MemberCore(
    { ...harness.dependencies, stateChanged },
    { ...harness.state, ready: { ...ready, confState, members } },
  );
  core.start();
  const data = new Uint8Array();
  const entries = [EntryBatch.single({ term: 2, index: 3, type: EntryType.ConfChange, data })];
  core.receiveAll([message("append", { prevIndex: 2, prevTerm: 1, entries, commit: 3 })]);
  core.onDurable(harness.appends.at(-1)!.token);
  observed.length = 0;
  const event = {
    type: "confChange",
    index: 3,
    accepted: true,
    id: 7n,
    changeType: ConfChangeType.AddNode,
    nodeId: 1n,
    context: null,
    rejection: null,
    confState: { ...emptyConfState, voters: [1n, 2n] },
    members: ready.members,
    removedSelf: false,
  } as const;
  const stale = { ...event, confState: { ...emptyConfState, voters: [1n] } };
  assert.throws(() => core.onApplyEvent(stale), /Raft's configuration differs from the stored one/);
  core.onApplyEvent(event);
  assert.deepEqual(observed, [false]);
});

test("a serving learner that keeps receiving entries still checks how far it is behind", () => {
  const readRequestsOf = (flags: readonly string[]): number => {
    const harness = new MemberHarness(2, { flags });
    const { ready } = harness.state;
    const members = ready.members.map((member) => ({ ...member, isLearner: member.id === 1n }));
    const confState = { ...emptyConfState, voters: [2n], learners: [1n] };
    const core = new MemberCore(harness.dependencies, { ...harness.state, ready: { ...ready, confState, members } });
    core.start();
    for (let index = 3; index < 33; index++) {
      const entries = [EntryBatch.single({ term: 2, index, type: EntryType.Normal, data: new Uint8Array() })];
      const prevTerm = index === 3 ? 1 : 2;
      core.receiveAll([message("append", { prevIndex: index - 1, prevTerm, entries, commit: index })]);
      core.onDurable(harness.appends.at(-1)!.token);
      harness.progress.appliedIndex = harness.progress.flushedIndex = index;
      core.onProgress();
      core.tick();
    }
    return ofKind("readRequest", harness.sent).length;
  };
  assert.deepEqual([readRequestsOf([]), readRequestsOf(["--serve-as-learner"])], [0, 1]);
});
