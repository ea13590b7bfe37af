import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrWithdrawn, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import {
  EventType,
  newDeleteRangeResponse,
  newEvent,
  newKeyValue,
  newLeaseGrantResponse,
  newRangeResponse,
  newResponseHeader,
  newTxnResponse,
  newWatchResponse,
  type Event,
  type KeyValue,
  type RangeResponse,
  type ResponseHeader,
  type TxnRequestInit,
  type TxnResponse,
  type WatchCreateRequestInit,
  type WatchResponse,
} from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { campaign, observe } from "./election.js";
import { lock } from "./lock.js";
import { contenderKey, contendersOf, createIfAbsent, newestUpTo, oldest, readBytesMax } from "./requests.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();
const header = (revision: number): ResponseHeader => ({ ...newResponseHeader(), revision });
const kv = (key: string, createRevision: number, value = ""): KeyValue => ({
  ...newKeyValue(),
  key: bytes(key),
  createRevision,
  modRevision: createRevision,
  value: bytes(value),
});
const ranged = (revision: number, ...kvs: KeyValue[]): RangeResponse => ({
  ...newRangeResponse(),
  header: header(revision),
  kvs,
});
const watched = (revision: number, ...events: Event[]): WatchResponse => ({
  ...newWatchResponse(),
  header: header(revision),
  events,
});
const deleted = (key: string): Event => ({ ...newEvent(), type: EventType.DELETE, kv: kv(key, 0) });
const put = (key: string, revision: number, value: string): Event => ({ ...newEvent(), kv: kv(key, revision, value) });

/**
 * Returns a transaction response that contains the given range responses. `succeeded` means that the key was created.
 */
const txn = (revision: number, succeeded: boolean, ...ranges: RangeResponse[]): TxnResponse => ({
  ...newTxnResponse(),
  header: header(revision),
  succeeded,
  responses: ranges.map((value) => ({ response: { case: "responseRange", value } })),
});

/** A member that returns scripted responses and records the requests it receives. */
class FakeMember implements ConcurrencyClient {
  isCanceled = false;
  readonly requests: string[] = [];
  readonly txns: TxnRequestInit[] = [];
  readonly #script: { txn?: TxnResponse[]; range?: RangeResponse[]; watch?: (WatchResponse | "gone" | Error)[][] };

  constructor(script: { txn?: TxnResponse[]; range?: RangeResponse[]; watch?: (WatchResponse | "gone" | Error)[][] }) {
    this.#script = script;
  }

  range(): Promise<RangeResponse> {
    this.requests.push("range");
    return Promise.resolve(this.#script.range!.shift()!);
  }

  txn(request: TxnRequestInit): Promise<TxnResponse> {
    this.requests.push("txn");
    this.txns.push(request);
    return Promise.resolve(this.#script.txn!.shift()!);
  }

  deleteRange(request: { key?: Uint8Array }): Promise<ReturnType<typeof newDeleteRangeResponse>> {
    this.requests.push(`delete ${text(request.key)}`);
    return Promise.resolve(newDeleteRangeResponse());
  }

  grantLease(): Promise<ReturnType<typeof newLeaseGrantResponse>> {
    this.requests.push("grant");
    return Promise.resolve({ ...newLeaseGrantResponse(), ID: 0x1fn });
  }

  async *watch({ key, startRevision }: WatchCreateRequestInit): AsyncGenerator<WatchResponse> {
    this.requests.push(`watch ${text(key)} ${startRevision}`);
    for (const response of this.#script.watch!.shift()!) {
      if (response instanceof Error) throw response;
      if (response === "gone") {
        this.isCanceled = true;
        throw new EtcdError(GrpcCode.Canceled, "context canceled");
      }
      yield response;
    }
    await Promise.resolve();
  }
}

test("a contender's key is the name, a slash and the lease ID in hex, signed as in Go", () => {
  assert.equal(text(contenderKey(bytes("a"), 0x7f3n)), "a/7f3");
  assert.equal(text(contenderKey(bytes(""), -5n)), "/-5");
  assert.equal(text(contendersOf(bytes("a")).rangeEnd), "a0");
});

test("waits only for older keys under the prefix, newest first", () => {
  const { key, rangeEnd, limit, maxCreateRevision } = newestUpTo(contendersOf(bytes("a")), 8);
  assert.deepEqual([text(key), text(rangeEnd), limit, maxCreateRevision], ["a/", "a0", 1, 8]);
});

test("a contender creates its key only if it does not exist", () => {
  const owner = oldest(contendersOf(bytes("a")));
  const { compare, success, failure } = createIfAbsent({ key: bytes("a/7"), lease: 7n }, owner);
  assert.deepEqual(compare![0]!.targetUnion, { case: "createRevision", value: 0 });
  assert.deepEqual(
    [success, failure].map((ops) => ops!.map((op) => op.request!.case)),
    [
      ["requestPut", "requestRange"],
      ["requestRange", "requestRange"],
    ],
  );
});

test("acquires a free lock in one transaction, with a new lease", async () => {
  const member = new FakeMember({ txn: [txn(5, true, ranged(5), ranged(5, kv("a/1f", 5)))] });
  const { key, header: responseHeader } = await lock(member, { name: bytes("a"), lease: 0n });
  assert.equal(text(key), "a/1f");
  assert.equal(responseHeader?.revision, 5);
  assert.deepEqual(member.requests, ["grant", "txn"]);
});

test("a waiter watches its predecessor's key from the revision at which it read it", async () => {
  const member = new FakeMember({
    txn: [txn(9, true, ranged(9), ranged(9, kv("a/1", 3)))],
    range: [ranged(9, kv("a/2", 4)), ranged(12, kv("a/1", 3)), ranged(15), ranged(16, kv("a/7", 9))],
    watch: [[watched(9), watched(10, put("a/2", 10, "x")), watched(11, deleted("a/2"))], [watched(13, deleted("a/1"))]],
  });
  const { header: responseHeader } = await lock(member, { name: bytes("a"), lease: 7n });
  assert.equal(responseHeader?.revision, 16);
  assert.deepEqual(member.requests, ["txn", "range", "watch a/2 9", "range", "watch a/1 12", "range", "range"]);
});

test("fails to lock, and deletes nothing, if its key disappeared during the wait", async () => {
  const member = new FakeMember({
    txn: [txn(9, true, ranged(9), ranged(9, kv("a/1", 3)))],
    range: [ranged(9), ranged(9)],
  });
  await assert.rejects(lock(member, { name: bytes("a"), lease: 7n }), { message: "mutex: session is expired" });
  assert.deepEqual(member.requests, ["txn", "range", "range"]);
});

test("deletes its key when it stops waiting for a lock", async () => {
  for (const cause of ["gone", new EtcdError(GrpcCode.Unknown, "etcdserver: server stopped")] as const) {
    const member = new FakeMember({
      txn: [txn(9, true, ranged(9), ranged(9, kv("a/1", 3)))],
      range: [ranged(9, kv("a/1", 3))],
      watch: [[watched(9), cause]],
    });
    await assert.rejects(lock(member, { name: bytes("a"), lease: 7n }), EtcdError);
    assert.deepEqual(member.requests, ["txn", "range", "watch a/1 9", "delete a/7"]);
  }
});

test("keeps its key when the member withdraws, because the caller may take the lock on another member", async () => {
  const member = new FakeMember({
    txn: [txn(9, true, ranged(9), ranged(9, kv("a/1", 3)))],
    range: [ranged(9, kv("a/1", 3))],
    watch: [[new ErrWithdrawn()]],
  });
  await assert.rejects(lock(member, { name: bytes("a"), lease: 7n }), ErrWithdrawn);
  assert.deepEqual(member.requests, ["txn", "range", "watch a/1 9"]);
});

test("reports why a watch ended", async () => {
  const ends: [WatchResponse[], string][] = [
    [[], "lost watcher waiting for delete"],
    [
      [{ ...watched(9), canceled: true, compactRevision: 12 }],
      "etcdserver: mvcc: required revision has been compacted",
    ],
    [
      [{ ...watched(9), canceled: true, cancelReason: "etcdserver: permission denied" }],
      "etcdserver: permission denied",
    ],
  ];
  for (const [watch, message] of ends) {
    const member = new FakeMember({
      txn: [txn(9, true, ranged(9), ranged(9, kv("a/1", 3)))],
      range: [ranged(9, kv("a/1", 3))],
      watch: [watch],
    });
    await assert.rejects(lock(member, { name: bytes("a"), lease: 7n }), { code: GrpcCode.Unknown, message });
  }
});

test("a candidate that campaigns again with a new value proclaims it before waiting", async () => {
  const member = new FakeMember({
    txn: [txn(9, false, ranged(9, kv("e/7", 4, "old"))), txn(10, true)],
    range: [ranged(10)],
  });
  const { leader, header: responseHeader } = await campaign(member, {
    name: bytes("e"),
    lease: 7n,
    value: bytes("new"),
  });
  assert.deepEqual([text(leader?.key), leader?.rev, responseHeader?.revision], ["e/7", 4, 9]);
  assert.deepEqual(member.txns[1]!.compare![0]!.targetUnion, { case: "createRevision", value: 4 });
});

test("a waiting candidate resigns only if its client has canceled", async () => {
  for (const cause of ["gone", new EtcdError(GrpcCode.Unknown, "etcdserver: server stopped")] as const) {
    const member = new FakeMember({
      txn: [txn(9, true), txn(10, true)],
      range: [ranged(9, kv("e/1", 3))],
      watch: [[cause]],
    });
    await assert.rejects(campaign(member, { name: bytes("e"), lease: 7n, value: bytes("v") }), EtcdError);
    assert.equal(member.txns.length, cause === "gone" ? 2 : 1);
  }
});

test("an observer sees the leader, its proclamations and its successor", async () => {
  const member = new FakeMember({
    range: [ranged(9, kv("e/1", 3, "one")), ranged(12)],
    watch: [
      [watched(9), watched(10, put("e/1", 10, "two")), watched(11, deleted("e/1"))],
      [watched(14, put("e/2", 13, "three"), put("e/3", 14, "four"))],
      [],
    ],
  });
  const seen: string[] = [];
  for await (const { kv: one, header: at } of observe(member, { name: bytes("e") }))
    seen.push(`${text(one?.value)}@${at?.revision}`);
  assert.deepEqual(seen, ["one@9", "two@10", "three@13"]);
  assert.deepEqual(member.requests, ["range", "watch e/1 10", "range", "watch e/ 12", "watch e/2 14"]);
});

test("an observer's stream ends when its watch is canceled, so that the client restarts it", async () => {
  const cancelled = { ...watched(10), canceled: true, compactRevision: 12 };
  const member = new FakeMember({
    range: [ranged(9, kv("e/1", 3, "one"))],
    watch: [[watched(9), cancelled, watched(13, put("e/1", 13, "two"))]],
  });
  const seen: string[] = [];
  for await (const { kv: one } of observe(member, { name: bytes("e") })) seen.push(text(one?.value));
  assert.deepEqual(seen, ["one"]);
});

test("readBytesMax allows for the longest name twice, but does not raise a limit that is above the cap", () => {
  assert.equal(readBytesMax(2 << 20), (4 << 20) + 128);
  assert.equal(readBytesMax(2 ** 31), 2 ** 31);
});
