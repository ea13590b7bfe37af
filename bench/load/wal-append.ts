/**
 * Measures the latency from append to durable as seen from JavaScript, writing one record of one 4 KiB block at a time
 * through storage/wal. wal.ts runs it as a separate process: `node wal-append.js <new directory> <milliseconds>`.
 * Prints JSON with times in µs.
 */
import { performance } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import { countSegments, Wal } from "../../src/storage/wal/index.js";
import { latencyOf, newHistogram, recordMs } from "./statistics.js";

/** With the record header and the batch padding, this fills one 4 KiB block, as in wal_bench. */
const entryBytes = 3900;
const pollMs = 50;

const [dir, milliseconds] = process.argv.slice(2);
if (dir === undefined || milliseconds === undefined)
  throw new Error("usage: wal-append <new directory> <milliseconds>");
const data = new Uint8Array(entryBytes).fill(7);
const histogram = newHistogram();
let token = 0;
let appendStartMs = 0;
let endMs = 0;

function append(): void {
  token++;
  const batch = EntryBatch.single({ term: 1, index: token, type: EntryType.Normal, data });
  appendStartMs = performance.now();
  wal.append({ batches: [batch], hardState: null, token });
}

async function finish(): Promise<void> {
  await wal.close();
  const { p50, p99, mean } = latencyOf(histogram);
  console.log(JSON.stringify({ p50: p50 * 1000, p99: p99 * 1000, mean: mean * 1000, appends: token }));
}

const wal = await Wal.create(
  {
    dir,
    onDurable: (durable) => {
      if (durable < token || token === 0) return;
      const now = performance.now();
      recordMs(histogram, now - appendStartMs);
      if (now < endMs) append();
      else void finish();
    },
    onFatal: (error) => {
      throw error;
    },
    onSpace: () => {
      throw new Error(`write ${dir}: no space left on device`);
    },
  },
  new Uint8Array(0),
);
// A new WAL zero-fills its second segment, which would distort the first samples.
while (countSegments(dir) < 2) await delay(pollMs);
endMs = performance.now() + Number(milliseconds);
append();
