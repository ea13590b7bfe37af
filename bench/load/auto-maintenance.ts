/**
 * Measures put latency during an automatic defragmentation, at 2,000 puts per second in an open loop. The baseline is
 * taken first. A compaction then frees more than half of the file, and the member defragments by itself.
 *
 *   node dist/bench/load/auto-maintenance.js --revisions=900000 --keys=300000 --bytes=1000 --servers=ours --turns=3
 *
 * Prints one JSON line with, for each run, the p50, p99 and maximum of both phases, the ratio of the two p99 values,
 * and the duration of the defragmentation. The second phase starts a second after the compaction, so it includes up to
 * two seconds before the defragmentation.
 */
import { setTimeout as delay } from "node:timers/promises";
import { readMetric } from "../../test/support/index.js";
import { InterferenceBench, interferenceMsMax } from "./interference.js";
import type { Server } from "./server.js";

/** A scrape costs CPU time, so it must be rare enough not to affect the p99. */
const pollMs = 1000;

/** Waits for the first defragmentation to finish, and returns its duration in milliseconds. */
async function defragmented({ port }: Server): Promise<number> {
  for (const endMs = performance.now() + interferenceMsMax; performance.now() < endMs; await delay(pollMs)) {
    const seconds = await readMetric(port, "etcd_disk_backend_defrag_duration_seconds_sum");
    if (seconds > 0) return Math.round(1000 * seconds);
  }
  throw new Error("the member did not defragment: --revisions must be more than twice --keys, and free 100 MB");
}

const bench = new InterferenceBench();
if (bench.values.servers !== "ours") throw new Error("etcd has no automatic maintenance: pass --servers=ours");
await bench.run(
  async (fixture) => {
    const { server } = fixture;
    const revision = await bench.fill(fixture);
    // The first scrape starts the HTTP thread.
    await readMetric(server.port, "etcd_auto_maintenance_blocked");
    // The kernel is still writing back the filled database, which would inflate the baseline.
    await bench.puts(fixture, 8000);
    const undisturbed = await bench.puts(fixture, 10_000);
    await server.call("KV/Compact", { revision: String(await server.revision()), physical: true });
    const [disturbed, defragMs] = await bench.putsWhile(fixture, () => defragmented(server));
    const p99Ratio = Number((disturbed.p99Ms / undisturbed.p99Ms).toFixed(2));
    return { revision, undisturbed, disturbed, p99Ratio, defragMs };
  },
  ["--auto-maintenance"],
);
