/** NOSPACE from the quota's side: what raises it, for whom, how often, and what each request costs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyProgress, type ActiveAlarm } from "../../apply/index.js";
import {
  encodeLeaseGrantRequest,
  encodePutRequest,
  encodeTxnRequest,
  writeVarint64,
  RequestField,
  type RequestOpInit,
} from "../../proto/index.js";
import { MemberRig } from "../member/member-rig.test-support.js";
import type { DiskState } from "../cluster/publisher.js";
import { DiskSpace } from "./disk-space.js";
import { SpaceGuard } from "./space-guard.js";

const noSpace = 1;
const corrupt = 2;
/** etcd's own overhead of a put. */
const overhead = 256;

/** Of member 1, whose database has `used` bytes. */
class Rig {
  raised = 0;
  readonly told: DiskState[] = [];
  readonly lines: unknown[] = [];
  /** What apply has written on the board. */
  active: number[] = [noSpace, corrupt];
  readonly disk = new DiskSpace({ ask: () => new Promise(() => {}), flushedIndex: () => 0, failed: () => {} });
  readonly guard: SpaceGuard;
  /** Calls that were answered with an error. */
  readonly failed: MemberRig["failed"];

  constructor(quota: string, used: number, alarms: readonly ActiveAlarm[] = []) {
    const { surroundings, failed } = new MemberRig(1, { flags: [`--quota-backend-bytes=${quota}`] });
    this.failed = failed;
    const warn = (message: string, fields?: unknown): void => void this.lines.push([message, fields]);
    const progress = { ...emptyProgress(), dbSize: used };
    const logger = { ...surroundings.logger, warn };
    const publisher = {
      raiseNoSpace: (): void => void this.raised++,
      diskSpace: (state: DiskState): void => void this.told.push(state),
    };
    this.guard = new SpaceGuard(
      {
        ...surroundings,
        logger,
        apply: { ...surroundings.apply, progress },
        alarmBoard: { read: () => this.active },
        disk: this.disk,
      },
      publisher,
      7000,
      alarms,
    );
  }

  exceeds(of: number, message: Uint8Array): boolean {
    return this.guard.hasNoRoom(of, message, 0, message.length);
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
  const rig = new Rig("10000", 9000);
  assert.equal(rig.exceeds(RequestField.Put, put(10_000 - 9000 - overhead - 1)), false);
  assert.deepEqual([rig.raised, rig.lines], [0, []]);
  assert.equal(rig.exceeds(RequestField.Put, put(10_000 - 9000 - overhead)), true);
  assert.equal(rig.raised, 1);
  const fields = { "quota-size-bytes": 10_000, "message-cost-bytes": 1000 };
  assert.deepEqual(rig.lines, [["message exceeded backend quota; raising alarm", fields]]);
});

test("a transaction costs its larger branch, including nested ones; a lease grant 64 bytes; requests that free space nothing", () => {
  const rig = new Rig("10000", 9000);
  const half = [putOp(244), putOp(243)];
  assert.equal(rig.exceeds(RequestField.Txn, encodeTxnRequest({ success: half, failure: half })), false);
  assert.equal(
    rig.exceeds(RequestField.Txn, encodeTxnRequest({ success: [putOp(1)], failure: [putOp(244), putOp(244)] })),
    true,
  );
  const nested: RequestOpInit = { request: { case: "requestTxn", value: { failure: [putOp(244)] } } };
  assert.equal(rig.exceeds(RequestField.Txn, encodeTxnRequest({ success: [nested, putOp(243)] })), false);
  assert.equal(rig.exceeds(RequestField.Txn, encodeTxnRequest({ success: [nested, putOp(244)] })), true);
  const grant = encodeLeaseGrantRequest({ TTL: 60 });
  assert.equal(new Rig("10000", 10_000 - 65).exceeds(RequestField.LeaseGrant, grant), false);
  assert.equal(new Rig("10000", 10_000 - 64).exceeds(RequestField.LeaseGrant, grant), true);
  const full = new Rig("10000", 20_000);
  for (const of of [RequestField.DeleteRange, RequestField.Compaction, RequestField.LeaseRevoke]) {
    assert.equal(full.exceeds(of, new Uint8Array(5000)), false);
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
  assert.equal(new Rig("10000", 10_000 - overhead - 101).exceeds(RequestField.Txn, txn), false);
  assert.equal(new Rig("10000", 10_000 - overhead - 100).exceeds(RequestField.Txn, txn), true);
});

test("a quota of 0 means etcd's default of 2 GiB, and a negative quota means no limit", () => {
  const twoGiB = 2 * 1024 ** 3;
  assert.equal(new Rig("0", twoGiB - overhead - 2).exceeds(RequestField.Put, put(1)), false);
  assert.equal(new Rig("0", twoGiB - overhead - 1).exceeds(RequestField.Put, put(1)), true);
  assert.equal(new Rig("-1", 1e15).exceeds(RequestField.Put, put(1)), false);
});

test("does not raise this member's NOSPACE while it is active, but does despite other alarms or members", () => {
  for (const [alarms, raised] of [
    [[{ memberId: 1n, alarm: noSpace }], 0],
    [[{ memberId: 2n, alarm: noSpace }], 1],
    [[{ memberId: 1n, alarm: corrupt }], 1],
  ] as const) {
    const rig = new Rig("10", 20, alarms);
    assert.equal(rig.exceeds(RequestField.Put, put(1)), true);
    rig.disk.log(true);
    assert.equal(rig.raised, raised);
    assert.deepEqual(rig.told, [{ low: true, isRaised: raised === 0, isOverQuota: true }]);
  }
  // Disarmed while the file is still too large: the next write raises it again.
  const rig = new Rig("10", 20, [{ memberId: 1n, alarm: noSpace }]);
  rig.guard.alarmsChanged([]);
  assert.equal(rig.exceeds(RequestField.Put, put(1)), true);
  assert.equal(rig.raised, 1);
  // And so it does when apply has not told of the disarm yet, which its caller knows already.
  const early = new Rig("10", 20, [{ memberId: 1n, alarm: noSpace }]);
  early.active = [corrupt];
  assert.equal(early.exceeds(RequestField.Put, put(1)), true);
  assert.equal(early.raised, 1);
  // Who waits is answered by what was on, although it has been disarmed before apply's word of it came.
  const late = new Rig("10", 20);
  late.active = [];
  late.guard.refuse(7);
  assert.deepEqual([...late.failed.keys()], []);
  late.guard.alarmsChanged([{ memberId: 1n, alarm: noSpace }]);
  assert.deepEqual([...late.failed.keys()], [7]);
});

test("on a full disk, rejects requests that need space even before the alarm is active, but not those that free space", () => {
  const rig = new Rig("0", 0);
  assert.equal(rig.exceeds(RequestField.Put, put(1)), false);
  rig.disk.log(true);
  assert.equal(rig.exceeds(RequestField.Put, put(1)), true);
  assert.equal(rig.exceeds(RequestField.DeleteRange, new Uint8Array(10)), false);
  rig.disk.log(false);
  assert.equal(rig.exceeds(RequestField.Put, put(1)), false);
});
