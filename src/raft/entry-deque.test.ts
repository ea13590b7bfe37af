import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../platform/base/index.js";
import { batchOf } from "./batches.test-support.js";
import { EntryDeque, unknownTerm } from "./entry-deque.js";

test("the deque agrees with an array of entries", () => {
  const prng = new SeededPrng(1);
  for (let run = 0; run < 50; run++) {
    const deque = new EntryDeque(0, 0);
    const model = [{ term: 0, size: 0 }];
    const bytesOf = (first: number, last: number): number =>
      model.slice(first, last + 1).reduce((sum, { size }) => sum + size, 0);
    const anyEntry = (): number => deque.prevIndex + 1 + prng.below(deque.lastIndex - deque.prevIndex);
    for (let action = 0; action < 100; action++) {
      const choice = deque.lastIndex === deque.prevIndex ? 2 : prng.below(12);
      if (choice === 0) deque.compact(anyEntry());
      else if (choice === 1) deque.truncateFrom((model.length = anyEntry()));
      else {
        const term = deque.lastTerm + prng.below(2);
        const sizes = Array.from({ length: 1 + prng.below(3) }, () => prng.below(10));
        deque.push(batchOf(term, model.length, sizes));
        model.push(...sizes.map((size) => ({ term, size })));
      }
      const { prevIndex, lastIndex } = deque;
      assert.equal(lastIndex, model.length - 1);

      const index = prng.below(lastIndex + 3);
      assert.equal(deque.termAt(index), index < prevIndex ? unknownTerm : (model[index]?.term ?? unknownTerm));
      assert.equal(deque.bytesAfter(index), bytesOf(Math.max(index, prevIndex) + 1, lastIndex));
      const termMax = prng.below(deque.lastTerm + 2);
      const found = model.findLastIndex(({ term }, i) => i <= index && (i < prevIndex || term <= termMax));
      assert.equal(deque.lastIndexWithTermAtMost(termMax, index), found);
      if (lastIndex === prevIndex) continue;

      const first = anyEntry();
      const bytesMax = prng.below(60);
      const last = model.findLastIndex((_, i) => i < first || bytesOf(first, i) + 2 * (i - first + 1) <= bytesMax);
      assert.equal(deque.lastIndexWithin(first, bytesMax, 2), last);
      if (last < first) continue;
      const batches = deque.slice(first, last);
      assert.equal(batches[0]!.firstIndex, first);
      assert.deepEqual(
        batches.flatMap((batch) =>
          Array.from(batch.ends, (_, i) => ({ term: batch.term, size: batch.dataOf(batch.firstIndex + i).length })),
        ),
        model.slice(first, last + 1),
      );
    }
  }
});

test("indexBeforeNewest keeps whole batches within the size", () => {
  const deque = new EntryDeque(0, 0);
  for (const index of [1, 3, 5]) deque.push(batchOf(1, index, [5000, 5000]));
  assert.equal(deque.indexBeforeNewest(40_000), 0);
  assert.equal(deque.indexBeforeNewest(25_000), 2);
  assert.equal(deque.indexBeforeNewest(0), 6);
  assert.equal(deque.indexBeforeNewest(0, 3), 3);
});
