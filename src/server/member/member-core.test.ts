/** A member between its parts: what it refuses, what it holds while it can do nothing, and what ends it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JudgedCallWriter, JudgedOp } from "../../apply/index.js";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import { callRecord } from "../../platform/native/index.js";
import {
  ConfChangeType,
  decodeInternalRaftRequest,
  emptyConfState,
  RequestField,
  type InternalRaftRequest,
} from "../../proto/index.js";
import { message, MessageType, none, type Message } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import { MemberCore } from "./member-core.js";
import { MemberRig } from "./member-rig.test-support.js";
import { advanceFirstElection } from "../raft/first-election.js";
import { anonymous } from "../requests/callers.js";

const putField = 4;
const put = Uint8Array.of(0x0a, 1, 107);

/** A member whose disk is quick unless the test says otherwise. */
class Rig extends MemberRig {
  isDiskQuick = true;
  readonly core: MemberCore;

  constructor(count: number, flags: readonly string[] = []) {
    super(count, { flags });
    this.core = new MemberCore(this.surroundings, this.state);
    this.core.begin();
  }

  override appended(work: WalAppend): void {
    super.appended(work);
    if (this.isDiskQuick) queueMicrotask(() => this.sync());
  }

  /** The log has everything. */
  sync(): void {
    this.core.onDurable(this.appends.at(-1)!.token);
  }

  /** Apply has done all it was given. */
  applied(): void {
    this.applyAll();
    this.core.onProgress();
  }

  receive(fields: Partial<Message> & { readonly type: MessageType }): string {
    return this.core.receive(message({ to: 1n, from: 2n, term: 2, ...fields }));
  }

  propose(callId: number, request = put): EtcdError | null {
    const refusal = this.core.requests.propose(putField, request, 0, request.length, callId, anonymous);
    this.core.requests.flush();
    return refusal;
  }
}

/** Microtasks have been done. */
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A member alone, which leads. */
async function alone(flags: readonly string[] = []): Promise<Rig> {
  const rig = new Rig(1, flags);
  for (let i = 0; i < 3; i++) {
    await turn();
    rig.applied();
  }
  assert.ok(rig.core.isLeader);
  return rig;
}

test("rejects requests while more than 5,000 committed entries are unapplied", async () => {
  const rig = await alone();
  for (let callId = 1; callId <= 5001; callId++) {
    assert.equal(rig.core.requests.propose(putField, put, 0, put.length, callId, anonymous), null);
  }
  rig.core.requests.flush();
  await turn();
  assert.equal(rig.core.commitIndex, rig.progress.appliedIndex + 5001);
  assert.equal(rig.propose(6000)?.message, "etcdserver: too many requests");
  rig.applied();
  assert.equal(rig.propose(6001), null);
});

test("--feature-gates=PriorityRequest=true: accepts lease revokes while other requests are rejected", async () => {
  const refusalOf = async (flags: readonly string[]): Promise<(string | undefined)[]> => {
    const rig = await alone(flags);
    for (let callId = 1; callId <= 5001; callId++)
      rig.core.requests.propose(putField, put, 0, put.length, callId, anonymous);
    rig.core.requests.flush();
    await turn();
    const lease = Uint8Array.of(0x08, 7);
    const { requests } = rig.core;
    const revoke = requests.propose(RequestField.LeaseRevoke, lease, 0, lease.length, 6000, anonymous);
    return [rig.propose(6001)?.message, revoke?.message];
  };
  const tooMany = "etcdserver: too many requests";
  assert.deepEqual(await refusalOf([]), [tooMany, tooMany]);
  assert.deepEqual(await refusalOf(["--feature-gates=PriorityRequest=true"]), [tooMany, undefined]);
});

test("--initial-election-tick-advance: fast-forwards the election timer to two ticks once peers are connected", (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const ticksUntilVote = (flags: readonly string[]): number => {
    const rig = new Rig(3, flags);
    let activeSince: number | null = null;
    const { config, logger } = rig.surroundings;
    const network = { activeSince: () => activeSince };
    const end = advanceFirstElection({ core: rig.core, network, config, logger, memberId: 1n });
    t.mock.timers.tick(1000);
    activeSince = 1;
    t.mock.timers.tick(50);
    end();
    let ticks = 0;
    for (; rig.sent.length === 0 && ticks < 100; ticks++) rig.core.tick();
    return ticks;
  };
  const usual = ticksUntilVote(["--initial-election-tick-advance=false"]);
  assert.ok(usual >= 10 && usual < 20);
  assert.equal(ticksUntilVote([]), usual - 8);
});

test("blocks calls when too much is waiting for a slow disk, and unblocks when the disk catches up", async () => {
  const rig = await alone();
  rig.isDiskQuick = false;
  const large = new Uint8Array(1 << 20);
  for (let callId = 1; callId <= 64; callId++) rig.propose(callId, large);
  assert.equal(rig.core.requests.blocked, true);
  rig.sync();
  assert.equal(rig.core.requests.blocked, false);
});

test("a follower accepts calls while it catches up", () => {
  const rig = new Rig(3);
  rig.isDiskQuick = false;
  const data = new Uint8Array(65 << 20);
  const entries = [EntryBatch.single({ term: 2, index: 4, type: EntryType.Normal, data })];
  rig.receive({ type: MessageType.App, index: 3, logTerm: 1, entries, commit: 3 });
  assert.equal(rig.appends.at(-1)!.batches[0]?.lastIndex, 4);
  assert.equal(rig.core.requests.blocked, false);
});

test("a leader whose apply thread has stalled drops proposals and rejects its own clients' requests", async () => {
  const rig = await alone();
  const large = new Uint8Array(1 << 20);
  let refused = 0;
  for (let callId = 1; callId <= 300; callId++) {
    rig.propose(callId, large);
    if (rig.failed.get(callId)?.message === "etcdserver: too many requests") refused++;
  }
  assert.ok(refused > 30 && refused < 60, `${refused} rejected`);
  await turn();
  rig.applied();
  await turn();
  rig.applied();
  rig.propose(1000, large);
  assert.equal(rig.failed.get(1000), undefined);
});

test("campaigns after one to two times --election-timeout without a leader, in ticks of --heartbeat-interval (§5.2)", () => {
  for (const [flags, ticksMin] of [
    [[], 10],
    [["--heartbeat-interval=50", "--election-timeout=1500"], 30],
  ] as const) {
    const rig = new Rig(3, flags);
    let ticks = 0;
    while (!rig.sent.some(({ type }) => type === MessageType.PreVote)) {
      assert.ok(ticks < 2 * ticksMin, `${ticks} ticks`);
      rig.core.tick();
      ticks++;
    }
    assert.ok(ticks >= ticksMin, `${ticks} ticks`);
  }
});

test("without a leader, holds proposals and reads up to a limit, rejects further ones, and times them out as etcd does", () => {
  const rig = new Rig(3);
  const large = new Uint8Array(1 << 20);
  rig.propose(7);
  const read = new JudgedCallWriter();
  read.appendCall(8, JudgedOp.Head, 0, 0, 0, 0);
  const { requests } = rig.core;
  requests.readLinearizable(read.bytes, 0, read.length);
  requests.flush();
  for (let callId = 100; callId < 164; callId++) assert.equal(rig.propose(callId, large), null);
  assert.equal(rig.propose(164)?.message, "etcdserver: too many requests");
  const record = callRecord(9, 0, large);
  for (let i = 0; i < 64; i++) requests.readLinearizable(record, 0, record.length);
  assert.equal(rig.failed.size, 0);
  requests.readLinearizable(record, 0, record.length);
  assert.equal(rig.failed.get(9)?.message, "etcdserver: too many requests");
  rig.failed.clear();
  assert.equal(requests.blocked, false, "calls that need no leader are still served");
  rig.now += 6999;
  rig.core.tick();
  assert.equal(rig.failed.size, 0);
  rig.now += 1;
  rig.core.tick();
  assert.equal(rig.failed.get(7)?.message, "context deadline exceeded");
  assert.equal(rig.failed.get(8)?.message, "etcdserver: request timed out");
  assert.equal(rig.propose(165), null);
});

test("forwards held proposals to a new leader and matches the committed entries to their callers", async () => {
  const rig = new Rig(3);
  rig.propose(7);
  rig.receive({ type: MessageType.Heartbeat, commit: 0 });
  const forwarded = rig.sent.find(({ type }) => type === MessageType.Prop)!;
  assert.deepEqual([forwarded.to, forwarded.entries[0]!.count], [2n, 1]);
  const entries = [forwarded.entries[0]!.at(2, 4)];
  rig.receive({ type: MessageType.App, index: 3, logTerm: 1, entries, commit: 4 });
  await turn();
  assert.deepEqual(rig.handed.at(-1)!.callIds, [7]);
});

test("fails proposals lost with an exited leader once the next leader commits an entry", async () => {
  for (const hasEnded of [true, false]) {
    const rig = new Rig(3);
    rig.receive({ type: MessageType.Heartbeat, commit: 3 });
    rig.propose(7);
    rig.propose(8);
    const [, kept] = rig.sent.filter(({ type }) => type === MessageType.Prop);
    rig.receive({ type: MessageType.App, index: 3, logTerm: 1, entries: [kept!.entries[0]!.at(2, 4)], commit: 3 });
    if (hasEnded) rig.core.ended(2n);
    const entries = [EntryBatch.single({ term: 3, index: 5, type: EntryType.Normal, data: new Uint8Array() })];
    rig.receive({ type: MessageType.App, from: 3n, term: 3, index: 4, logTerm: 2, entries, commit: 5 });
    await turn();
    assert.deepEqual(
      rig.handed.flatMap(({ callIds }) => callIds),
      [8, 0],
    );
    // One that lives may still pass it on.
    const given = hasEnded ? [[7, "etcdserver: request timed out, possibly due to previous leader failure"]] : [];
    assert.deepEqual(
      [...rig.failed].map(([callId, { message }]) => [callId, message]),
      given,
    );
  }
});

test("a deposed leader fails the proposals that its successor does not have", async () => {
  const rig = new Rig(3);
  rig.core.raft.node.campaign();
  rig.core.raft.pump();
  await turn();
  rig.receive({ type: MessageType.PreVoteResp });
  await turn();
  rig.receive({ type: MessageType.VoteResp });
  await turn();
  assert.ok(rig.core.isLeader);
  rig.propose(7);
  await turn();
  const entries = [EntryBatch.single({ term: 3, index: 4, type: EntryType.Normal, data: new Uint8Array() })];
  rig.receive({ type: MessageType.App, from: 3n, term: 3, index: 3, logTerm: 1, entries, commit: 3 });
  await turn();
  assert.equal(rig.failed.size, 0, "the outcome is not known yet");
  rig.receive({ type: MessageType.Heartbeat, from: 3n, term: 3, commit: 4 });
  await turn();
  assert.equal(rig.failed.get(7)?.message, "etcdserver: request timed out, possibly due to previous leader failure");
});

test("sends the ReadIndex for a waiting read as soon as a leader is known", () => {
  const rig = new Rig(3);
  const read = new JudgedCallWriter();
  read.appendCall(8, JudgedOp.Head, 0, 0, 0, 0);
  rig.core.requests.readLinearizable(read.bytes, 0, read.length);
  rig.core.requests.flush();
  rig.receive({ type: MessageType.Heartbeat, commit: 0 });
  assert.deepEqual(
    rig.sent.filter(({ type }) => type === MessageType.ReadIndex).map(({ to }) => to),
    [2n],
  );
});

test("--strict-reconfig-check: rejects adding a member to an unhealthy cluster, unless disabled", () => {
  for (const [flags, refusal] of [
    [[], "etcdserver: unhealthy cluster"],
    [["--strict-reconfig-check=false"], undefined],
  ] as const) {
    const rig = new Rig(3, flags);
    let text: string | undefined;
    rig.core.cluster.reconfiguration.add(["http://d:1"], false, ({ error }) => (text = error?.message));
    assert.equal(text, refusal);
  }
});

test("entries overwritten by a new leader stop counting as unapplied bytes", async () => {
  const rig = new Rig(3);
  const data = new Uint8Array(8 << 20);
  for (let term = 2; term < 12; term++) {
    const entries = [EntryBatch.single({ term, index: 4, type: EntryType.Normal, data })];
    assert.equal(rig.receive({ type: MessageType.App, term, index: 3, logTerm: 1, entries, commit: 3 }), "ok");
    await turn();
  }
  assert.equal(rig.core.requests.blocked, false);
});

test("passes proposals received during a leadership transfer to the next leader", async () => {
  const lead = async (): Promise<Rig> => {
    const rig = new Rig(3);
    rig.core.raft.node.campaign();
    rig.core.raft.pump();
    await turn();
    rig.receive({ type: MessageType.PreVoteResp });
    await turn();
    rig.receive({ type: MessageType.VoteResp });
    await turn();
    assert.ok(rig.core.isLeader);
    rig.core.raft.node.transferLeader(2n);
    const entries = [EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: put })];
    assert.equal(rig.receive({ type: MessageType.Prop, from: 3n, term: 0, entries }), "leaderTransfer");
    return rig;
  };
  const followed = await lead();
  followed.receive({ type: MessageType.Heartbeat, term: 3, commit: 3 });
  await turn();
  const passedOn = followed.sent.filter(({ type }) => type === MessageType.Prop);
  assert.deepEqual(
    passedOn.map(({ to, entries }) => [to, entries[0]!.count]),
    [[2n, 1]],
  );
  const stayed = await lead();
  const { lastIndex } = stayed.core.raft;
  stayed.core.tick();
  assert.equal(stayed.core.raft.lastIndex, lastIndex);
  // Others still answer this leader.
  for (let i = 0; i < 10; i++) {
    for (const from of [2n, 3n]) stayed.receive({ type: MessageType.HeartbeatResp, from });
    stayed.core.tick();
  }
  assert.equal(stayed.core.raft.lastIndex, lastIndex + 1, "the transfer was aborted");
});

test("a follower with a hung disk accumulates no work from heartbeats and empty appends", () => {
  const rig = new Rig(3);
  rig.isDiskQuick = false;
  rig.receive({ type: MessageType.Heartbeat, commit: 0 });
  const before = rig.appends.length;
  for (let i = 0; i < 1000; i++) {
    rig.receive({ type: MessageType.Heartbeat, commit: 3 });
    rig.receive({ type: MessageType.App, index: 3, logTerm: 1, commit: 3 });
    rig.core.tick();
  }
  assert.equal(rig.appends.length, before);
  const responses = (): number => rig.sent.filter(({ type }) => type === MessageType.AppResp).length;
  assert.equal(responses(), 0, "nothing is acknowledged");
  rig.sync();
  assert.equal(responses(), 1);
});

test("a follower does not campaign while its disk is stalled, and does once it recovers", () => {
  const rig = new Rig(3);
  rig.isDiskQuick = false;
  const entries = [EntryBatch.single({ term: 2, index: 4, type: EntryType.Normal, data: new Uint8Array(1) })];
  rig.receive({ type: MessageType.App, index: 3, logTerm: 1, entries, commit: 3 });
  rig.now += 2001;
  const pass = (): void => {
    for (let i = 0; i < 40; i++) rig.core.tick();
  };
  const stands = (): boolean => rig.sent.some(({ type }) => type === MessageType.PreVote);
  pass();
  assert.equal(stands(), false);
  rig.sync();
  pass();
  assert.equal(stands(), true);
});

test("exits with etcd's message if acknowledged entries are missing from the WAL", () => {
  const rig = new Rig(3);
  assert.equal(rig.receive({ type: MessageType.Heartbeat, commit: 3 }), "ok");
  assert.deepEqual(rig.fatals, []);
  assert.equal(rig.receive({ type: MessageType.Heartbeat, commit: 5 }), "commitBeyondLog");
  assert.deepEqual(rig.fatals, [
    "tocommit(5) is out of range [lastIndex(3)]. Was the raft log corrupted, truncated, or lost?",
  ]);
});

/** All requests that have been committed. */
function committed(rig: Rig): InternalRaftRequest[] {
  return rig.handed.flatMap(({ batch }) =>
    Array.from({ length: batch.count }, (_, i) => decodeInternalRaftRequest(batch.dataOf(batch.firstIndex + i))),
  );
}

test("NOSPACE: proposes an alarm for this member when the apply thread reports that the quota is exceeded", async () => {
  const rig = await alone();
  rig.core.onApplyEvent({ type: "noSpace", callId: 7 });
  await turn();
  const alarms = committed(rig).flatMap(({ alarm }) => alarm ?? []);
  assert.deepEqual(
    alarms.map(({ action, memberID, alarm }) => [action, memberID, alarm]),
    [[1, 1n, 1]],
  );
  assert.equal(rig.failed.get(7), undefined, "the call must not fail before the alarm is active");
  rig.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 1n, alarm: 1 }] });
  assert.deepEqual(rig.core.space.alarms, [{ memberId: 1n, alarm: 1 }]);
  assert.equal(rig.failed.get(7)?.message, "etcdserver: mvcc: database space exceeded");
});

test("auto-compaction: the leader proposes compactions as configured", async () => {
  for (const [flags, revisions] of [
    [["--auto-compaction-mode=periodic", "--auto-compaction-retention=5m"], [10]],
    [["--auto-compaction-mode=revision", "--auto-compaction-retention=4"], [96]],
    [["--auto-compaction-mode=revision"], []],
  ] as const) {
    const rig = await alone(flags);
    for (const revision of [10, 100]) {
      Object.assign(rig.progress, { revision });
      rig.core.tick();
      await turn();
      rig.now += 5 * 60_000;
    }
    // The second tick is five minutes after the first.
    const compactions = committed(rig).flatMap(({ compaction }) => compaction ?? []);
    assert.deepEqual(
      compactions.map(({ revision }) => revision),
      revisions,
      flags.join(" "),
    );
  }
});

test("auto-compaction: proposes nothing while the cluster is corrupt", async () => {
  const rig = await alone(["--auto-compaction-mode=revision", "--auto-compaction-retention=4"]);
  rig.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 2n, alarm: 2 }] });
  Object.assign(rig.progress, { revision: 100 });
  for (let i = 0; i < 2; i++) {
    rig.core.tick();
    await turn();
    rig.now += 5 * 60_000;
  }
  assert.deepEqual(
    committed(rig).flatMap(({ compaction }) => compaction ?? []),
    [],
  );
});

test("rejects calls over the quota once the alarm is active or they time out", async () => {
  const rig = await alone(["--quota-backend-bytes=10000"]);
  rig.core.space.refuse(5);
  rig.core.tick();
  assert.equal(rig.failed.size, 0);
  rig.now += 3000;
  rig.core.space.refuse(6);
  rig.now += 4000;
  rig.core.tick();
  assert.deepEqual([...rig.failed.keys()], [5], "5 s and two election timeouts");
  rig.core.onApplyEvent({ type: "alarms", index: 9, alarms: [{ memberId: 2n, alarm: 1 }] });
  assert.deepEqual([...rig.failed.keys()], [5], "the alarm belongs to another member");
  rig.core.onApplyEvent({ type: "alarms", index: 10, alarms: [{ memberId: 1n, alarm: 1 }] });
  rig.core.space.refuse(8);
  assert.deepEqual([...rig.failed.keys()], [5, 6, 8]);
});

test("at startup, applies only the committed entries after the consistent index", async () => {
  const rig = new MemberRig(1);
  const data = new Uint8Array(8);
  for (let index = 2; index <= 9; index++)
    rig.state.log.entriesRecord(EntryBatch.single({ term: 1, index, type: EntryType.Normal, data }));
  rig.state.log.hardStateRecord({ term: 1, vote: none, commit: 8 });
  const core = new MemberCore(rig.surroundings, { ...rig.state, ready: { ...rig.state.ready, consistentIndex: 5 } });
  core.begin();
  await turn();
  const indexes = rig.handed.flatMap(({ batch }) =>
    Array.from({ length: batch.count }, (_, i) => batch.firstIndex + i),
  );
  assert.deepEqual(indexes, [6, 7, 8], "9 is not known to be committed");
});

test("becomes ready when its own publish proposal is applied, not on one replayed from a previous run", async () => {
  const { core, surroundings } = await alone();
  const isReady = (): Promise<boolean> =>
    Promise.race([core.ready.then(() => true), new Promise<boolean>((resolve) => setImmediate(resolve, false))]);
  const { name, advertiseClientUrls } = surroundings.config;
  const clientURLs = advertiseClientUrls.map(({ text }) => text);
  const members = [{ id: 1n, name, peerURLs: [], clientURLs, isLearner: false }];
  core.onApplyEvent({ type: "members", index: 5, members, isOwn: false });
  assert.equal(await isReady(), false);
  core.onApplyEvent({ type: "members", index: 9, members, isOwn: true });
  assert.equal(await isReady(), true);
});

test("calls stateChanged after a promoted learner has become a voter", () => {
  const rig = new MemberRig(2);
  const { ready } = rig.state;
  const members = ready.members.map((member) => ({ ...member, isLearner: member.id === 1n }));
  const confState = { ...emptyConfState, voters: [2n], learners: [1n] };
  const told: (boolean | undefined)[] = [];
  const stateChanged = (): void => void told.push(core.cluster.view.local?.isLearner);
  const core = new MemberCore(
    { ...rig.surroundings, stateChanged },
    { ...rig.state, ready: { ...ready, confState, members } },
  );
  core.begin();
  const data = new Uint8Array();
  const entries = [EntryBatch.single({ term: 2, index: 3, type: EntryType.ConfChange, data })];
  core.receive(message({ type: MessageType.App, to: 1n, from: 2n, term: 2, index: 2, logTerm: 1, entries, commit: 3 }));
  core.onDurable(rig.appends.at(-1)!.token);
  told.length = 0;
  core.onApplyEvent({
    type: "confChange",
    index: 3,
    accepted: true,
    id: 7n,
    changeType: ConfChangeType.AddNode,
    nodeId: 1n,
    refusal: null,
    confState: { ...emptyConfState, voters: [1n, 2n] },
    members: ready.members,
    removedSelf: false,
  });
  assert.deepEqual(told, [false]);
});
