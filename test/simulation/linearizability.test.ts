import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../src/platform/base/index.js";
import { checkKvHistory, type KeyValue, type KvCall } from "./kv-model.js";
import { checkLinearizable, type Call, type Model } from "./linearizability.js";

interface RegisterOp {
  readonly write: number | null;
  /** The value read. Null for a read that got no response. */
  readonly read: number | null;
}

const register: Model<number, RegisterOp> = {
  initial: 0,
  step: (state, { write, read }) => (write !== null ? write : read === null || read === state ? state : null),
  key: String,
};

const write = (value: number, begin: number, end: number): Call<RegisterOp> => ({
  op: { write: value, read: null },
  begin,
  end,
});
const read = (value: number, begin: number, end: number): Call<RegisterOp> => ({
  op: { write: null, read: value },
  begin,
  end,
});

const resultOf = (calls: readonly Call<RegisterOp>[]): string => checkLinearizable(register, calls).result;

test("accepts an empty history and a sequential one", () => {
  assert.equal(resultOf([]), "linearizable");
  assert.equal(resultOf([write(1, 0, 1), read(1, 2, 3), write(2, 4, 5), read(2, 6, 7)]), "linearizable");
});

test("concurrent calls may take effect in either order", () => {
  assert.equal(resultOf([write(1, 0, 10), read(0, 1, 9)]), "linearizable");
  assert.equal(resultOf([write(1, 0, 10), read(1, 1, 9)]), "linearizable");
  assert.equal(resultOf([write(1, 0, 10), write(2, 0, 10), read(1, 11, 12), read(1, 13, 14)]), "linearizable");
});

test("a stale read fails", () => {
  assert.equal(resultOf([write(1, 0, 1), read(0, 2, 3)]), "violation");
});

test("a read of a value that was never written fails", () => {
  assert.equal(resultOf([write(1, 0, 1), read(5, 2, 3)]), "violation");
});

test("a read that misses a concurrent write after an earlier read saw it fails", () => {
  assert.equal(resultOf([write(1, 0, 10), read(1, 1, 2), read(0, 3, 4)]), "violation");
});

test("two readers that see two concurrent writes in opposite orders fail", () => {
  const writes = [write(1, 0, 100), write(2, 0, 100)];
  assert.equal(resultOf([...writes, read(1, 10, 11), read(2, 20, 21), read(2, 10, 11), read(1, 20, 21)]), "violation");
});

test("a write with an unknown outcome may take effect late or never, but at most once", () => {
  const unknown = write(1, 0, Infinity);
  assert.equal(resultOf([unknown, read(0, 1, 2)]), "linearizable");
  assert.equal(resultOf([unknown, read(0, 1, 2), read(1, 3, 4)]), "linearizable");
  assert.equal(resultOf([unknown, write(2, 5, 6), read(2, 7, 8), read(1, 9, 10)]), "linearizable");
  assert.equal(
    resultOf([unknown, read(1, 3, 4), write(2, 5, 6), read(2, 7, 8), read(1, 9, 10)]),
    "violation",
    "the write would have to take effect twice",
  );
  assert.equal(
    resultOf([write(1, 5, Infinity), read(1, 1, 2)]),
    "violation",
    "the read ended before the write started",
  );
});

test("a call that starts exactly when another ends is concurrent with it", () => {
  assert.equal(resultOf([write(1, 0, 5), read(0, 5, 6)]), "linearizable");
});

test("a violation reports the longest valid order and the calls that cannot follow", () => {
  const verdict = checkLinearizable(register, [write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)]);
  assert.ok(verdict.result === "violation");
  assert.deepEqual(
    verdict.order.map(({ op }) => op.write),
    [1, 2],
  );
  assert.deepEqual(
    verdict.stuck.map(({ op }) => op.read),
    [1],
  );
});

/** Reference implementation that tries every order. */
function isLinearizableByBruteForce(calls: readonly Call<RegisterOp>[], state = 0): boolean {
  const known = calls.filter(({ end }) => end !== Infinity);
  if (known.length === 0) return true;
  const firstEnd = Math.min(...known.map(({ end }) => end));
  return calls.some((call) => {
    if (call.begin > firstEnd) return false;
    const next = register.step(state, call.op);
    return (
      next !== null &&
      isLinearizableByBruteForce(
        calls.filter((other) => other !== call),
        next,
      )
    );
  });
}

test("agrees with a brute-force search", () => {
  const prng = new SeededPrng(7);
  let violations = 0;
  for (let i = 0; i < 3000; i++) {
    const calls = Array.from({ length: 2 + prng.below(5) }, (): Call<RegisterOp> => {
      const begin = prng.below(12);
      const end = prng.below(8) === 0 ? Infinity : begin + 1 + prng.below(5);
      const value = prng.below(3);
      return prng.below(2) === 0 ? write(value, begin, end) : read(value, begin, end);
    });
    const { result } = checkLinearizable(register, calls);
    assert.equal(result === "linearizable", isLinearizableByBruteForce(calls), JSON.stringify(calls));
    if (result === "violation") violations++;
  }
  assert.ok(violations > 300 && violations < 2700, `${violations} violations`);
});

test("a long history with many concurrent calls is decided in few steps", () => {
  const calls: Call<RegisterOp>[] = [];
  for (let i = 1; i <= 1000; i++) calls.push(write(i, 10 * i, 10 * i + 45), read(i, 10 * i + 44, 10 * i + 46));
  for (let i = 0; i < 10; i++) calls.push(write(-1 - i, 50 * i, Infinity));
  let steps = 0;
  const counted = { ...register, step: (state: number, op: RegisterOp) => (steps++, register.step(state, op)) };
  assert.notEqual(checkLinearizable(counted, calls).result, "undecided");
  assert.ok(steps < 100 * calls.length, `${steps} steps for ${calls.length} calls`);
});

// Tests of the key-value model.

interface CompletedFields {
  readonly guard?: KeyValue;
  readonly writes?: readonly KeyValue[];
  readonly observed?: readonly KeyValue[];
  readonly succeeded?: boolean;
  readonly revision: number;
}

function completed(begin: number, end: number, fields: CompletedFields): Call<KvCall> {
  const { guard = null, writes = [], observed = [], succeeded = true, revision } = fields;
  return { begin, end, op: { guard, writes, response: { succeeded, observed, revision } } };
}
function withUnknownOutcome(begin: number, writes: readonly KeyValue[], guard: KeyValue | null = null): Call<KvCall> {
  return { begin, end: Infinity, op: { guard, writes, response: null } };
}
const kvResult = (...calls: readonly Call<KvCall>[]): string => checkKvHistory(calls).result;

test("puts, deletes and gets of one key", () => {
  assert.equal(
    kvResult(
      completed(0, 1, { writes: [["a", "1"]], observed: [["a", null]], revision: 2 }),
      completed(2, 3, { observed: [["a", "1"]], revision: 2 }),
      completed(4, 5, { writes: [["a", null]], observed: [["a", "1"]], revision: 3 }),
      completed(6, 7, { writes: [["a", null]], observed: [["a", null]], revision: 3 }),
      completed(8, 9, { observed: [["a", null]], revision: 3 }),
    ),
    "linearizable",
  );
});

test("a lost update fails", () => {
  assert.equal(
    kvResult(
      completed(0, 1, { writes: [["a", "1"]], observed: [["a", null]], revision: 2 }),
      completed(2, 3, { writes: [["a", "2"]], observed: [["a", null]], revision: 2 }),
    ),
    "violation",
  );
});

test("two compare-and-swaps from one value cannot both succeed", () => {
  const swap = (value: string, begin: number, succeeded: boolean, revision: number): Call<KvCall> =>
    completed(begin, 20, { guard: ["a", "0"], writes: [["a", value]], observed: [["a", "0"]], succeeded, revision });
  const put = completed(0, 1, { writes: [["a", "0"]], observed: [["a", null]], revision: 2 });
  assert.equal(kvResult(put, swap("1", 2, true, 3), swap("2", 2, true, 4)), "violation");
  assert.equal(
    kvResult(
      put,
      swap("1", 2, true, 3),
      completed(2, 20, {
        guard: ["a", "0"],
        writes: [["a", "2"]],
        observed: [["a", "1"]],
        succeeded: false,
        revision: 3,
      }),
    ),
    "linearizable",
  );
});

test("a revision that does not increase fails", () => {
  assert.equal(
    kvResult(
      completed(0, 1, { writes: [["a", "1"]], revision: 5 }),
      completed(2, 3, { writes: [["a", "2"]], revision: 5 }),
    ),
    "violation",
  );
  assert.equal(
    kvResult(
      completed(0, 1, { writes: [["a", "1"]], revision: 5 }),
      completed(2, 3, { observed: [["a", "1"]], revision: 4 }),
    ),
    "violation",
  );
});

test("a write with an unknown outcome can explain a later read, but only once", () => {
  const lost = withUnknownOutcome(0, [["a", "x"]]);
  const get = (begin: number, value: string, revision: number): Call<KvCall> =>
    completed(begin, begin + 1, { observed: [["a", value]], revision });
  const put = completed(10, 11, { writes: [["a", "1"]], observed: [["a", "x"]], revision: 3 });
  assert.equal(kvResult(lost, get(5, "x", 2), put, get(12, "1", 3)), "linearizable");
  assert.equal(kvResult(lost, get(5, "x", 2), put, get(12, "1", 3), get(14, "x", 4)), "violation", "twice");
  assert.equal(
    kvResult(withUnknownOutcome(0, [["a", "x"]], ["a", "9"]), get(5, "x", 2)),
    "violation",
    "its guard failed",
  );
});

test("an unobserved write may have satisfied the guard of another write", () => {
  const put = completed(0, 1, { writes: [["a", "1"]], observed: [["a", null]], revision: 2 });
  const lost = withUnknownOutcome(2, [["a", null]]);
  const create = withUnknownOutcome(3, [["a", "x"]], ["a", null]);
  const get = completed(10, 11, { observed: [["a", "x"]], revision: 4 });
  assert.equal(kvResult(put, lost, create, get), "linearizable");
  assert.equal(kvResult(put, create, get), "violation");
});

test("revisions rule out orders, so many writes with unknown outcomes do not exhaust the search", () => {
  const values = Array.from({ length: 30 }, (_, i) => `v${i}`);
  const lost = values.map((value) => withUnknownOutcome(0, [["a", value]]));
  // The reads find the values in the reverse order of the writes, in which the search tries them last.
  const gets = values
    .toReversed()
    .map((value, i) => completed(10 + 2 * i, 11 + 2 * i, { observed: [["a", value]], revision: 2 + i }));
  assert.equal(kvResult(...lost, ...gets), "linearizable");
  assert.equal(kvResult(...lost, ...gets, completed(90, 91, { observed: [["a", "v5"]], revision: 32 })), "violation");
});

test("a transaction over two keys is atomic", () => {
  const both = completed(0, 10, {
    writes: [
      ["a", "1"],
      ["b", "1"],
    ],
    revision: 2,
  });
  const seen = (a: string | null, b: string | null): Call<KvCall> =>
    completed(20, 21, {
      observed: [
        ["a", a],
        ["b", b],
      ],
      revision: 2,
    });
  assert.equal(kvResult(both, seen("1", "1")), "linearizable");
  assert.equal(kvResult(both, seen("1", null)), "violation");
});

test("many equal calls without a response do not exhaust the search", () => {
  const counter = {
    initial: 0,
    step: (count: number, op: number | "add") => (op === "add" ? count + 1 : op === count ? count : null),
    key: String,
  };
  const additions = Array.from({ length: 40 }, (_, begin) => ({ op: "add" as const, begin, end: Infinity }));
  const results = [40, 41].map((op) => checkLinearizable(counter, [...additions, { op, begin: 50, end: 51 }]).result);
  assert.deepEqual(results, ["linearizable", "violation"]);
});
