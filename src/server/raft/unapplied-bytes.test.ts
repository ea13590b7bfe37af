import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, SeededPrng } from "../../platform/base/index.js";
import { UnappliedBytes } from "./unapplied-bytes.js";

/** Returns a batch of entries with the given sizes in bytes. */
function batchOf(firstIndex: number, sizes: readonly number[]): EntryBatch {
  let end = 0;
  const ends = Uint32Array.from(sizes, (size) => (end += size));
  return new EntryBatch({ term: 1, firstIndex, types: new Uint8Array(sizes.length), ends, bytes: new Uint8Array(end) });
}

test("counts the bytes of entries that are in the Raft log but not yet passed to the apply thread", () => {
  const prng = new SeededPrng(11);
  const unapplied = new UnappliedBytes();
  /** Size of each entry, by index. Entries up to `released` have been passed to the apply thread. */
  const log: number[] = [0];
  let released = 0;
  for (let step = 0; step < 20_000; step++) {
    const choice = prng.below(10);
    if (choice < 5) {
      // A new leader's entries may replace the end of the log, but nothing that is committed.
      const first = prng.below(4) === 0 ? released + 1 + prng.below(log.length - released) : log.length;
      const sizes = Array.from({ length: 1 + prng.below(4) }, () => prng.below(50));
      log.length = first;
      log.push(...sizes);
      unapplied.appended(batchOf(first, sizes));
    } else if (choice < 9) {
      released += prng.below(log.length - released);
      unapplied.releaseUpTo(released);
    } else if (prng.below(50) === 0) {
      // Install a snapshot; the Raft log continues after it.
      log.push(0);
      released = log.length - 1;
      unapplied.clear();
    }
    const expected = log.slice(released + 1).reduce((sum, size) => sum + size, 0);
    assert.equal(unapplied.bytes, expected, `step ${step}`);
  }
});
