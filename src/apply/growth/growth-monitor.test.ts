import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../platform/native/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { MvccStore } from "../../storage/mvcc/index.js";
import { GrowthMonitor } from "./growth-monitor.js";

const quotaBytes = 1_000_000;
/** With its key, a value takes about 1% of the quota. */
const valueBytes = 9940;
const yieldNow = (): Promise<void> => Promise.resolve();

/** A number of puts that take turns among `keys` keys, or a compaction. */
type Step = readonly [prefix: string, puts: number, keys?: number, bytes?: number] | "compact";

/** Returns the prefix and the others' percentage, on which a monitor that has seen every step and a new one must agree. */
async function verdictAfter(
  steps: readonly Step[],
  backend = new MemoryBackend(),
): Promise<[string | undefined, number]> {
  const store = await MvccStore.open({ backend, yield: yieldNow, crc32c });
  const options = { store, backend, quotaBytes, compactor: { isRunning: false }, yield: yieldNow };
  const witness = new GrowthMonitor(options);
  const endEntry = (): void => backend.endEntry(backend.consistentIndex + 1, 1);
  for (const step of steps) {
    if (step === "compact") {
      store.compact(store.currentRevision);
      endEntry();
      assert.equal((await witness.growth()).isProvisional, true);
      const compaction = store.beginCompaction()!;
      while (compaction.stepIndex());
      const all = { records: Infinity, bytes: Infinity };
      for (const record of await backend.verifyRecords({ main: 0, sub: 0 }, all)) compaction.visit(record);
      store.endCompaction(compaction);
      continue;
    }
    const [prefix, puts, keys = puts, bytes = valueBytes] = step;
    for (let i = 0; i < puts; i++) {
      const key = Buffer.from(prefix + (i % keys));
      store.begin();
      store.put(key, 0, key.length, Buffer.alloc(bytes), 0, bytes, 0, 0);
      store.end();
      endEntry();
      if (i % 10 === 0) await witness.growth();
    }
  }
  const growth = await witness.growth();
  assert.deepEqual(await new GrowthMonitor(options).growth(), growth);
  assert.equal(growth.isProvisional, false);
  return [growth.responsible?.prefix, Math.round((100 * growth.othersBytes) / quotaBytes)];
}

// prettier-ignore
const table: readonly (readonly [string, readonly Step[], string | undefined, number])[] = [
  ["far below the quota", [["/a/", 75]], undefined, 0],
  ["old revisions of a few keys", [["/b/", 25], ["/a/", 76, 5]], "/a/", 0],
  ["old revisions of keys that are now empty", [["/b/", 25], ["/a/", 76, 5], ["/a/", 5, 5, 0]], "/a/", 0],
  ["a large prefix that has stopped growing", [["/b/", 70], ["/a/", 31]], "/a/", 0],
  ["another client in the reserve", [["/a/", 101, 5], ["/b/", 9]], "/a/", 9],
  ["another client far beyond the reserve", [["/a/", 101], ["/b/", 30]], "/a/", 30],
  ["compacted updates of a smaller prefix", [["/b/", 30], ["/a/", 71], ["/b/", 30], "compact"], "/a/", 0],
  ["a larger prefix whose values have grown", [["/a/", 75, 75, 0], ["/b/", 26], ["/a/", 75], "compact"], undefined, 0],
  ["a flood after another's history is compacted", [["/b/", 99, 5], "compact", ["/a/", 96]], "/a/", 0],
  ["two prefixes with equal shares", [["/a/", 90], ["/b/", 10]], undefined, 0],
  ["more records than samples are kept for", [["/b/", 70], ["/a/", 400]], "/a/", 0],
];

for (const [situation, steps, ...expected] of table)
  test(`${situation}: ${expected[0] ?? "no prefix"} is responsible, also after a restart`, async () => {
    assert.deepEqual(await verdictAfter(steps), expected);
  });

test("old data that compresses well is not blamed for a flood", async (t) => {
  const backend = new MemoryBackend();
  const sizes = backend.sizes.bind(backend);
  t.mock.method(backend, "sizes", () => ({ ...sizes(), inUse: Math.max(0, sizes().inUse - 3 * quotaBytes) }));
  // prettier-ignore
  assert.deepEqual(await verdictAfter([["/b/", 370], ["/a/", 31]], backend), ["/a/", 0]);
});
