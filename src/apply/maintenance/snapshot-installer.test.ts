/** Tests installing a snapshot on a lagging member while it has work in progress. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SerialQueue, silentLogger } from "../../platform/base/index.js";
import { callRecord } from "../../platform/native/batches.test-support.js";
import { crc32c } from "../../platform/native/index.js";
import {
  AlarmAction,
  AlarmType,
  encodeInternalRaftRequest,
  encodeRangeRequest,
  type InternalRaftRequestInit,
} from "../../proto/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { MvccStore } from "../../storage/mvcc/index.js";
import { readLeaseEvents } from "../leases/lease-events.js";
import { memberId, methods, raftTerm, Harness, type HarnessOptions } from "../harness.test-support.js";
import { installAtStart, SnapshotInstaller } from "./snapshot-installer.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const yieldTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const put = (key: string, value: string, lease = 0n): InternalRaftRequestInit => ({
  put: { key: bytes(key), value: bytes(value), lease },
});

/** The leader's history: many revisions, a lease with a key, an alarm, and a compaction that is still pending. */
const history: readonly InternalRaftRequestInit[] = [
  { leaseGrant: { ID: 5n, TTL: 60 } },
  ...Array.from({ length: 300 }, (_, i) => put(`k${i % 40}`, `v${i}`)),
  { leaseGrant: { ID: 7n, TTL: 70 } },
  put("leased", "x", 7n),
  { leaseRevoke: { ID: 5n } },
  { deleteRange: { key: bytes("k1"), rangeEnd: bytes("k2") } },
  { alarm: { action: AlarmAction.ACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE } },
  { compaction: { revision: 200 } },
];

async function pair(followed: number, options: HarnessOptions = {}) {
  const leader = await Harness.open();
  for (const request of history) leader.applyAsFollower(request);
  const files: string[] = [];
  const openSnapshot = (file: string): MemoryBackend => {
    files.push(file);
    return leader.backend as MemoryBackend;
  };
  const backend = new MemoryBackend({ flushAtOnce: true, openSnapshot });
  const follower = await Harness.open({ ...options, backend });
  for (const request of history.slice(0, followed)) follower.applyAsFollower(request);
  let restored = 0;
  const gaugeValues: boolean[] = [];
  const installer = new SnapshotInstaller({
    backend,
    store: follower.store,
    leases: follower.leases,
    membership: follower.membership,
    alarms: follower.alarms,
    auth: follower.auth,
    tenants: follower.tenants,
    applier: follower.applier,
    compactor: follower.compactor,
    watches: { restored: () => restored++ },
    metrics: { installing: (isActive) => gaugeValues.push(isActive) },
    rebuilds: new SerialQueue(),
    mvcc: { yield: yieldTurn, crc32c },
    leaseTtlMin: 2,
    hashBasis: 1,
    snapshotDir: "snap",
    post: (event) => void follower.events.push(event),
    logger: silentLogger,
  });
  return { leader, follower, installer, files, shown: gaugeValues, restored: () => restored };
}

const mark = { index: history.length, term: raftTerm };
const range = { key: bytes("\0"), rangeEnd: bytes("\0") };

test("a snapshot replaces all in-memory state, and later entries apply on top of it", async () => {
  const { leader, follower, installer, files, shown: gaugeValues, restored } = await pair(100);
  assert.equal(follower.leases.has(5, 0), true);
  follower.leaseEvents.drainAll();
  await installer.install(mark);
  assert.deepEqual(files, [`snap/${mark.index.toString(16).padStart(16, "0")}.snap.db`]);
  assert.equal(restored(), 1);
  assert.deepEqual(gaugeValues, [true, false]);
  assert.equal(follower.applier.appliedIndex, mark.index);
  assert.equal(follower.store.currentRevision, leader.store.currentRevision);
  assert.equal(follower.store.compactRevision, 200);
  assert.deepEqual(follower.alarms.all, [{ memberId, alarm: AlarmType.NOSPACE }]);
  assert.deepEqual(follower.alarmBoard.read(), [AlarmType.NOSPACE]);
  assert.deepEqual([follower.leases.has(5, 0), follower.leases.has(7, 0)], [false, true]);
  assert.deepEqual(
    follower.leases.keysOf(7, 0).map((key) => Buffer.from(key).toString()),
    ["leased"],
  );
  const event = follower.events.find(({ type }) => type === "installed");
  assert.deepEqual(event, {
    type: "installed",
    index: mark.index,
    members: [],
    removedMembers: [],
    clusterVersion: null,
    downgrade: { enabled: false, targetVersion: "" },
    alarms: follower.alarms.all,
    auth: { isEnabled: false, revision: 1 },
    invalidatedUsers: [],
    tenants: { settings: [], changedIndex: 0 },
  });
  const rejectedPut = { key: bytes("new"), value: bytes("y") };
  assert.notEqual(follower.request({ put: rejectedPut }).code, 0, "the alarm takes effect immediately");
  leader.applyAsFollower({ put: rejectedPut });
  for (const harness of [leader, follower]) {
    harness.applyAsFollower({
      alarm: { action: AlarmAction.DEACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE },
    });
    harness.applyAsFollower(put("new", "z"));
  }
  assert.deepEqual(follower.range(range).message, leader.range(range).message);
});

test("prefix quotas are restored from a snapshot and keep tracking usage", async () => {
  const { leader, follower, installer } = await pair(3);
  assert.equal(leader.changeTenants({ setting: { quota: { prefix: bytes("k"), keys: 40 } } }), "");
  await installer.install({ ...mark, index: mark.index + 1 });
  for (const harness of [leader, follower]) {
    harness.applyAsFollower({
      alarm: { action: AlarmAction.DEACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE },
    });
    for (let i = 0; i < 40; i++) harness.applyAsFollower(put(`k-${i}`, "z"));
  }
  const usage = ({ tenants }: Harness): unknown => tenants.quotas.all.map(({ keys, bytes: size }) => [keys, size]);
  assert.deepEqual(usage(follower), usage(leader));
  assert.equal(follower.tenants.quotas.all[0]!.keys, 40);
  assert.deepEqual(follower.range(range).message, leader.range(range).message);
});

test("the lease clock is notified of leases that a snapshot removes or adds", async () => {
  const { follower, installer } = await pair(3);
  follower.leaseEvents.drainAll();
  await installer.install(mark);
  const message = follower.leaseEvents.drainAll();
  const events: string[] = [];
  readLeaseEvents(new DataView(message.buffer), 0, {
    granted: (low, _high, ttl) => events.push(`granted ${low} ${ttl}`),
    revoked: (low) => events.push(`revoked ${low}`),
    checkpointed: () => assert.fail("no checkpoint"),
  });
  assert.deepEqual(events, ["revoked 5", "granted 7 70"]);
});

test("runs the snapshot's pending compaction and drops the previous one", async () => {
  const { leader, follower, installer } = await pair(150);
  await installer.install(mark);
  while (follower.store.pendingCompactions.length > 0) await yieldTurn();
  while (leader.store.pendingCompactions.length > 0) await yieldTurn();
  assert.deepEqual(follower.failures, []);
  assert.deepEqual(await follower.store.hashKv(0), await leader.store.hashKv(0));
  assert.equal(await follower.store.hash(), await leader.store.hash());
});

test("a long read that a snapshot interrupts starts again, and fails only if it names a compacted revision", async () => {
  const { leader, follower, installer } = await pair(250, { readSlice: { keys: 1, bytes: 1 } });
  const requests = [range, { ...range, revision: 240 }, { ...range, revision: 199 }];
  for (const [i, request] of requests.entries())
    follower.accept(callRecord(i + 1, methods.indexOf("range"), encodeRangeRequest(request)));
  for (let turn = 0; turn < 9; turn++) follower.calls.work();
  assert.equal(follower.calls.pendingCalls, requests.length);
  await installer.install(mark);
  const replies = follower.finishReads().toSorted((a, b) => a.callId - b.callId);
  const expected = requests.map((request) => leader.range(request));
  assert.deepEqual(
    replies.map(({ text, message }) => ({ text, message })),
    expected.map(({ text, message }) => ({ text, message })),
  );
  assert.match(replies[2]!.text, /compacted/);
});

test("an in-progress hash restarts", async () => {
  const { leader, follower } = await pair(250);
  while (leader.store.pendingCompactions.length > 0) await yieldTurn();
  const turns: (() => void)[] = [];
  const gate = (): Promise<void> => new Promise((resolve) => turns.push(resolve));
  const step = async (): Promise<void> => {
    for (const turn of turns.splice(0)) turn();
    await yieldTurn();
  };
  const opening = MvccStore.open({ backend: follower.backend, yield: gate, crc32c });
  await step();
  const store = await opening;
  const other = await MvccStore.open({ backend: leader.backend, yield: yieldTurn, crc32c });
  const hashes = [store.hashKv(0).then(({ hash }) => hash), store.hash()];
  await yieldTurn();
  assert.equal(turns.length, hashes.length, "both hashes have yielded");
  await follower.backend.finishInstall(await follower.backend.beginInstall(""), () => store.adopt(other));
  while (turns.length > 0) await step();
  assert.deepEqual(await Promise.all(hashes), [(await other.hashKv(0)).hash, await other.hash()]);
});

test("ignores a snapshot that is not newer, and rejects one that does not match its mark without changing state", async () => {
  const { follower, installer, files } = await pair(history.length);
  await installer.install(mark);
  assert.deepEqual(files, []);
  const lagging = await pair(10);
  const revision = lagging.follower.store.currentRevision;
  await assert.rejects(lagging.installer.install({ ...mark, index: mark.index + 1 }), /not at entry/);
  await assert.rejects(lagging.installer.install({ ...mark, term: 1 }), /not at entry/);
  assert.equal(lagging.follower.store.currentRevision, revision);
  assert.equal(lagging.follower.backend.consistentIndex, 10);
  assert.equal(follower.failures.length, 0);
});

test("startup repeats an installation only if it was interrupted", async () => {
  const { leader, follower } = await pair(10);
  const { backend } = follower;
  await installAtStart({ index: 10, term: raftTerm }, { backend, snapshotDir: "", logger: silentLogger });
  assert.equal(backend.consistentIndex, 10);
  await installAtStart(mark, { backend, snapshotDir: "", logger: silentLogger });
  assert.equal(backend.consistentIndex, mark.index);
  const store = await MvccStore.open({ backend, yield: yieldTurn, crc32c });
  assert.equal(store.currentRevision, leader.store.currentRevision);
});

test("if a snapshot interrupts the response to a transaction, the error says that the write was applied", async () => {
  const { follower, installer } = await pair(100);
  const success = Array.from({ length: 20 }, () => ({ request: { case: "requestRange" as const, value: range } }));
  const put = { request: { case: "requestPut" as const, value: { key: bytes("z") } } };
  follower.finishesLateResponses = false;
  follower.applyEntries([encodeInternalRaftRequest({ txn: { success: [put, ...success] }, header: { ID: 77n } })], [9]);
  const revision = follower.store.currentRevision;
  await installer.install(mark);
  assert.equal(
    follower.finishReads()[0]!.text,
    `etcdserver: the write was applied at revision ${revision}, but its response was not sent: the member has installed a snapshot`,
  );
});
