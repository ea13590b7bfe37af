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

/** Time for which the measurement continues after the defragmentation, while the member frees the old file. */
const freeingMs = 1000;

/** Waits for the log output instead of polling a metric, because the baseline has no scrapes either. */
async function defragmented(server: Server): Promise<void> {
  await server.waitForLog("finished automatic defragmentation", interferenceMsMax).catch((cause: unknown) => {
    throw new Error("the member did not defragment: --revisions must be more than twice --keys, and free 100 MB", {
      cause,
    });
  });
  await delay(freeingMs);
}

const bench = new InterferenceBench();
if (bench.values.servers !== "ours") throw new Error("etcd has no automatic maintenance: pass --servers=ours");
await bench.run(
  async (fixture) => {
    const { server } = fixture;
    const revision = await bench.fill(fixture);
    // The kernel is still writing back the filled database, which would inflate the baseline.
    await bench.puts(fixture, 8000);
    const undisturbed = await bench.puts(fixture, 10_000);
    await server.call("KV/Compact", { revision: String(await server.revision()), physical: true });
    const [disturbed] = await bench.putsWhile(fixture, () => defragmented(server));
    const defragMs = Math.round(
      1000 * (await readMetric(server.port, "etcd_disk_backend_defrag_duration_seconds_sum")),
    );
    const p99Ratio = Number((disturbed.p99Ms / undisturbed.p99Ms).toFixed(2));
    return { revision, undisturbed, disturbed, p99Ratio, defragMs };
  },
  ["--auto-maintenance"],
);
