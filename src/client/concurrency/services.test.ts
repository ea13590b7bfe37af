/** Tests the lock and election calls on an in-memory store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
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
} from "../../proto/errors/index.js";
import {
  CompareResult,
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

  #holds(compare: Proto.CompareInit): boolean {
    const revisions = [...this.kvs.values()].filter((kv) => covers(compare, kv)).map((kv) => kv.createRevision);
    const operand = Number(compare.targetUnion?.value);
    return (revisions.length > 0 ? revisions : [0]).every((revision) =>
      compare.result === CompareResult.GREATER ? revision > operand : revision === operand,
    );
  }

  #txn({ compare = [], success, failure }: Proto.TxnRequestInit): Proto.TxnResponse {
    const succeeded = compare.every((condition) => this.#holds(condition));
    const responses = ((succeeded ? success : failure) ?? []).map(({ request }): Proto.ResponseOp => {
      if (request?.case === "requestRange")
        return { response: { case: "responseRange", value: this.#range(request.value) } };
      if (request?.case === "requestPut")
        this.put(text(request.value.key), text(request.value.value), request.value.lease);
      if (request?.case === "requestDeleteRange") this.delete(text(request.value.key));
      if (request?.case === "requestTxn") this.#txn(request.value);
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
  Lock: (store: Store) => lock(store, { name, lease: 7n }),
  Campaign: (store: Store, value = "v") => campaign(store, { name, lease: 7n, value: bytes(value) }),
};

test("a free lock costs one transaction, and lease 0 is replaced by a new lease of 60 s", async () => {
  const store = storeWith("a", "a0");
  const { header, key } = await lock(store, { name, lease: 0n });
  assert.deepEqual([text(key), header?.revision, store.grants, store.transactions], ["a/ff", 4, [60], 1]);
  assert.equal(store.kvs.get("a/ff")!.lease, 0xffn);
  assert.equal((await unlock(store, { key: key! })).header?.revision, 5);
  assert.deepEqual(store.keys, ["a", "a0"]);
});

test("a holder that locks again keeps the lock, even if that call is canceled", async () => {
  const store = storeWith("a/7", "a/8");
  store.cancel();
  assert.equal((await calls.Lock(store)).header?.revision, 3);
  assert.deepEqual(store.keys, ["a/7", "a/8"]);
});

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

  test(`${title} keeps its key if the caller cancels during the read that shows its turn`, async () => {
    const store = storeWith("a/1");
    store.beforeTxn = (count) => {
      if (count !== 2) return;
      store.delete("a/1");
      store.cancel();
    };
    await call(store);
    assert.deepEqual(store.keys, ["a/7"]);
  });

  test(`${title} keeps a key that becomes the oldest before the cleanup of a canceled call`, async () => {
    const store = storeWith("a/1");
    const waiting = call(store);
    await settle();
    store.put("a/8");
    store.beforeTxn = () => store.delete("a/1");
    store.cancel();
    await assert.rejects(waiting, ErrContextCanceled);
    assert.deepEqual([store.keys, store.transactions], [["a/7", "a/8"], 3]);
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

  test(`${title} keeps its key if the member withdraws`, async () => {
    const store = storeWith("a/1");
    store.endWatch(new ErrWithdrawn());
    await assert.rejects(call(store), ErrWithdrawn);
    assert.deepEqual(store.keys, ["a/1", "a/7"]);
  });

  test(`${title} fails if its watch ends, and ${isLock ? "deletes" : "keeps"} its key`, async () => {
    for (const [end, message] of [
      [{ canceled: true, cancelReason: "permission denied" }, "permission denied"],
      [{ canceled: true }, ErrFutureRevision.message],
      ["close", "lost watcher waiting for delete"],
      [new ErrNoSpace(), ErrNoSpace.message],
    ] as const) {
      const store = storeWith("a/1");
      store.endWatch(end);
      await assert.rejects(call(store), { message });
      assert.deepEqual([store.keys, store.watched], [isLock ? ["a/1"] : ["a/1", "a/7"], []]);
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

test("a campaign that fails at once, or while it waits, keeps an existing key", async () => {
  for (const failing of [1, 2]) {
    const store = storeWith("a/1", "a/7");
    store.beforeTxn = (count) => {
      if (count === failing) throw new ErrNoSpace();
    };
    await assert.rejects(calls.Campaign(store, ""), ErrNoSpace);
    assert.deepEqual(store.keys, ["a/1", "a/7"]);
  }
});

test("a canceled campaign keeps the leader's key, which a retry may hold", async () => {
  for (const store of [storeWith(), storeWith("a/7")]) {
    store.cancel();
    await assert.rejects(calls.Campaign(store), ErrContextCanceled);
    assert.deepEqual(store.keys, ["a/7"]);
  }
});

test("a repeated campaign keeps its place, and writes only a new value, before it waits", async () => {
  const store = storeWith("a/1");
  const campaigns = [];
  for (const value of ["one", "one", "two"]) {
    campaigns.push(calls.Campaign(store, value));
    await settle();
  }
  assert.deepEqual([store.revision, text(store.kvs.get("a/7")!.value)], [4, "two"]);
  store.delete("a/1");
  for (const response of await Promise.all(campaigns))
    assert.deepEqual([response.header?.revision, response.leader], [3, { name, key: bytes("a/7"), rev: 3, lease: 7n }]);
});

test("a campaign that cannot replace its value deletes its key, unless the key is a new one", async () => {
  const full = storeWith("a/7");
  full.beforeTxn = (count) => {
    if (count === 2) throw new ErrNoSpace();
  };
  await assert.rejects(calls.Campaign(full), ErrNoSpace);
  assert.deepEqual(full.keys, []);

  const replaced = storeWith("a/7");
  replaced.beforeTxn = (count) => {
    if (count !== 2) return;
    replaced.delete("a/7");
    replaced.put("a/7");
  };
  await assert.rejects(calls.Campaign(replaced), ErrElectionNotLeader);
  assert.deepEqual(replaced.keys, ["a/7"]);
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
