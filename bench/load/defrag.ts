/**
 * Measures put latency during defragmentation, at 2,000 puts per second in an open loop: first as a baseline, then
 * while a database of about 1 GB is rewritten. A third of the revisions are compacted beforehand, so that there is
 * space to reclaim.
 *
 *   node dist/bench/load/defrag.js --revisions=900000 --keys=600000 --bytes=1000 --servers=ours,etcd --turns=3
 *
 * Prints one JSON line with, for each run and server, the p50, p99 and maximum of both phases, the duration of the
 * defragmentation, and the database sizes.
 */
import { readStatus } from "../../test/support/index.js";
import { InterferenceBench } from "./interference.js";
import type { Server } from "./server.js";

/** Defragments the server and returns the elapsed milliseconds. */
async function defragment(server: Server): Promise<number> {
  const startMs = performance.now();
  await server.call("Maintenance/Defragment", {});
  return performance.now() - startMs;
}

async function sizes({ port }: Server): Promise<{ total: number; inUse: number }> {
  const { dbSize, dbSizeInUse } = await readStatus(port);
  return { total: Number(dbSize), inUse: Number(dbSizeInUse) };
}

const bench = new InterferenceBench();
await bench.run(async (fixture) => {
  const { server } = fixture;
  const revision = await bench.fill(fixture);
  await server.call("KV/Compact", { revision: String(revision), physical: true });
  const before = await sizes(server);
  const undisturbed = await bench.puts(fixture, 10_000);
  const [disturbed, defragMs] = await bench.putsWhile(fixture, () => defragment(server));
  return { revision, undisturbed, disturbed, defragMs: Math.round(defragMs), before, after: await sizes(server) };
});
