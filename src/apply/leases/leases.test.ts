/** Tests applying lease requests: responses, key deletion in one revision, slices, alarms, quota and lease events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  AlarmAction,
  AlarmType,
  decodeLeaseGrantResponse,
  decodeLeaseRevokeResponse,
  decodeRangeResponse,
  encodeInternalRaftRequest,
  type InternalRaftRequestInit,
} from "../../proto/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { readLeaseEvents } from "./lease-events.js";
import { memberId, Harness } from "../harness.test-support.js";

const grant = (ID: bigint, TTL = 60): InternalRaftRequestInit => ({ leaseGrant: { ID, TTL } });
const revoke = (ID: bigint): InternalRaftRequestInit => ({ leaseRevoke: { ID } });
const put = (key: string, lease = 0n): InternalRaftRequestInit => ({ put: { key: Buffer.from(key), lease } });

function keysOf(harness: Harness): string[] {
  const everything = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  return decodeRangeResponse(harness.range(everything).message).kvs.map(({ key }) => Buffer.from(key).toString());
}

/** Returns the lease events that the main thread would receive. */
function drainLeaseEvents(harness: Harness): string[] {
  const events: string[] = [];
  harness.leaseEvents.send({
    send: (bytes, length) => {
      readLeaseEvents(new DataView(bytes.buffer, 0, length), 0, {
        granted: (low, _, ttl) => void events.push(`granted ${low} ${ttl}`),
        revoked: (low) => void events.push(`revoked ${low}`),
        checkpointed: (low, _, remaining) => void events.push(`checkpointed ${low} ${remaining}`),
      });
      return true;
    },
  });
  return events;
}

test("grant and revoke return their results and emit lease events", async () => {
  const harness = await Harness.open();
  const granted = decodeLeaseGrantResponse(harness.request(grant(5n, 1)).message);
  assert.deepEqual([granted.ID, granted.TTL, granted.error, granted.header?.revision], [5n, 2, "", 1]);
  assert.deepEqual(harness.request(grant(5n)).text, "etcdserver: lease already exists");
  assert.deepEqual(harness.request(grant(0n)).text, "etcdserver: requested lease not found");
  assert.deepEqual(harness.request(grant(6n, 9_000_000_001)).text, "etcdserver: too large lease TTL");
  harness.request({ leaseCheckpoint: { checkpoints: [{ ID: 5n, remainingTTL: 1 }] } });
  assert.equal(decodeLeaseRevokeResponse(harness.request(revoke(5n)).message).header?.revision, 1);
  assert.deepEqual(harness.request(revoke(5n)).text, "etcdserver: requested lease not found");
  assert.deepEqual(drainLeaseEvents(harness), ["granted 5 2", "checkpointed 5 1", "revoked 5"]);
});

test("revoke deletes the keys in key order in one revision, except those that have left the lease", async () => {
  const harness = await Harness.open();
  harness.request(grant(5n));
  harness.request(grant(6n));
  for (const key of ["c", "a", "b", "moved", "freed"]) harness.request(put(key, 5n));
  harness.request(put("moved", 6n));
  harness.request(put("freed"));
  harness.request(put("z", 6n));
  const before = harness.store.currentRevision;
  const order: string[] = [];
  harness.store.changeListener = {
    keysChanged(changes) {
      const view = { bytes: new Uint8Array(0), start: 0, end: 0 };
      for (let i = 0; i < changes.count; i++) {
        assert.ok(changes.isDelete(i));
        changes.read(i, view);
        order.push(Buffer.from(view.bytes.subarray(view.start + 2, view.end)).toString());
      }
    },
  };
  assert.equal(decodeLeaseRevokeResponse(harness.request(revoke(5n)).message).header?.revision, before + 1);
  assert.deepEqual(order.splice(0), ["a", "b", "c"]);
  assert.deepEqual(keysOf(harness), ["freed", "moved", "z"]);
  harness.request(revoke(6n));
  assert.deepEqual(order, ["moved", "z"]);
});

test("a large lease is revoked in slices, with the response sent at the end", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  for (let i = 0; i < 2000; i++) harness.applyAsFollower(put(`k${i}`, 5n));
  const before = harness.store.currentRevision;
  const reply = harness.request(revoke(5n));
  assert.equal(decodeLeaseRevokeResponse(reply.message).header?.revision, before + 1);
  assert.deepEqual(keysOf(harness), []);
});

test("keys are reattached to their leases after a restart", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  harness.request(grant(5n));
  harness.request(grant(6n));
  harness.request(put("a", 5n));
  harness.request(put("b", 5n));
  harness.request(put("b", 6n));
  harness.request(put("c", 6n));
  harness.request({ deleteRange: { key: Buffer.from("c") } });
  const restarted = await Harness.open({ backend: backend.crashed() });
  assert.equal(restarted.leases.count, 2);
  assert.deepEqual(restarted.leases.keysOf(6, 0).map(String), harness.leases.keysOf(6, 0).map(String));
  restarted.request(revoke(6n));
  assert.deepEqual(keysOf(restarted), ["a"]);
});

test("NOSPACE rejects only grants, CORRUPT also revokes; a grant over the quota succeeds", async () => {
  const harness = await Harness.open({ leaseIds: [5n] });
  const alarm = (action: number, type: number): void => {
    harness.request({ alarm: { action, memberID: memberId, alarm: type } });
  };
  alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE);
  assert.equal(harness.request(grant(6n)).text, "etcdserver: mvcc: database space exceeded");
  assert.equal(harness.request(revoke(5n)).code, 0);
  alarm(AlarmAction.DEACTIVATE, AlarmType.NOSPACE);
  alarm(AlarmAction.ACTIVATE, AlarmType.CORRUPT);
  assert.equal(harness.request(grant(6n)).text, "etcdserver: corrupt cluster");
  assert.equal(harness.request(revoke(5n)).text, "etcdserver: corrupt cluster");
  const full = await Harness.open({ quotaBackendBytes: 1 });
  const entry = encodeInternalRaftRequest({ ...grant(6n), header: { ID: 7n } });
  assert.equal(full.applyEntries([entry], [9])[0]?.code, 0);
  assert.deepEqual(full.events, [{ type: "noSpace" }]);
  assert.ok(full.leases.has(6, 0));
});
