import assert from "node:assert/strict";
import { test } from "node:test";
import type { EtcdClient } from "../../client/index.js";
import { ErrCompacted } from "../../proto/errors/index.js";
import type { RangeRequestInit } from "../../proto/index.js";
import { DeletionSearch } from "./deletion.js";

interface Lifetime {
  readonly key: string;
  readonly lease: bigint;
  readonly created: number;
  deleted: number;
}

/** A store that serves ranges at any revision, and records what they cost. */
class Store {
  revision = 1;
  compactRevision = 0;
  requests = 0;
  readonly values = new Map<string, string>();
  readonly #keys: Lifetime[] = [];

  /** Creates the keys in one revision. */
  put(prefix: string, count: number, lease = 0n): this {
    const created = ++this.revision;
    for (let i = 0; i < count; i++)
      this.#keys.push({ key: prefix.replace("*", String(i)), lease, created, deleted: Infinity });
    return this;
  }

  delete(prefix: string, count = Infinity): this {
    this.revision++;
    const found = this.#keys.filter(({ key, deleted }) => key.startsWith(prefix) && deleted === Infinity);
    for (const each of found.slice(0, count)) each.deleted = this.revision;
    return this;
  }

  /** Stands for updates of existing keys. */
  pass(revisions: number): this {
    this.revision += revisions;
    return this;
  }

  async #range({ key, rangeEnd, revision = 0, limit = Infinity, keysOnly }: RangeRequestInit): Promise<object> {
    this.requests++;
    if (revision < this.compactRevision) throw new ErrCompacted();
    const [start, end] = [key, rangeEnd].map((bytes) => Buffer.from(bytes ?? []).toString()) as [string, string];
    const found = this.#keys
      .filter(({ created, deleted }) => created <= revision && revision < deleted)
      .filter((each) => (end === "" ? each.key === start : each.key >= start && (end === "\0" || each.key < end)))
      .sort((a, b) => (a.key < b.key ? -1 : 1));
    const kvs = found.slice(0, limit).map((each) => ({
      key: Buffer.from(each.key),
      lease: keysOnly ? 0n : each.lease,
      value: Buffer.from(this.values.get(each.key) ?? "{}"),
    }));
    return { count: found.length, kvs };
  }

  async losses(dbBytes = 1e6): Promise<string[]> {
    // The search calls only Range.
    const client = { invoke: (_: unknown, request: RangeRequestInit) => this.#range(request) } as unknown as EtcdClient;
    const options = { revision: this.revision, compactRevision: 0, dbBytes, timeoutMs: Infinity };
    const deletion = await new DeletionSearch(client, options).run();
    const losses = (deletion?.losses ?? []).map(
      ({ prefix, before, after }) => `${Buffer.from(prefix).toString()} ${before} ${after}`,
    );
    return [...(deletion?.namespaces ?? []), ...losses];
  }
}

function kubernetes(): Store {
  const store = new Store().put("/registry/events/a/*", 3000, 7n).put("compact_rev_key", 1);
  for (const kind of ["configmaps", "leases", "pods", "secrets"])
    store.put(`/registry/${kind}/shop/*`, 90).put(`/registry/${kind}/web/*`, 300);
  return store.pass(5000);
}

test("a deleted prefix is found among many other keys, however long ago", async () => {
  for (const age of [0, 10, 3000, 900_000]) {
    const store = new Store().put("/app/data/*", 5000).put("/config/*", 100).pass(100_000);
    assert.deepEqual(await store.delete("/config/").pass(age).losses(), ["/config/ 100 0"], `${age}`);
  }
});

test("keys without a common prefix, or with a prefix each, are counted together", async () => {
  assert.deepEqual(await new Store().put("user*", 500).delete("user", 400).losses(), [" 500 100"]);
  assert.deepEqual(await new Store().put("/users/*/name", 9000).delete("/users/", 5000).losses(), [" 9000 4000"]);
});

test("a deletion that is small, undone or compacted is not reported", async () => {
  const deleted = (count: number): Store => new Store().put("/a/*", count).pass(10).delete("/a/").pass(10);
  assert.deepEqual(await deleted(99).losses(), []);
  assert.deepEqual(await deleted(500).put("/a/*", 500).losses(), []);
  const store = deleted(500);
  store.compactRevision = store.revision - 11;
  assert.deepEqual(await store.losses(), ["/a/ 500 0"]);
  store.compactRevision++;
  assert.deepEqual(await store.losses(), []);
});

test("expiring events, expiring registrations and replaced pods are not deletions", async () => {
  const store = kubernetes().delete("/registry/events/").pass(100);
  for (let i = 0; i < 30; i++) store.delete("/registry/pods/web/", 10).put(`/registry/pods/new/${i}-*`, 10);
  assert.deepEqual(await store.losses(), []);
  assert.deepEqual(await new Store().put("/services/*/address", 1000, 7n).delete("/services/").losses(), []);
});

test("a deleted namespace is found while events expire or accumulate", async () => {
  const deleted = (): Store => {
    const store = kubernetes();
    for (const kind of ["configmaps", "leases", "pods", "secrets"]) store.delete(`/registry/${kind}/shop/`).pass(20);
    return store.pass(200);
  };
  for (const store of [deleted().delete("/registry/events/", 2000), deleted().put("/registry/events/b/*", 2000, 7n)])
    assert.deepEqual(await store.pass(50).losses(), [" 1561 1201"]);
});

test("a namespace is found however small it is, while it terminates and after it is gone", async () => {
  const key = "/registry/namespaces/tiny";
  const store = kubernetes().put("/registry/namespaces/n*", 20).put(key, 1).pass(3000);
  assert.deepEqual(await store.losses(), []);
  store.values.set(
    key,
    '{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"tiny","deletionTimestamp":"2027-01-01T00:00:00Z"}}',
  );
  assert.deepEqual(await store.losses(), ["tiny"]);
  assert.deepEqual(await store.delete(key).put("/registry/namespaces/new*", 5).pass(500).losses(), ["tiny"]);
  store.values.clear();
  assert.deepEqual(await store.put(key, 1).losses(), []);
});

test("the cleanup after a load test is not a deletion, and does not hide one", async () => {
  for (const prefix of ["etcd-ts-bench/", "/etcdctl-check-perf/", "/etcdctl-check-datascale/"]) {
    const store = new Store().put("/app/*", 200).put(`${prefix}*`, 4000).pass(10).delete(prefix).pass(10);
    assert.deepEqual(await store.losses(), [], prefix);
    assert.deepEqual(await store.delete("/app/").losses(), ["/app/ 200 0"], prefix);
  }
});

test("the number of requests is bounded, and lower for a large database", async () => {
  const [small, large] = [kubernetes(), kubernetes()];
  await Promise.all([small.losses(), large.losses(2e9)]);
  assert.deepEqual([small.requests, large.requests], [66, 10]);
  const scattered = new Store().put("/users/*/name", 9000).delete("/users/", 200);
  await scattered.losses(2e9);
  assert.ok(scattered.requests < 300, `${scattered.requests}`);
});
