import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { finalState } from "./final-state.js";

test("the final state equals that of a map, however many runs are spilled", async () => {
  const prng = new SeededPrng(1);
  for (const memoryBytesMax of [1000, 20_000, 100_000, Infinity]) {
    const events = Array.from({ length: 500 }, (_, modRevision) => {
      const [key, value] = [Buffer.of(prng.below(100)), Buffer.from(String(modRevision))];
      return {
        key,
        value,
        modRevision,
        createRevision: 1,
        version: 1,
        lease: 2n ** 60n,
        isDelete: prng.below(3) === 0,
      };
    });
    const last = [...new Map(events.map((event) => [event.key[0], event])).values()];
    const found = [];
    for await (const kv of finalState(events, memoryBytesMax)) found.push(kv);
    assert.deepEqual(
      found,
      last.filter(({ isDelete }) => !isDelete).sort((a, b) => a.key.compare(b.key)),
    );
  }
});
