/** Tests `LeaseTable` against a simple model, its records in the backend, and its state after a restart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf, SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { ErrLeaseExists, ErrLeaseNotFound, ErrLeaseTtlTooLarge } from "../../proto/errors/index.js";
import { decodeLease } from "../../proto/index.js";
import { Bucket, MemoryBackend } from "../../storage/backend/index.js";
import { LeaseTable, minimumTtl } from "./index.js";

const ttlMin = 2;

function bytesOf(key: string): Uint8Array {
  return Buffer.from(key, "latin1");
}

/** A naive reference implementation of the table, using maps. */
class Model {
  readonly leases = new Map<string, { ttl: number; remaining: number }>();
  readonly keys = new Map<string, string>();

  keysOf(lease: string): string[] {
    return [...this.keys]
      .filter(([, owner]) => owner === lease)
      .map(([key]) => key)
      .toSorted();
  }
}

function keysOf(table: LeaseTable, low: number, high: number): string[] {
  return table
    .keysOf(low, high)
    .map((key) => Buffer.from(key).toString("latin1"))
    .toSorted();
}

function compare(table: LeaseTable, model: Model): void {
  assert.equal(table.count, model.leases.size);
  assert.equal(table.attachedKeys, model.keys.size);
  for (const [id, { ttl }] of model.leases) {
    const [low, high] = id.split(" ").map(Number) as [number, number];
    assert.ok(table.has(low, high));
    assert.equal(table.ttlOf(low, high), ttl);
    assert.deepEqual(keysOf(table, low, high), model.keysOf(id));
    for (const checker of checkers) {
      const isAllowed = (key: string): boolean => key.length % checker.spurned !== 0;
      const found = table.everyKey(low, high, checker, (key) => isAllowed(Buffer.from(key).toString("latin1")));
      assert.equal(found, model.keysOf(id).every(isAllowed));
    }
  }
}

/** Checkers for `everyKey`. Each rejects keys whose length is a multiple of its divisor. */
const checkers = [13, 41, 5000].map((divisor) => ({ spurned: divisor }));

test("grants, revokes and key reattachments match the model", () => {
  const seed = chooseSeed(4711);
  const prng = new SeededPrng(seed);
  const below = (n: number): number => prng.uint32() % n;
  const table = new LeaseTable(new MemoryBackend(), ttlMin, prng.uint32());
  const model = new Model();
  // Use long keys and keys of all small lengths, so that blocks are freed and reused.
  const keyOf = (): string => {
    const n = below(400);
    return n % 50 === 0 ? "L".repeat(1000 + n) : `${"k".repeat(n % 40)}${n}`;
  };
  // Use few values for each half, so that IDs repeat.
  const idOf = (): [number, number] => [1 + below(9), below(3) * 0x4000_0000];
  for (let step = 0; step < 30_000; step++) {
    const [low, high] = idOf();
    const id = `${low} ${high}`;
    const operation = below(10);
    if (operation === 0) {
      const expected = model.leases.has(id) ? ErrLeaseExists : null;
      const ttl = below(100) - 10;
      assert.equal(table.grant(low, high, ttl), expected, `seed ${seed}`);
      if (expected === null) model.leases.set(id, { ttl: Math.max(ttl, ttlMin), remaining: 0 });
    } else if (operation === 1 && model.leases.has(id) && below(3) === 0) {
      table.remove(low, high);
      for (const key of model.keysOf(id)) model.keys.delete(key);
      model.leases.delete(id);
    } else if (operation < 7) {
      const key = keyOf();
      const hasLease = below(4) > 0;
      const padded = bytesOf(`##${key}##`);
      table.keyPut(padded, 2, padded.length - 2, hasLease ? low : 0, hasLease ? high : 0);
      if (hasLease && model.leases.has(id)) model.keys.set(key, id);
      else model.keys.delete(key);
    } else {
      const key = keyOf();
      table.keyDeleted(bytesOf(key), 0, key.length);
      model.keys.delete(key);
    }
    if (step % 500 === 0) compare(table, model);
  }
  compare(table, model);
});

test("reuses slots and items across many leases and keys", () => {
  const table = new LeaseTable(new MemoryBackend(), ttlMin, 1);
  for (let round = 0; round < 3; round++) {
    for (let i = 1; i <= 5000; i++) {
      assert.equal(table.grant(i, round, 10), null);
      const key = bytesOf(`key-${i}`);
      table.keyPut(key, 0, key.length, i, round);
    }
    assert.equal(table.attachedKeys, 5000);
    for (let i = 5000; i >= 1; i--) {
      assert.deepEqual(keysOf(table, i, round), [`key-${i}`]);
      table.remove(i, round);
    }
    assert.equal(table.count, 0);
    assert.equal(table.attachedKeys, 0);
  }
});

test("everyKey checks only newly attached keys when the same checker repeats a successful check", () => {
  const table = new LeaseTable(new MemoryBackend(), ttlMin, 1);
  table.grant(1, 0, 100);
  const attach = (key: string): void => table.keyPut(bytesOf(key), 0, key.length, 1, 0);
  const checkedKeys = (by: object): string => {
    const keys: string[] = [];
    assert.ok(table.everyKey(1, 0, by, (key) => keys.push(Buffer.from(key).toString()) > 0));
    return keys.toSorted().join("");
  };
  const [one, other] = [{}, {}];
  for (const key of "abc") attach(key);
  assert.deepEqual([checkedKeys(one), checkedKeys(one)], ["abc", ""]);
  for (const key of "cde") attach(key);
  table.keyDeleted(bytesOf("c"), 0, 1);
  assert.deepEqual(
    [checkedKeys(one), checkedKeys(one), checkedKeys(other), checkedKeys(one)],
    ["de", "", "abde", "abde"],
  );
});

test("copies keys of any length, so that the source buffer can be reused", () => {
  const table = new LeaseTable(new MemoryBackend(), ttlMin, 1);
  table.grant(1, 0, 100);
  const lengths = [1, 8, 1024, 1025, 3000];
  const shared = Buffer.alloc(4000);
  for (const length of lengths) table.keyPut(shared.fill("k"), 0, length, 1, 0);
  shared.fill("x");
  assert.deepEqual(
    keysOf(table, 1, 0),
    lengths.map((length) => "k".repeat(length)),
  );
});

test("rejects a grant with ID 0, an excessive TTL or an existing ID", () => {
  const table = new LeaseTable(new MemoryBackend(), ttlMin, 1);
  assert.equal(table.grant(0, 0, 10), ErrLeaseNotFound);
  assert.equal(table.grant(1, 0, 9_000_000_001), ErrLeaseTtlTooLarge);
  assert.equal(table.grant(1, 0, 9_000_000_000), null);
  assert.equal(table.grant(1, 0, 10), ErrLeaseExists);
  assert.equal(table.grant(0, 1, 0), null);
  assert.equal(table.ttlOf(0, 1), ttlMin);
});

test("stores a lease in etcd's format and deletes the record with the lease", () => {
  const backend = new MemoryBackend();
  const table = new LeaseTable(backend, ttlMin, 1);
  table.grant(0x8899aabb, 0x11223344, 60);
  const key = Buffer.from("112233448899aabb", "hex");
  const stored = (): unknown => {
    const value = backend.get(Bucket.Lease, key);
    return value && decodeLease(value);
  };
  assert.deepEqual(stored(), { ID: 0x112233448899aabbn, TTL: 60, RemainingTTL: 0 });
  table.checkpoint(0x8899aabb, 0x11223344, 9, true);
  assert.deepEqual(stored(), { ID: 0x112233448899aabbn, TTL: 60, RemainingTTL: 9 });
  table.checkpoint(1, 1, 9, true);
  assert.equal(backend.entries(Bucket.Lease).length, 1);
  table.remove(0x8899aabb, 0x11223344);
  assert.equal(stored(), undefined);
});

test("reloads leases from the backend, including negative IDs, and raises TTLs below the current minimum", () => {
  const backend = new MemoryBackend();
  const before = new LeaseTable(backend, 1, 1);
  before.grant(5, 0, 1);
  before.grant(0xffff_ffff, 0xffff_ffff, 70);
  before.checkpoint(0xffff_ffff, 0xffff_ffff, 33, true);
  const after = new LeaseTable(backend, ttlMin, 1);
  const grants: unknown[] = [];
  after.replayGrants({
    granted: (...lease) => void grants.push(lease),
    revoked: () => assert.fail(),
    checkpointed: () => assert.fail(),
  });
  assert.deepEqual(grants, [
    [5, 0, 2, 0],
    [0xffff_ffff, 0xffff_ffff, 70, 33],
  ]);
});

test("an unpersisted checkpoint applies until a restart and is not part of the bucket", () => {
  const backend = new MemoryBackend();
  const table = new LeaseTable(backend, ttlMin, 1);
  const remainingTtls = (source: LeaseTable): number[] => {
    const remaining: number[] = [];
    source.replayGrants({
      granted: (_low, _high, _ttl, left) => void remaining.push(left),
      revoked: () => assert.fail(),
      checkpointed: () => assert.fail(),
    });
    return remaining;
  };
  table.grant(1, 0, 600);
  table.checkpoint(1, 0, 400, true);
  table.checkpoint(1, 0, 100, false);
  assert.deepEqual(remainingTtls(table), [100]);
  assert.deepEqual(remainingTtls(new LeaseTable(backend, ttlMin, 1)), [400]);
  const bytes = Buffer.concat([...table.bucketBytes()].map((chunk) => copyOf(chunk)));
  assert.ok(bytes.equals(Buffer.concat(backend.entries(Bucket.Lease).flatMap(({ key, value }) => [key, value]))));
  // Reuse the ID. No state of the previous lease may remain.
  table.remove(1, 0);
  table.grant(1, 0, 600);
  assert.deepEqual(remainingTtls(table), [0]);
  table.checkpoint(1, 0, 100, false);
  table.checkpoint(1, 0, 0, true);
  assert.deepEqual(remainingTtls(table), [0]);
});

test("notifies the observer of each change", () => {
  const table = new LeaseTable(new MemoryBackend(), ttlMin, 1);
  const events: unknown[] = [];
  table.observer = {
    granted: (...of) => void events.push(["granted", ...of]),
    revoked: (...of) => void events.push(["revoked", ...of]),
    checkpointed: (...of) => void events.push(["checkpointed", ...of]),
  };
  table.grant(1, 2, 30);
  table.grant(1, 2, 30);
  table.checkpoint(1, 2, 7, true);
  table.remove(1, 2);
  assert.deepEqual(events, [
    ["granted", 1, 2, 30, 0],
    ["checkpointed", 1, 2, 7],
    ["revoked", 1, 2],
  ]);
});

test("the minimum TTL is 1.5 election timeouts, rounded up to whole seconds", () => {
  assert.equal(minimumTtl({ electionTimeout: 1000, heartbeatInterval: 100 }), 2);
  assert.equal(minimumTtl({ electionTimeout: 500, heartbeatInterval: 100 }), 1);
  assert.equal(minimumTtl({ electionTimeout: 1500, heartbeatInterval: 100 }), 3);
  assert.equal(minimumTtl({ electionTimeout: 50_000, heartbeatInterval: 10_000 }), 70);
});

test("bucketBytes returns the backend's contents as of the call, in chunks", () => {
  const backend = new MemoryBackend();
  const table = new LeaseTable(backend, 2, 1);
  for (let i = 0; i < 25_000; i++) table.grant((i * 0x9e3779b1) >>> 0, i % 3 === 0 ? 0x8000_0000 + i : i, 60);
  table.checkpoint(0x9e3779b1, 1, 7, true);
  // A restart with a higher minimum changes a lease's effective TTL, but not the stored record.
  const restarted = new LeaseTable(backend, 100, 1);
  assert.equal(restarted.ttlOf(0x9e3779b1, 1), 100);
  const expected = Buffer.concat(backend.entries(Bucket.Lease).flatMap(({ key, value }) => [key, value]));
  const chunks = restarted.bucketBytes();
  restarted.grant(77, 77, 60);
  const bytes: Uint8Array[] = [];
  for (const chunk of chunks) {
    assert.ok(chunk.length <= 100_000, "chunk is too large");
    bytes.push(copyOf(chunk));
  }
  assert.ok(Buffer.concat(bytes).equals(expected));
  assert.ok(bytes.filter((chunk) => chunk.length === 0).length >= 10, "the sort does not yield");
});

test("visits a lease's keys in order and in slices, without allocating a copy of each", () => {
  const table = new LeaseTable(new MemoryBackend(), 2, 1);
  table.grant(1, 0, 60);
  const names = Array.from({ length: 9000 }, (_, i) => `key${(i * 7919) % 9000}`);
  names.splice(4000, 0, "ke\0", "ke", "ke\xff", "key155556", "key1".padEnd(2000, "5"));
  for (const name of names) table.keyPut(Buffer.from(name, "latin1"), 0, name.length, 1, 0);
  const visited: string[] = [];
  const buffers = new Set<Uint8Array>();
  const steps = table.visitKeysInOrder(1, 0, 4000, (bytes, length) => {
    visited.push(Buffer.from(bytes).toString("latin1", 0, length));
    buffers.add(bytes);
    table.keyDeleted(bytes, 0, length);
  });
  const visitedAtPauses = Array.from(steps, () => visited.length);
  assert.deepEqual(visited, names.sort());
  assert.deepEqual(visitedAtPauses, [...Array.from({ length: 13 }, () => 0), 4000, 8000]);
  assert.ok(buffers.size < 5, `${buffers.size} buffers`);
});
