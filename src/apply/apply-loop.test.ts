/** Tests the apply loop turn by turn with fake mailboxes: messages go in, responses and progress come out. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf, EntryBatch, EntryType } from "../platform/base/index.js";
import { CallKind, inboxBytesUsual } from "../platform/native/index.js";
import {
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  encodeInternalRaftRequest,
  encodeRangeRequest,
  encodeWatchRequest,
  putOp,
  type RequestOpInit,
  type TxnRequestInit,
} from "../proto/index.js";
import type { Backend } from "../storage/backend/index.js";
import { ApplyLoop } from "./apply-loop.js";
import { InternalCallWriter, InternalOp } from "./leases/internal-calls.js";
import { appliedBefore } from "./leases/lease-events.js";
import {
  ApplyMessageKind,
  ApplyMessageWriter,
  emptyProgress,
  readProgress,
  type ApplyProgress,
} from "./messages/messages.js";
import { callRecord, parseReplies, type Reply } from "../platform/native/batches.test-support.js";
import { methods, raftTerm, Harness } from "./harness.test-support.js";

/** The receiving end of a mailbox. Frames messages as the addon does. */
class FakeMailbox {
  readonly messages: Uint8Array[] = [];
  /** Length of the buffer passed to the last `receive`. */
  bufferBytes = 0;
  receive(into: Uint8Array): number {
    this.bufferBytes = into.length;
    let at = 0;
    for (let next = this.messages[0]; next !== undefined; next = this.messages[0]) {
      const framed = 8 + Math.ceil(next.length / 8) * 8;
      if (at + framed > into.length && at === 0) return -framed;
      if (at + framed > into.length) break;
      new DataView(into.buffer, into.byteOffset).setUint32(at, next.length, true);
      into.set(next, at + 8);
      at += framed;
      this.messages.shift();
    }
    return at;
  }
}

interface LoopHarness {
  readonly harness: Harness;
  readonly inbox: FakeMailbox;
  readonly loop: ApplyLoop;
  readonly replies: Reply[];
  readonly progress: ApplyProgress;
  /** For each LEASES message, the applied index before its events. */
  readonly leaseMessageIndexes: number[];
  readonly failures: unknown[];
  readonly timers: (() => void)[];
  /** Runs one scheduled turn. */
  step(): void;
  /** Runs turns until none is scheduled. Returns how many ran. */
  settle(): number;
}

async function openLoop(
  toMainFull: { value: boolean } = { value: false },
  majorPageFaults = () => 0,
): Promise<LoopHarness> {
  const harness = await Harness.open({ majorPageFaults });
  const timers: (() => void)[] = [];
  const inbox = new FakeMailbox();
  // The applier sends some responses itself.
  const replies = harness.sent;
  const progress = emptyProgress();
  const failures: unknown[] = [];
  const leaseMessageIndexes: number[] = [];
  let turns: (() => void)[] = [];
  const loop = new ApplyLoop({
    installer: { install: () => Promise.reject(new Error("no snapshot is expected")) },
    applier: harness.applier,
    leases: { attachedKeys: 0, attachedKeyBytes: 0 },
    calls: harness.calls,
    watches: harness.watches,
    store: harness.store,
    backend: harness.backend,
    leaseEvents: harness.leaseEvents,
    publishState: () => {},
    authorizer: harness.authorizer,
    replies: harness.replies,
    fromMain: inbox,
    toMain: {
      send: (bytes, length) => {
        if (toMainFull.value) return false;
        const view = new DataView(bytes.buffer, bytes.byteOffset, length);
        if (view.getUint32(0, true) === ApplyMessageKind.Leases) leaseMessageIndexes.push(appliedBefore(view, 0));
        else readProgress(view, 0, progress);
        return true;
      },
    },
    reply: (bytes, length) => void replies.push(...parseReplies(bytes, length)),
    schedule: (turn) => void turns.push(turn),
    after: (_, run) => void timers.push(run),
    fatal: (error) => void failures.push(error),
  });
  const step = (): void => {
    const [turn] = turns;
    turns = turns.slice(1);
    turn?.();
  };
  const settle = (): number => {
    let count = 0;
    for (; turns.length > 0 && count < 1000; count++) step();
    return count;
  };
  return { harness, inbox, loop, replies, progress, leaseMessageIndexes, failures, timers, step, settle };
}

function entriesMessage(firstIndex: number, count: number, valueBytes = 1, term = raftTerm): Uint8Array {
  const entry = encodeInternalRaftRequest({
    put: { key: Buffer.from("a"), value: Buffer.alloc(valueBytes) },
    header: { ID: 3n },
  });
  const batch = new EntryBatch({
    term,
    firstIndex,
    types: new Uint8Array(count),
    ends: Uint32Array.from({ length: count }, (_, i) => (i + 1) * entry.length),
    bytes: Buffer.concat(Array.from({ length: count }, () => entry)),
  });
  const writer = new ApplyMessageWriter();
  writer.entries(
    batch,
    Uint32Array.from({ length: count }, (_, i) => firstIndex + i),
    0,
    raftTerm,
  );
  return copyOf(writer.bytes, 0, writer.length);
}

/** Builds an ENTRIES message with a single entry. */
function singleEntryMessage(index: number, data: Uint8Array, term = raftTerm): Uint8Array {
  const batch = EntryBatch.single({ term, index, type: EntryType.Normal, data });
  const writer = new ApplyMessageWriter();
  writer.entries(batch, Uint32Array.of(index), 0, raftTerm);
  return copyOf(writer.bytes, 0, writer.length);
}

function deleteAllMessage(index: number): Uint8Array {
  const deleteRange = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]), prevKv: true };
  return singleEntryMessage(index, encodeInternalRaftRequest({ deleteRange, header: { ID: 3n } }));
}

function txnMessage(index: number, txn: TxnRequestInit): Uint8Array {
  return singleEntryMessage(index, encodeInternalRaftRequest({ txn, header: { ID: 3n } }));
}

function callsMessage(minAppliedIndex: number, records: Uint8Array): Uint8Array {
  const writer = new ApplyMessageWriter();
  writer.beginCalls({ raftTerm, minAppliedIndex, commitIndex: 1, leaderId: 1n, startMs: 0 });
  writer.appendCall(records, 0, records.length);
  writer.finishCalls();
  return copyOf(writer.bytes, 0, writer.length);
}

/** Builds a cancellation as the dispatcher sends it: as a record in a CALLS message. */
function cancelMessage(callId: number): Uint8Array {
  return callsMessage(0, callRecord(callId, 0, new Uint8Array(0), CallKind.Cancel));
}

function callMessage(minAppliedIndex: number, callId: number, revision = 0): Uint8Array {
  return callsMessage(minAppliedIndex, callRecord(callId, 0, encodeRangeRequest({ key: Buffer.from("a"), revision })));
}

test("responds to the entries and reads of one wake-up in one batch, and reports progress", async () => {
  const { inbox, loop, replies, progress, settle } = await openLoop();
  inbox.messages.push(callMessage(2, 50), entriesMessage(1, 3), callMessage(0, 51));
  loop.wake();
  loop.wake();
  assert.ok(settle() <= 2, "one turn for the work, and one that finds nothing to do");
  assert.deepEqual(replies.map(({ callId }) => callId).sort(), [1, 2, 3, 50, 51]);
  assert.equal(progress.appliedIndex, 3);
  assert.equal(progress.revision, 4);
});

test("after a page fault, entries wait for the previous values that watchers need, but reads do not", async () => {
  let faults = 0;
  const { harness, inbox, loop, replies, timers, settle } = await openLoop(undefined, () => faults);
  const fetches: { main: number; finish: (hasWaited: boolean) => void }[] = [];
  (harness.backend as Backend).prefetchRecords = ([main], finish) => fetches.push({ main: main!, finish }) > 0;
  const responded = (...messages: Uint8Array[]): number[] => {
    inbox.messages.push(...messages);
    loop.wake();
    settle();
    return replies.splice(0).map(({ callId }) => callId);
  };
  const key = Buffer.from("a");
  faults++;
  assert.deepEqual([responded(entriesMessage(1, 1)), responded(entriesMessage(2, 1)), fetches], [[1], [2], []]);
  const watch = encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key, prevKv: true } } });
  const method = methods.indexOf("watch");
  responded(
    callsMessage(0, callRecord(90, method, new Uint8Array(0))),
    callsMessage(0, callRecord(90, method, watch, CallKind.Message)),
  );
  const count = callRecord(91, 0, encodeRangeRequest({ key, countOnly: true }));
  assert.deepEqual(
    responded(entriesMessage(3, 1), txnMessage(4, { success: [putOp({ key })] }), callsMessage(0, count)),
    [91],
  );
  assert.deepEqual(
    fetches.map(({ main }) => main),
    [3, 3],
  );
  fetches[0]!.finish(true);
  assert.deepEqual(responded(), [3, 90]);
  // The second prefetch never finishes, as on a stalled disk.
  timers.pop()!();
  assert.deepEqual(responded(), [4, 90]);
});

test("an entry of the size of a Kubernetes object takes a single turn", async () => {
  const { inbox, loop, replies, settle } = await openLoop();
  inbox.messages.push(entriesMessage(1, 1, 10_000));
  loop.wake();
  assert.equal(settle(), 1);
  assert.equal(replies.length, 1);
});

test("reports a new leader's first entry immediately, and defers progress for other entries", async () => {
  const { inbox, loop, progress, settle } = await openLoop();
  const applied = (message: Uint8Array): number => {
    inbox.messages.push(message);
    loop.wake();
    settle();
    return progress.appliedIndex;
  };
  assert.equal(applied(entriesMessage(1, 1)), 1);
  assert.equal(applied(entriesMessage(2, 1)), 1);
  assert.equal(applied(singleEntryMessage(3, new Uint8Array(0), raftTerm + 1)), 3);
  assert.equal(applied(entriesMessage(4, 1, 1, raftTerm + 1)), 3);
});

test("a lease event carries the preceding applied index, even if no progress was reported", async () => {
  const { harness, inbox, loop, leaseMessageIndexes, settle } = await openLoop();
  const grant = encodeInternalRaftRequest({ leaseGrant: { ID: 7n, TTL: 60 }, header: { ID: 3n } });
  const { appliedIndex } = harness.applier;
  inbox.messages.push(entriesMessage(appliedIndex + 1, 3));
  loop.wake();
  settle();
  inbox.messages.push(singleEntryMessage(appliedIndex + 4, grant));
  loop.wake();
  settle();
  assert.deepEqual(leaseMessageIndexes, [appliedIndex + 3]);
});

test("stops before any response or barrier if the main thread's mailbox rejects lease events", async () => {
  const { harness, inbox, loop, replies, failures, settle } = await openLoop({ value: true });
  const grant = encodeInternalRaftRequest({ leaseGrant: { ID: 7n, TTL: 60 }, header: { ID: 3n } });
  const barrier = new InternalCallWriter();
  barrier.appendCall(0, InternalOp.Barrier, 0, 0, 0, 9);
  inbox.messages.push(singleEntryMessage(1, grant), callsMessage(1, barrier.bytes.subarray(0, barrier.length)));
  loop.wake();
  settle();
  assert.deepEqual([harness.applier.appliedIndex, harness.events, replies], [1, [], []]);
  assert.match(String(failures[0]), /rejected lease events/);
});

test("receives a message larger than the buffer, and does not retain the enlarged buffer", async () => {
  const { inbox, loop, replies, settle } = await openLoop();
  inbox.messages.push(entriesMessage(1, 4, 1 << 20));
  loop.wake();
  settle();
  assert.equal(replies.length, 4);
  inbox.messages.push(entriesMessage(5, 1));
  loop.wake();
  settle();
  assert.equal(replies.length, 5);
  assert.equal(inbox.bufferBytes, inboxBytesUsual);
});

test("resends progress that did not fit in the main thread's mailbox", async () => {
  const full = { value: true };
  const { inbox, loop, progress, settle } = await openLoop(full);
  inbox.messages.push(entriesMessage(1, 1));
  loop.wake();
  settle();
  assert.equal(progress.appliedIndex, 0);
  full.value = false;
  settle();
  loop.wake();
  settle();
  assert.equal(progress.appliedIndex, 1);
});

test("a failure stops the loop and is reported once", async () => {
  const { inbox, loop, failures, settle, progress } = await openLoop();
  inbox.messages.push(entriesMessage(5, 1), entriesMessage(1, 1));
  loop.wake();
  settle();
  assert.match(String(failures[0]), /entries are not consecutive/);
  inbox.messages.push(entriesMessage(1, 1));
  loop.wake();
  assert.equal(settle(), 0);
  assert.equal(failures.length, 1);
  assert.equal(progress.appliedIndex, 0);
});

test("drain resolves when all received entries are applied", async () => {
  const { inbox, loop, harness, settle } = await openLoop();
  inbox.messages.push(entriesMessage(1, 2));
  const drained = loop.drain();
  settle();
  await drained;
  assert.equal(harness.applier.appliedIndex, 2);
});

test("a long delete runs in slices: reads see the previous state, and later entries wait", async () => {
  const { harness, inbox, loop, replies, settle, failures, step } = await openLoop();
  const keys = 3000;
  for (let i = 0; i < keys; i++)
    harness.applyAsFollower({ put: { key: Buffer.from(`k${i}`), value: Buffer.from("v") } });
  harness.applyAsFollower({ put: { key: Buffer.from("a"), value: Buffer.from("old") } });
  const revision = harness.store.currentRevision;
  const index = keys + 2;
  inbox.messages.push(
    deleteAllMessage(index),
    entriesMessage(index + 1, 2),
    callMessage(0, 50),
    callMessage(index, 51),
  );
  loop.wake();
  step();
  assert.deepEqual(
    replies.map(({ callId }) => callId),
    [50],
    "only the read has a response so far",
  );
  inbox.messages.push(callMessage(0, 52), entriesMessage(index + 3, 1));
  step();
  for (const { message } of replies) {
    const { kvs, header } = decodeRangeResponse(message);
    assert.equal(Buffer.from(kvs[0]!.value).toString(), "old");
    assert.equal(header?.revision, revision);
  }
  assert.equal(harness.applier.appliedIndex, keys + 1);
  let slices = 0;
  for (; harness.store.changeCount < keys - 512; slices++) {
    inbox.messages.push(callMessage(0, 53, revision + 1));
    step();
    assert.equal(replies.pop()?.text, "etcdserver: mvcc: required revision is a future revision");
  }
  assert.ok(slices >= 5, `${slices} slices`);
  settle();
  assert.deepEqual(
    replies.map(({ callId }) => callId).sort((a, b) => a - b),
    [50, 51, 52, index, index + 1, index + 2, index + 3],
  );
  const deleted = decodeDeleteRangeResponse(replies.find(({ callId }) => callId === index)!.message);
  assert.equal(deleted.deleted, keys + 1);
  assert.equal(deleted.prevKvs.length, keys + 1);
  assert.equal(deleted.header?.revision, revision + 1);
  const last = decodePutResponse(replies.find(({ callId }) => callId === index + 3)!.message);
  assert.equal(last.header?.revision, revision + 4);
  assert.deepEqual(failures, []);
});

test("serves calls while the backend is too full for more entries", async () => {
  const { harness, inbox, loop, replies, settle } = await openLoop();
  let freeCapacity = (): void => {};
  const capacity = new Promise<void>((resolve) => (freeCapacity = resolve));
  let isFull = true;
  Object.defineProperties(harness.backend, {
    isFull: { get: () => isFull },
    waitForCapacity: { value: () => capacity },
  });
  loop.wake();
  settle();
  inbox.messages.push(entriesMessage(1, 2), callMessage(0, 50), callMessage(1, 51));
  loop.wake();
  settle();
  assert.deepEqual(
    replies.splice(0).map(({ callId }) => callId),
    [50],
  );
  isFull = false;
  freeCapacity();
  await capacity;
  settle();
  assert.deepEqual(
    replies.map(({ callId }) => callId),
    [1, 2, 51],
  );
});

test("skips the reads and the response of a long transaction whose client has disconnected", async () => {
  const { harness, inbox, loop, replies, settle, failures } = await openLoop();
  const keys = 3000;
  for (let i = 0; i < keys; i++) harness.applyAsFollower({ put: { key: Buffer.from(`k${i}`) } });
  const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  const txn: TxnRequestInit = {
    success: [
      ...Array.from({ length: 20 }, (): RequestOpInit => ({ request: { case: "requestRange", value: all } })),
      { request: { case: "requestPut", value: { key: Buffer.from("last") } } },
    ],
  };
  inbox.messages.push(txnMessage(keys + 1, txn), cancelMessage(keys + 1), entriesMessage(keys + 2, 1));
  loop.wake();
  const turns = settle();
  assert.ok(turns < 5, `${turns} turns`);
  assert.deepEqual(
    replies.map(({ callId }) => callId),
    [keys + 2],
  );
  assert.equal(harness.store.liveKeys, keys + 2);
  assert.deepEqual(failures, []);
});
