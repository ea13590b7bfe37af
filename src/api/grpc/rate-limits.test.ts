/** Tests which requests are delayed, for how long, and which are rejected. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Fifo } from "../../platform/base/index.js";
import { requestRates } from "../../platform/config/index.js";
import { Registry } from "../../platform/metrics/index.js";
import {
  newTenantSetting,
  newTxnRequest,
  type RequestOp,
  type TenantSetting,
  type TxnRequest,
} from "../../proto/index.js";
import { RateLimits } from "./rate-limits.js";

/** Rate limits with a fake clock. */
class Harness {
  now = 5000;
  readonly due: [atMs: number, callId: number][] = [];
  readonly rejected: [atMs: number, callId: number][] = [];
  readonly registry = new Registry();
  readonly #timers: { readonly atMs: number; readonly run: () => void }[] = [];
  readonly #limits: RateLimits;

  constructor(prefixRates: readonly string[], userRates: readonly string[] = []) {
    this.#limits = new RateLimits(requestRates({ prefixRates, userRates }), {
      showsNames: true,
      counter: this.registry.counterVector("etcd_rate_limited_requests_total"),
      now: () => this.now,
      after: (milliseconds, run) => this.#timers.push({ atMs: this.now + milliseconds, run }),
      onSlotDue: ({ due, refused }) => {
        for (const { callId } of due) this.due.push([this.now, callId]);
        for (const { callId } of refused) this.rejected.push([this.now, callId]);
      },
    });
  }

  share(settings: readonly TenantSetting[]): void {
    this.#limits.shared = settings;
  }

  deferIfRateLimited(callId: number, keys: string | TxnRequest, { user = "", bytes = 10 } = {}): boolean {
    const requestKeys = typeof keys === "string" ? Buffer.from(keys) : keys;
    const queue = this.#limits.queueOf({ user: Buffer.from(user), keys: requestKeys, bytes });
    queue?.push({ callId, records: new Fifo() });
    return queue !== null;
  }

  advance(milliseconds: number): void {
    const until = this.now + milliseconds;
    for (const { atMs, run } of this.#timers.splice(0).toSorted((a, b) => a.atMs - b.atMs)) {
      this.now = atMs;
      run();
    }
    this.now = until;
  }
}

const puts = (...keys: readonly string[]): RequestOp[] =>
  keys.map((key) => {
    const value = { key: Buffer.from(key), value: new Uint8Array(0), lease: 0n };
    return {
      request: { case: "requestPut", value: { ...value, prevKv: false, ignoreValue: false, ignoreLease: false } },
    };
  });

test("admits limited requests in order at their rate, and does not delay others", () => {
  const harness = new Harness(["a/=20"]);
  // The burst allowance of a tenth of a second, plus one request, is admitted immediately.
  const waits = [1, 2, 3, 4, 5].map((callId) => harness.deferIfRateLimited(callId, `a/${callId}`));
  assert.deepEqual(waits, [false, false, false, true, true]);
  assert.equal(harness.deferIfRateLimited(6, "a"), false);
  assert.equal(harness.deferIfRateLimited(7, "b/"), false);
  harness.advance(500);
  assert.deepEqual(harness.due, [
    [5050, 4],
    [5100, 5],
  ]);
  assert.equal(harness.deferIfRateLimited(8, "a/"), false);
});

test("rejects a request after one second if it would wait longer, without delaying others", () => {
  const harness = new Harness(["a/=1"]);
  const waits = [1, 2, 3, 4].map((callId) => harness.deferIfRateLimited(callId, "a/"));
  assert.deepEqual(waits, [false, true, true, true]);
  harness.advance(1900);
  assert.deepEqual([harness.due, harness.rejected.map(([, callId]) => callId)], [[[5900, 2]], [3, 4]]);
  assert.ok(harness.rejected.every(([atMs]) => atMs === 6000));
  assert.equal(harness.deferIfRateLimited(5, "a/"), false);
  const text = harness.registry.text();
  assert.match(text, /\{limit="prefix a\/",outcome="delayed"\} 1\n/);
  assert.match(text, /\{limit="prefix a\/",outcome="refused"\} 2\n/);
});

test("weighs a request by its number of operations and its size", () => {
  const txn = { ...newTxnRequest(), success: puts("a/1", "b", "a/2"), failure: puts("a/3") };
  const nested: TxnRequest = { ...newTxnRequest(), failure: [{ request: { case: "requestTxn", value: txn } }] };
  for (const [keys, bytes, weight] of [
    [txn, 10, 2],
    [nested, 10, 2],
    ["a/", 5 << 14, 5],
    [newTxnRequest(), 10, 0],
  ] as const) {
    const harness = new Harness(["a/=10"]);
    harness.deferIfRateLimited(1, keys, { bytes });
    harness.deferIfRateLimited(2, "a/");
    harness.advance(1000);
    // The burst allowance covers the first tenth of a second.
    assert.deepEqual(harness.due, weight <= 1 ? [] : [[5000 + (weight - 1) * 100, 2]]);
  }
});

test("applies user limits regardless of the keys", () => {
  const harness = new Harness([], ["bob=1"]);
  const waits = ["bob", "alice", "", "bobby", "bob"].map((user, callId) =>
    harness.deferIfRateLimited(callId, "k", { user }),
  );
  assert.deepEqual(waits, [false, false, false, false, true]);
});

test("applies cluster-wide limits in addition to the member's own", () => {
  const harness = new Harness(["a/=1"]);
  const rate = { user: "", prefix: Buffer.from("b/"), perSecond: 1 };
  harness.share([{ ...newTenantSetting(), rate }]);
  const waits = ["a/", "a/", "b/", "b/", "c/", "c/"].map((key, callId) => harness.deferIfRateLimited(callId, key));
  assert.deepEqual(waits, [false, true, false, true, false, false]);
  harness.share([]);
  assert.equal(harness.deferIfRateLimited(7, "b/"), false);
});

test("rejects malformed rates", () => {
  assert.deepEqual(requestRates({ prefixRates: ["a=b=5"], userRates: [] }), [
    { of: "prefix", name: Buffer.from("a=b"), perSecond: 5 },
  ]);
  for (const text of ["a", "a=", "=5", "a=0", "a=-1", "a=1.5"])
    assert.throws(
      () => requestRates({ prefixRates: [], userRates: [text] }),
      /--user-rates: invalid rate ".*", expected a value like alice=100/,
    );
});
