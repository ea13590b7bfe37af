/** Tests the quota's NOSPACE alarm: what raises it, for which member, how often, and what each request costs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { emptyProgress, type ActiveAlarm } from "../../apply/index.js";
import {
  encodeLeaseGrantRequest,
  encodePutRequest,
  encodeTxnRequest,
  writeVarint64,
  RequestField,
  type RequestOpInit,
} from "../../proto/index.js";
import { diskAlarmIdOf } from "../../state/membership/index.js";
import { message as raftMessage } from "../../peer/messages.test-support.js";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { MemberHarness } from "../member/member-harness.test-support.js";
import type { DiskState } from "../cluster/publisher.js";
import { FakeDisk } from "./fake-disk.test-support.js";
import { SpaceGuard } from "./space-guard.js";

const noSpace = 1;
const corrupt = 2;
/** The overhead in bytes that etcd adds to the cost of a put. */
const overhead = 256;

/** The `SpaceGuard` of member 1, whose database has `used` bytes. */
class Harness {
  raised = 0;
  readonly diskStates: DiskState[] = [];
  readonly lines: unknown[] = [];
  /** The alarms that the apply thread has written to the alarm board. */
  active: number[] = [noSpace, corrupt];
  readonly disk = new FakeDisk(2 ** 30);
  readonly withdrawal = { isQuorumFull: true as boolean | null, arePeersFull: false };
  readonly raft = { leader: 2n, isLeader: false, commitIndex: 0, lastIndex: 0 };
  nowMs = 0;
  unblocked = 0;
  dropped = 0;
  /** The value of `isFallingBehind` at each call of `stateChanged`. */
  readonly changes: boolean[] = [];
  tombstoneBytes = 0;
  readonly view = { isServingLearner: false };
  readonly guard: SpaceGuard;
  /** Calls that failed with an error. */
  readonly failed: MemberHarness["failed"];

  constructor(quota: string, used: number, alarms: readonly ActiveAlarm[] = []) {
    const { dependencies, failed } = new MemberHarness(1, { flags: [`--quota-backend-bytes=${quota}`] });
    this.failed = failed;
    const warn = (message: string, fields?: unknown): void => void this.lines.push([message, fields]);
    const progress = { ...emptyProgress(), dbSize: used };
    const logger = { ...dependencies.logger, warn };
    const publisher = {
      raiseNoSpace: (): void => void this.raised++,
      updateDiskAlarm: (state: DiskState): void => void this.diskStates.push(state),
    };
    this.guard = new SpaceGuard(
      {
        ...dependencies,
        logger,
        apply: {
          ...dependencies.apply,
          progress,
          measureDelete: () => Promise.resolve({ tombstoneBytes: this.tombstoneBytes, previousBytes: 0 }),
        },
        alarmBoard: { read: () => this.active },
        disk: this.disk.space,
        view: this.view,
        withdrawal: this.withdrawal,
        raft: this.raft,
        symptoms: { droppedForSpace: () => void this.dropped++ },
        nowMs: () => this.nowMs,
        unblocked: () => void this.unblocked++,
        stateChanged: () => void this.changes.push(this.guard.isFallingBehind),
        requests: { proposals: { heldBytes: 0 } },
      },
      publisher,
      7000,
      alarms,
    );
  }

  exceeds(field: number, message: Uint8Array): boolean {
    return this.guard.isOutOfSpace(field, message, 0, message.length);
  }
}

const put = (bytes: number): Uint8Array => encodePutRequest({ key: Buffer.from("k"), value: Buffer.alloc(bytes - 1) });
const putOp = (bytes: number): RequestOpInit => ({
  request: { case: "requestPut", value: { key: Buffer.from("k"), value: Buffer.alloc(bytes - 1) } },
});

function varint(value: number): Uint8Array {
  const bytes = new Uint8Array(10);
  return bytes.subarray(0, writeVarint64(BigInt(value), bytes, 0));
}

test("accepts a put while the file size plus its cost is below the quota, and otherwise raises the alarm", () => {
  const harness = new Harness("10000", 9000);
  assert.equal(harness.exceeds(RequestField.Put, put(10_000 - 9000 - overhead - 1)), false);
  assert.deepEqual([harness.raised, harness.lines], [0, []]);
  assert.equal(harness.exceeds(RequestField.Put, put(10_000 - 9000 - overhead)), true);
  assert.equal(harness.raised, 1);
  const fields = { "quota-size-bytes": 10_000, "message-cost-bytes": 1000 };
  assert.deepEqual(harness.lines, [["message exceeded backend quota; raising alarm", fields]]);
});

test("a transaction costs its larger branch, including nested ones; a lease grant 64 bytes; requests that free space nothing", () => {
  const harness = new Harness("10000", 9000);
  const half = [putOp(244), putOp(243)];
  assert.equal(harness.exceeds(RequestField.Txn, encodeTxnRequest({ success: half, failure: half })), false);
  assert.equal(
    harness.exceeds(RequestField.Txn, encodeTxnRequest({ success: [putOp(1)], failure: [putOp(244), putOp(244)] })),
    true,
  );
  const nested: RequestOpInit = { request: { case: "requestTxn", value: { failure: [putOp(244)] } } };
  assert.equal(harness.exceeds(RequestField.Txn, encodeTxnRequest({ success: [nested, putOp(243)] })), false);
  assert.equal(harness.exceeds(RequestField.Txn, encodeTxnRequest({ success: [nested, putOp(244)] })), true);
  const grant = encodeLeaseGrantRequest({ TTL: 60 });
  assert.equal(new Harness("10000", 10_000 - 65).exceeds(RequestField.LeaseGrant, grant), false);
  assert.equal(new Harness("10000", 10_000 - 64).exceeds(RequestField.LeaseGrant, grant), true);
  const full = new Harness("10000", 20_000);
  for (const field of [RequestField.DeleteRange, RequestField.Compaction, RequestField.LeaseRevoke]) {
    assert.equal(full.exceeds(field, new Uint8Array(5000)), false);
  }
  assert.equal(full.exceeds(RequestField.Txn, encodeTxnRequest({})), false);
  assert.equal(full.raised, 0);
});

test("a transaction nested to the parser's limit costs as much as its innermost put", () => {
  let txn = encodeTxnRequest({ success: [putOp(100)] });
  for (let depth = 0; depth < 20_000; depth++) {
    const op = Buffer.concat([Uint8Array.of(0x22), varint(txn.length), txn]);
    txn = Buffer.concat([Uint8Array.of(0x1a), varint(op.length), op]);
  }
  assert.equal(new Harness("10000", 10_000 - overhead - 101).exceeds(RequestField.Txn, txn), false);
  assert.equal(new Harness("10000", 10_000 - overhead - 100).exceeds(RequestField.Txn, txn), true);
});

test("a quota of 0 means etcd's default of 2 GiB, and a negative quota means no limit", () => {
  const twoGiB = 2 * 1024 ** 3;
  assert.equal(new Harness("0", twoGiB - overhead - 2).exceeds(RequestField.Put, put(1)), false);
  assert.equal(new Harness("0", twoGiB - overhead - 1).exceeds(RequestField.Put, put(1)), true);
  assert.equal(new Harness("-1", 1e15).exceeds(RequestField.Put, put(1)), false);
});

test("does not raise this member's NOSPACE while it is active, but does despite other alarms or members", async () => {
  for (const [alarms, raised] of [
    [[{ memberId: 1n, alarm: noSpace }], 0],
    [[{ memberId: 2n, alarm: noSpace }], 1],
    [[{ memberId: 1n, alarm: corrupt }], 1],
  ] as const) {
    const harness = new Harness("10", 20, alarms);
    assert.equal(harness.exceeds(RequestField.Put, put(1)), true);
    await harness.disk.leave(0);
    assert.equal(harness.raised, raised);
    assert.deepEqual(harness.diskStates, [{ low: true, isRaised: false, isBehind: false }]);
  }
  // Disarmed while the file is still too large: the next write raises it again.
  const harness = new Harness("10", 20, [{ memberId: 1n, alarm: noSpace }]);
  harness.guard.alarmsChanged([]);
  assert.equal(harness.exceeds(RequestField.Put, put(1)), true);
  assert.equal(harness.raised, 1);
  // It also does so if the apply thread has not reported the disarm yet, although the client already has the response.
  const early = new Harness("10", 20, [{ memberId: 1n, alarm: noSpace }]);
  early.active = [corrupt];
  assert.equal(early.exceeds(RequestField.Put, put(1)), true);
  assert.equal(early.raised, 1);
  // A waiting call is rejected once the alarm is reported, even if it was disarmed before that report arrived.
  const late = new Harness("10", 20);
  late.active = [];
  late.guard.rejectWithNoSpace(7);
  assert.deepEqual([...late.failed.keys()], []);
  late.guard.alarmsChanged([{ memberId: 1n, alarm: noSpace }]);
  assert.deepEqual([...late.failed.keys()], [7]);
});

test("on a full disk, rejects requests that need space even before the alarm is active, but not those that free space", async () => {
  const harness = new Harness("0", 0);
  assert.equal(harness.exceeds(RequestField.Put, put(1)), false);
  await harness.disk.leave(0);
  assert.equal(harness.exceeds(RequestField.Put, put(1)), true);
  assert.equal(harness.exceeds(RequestField.DeleteRange, new Uint8Array(10)), false);
  await harness.disk.leave(2 ** 30);
  assert.equal(harness.exceeds(RequestField.Put, put(1)), false);
});

test("a low disk raises the alarm only while no quorum has space, and holds writes until that is known", async () => {
  const harness = new Harness("0", 0);
  const { guard, disk, withdrawal, diskStates } = harness;
  await disk.leave(10 << 20);
  const stateAfter = (isQuorumFull: boolean | null): string => {
    withdrawal.isQuorumFull = isQuorumFull;
    guard.tick();
    assert.ok(guard.admits(raftMessage("append")));
    const writes = harness.exceeds(RequestField.Put, put(1)) ? "rejected" : guard.holdsWrites ? "held" : "accepted";
    return diskStates.at(-1)!.low ? `${writes} with an alarm` : writes;
  };
  assert.deepEqual([null, false, true].map(stateAfter), ["held", "accepted", "rejected with an alarm"]);
  assert.equal(harness.unblocked, 1);
  harness.raft.isLeader = true;
  assert.deepEqual([stateAfter(false), guard.admits(raftMessage("proposal"))], ["held", false]);
  harness.nowMs += 3500;
  assert.deepEqual([stateAfter(false), harness.unblocked], ["rejected", 2], "a leader that cannot hand over");
});

test("a burst waits for the database instead of making a disk low that has room for it", async () => {
  const harness = new Harness("0", 0);
  const { guard, disk, raft } = harness;
  const data = put(1 << 20);
  /** Appends puts until one must wait, and returns their number. */
  const burst = (): number => {
    for (let count = 0; ; count++) {
      assert.equal(harness.exceeds(RequestField.Put, data), false, `put ${count}`);
      if (guard.holdsWrites) return count;
      disk.space.appended(EntryBatch.single({ term: 1, index: ++raft.lastIndex, type: EntryType.Normal, data }));
    }
  };
  await disk.leave(100 << 20);
  assert.ok(burst() > 16);
  assert.ok(guard.admits(raftMessage("proposal")), "a forwarded proposal cannot wait");
  // Each flush restarts the time limit.
  for (let round = 1; round <= 3; round++) {
    await setImmediate();
    harness.nowMs += 3000;
    disk.flushedIndex = raft.lastIndex;
    guard.tick();
    await setImmediate();
    guard.tick();
    assert.deepEqual([guard.holdsWrites, harness.unblocked, disk.space.isLow], [false, round, false]);
    burst();
  }
  harness.nowMs += 3500;
  guard.tick();
  assert.deepEqual([guard.holdsWrites, harness.unblocked], [false, 4], "a database that is not flushed in time");
});

test("a member without space for the leader's entries clears an alarm that it has not seen applied", async () => {
  const harness = new Harness("0", 0);
  await harness.disk.leave(0);
  assert.deepEqual([harness.guard.admits(raftMessage("append")), harness.dropped], [false, 1]);
  await harness.disk.leave(0);
  harness.withdrawal.isQuorumFull = false;
  harness.guard.tick();
  assert.deepEqual(harness.diskStates.at(-1), { low: false, isRaised: false, isBehind: true });
});

test("a member is falling behind from the first new entry that it drops until it has stored one", async () => {
  const harness = new Harness("0", 0);
  const { guard, disk, raft, withdrawal, changes } = harness;
  const drop = (index: number): void => {
    const entries = [EntryBatch.single({ term: 1, index, type: EntryType.Normal, data: new Uint8Array(100) })];
    assert.equal(guard.admits(raftMessage("append", { entries })), false);
  };
  withdrawal.isQuorumFull = false;
  raft.lastIndex = 5;
  await disk.leave(0);
  drop(5);
  assert.equal(guard.isFallingBehind, false, "it already has that entry");
  drop(6);
  assert.equal(guard.isFallingBehind, true, "without a tick");
  drop(7);
  guard.tick();
  raft.lastIndex = 6;
  guard.tick();
  assert.deepEqual(changes, [true, false]);

  drop(7);
  withdrawal.isQuorumFull = true;
  guard.tick();
  assert.deepEqual(changes.splice(2), [true, false], "no other member has more to offer");
  withdrawal.isQuorumFull = false;
  guard.tick();
  await disk.leave(2 ** 30);
  guard.tick();
  assert.deepEqual(changes.splice(2), [true, false], "it has space again");

  raft.lastIndex = 7;
  await disk.leave(0);
  drop(8);
  harness.nowMs += 3500;
  drop(8);
  assert.deepEqual(changes.splice(2), [true, false], "the cluster has not continued without it");
});

test("a member that restarts without space for entries clears the alarm that its previous run did not see", async () => {
  const harness = new Harness("0", 0);
  harness.withdrawal.isQuorumFull = false;
  await harness.disk.leave(0);
  for (let polls = 0; polls < 20; polls++) {
    harness.guard.admits(raftMessage("append"));
    await harness.disk.leave(0);
  }
  assert.ok(harness.diskStates.some(({ low, isBehind }) => !low && isBehind));
  assert.equal(harness.diskStates.at(-1)!.isBehind, false, "the attempts are limited");
});

test("a member that restarts on a low disk keeps its alarm until its peers have reported", async () => {
  const harness = new Harness("0", 0, [{ memberId: diskAlarmIdOf(1n), alarm: noSpace }]);
  harness.withdrawal.isQuorumFull = null;
  await harness.disk.leave(0);
  assert.equal(harness.diskStates.length, 0);
  harness.withdrawal.isQuorumFull = false;
  await harness.disk.leave(0);
  assert.deepEqual(harness.diskStates, [{ low: false, isRaised: true, isBehind: false }]);
});

test("a serving learner over its quota rejects its own clients' writes at once, and raises no alarm", () => {
  const harness = new Harness("1000", 1000);
  harness.view.isServingLearner = true;
  assert.equal(harness.exceeds(RequestField.Put, put(10)), true);
  harness.guard.rejectWithNoSpace(1);
  harness.guard.appliedBeyondQuota();
  assert.deepEqual([harness.raised, [...harness.failed.keys()]], [0, [1]]);
});

test("a member that has stopped following keeps space for the deletes and compactions of a full quorum", async () => {
  const { guard, disk, withdrawal } = new Harness("0", 0);
  for (const isQuorumFull of [false, true]) {
    withdrawal.isQuorumFull = isQuorumFull;
    await disk.leave(3 << 20);
    assert.equal(guard.admits(raftMessage("append")), isQuorumFull);
  }
});

test("the space for deletes and compactions is kept from puts, unless the alarm makes them fail", async () => {
  const { guard, disk } = new Harness("0", 0);
  await disk.leave(3 << 20);
  const admits = (field: number): boolean => {
    const entry = { term: 2, index: 1, type: EntryType.Normal, data: Uint8Array.of(field * 8 + 2, 0) };
    return guard.admits(raftMessage("append", { entries: [EntryBatch.single(entry)] }));
  };
  assert.deepEqual([RequestField.Put, RequestField.Txn, RequestField.Alarm].map(admits), [false, false, true]);
  guard.alarmsChanged([{ memberId: 2n, alarm: noSpace }]);
  assert.equal(admits(RequestField.Put), true);
});

test("a member that drops entries is out of space only once its committed ones are flushed and measured", async () => {
  const harness = new Harness("0", 0);
  harness.raft.commitIndex = 2;
  for (const flushedIndex of [1, 2]) {
    harness.disk.flushedIndex = flushedIndex;
    await harness.disk.leave(0);
    assert.deepEqual([harness.guard.admits(raftMessage("append")), harness.dropped], [false, flushedIndex - 1]);
  }
});

test("a member with space rejects puts at once while no quorum has any, and raises no alarm of its own", () => {
  const harness = new Harness("0", 0);
  harness.withdrawal.arePeersFull = true;
  assert.equal(harness.exceeds(RequestField.Put, put(1)), true);
  harness.guard.rejectWithNoSpace(1);
  assert.deepEqual([harness.raised, [...harness.failed.keys()]], [0, [1]]);
});

test("a member with space accepts only small deletes while its peers are full", async () => {
  const harness = Object.assign(new Harness("0", 0), { tombstoneBytes: 2 ** 20 });
  const { guard, withdrawal } = harness;
  assert.deepEqual([guard.admitsAnyDelete, await guard.admitDelete([])], [true, true]);
  withdrawal.arePeersFull = true;
  assert.deepEqual([guard.admitsAnyDelete, await guard.admitDelete([])], [false, false]);
  harness.tombstoneBytes = 1000;
  assert.equal(await guard.admitDelete([]), true);
});
