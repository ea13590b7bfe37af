/** Tests the lock and election calls on an in-memory store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SeededPrng } from "../../platform/base/index.js";
import { bytesOfWord, checkTable, wordOf } from "../../platform/base/table.test-support.js";
import {
  ErrContextCanceled,
  ErrElectionNoLeader,
  ErrElectionNotLeader,
  ErrElectionSessionExpired,
  ErrFutureRevision,
  ErrMutexSessionExpired,
  ErrNoSpace,
  ErrWithdrawn,
  EtcdError,
} from "../../proto/errors/index.js";
import {
  EventType,
  newKeyValue,
  newLeaseGrantResponse,
  newResponseHeader,
  newWatchResponse,
  SortOrder,
} from "../../proto/index.js";
import type * as Proto from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { campaign, leader, observe, proclaim, resign } from "./election.js";
import { Holders } from "./holders.js";
import { lock, unlock } from "./lock.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();
const name = bytes("a");

function covers({ key, rangeEnd }: Pick<Proto.RangeRequestInit, "key" | "rangeEnd">, kv: Proto.KeyValue): boolean {
  return rangeEnd === undefined
    ? text(kv.key) === text(key)
    : text(kv.key) >= text(key) && text(kv.key) < text(rangeEnd);
}

/** A store with one caller. */
class Store implements ConcurrencyClient {
  isCanceled = false;
  readonly holders = new Holders();
  revision = 1;
  transactions = 0;
  readonly grants: unknown[] = [];
  /** The first key of each open watch. */
  readonly watched: string[] = [];
  /** Called with the number of each transaction, before it runs. */
  beforeTxn: (count: number) => void = () => {};
  /** The keys, oldest first. */
  readonly kvs = new Map<string, Proto.KeyValue>();
  readonly #history: Proto.Event[] = [];
  #watchEnd: Error | Partial<Proto.WatchResponse> | "close" | undefined;
  #wakers: (() => void)[] = [];

  get keys(): string[] {
    return [...this.kvs.keys()];
  }

  get #header(): Proto.ResponseHeader {
    return { ...newResponseHeader(), revision: this.revision };
  }

  put(key: string, value = "", lease = 0n): void {
    const modRevision = ++this.revision;
    const createRevision = this.kvs.get(key)?.createRevision ?? modRevision;
    const kv = { ...newKeyValue(), key: bytes(key), value: bytes(value), lease, createRevision, modRevision };
    this.kvs.set(key, kv);
    this.#record(EventType.PUT, kv);
  }

  delete(key: string): void {
    if (this.kvs.delete(key))
      this.#record(EventType.DELETE, { ...newKeyValue(), key: bytes(key), modRevision: ++this.revision });
  }

  /** Makes the open or next watch throw an error, send a last response, or just finish. */
  endWatch(end: Error | Partial<Proto.WatchResponse> | "close"): void {
    this.#watchEnd = end;
    this.#wake();
  }

  cancel(): void {
    this.isCanceled = true;
    this.endWatch(new ErrContextCanceled());
  }

  async range(request: Proto.RangeRequestInit): Promise<Proto.RangeResponse> {
    return this.#range(request);
  }

  async deleteRange({ key }: Proto.DeleteRangeRequestInit): Promise<Proto.DeleteRangeResponse> {
    this.delete(text(key));
    return { header: this.#header, deleted: 0, prevKvs: [] };
  }

  async txn(request: Proto.TxnRequestInit): Promise<Proto.TxnResponse> {
    this.beforeTxn(++this.transactions);
    return this.#txn(request);
  }

  #holds({ key, targetUnion }: Proto.CompareInit): boolean {
    const field = targetUnion?.case === "modRevision" ? "modRevision" : "createRevision";
    return (this.kvs.get(text(key))?.[field] ?? 0) === Number(targetUnion?.value);
  }

  #txn({ compare = [], success, failure }: Proto.TxnRequestInit): Proto.TxnResponse {
    const succeeded = compare.every((condition) => this.#holds(condition));
    const responses = ((succeeded ? success : failure) ?? []).map(({ request }): Proto.ResponseOp => {
      if (request?.case === "requestRange")
        return { response: { case: "responseRange", value: this.#range(request.value) } };
      if (request?.case === "requestPut") {
        const { key, value, lease, ignoreValue } = request.value;
        this.put(text(key), text(ignoreValue === true ? this.kvs.get(text(key))!.value : value), lease);
      }
      if (request?.case === "requestDeleteRange") this.delete(text(request.value.key));
      return { response: undefined };
    });
    return { header: this.#header, succeeded, responses };
  }

  async grantLease({ TTL }: Proto.LeaseGrantRequestInit): Promise<Proto.LeaseGrantResponse> {
    this.grants.push(TTL);
    return { ...newLeaseGrantResponse(), ID: 0xffn };
  }

  async *watch(request: Proto.WatchCreateRequestInit): AsyncGenerator<Proto.WatchResponse> {
    this.watched.push(text(request.key));
    try {
      yield { ...newWatchResponse(), header: this.#header, created: true };
      for (let next = request.startRevision || this.revision + 1; ;) {
        const end = this.#watchEnd;
        this.#watchEnd = undefined;
        if (end === "close") return;
        if (end instanceof Error) throw end;
        const events = this.#history.filter(({ kv }) => kv!.modRevision >= next && covers(request, kv!));
        next = this.revision + 1;
        if (end !== undefined) yield { ...newWatchResponse(), ...end };
        else if (events.length > 0) yield { ...newWatchResponse(), header: this.#header, events };
        else await new Promise<void>((resolve) => this.#wakers.push(resolve));
      }
    } finally {
      this.watched.splice(this.watched.indexOf(text(request.key)), 1);
    }
  }

  #range(request: Proto.RangeRequestInit): Proto.RangeResponse {
    const kvs = [...this.kvs.values()].filter(
      (kv) => covers(request, kv) && kv.createRevision <= (request.maxCreateRevision || Infinity),
    );
    if (request.sortOrder === SortOrder.DESCEND) kvs.reverse();
    return { header: this.#header, kvs: kvs.slice(0, request.limit), more: false, count: kvs.length };
  }

  #record(type: number, kv: Proto.KeyValue): void {
    this.#history.push({ type, kv, prevKv: undefined });
    this.#wake();
  }

  #wake(): void {
    for (const wake of this.#wakers.splice(0)) wake();
  }
}

function storeWith(...keys: string[]): Store {
  const store = new Store();
  for (const key of keys) store.put(key);
  return store;
}

/** Lets every call run until it blocks. The store uses only promises, so one turn of the event loop is enough. */
const settle = (): Promise<void> => setImmediate();

const calls = {
  Lock: (store: ConcurrencyClient) => lock(store, { name, lease: 7n }),
  Campaign: (store: ConcurrencyClient, value = "v") => campaign(store, { name, lease: 7n, value: bytes(value) }),
};

test("a free lock costs one transaction, and lease 0 is replaced by a new lease of 60 s", async () => {
  const store = storeWith("a", "a0");
  const { header, key } = await lock(store, { name, lease: 0n });
  assert.deepEqual([text(key), header?.revision, store.grants, store.transactions], ["a/ff", 4, [60], 1]);
  assert.equal(store.kvs.get("a/ff")!.lease, 0xffn);
  assert.equal((await unlock(store, { key: key! })).header?.revision, 5);
  assert.deepEqual(store.keys, ["a", "a0"]);
});

/** A call from another member, whose transactions take effect and return only when the test lets them. */
class SteppedCall implements ConcurrencyClient {
  isCanceled = false;
  hasSucceeded = false;
  /** Continues the call. Undefined if it waits for a predecessor or has ended. */
  step: (() => void) | undefined;
  readonly #store: Store;
  #onCancel = (): void => {};

  constructor(store: Store, call: (client: ConcurrencyClient) => Promise<unknown>) {
    this.#store = store;
    call(this).then(
      () => (this.hasSucceeded = true),
      (error: unknown) => assert.ok(error instanceof EtcdError),
    );
  }

  range = (): never => assert.fail("unexpected call");
  deleteRange = (): never => assert.fail("unexpected call");
  grantLease = (): never => assert.fail("unexpected call");

  cancel(): void {
    this.isCanceled = true;
    this.#onCancel();
  }

  async txn(request: Proto.TxnRequestInit): Promise<Proto.TxnResponse> {
    await this.#pause();
    const response = await this.#store.txn(request);
    await this.#pause();
    return response;
  }

  async *watch(request: Proto.WatchCreateRequestInit): AsyncGenerator<Proto.WatchResponse> {
    const canceled = new Promise<null>((resolve) => (this.#onCancel = () => resolve(null)));
    const responses = this.#store.watch(request);
    for (;;) {
      const next = this.isCanceled ? null : await Promise.race([responses.next(), canceled]);
      if (next === null) throw new ErrContextCanceled();
      yield next.value as Proto.WatchResponse;
    }
  }

  async #pause(): Promise<void> {
    await new Promise<void>((resolve) => (this.step = resolve));
    this.step = undefined;
  }
}

for (const [title, call] of Object.entries(calls)) {
  const isLock = title === "Lock";

  test(`${title} waits for every older key, and watches only the newest of them`, async () => {
    const store = storeWith("a/2", "a/1");
    store.beforeTxn = (count) => void (count === 2 && store.put("a/0"));
    const waiting = call(store);
    await settle();
    store.put("a/1", "not a release");
    await settle();
    assert.deepEqual([store.watched, store.transactions], [["a/1"], 2]);
    store.delete("a/1");
    await settle();
    assert.deepEqual(store.watched, ["a/2"]);
    store.delete("a/2");
    assert.equal((await waiting).header?.revision, isLock ? 8 : 4);
    assert.deepEqual([store.watched, store.keys], [[], ["a/7", "a/0"]]);
  });

  test(`${title} notices a deletion between its read and its watch`, async () => {
    const store = storeWith("a/1");
    store.beforeTxn = (count) => void (count === 2 && queueMicrotask(() => store.delete("a/1")));
    await call(store);
    assert.equal(store.transactions, 3);
  });

  test(`${title} keeps waiting through a compaction, which may hide the deletion`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.endWatch({ canceled: true, compactRevision: 3 });
    await settle();
    assert.deepEqual(store.watched, ["a/1"]);
    store.endWatch({ compactRevision: 4 });
    store.delete("a/1");
    await waiting;
    assert.deepEqual(store.keys, ["a/7"]);
  });

  test(`${title} fails if its key was deleted, and leaves a new key of the same name alone`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.delete("a/7");
    store.put("a/7");
    store.delete("a/1");
    await assert.rejects(waiting, isLock ? ErrMutexSessionExpired : ErrElectionSessionExpired);
    assert.deepEqual(store.keys, ["a/7"]);
  });

  test(`${title} deletes its key if the caller cancels`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.cancel();
    await assert.rejects(waiting, ErrContextCanceled);
    assert.deepEqual(store.keys, ["a/1"]);
  });

  test(`${title} deletes its key if the caller cancels while it takes a free lock`, async () => {
    const store = new Store();
    store.beforeTxn = () => store.cancel();
    await assert.rejects(call(store), ErrContextCanceled);
    assert.deepEqual(store.keys, []);
  });

  test(`${title} deletes its key if the caller cancels during the read that shows its turn`, async () => {
    const store = storeWith("a/1");
    store.beforeTxn = (count) => {
      if (count !== 2) return;
      store.delete("a/1");
      store.cancel();
    };
    await assert.rejects(call(store), ErrContextCanceled);
    assert.deepEqual(store.keys, []);
  });

  test(`${title} deletes a key that becomes the oldest after the caller has canceled`, async () => {
    for (const store of [storeWith("a/1"), storeWith("a/1", "a/7")]) {
      const waiting = call(store);
      await settle();
      store.put("a/8");
      store.beforeTxn = () => store.delete("a/1");
      store.cancel();
      await assert.rejects(waiting, ErrContextCanceled);
      assert.deepEqual(store.keys, ["a/8"]);
    }
  });

  test(`${title} by the holder writes nothing, and keeps the key even if it is canceled`, async () => {
    const store = new Store();
    await call(store);
    await call(store);
    store.cancel();
    await assert.rejects(call(store), ErrContextCanceled);
    assert.deepEqual([store.keys, store.revision], [["a/7"], 2]);
  });

  test(`${title} keeps the key exactly if one of two overlapping calls succeeds, in any order of events`, async () => {
    for (let seed = 1; seed <= 2000; seed++) {
      const prng = new SeededPrng(seed);
      const store = prng.below(3) === 0 ? new Store() : storeWith("a/1");
      const [first, retry] = [new SteppedCall(store, call), new SteppedCall(store, call)];
      const events = [() => first.cancel(), () => store.delete("a/1")];
      for (;;) {
        const steps = [first.step, retry.step].filter((step) => step !== undefined);
        if (steps.length + events.length === 0) break;
        if (steps.length === 0 || (events.length > 0 && prng.below(4) === 0))
          events.splice(prng.below(events.length), 1)[0]!();
        else steps[prng.below(steps.length)]!();
        await settle();
      }
      assert.deepEqual(store.keys, first.hasSucceeded || retry.hasSucceeded ? ["a/7"] : [], `seed ${seed}`);
    }
  });

  test(`${title} succeeds on a retry, however late the canceled call deletes its key`, async () => {
    for (let delay = 0; delay < 8; delay++) {
      const store = new Store();
      const first = new SteppedCall(store, call);
      const step = async (stepped: SteppedCall, count: number): Promise<void> => {
        for (let i = 0; i < count; i++) await settle().then(() => stepped.step?.());
      };
      first.cancel();
      await step(first, 2);
      const retry = new SteppedCall(store, call);
      await step(retry, delay);
      await step(first, 2);
      await step(retry, 8);
      assert.deepEqual([retry.hasSucceeded, store.keys], [true, ["a/7"]]);
    }
  });

  test(`${title} leaves a new key of the same name alone if the caller cancels`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.delete("a/7");
    store.put("a/7");
    store.cancel();
    await assert.rejects(waiting, ErrContextCanceled);
    assert.deepEqual(store.keys, ["a/1", "a/7"]);
  });

  test(`${title} reports the first error if the cleanup fails too`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.beforeTxn = () => assert.fail("no quorum");
    store.cancel();
    await assert.rejects(waiting, ErrContextCanceled);
    assert.equal(store.transactions, 3);
  });

  test(`${title} fails if its watch ends, and deletes its key`, async () => {
    for (const [end, message] of [
      [{ canceled: true, cancelReason: "permission denied" }, "permission denied"],
      [{ canceled: true }, ErrFutureRevision.message],
      ["close", "lost watcher waiting for delete"],
      [new ErrWithdrawn(), ErrWithdrawn.message],
    ] as const) {
      const store = storeWith("a/1");
      store.endWatch(end);
      await assert.rejects(call(store), { message });
      assert.deepEqual([store.keys, store.watched], [["a/1"], []]);
    }
  });
}

test("campaigns without a rival have the results in the table", async () => {
  const store = new Store();
  await checkTable("client/concurrency/election", async (input) => {
    const [election, lease, value] = input.split(" ");
    const request = { name: bytesOfWord(election), lease: BigInt(lease!), value: bytesOfWord(value) };
    const { header, leader: won } = await campaign(store, request);
    const kv = store.kvs.get(text(won!.key))!;
    assert.deepEqual([won!.name, won!.lease], [request.name, kv.lease]);
    return `${header!.revision} | ${wordOf(kv.key)} ${won!.rev} | ${wordOf(kv.value)} ${kv.lease} ${kv.modRevision}`;
  });
  assert.deepEqual(store.grants, [60]);
});

test("a campaign that fails before it has written an existing key keeps that key", async () => {
  for (const failing of [1, 2]) {
    const store = storeWith("a/1", "a/7");
    store.beforeTxn = (count) => {
      if (count === failing) throw new ErrNoSpace();
    };
    await assert.rejects(calls.Campaign(store, ""), ErrNoSpace);
    assert.deepEqual(store.keys, ["a/1", "a/7"]);
  }
});

test("a repeated campaign keeps its place, and writes its value before it waits", async () => {
  const store = storeWith("a/1");
  const campaigns = [];
  for (const value of ["one", "one", "two"]) {
    campaigns.push(calls.Campaign(store, value));
    await settle();
  }
  assert.deepEqual([store.revision, text(store.kvs.get("a/7")!.value)], [5, "two"]);
  store.delete("a/1");
  for (const response of await Promise.all(campaigns))
    assert.deepEqual(response.leader, { name, key: bytes("a/7"), rev: 3, lease: 7n });
  assert.equal(text(store.kvs.get("a/7")!.value), "two");
});

test("Proclaim and Resign act only on the key that the campaign created", async () => {
  const store = storeWith("a/7");
  const own = { name, key: bytes("a/7"), rev: 2, lease: 0n };
  const stale = { ...own, rev: 1, lease: 7n };
  await assert.rejects(proclaim(store, { leader: stale, value: bytes("x") }), ErrElectionNotLeader);
  await resign(store, { leader: stale });
  await proclaim(store, { leader: own, value: bytes("y") });
  const { kv } = await leader(store, { name });
  assert.deepEqual([text(kv?.value), kv?.lease, kv?.modRevision], ["y", 0xffn, 3]);
  await resign(store, { leader: own });
  await assert.rejects(leader(store, { name }), ErrElectionNoLeader);
  assert.deepEqual(store.grants, [60, 60]);
});

/** Adds each response of Observe to `seen`, as the key, the value and the header's revision. */
async function observeInto(store: Store, seen: string[]): Promise<void> {
  for await (const { header, kv } of observe(store, { name }))
    seen.push(`${text(kv?.key)}=${text(kv?.value)}@${header?.revision}`);
}

test("an observer sees each leader and its proclamations, but no waiting candidate", async () => {
  const store = storeWith("a/1", "a/2");
  const seen: string[] = [];
  const observing = observeInto(store, seen);
  const step = async (change: () => void, ...expected: string[]): Promise<void> => {
    change();
    await settle();
    assert.deepEqual(seen.splice(0), expected);
  };
  await step(() => {}, "a/1=@3");
  await step(() => ["a/1", "a/2", "a/1"].forEach((key, i) => store.put(key, `v${i}`)), "a/1=v0@6", "a/1=v2@6");
  await step(() => store.delete("a/1"), "a/2=v1@7");
  await step(() => store.delete("a/2"));
  await step(() => ["a/4", "a/3", "a/4"].forEach((key, i) => store.put(key, `w${i}`)), "a/4=w0@9", "a/4=w2@11");
  await step(() => store.delete("a/3"));
  store.cancel();
  await observing;
  assert.deepEqual(store.watched, []);
});

test("Observe ends without an error when its watch ends or fails, unless the member withdraws", async () => {
  for (const keys of [[], ["a/1"]]) {
    for (const end of [{ canceled: true }, { compactRevision: 2 }, "close", new ErrNoSpace()] as const) {
      const store = storeWith(...keys);
      const seen: string[] = [];
      store.endWatch(end);
      await observeInto(store, seen);
      assert.deepEqual([seen.length, store.watched], [keys.length, []]);
    }
    const store = storeWith(...keys);
    store.endWatch(new ErrWithdrawn());
    await assert.rejects(observeInto(store, []), ErrWithdrawn);
  }
});
