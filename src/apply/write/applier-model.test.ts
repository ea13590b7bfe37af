/**
 * Sends seeded random requests to the applier and to a reference model. All responses must be identical, byte for byte.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import {
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
  decodeTxnRequest,
  encodeDeleteRangeRequest,
  encodeDeleteRangeResponse,
  encodePutRequest,
  encodePutResponse,
  encodeRangeRequest,
  encodeRangeResponse,
  encodeTxnRequest,
  encodeTxnResponse,
  type CompareInit,
  type DeleteRangeRequestInit,
  type PutRequestInit,
  type RangeRequestInit,
  type RequestOpInit,
  type TxnRequestInit,
} from "../../proto/index.js";
import { Model, ModelError } from "../model.test-support.js";
import type { Reply } from "../../platform/native/batches.test-support.js";
import { clusterId, memberId, raftTerm, Harness } from "../harness.test-support.js";

const seed = chooseSeed(20_261);
const lease = 0x7123_4567_89ab_cdefn;

/** Generates requests that often interact: few keys, small numbers, and all options. */
class Generator {
  readonly #prng: SeededPrng;
  readonly #model: Model;

  constructor(seedOfRun: number, model: Model) {
    this.#prng = new SeededPrng(seedOfRun);
    this.#model = model;
  }

  below(bound: number): number {
    return this.#prng.below(bound);
  }
  withProbability(percent: number): boolean {
    return this.below(100) < percent;
  }
  pick<T>(values: readonly T[]): T {
    return values[this.below(values.length)]!;
  }

  key(): Uint8Array {
    return Buffer.from(
      this.pick(["a", "b", "c", "d", "ab", "abc", "e\0", "\0", "\xff\xff", "long".repeat(40)]),
      "latin1",
    );
  }
  value(): Uint8Array {
    return Buffer.from(this.pick(["", "1", "2", "x".repeat(200), "\0\xff"]), "latin1");
  }
  rangeEnd(): Uint8Array {
    if (this.withProbability(40)) return Buffer.alloc(0);
    return this.withProbability(30) ? Buffer.from([0]) : this.key();
  }
  revision(): number {
    return this.pick([0, 0, 0, 0, -1, -2, 1, this.#model.revision, this.#model.revision + 1, this.below(50)]);
  }

  range(): RangeRequestInit {
    const plain = this.withProbability(40);
    return {
      key: this.key(),
      rangeEnd: this.rangeEnd(),
      limit: this.pick([0, 0, 1, 2, 3, -1, 2 ** 53 - 1]),
      revision: this.revision(),
      sortOrder: plain ? 0 : this.below(3),
      sortTarget: plain ? 0 : this.below(5),
      keysOnly: this.withProbability(20),
      countOnly: this.withProbability(15),
      minModRevision: this.withProbability(10) ? this.below(20) : 0,
      maxModRevision: this.withProbability(10) ? this.below(60) : 0,
      minCreateRevision: this.withProbability(10) ? this.below(20) : 0,
      maxCreateRevision: this.withProbability(10) ? this.below(60) : 0,
    };
  }
  put(): PutRequestInit {
    const ignoreValue = this.withProbability(10);
    const ignoreLease = this.withProbability(10);
    return {
      key: this.key(),
      value: ignoreValue ? Buffer.alloc(0) : this.value(),
      lease: ignoreLease ? 0n : this.pick([0n, 0n, 0n, lease, 5n]),
      prevKv: this.withProbability(30),
      ignoreValue,
      ignoreLease,
    };
  }
  deleteRange(): DeleteRangeRequestInit {
    return {
      key: this.key(),
      rangeEnd: this.withProbability(60) ? Buffer.alloc(0) : this.rangeEnd(),
      prevKv: this.withProbability(40),
    };
  }
  compare(): CompareInit {
    const target = this.below(6);
    const number = this.pick([0, 1, 2, 3, this.#model.revision, -1]);
    const unions: CompareInit["targetUnion"][] = [
      { case: "version", value: number },
      { case: "createRevision", value: number },
      { case: "modRevision", value: number },
      { case: "value", value: this.value() },
      { case: "lease", value: this.pick([0n, lease, lease + 1n, -1n]) },
      undefined,
    ];
    const targetUnion = this.withProbability(90) ? unions[target] : this.pick(unions);
    return { result: this.below(5), target, key: this.key(), rangeEnd: this.rangeEnd(), targetUnion };
  }
  op(depth: number): RequestOpInit {
    const kind = this.below(depth > 2 ? 9 : 11);
    if (kind < 3) return { request: { case: "requestRange", value: this.range() } };
    if (kind < 7) return { request: { case: "requestPut", value: this.put() } };
    if (kind < 9) return { request: { case: "requestDeleteRange", value: this.deleteRange() } };
    return { request: { case: "requestTxn", value: this.txn(depth + 1) } };
  }
  ops(depth: number): RequestOpInit[] {
    return Array.from({ length: this.below(4) }, () => this.op(depth));
  }
  txn(depth = 0): TxnRequestInit {
    const compare = Array.from({ length: this.below(3) }, () => this.compare());
    return { compare, success: this.ops(depth), failure: this.ops(depth) };
  }
  readTxn(): TxnRequestInit {
    const ranges = (): RequestOpInit[] =>
      Array.from({ length: this.below(4) }, () => ({ request: { case: "requestRange", value: this.range() } }));
    const compare = Array.from({ length: this.below(3) }, () => this.compare());
    return { compare, success: ranges(), failure: ranges() };
  }
}

/** Returns the model's encoded response, or the text of its error. */
function expected(respond: () => Uint8Array): Uint8Array | string {
  try {
    return respond();
  } catch (error) {
    if (error instanceof ModelError) return error.message;
    throw error;
  }
}

function header(revision: number): { clusterId: bigint; memberId: bigint; revision: number; raftTerm: number } {
  return { clusterId, memberId, revision, raftTerm };
}

function check(reply: Reply, want: Uint8Array | string, context: string): void {
  if (typeof want === "string") assert.equal(reply.text, want, context);
  else {
    assert.equal(reply.text, "", context);
    assert.equal(Buffer.from(reply.message).toString("hex"), Buffer.from(want).toString("hex"), context);
  }
}

/** Sends one random request to both the applier and the model. */
function step(harness: Harness, model: Model, generator: Generator, context: string): void {
  const kind = generator.below(100);
  if (kind < 30) {
    const put = generator.put();
    const request = decodePutRequest(encodePutRequest(put));
    const want = expected(() => {
      const { revision, prevKv } = model.put(request);
      return encodePutResponse({ header: header(revision), prevKv });
    });
    check(harness.request({ put }), want, `${context} put`);
  } else if (kind < 40) {
    const deleteRange = generator.deleteRange();
    const request = decodeDeleteRangeRequest(encodeDeleteRangeRequest(deleteRange));
    const { revision, ...rest } = model.deleteRange(request);
    check(
      harness.request({ deleteRange }),
      encodeDeleteRangeResponse({ header: header(revision), ...rest }),
      `${context} deleteRange`,
    );
  } else if (kind < 65) {
    const range = generator.range();
    const request = decodeRangeRequest(encodeRangeRequest(range));
    const want = expected(() => {
      const { revision, ...rest } = model.range(request);
      return encodeRangeResponse({ header: header(revision), ...rest });
    });
    check(harness.range(range), want, `${context} range ${JSON.stringify(range)}`);
  } else {
    const isRead = kind < 75;
    const txn = isRead ? generator.readTxn() : generator.txn();
    const request = decodeTxnRequest(encodeTxnRequest(txn));
    const want = expected(() => {
      const { revision, ...rest } = model.txn(request);
      return encodeTxnResponse({ header: header(revision), ...rest });
    });
    check(isRead ? harness.readTxn(txn) : harness.request({ txn }), want, `${context} txn`);
  }
}

/** Quota prefixes, some of which are nested. */
const prefixes = ["", "a", "ab", "b", "lon"].map((text) => Buffer.from(text));

/** Checks that the usage tracked for each prefix matches the model. */
function checkUsage(harness: Harness, model: Model, context: string): void {
  const { kvs } = model.range(decodeRangeRequest(encodeRangeRequest({ key: Buffer.of(0), rangeEnd: Buffer.of(0) })));
  const live = kvs.map(({ key = Buffer.alloc(0), value = Buffer.alloc(0) }) => ({
    key: Buffer.from(key),
    bytes: key.length + value.length,
  }));
  const expectedUsage = prefixes.map((prefix) => {
    const under = live.filter(({ key }) => key.subarray(0, prefix.length).equals(prefix));
    return { keys: under.length, bytes: under.reduce((sum, { bytes }) => sum + bytes, 0) };
  });
  const counted = harness.tenants.quotas.all.map(({ keys, bytes }) => ({ keys, bytes }));
  assert.deepEqual(counted, expectedUsage, context);
}

test(`responses to random requests match the model (seed ${seed})`, async () => {
  for (let run = 0; run < 12; run++) {
    const model = new Model();
    model.leases.add(lease);
    const harness = await Harness.open({
      leaseIds: [lease],
    });
    const generator = new Generator(seed + run, model);
    for (let i = 0; i < 400; i++) {
      const context = `seed ${seed + run} step ${i}`;
      step(harness, model, generator, context);
      // Add the quotas one at a time, on top of existing keys.
      if (i % 20 === 10 && i / 20 < prefixes.length)
        assert.equal(harness.changeTenants({ setting: { quota: { prefix: prefixes[Math.floor(i / 20)]! } } }), "");
      if (i >= 20 * prefixes.length) checkUsage(harness, model, context);
    }
    assert.ok(model.revision > 100, "the run must include writes");
  }
});

test("the smallest slices yield the same responses, and reads between slices see the previous state", async () => {
  const model = new Model();
  model.leases.add(lease);
  const slice = { keys: 1, bytes: 1 };
  const harness = await Harness.open({ leaseIds: [lease], writeSlice: slice, readSlice: slice });
  const generator = new Generator(seed + 100, model);
  const everything = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  let before = harness.range(everything);
  harness.betweenSlices = () => assert.deepEqual(harness.range(everything).message, before.message);
  for (let i = 0; i < 400; i++) {
    step(harness, model, generator, `seed ${seed + 100} step ${i}`);
    before = harness.range(everything);
  }
  assert.ok(harness.turns > 400, `${harness.turns} turns`);
});

test("transactions yield the same responses wherever their first slice ends", async () => {
  for (const keys of [2, 3, 5, 8, 13]) {
    const model = new Model();
    model.leases.add(lease);
    const slice = { keys, bytes: 20 * keys };
    const harness = await Harness.open({ leaseIds: [lease], writeSlice: slice, readSlice: slice });
    const generator = new Generator(seed + keys, model);
    for (let i = 0; i < 600; i++) step(harness, model, generator, `seed ${seed + keys} step ${i}`);
  }
});

test("a member with no waiting calls ends up with the same records", async () => {
  const model = new Model();
  model.leases.add(lease);
  const leaseIds = [lease];
  const [proposer, follower] = [await Harness.open({ leaseIds }), await Harness.open({ leaseIds })];
  const generator = new Generator(seed, model);
  for (let i = 0; i < 500; i++) {
    const request = generator.pick([
      () => ({ put: generator.put() }),
      () => ({ deleteRange: generator.deleteRange() }),
      () => ({ txn: generator.txn() }),
    ])();
    proposer.request(request);
    follower.applyAsFollower(request);
  }
  assert.ok(proposer.store.currentRevision > 100);
  assert.equal(follower.store.currentRevision, proposer.store.currentRevision);
  const [a, b] = [await proposer.store.hashKv(0), await follower.store.hashKv(0)];
  assert.equal(a.hash, b.hash);
  assert.equal(follower.backend.consistentIndex, 500);
});
