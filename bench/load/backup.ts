/**
 * Measures put latency during a continuous backup, at 2,000 puts per second in an open loop. It measures without a
 * backup first, then on the same data with --backup-to: while only Raft entries are stored, and while a snapshot is
 * written and read back. Every measurement uses a warmed-up process, so it is the second snapshot that is measured.
 *
 *   node dist/bench/load/backup.js --revisions=500000 --keys=500000 --bytes=1000 --turns=3 --seconds=20
 *
 * Prints one JSON line with, for each run, the p50, p99 and maximum of each phase and the duration of the snapshot.
 */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { InterferenceBench } from "./interference.js";

const bench = new InterferenceBench(["--servers=ours", ...process.argv.slice(2)]);
const measuredMs = Math.round(Number(bench.values.seconds) * 1000);
const warmUpMs = Math.round(measuredMs / 4);
/** Value of --backup-interval: the minimum time between two snapshots. It includes the first one and the next phase. */
const intervalMs = Math.round(2.5 * measuredMs) + 10_000;
const snapshotLine = "the backup has a snapshot";

await bench.run(async (fixture) => {
  const { server, dir } = fixture;
  const revision = await bench.fill(fixture);
  await server.restart();
  await bench.puts(fixture, warmUpMs);
  const undisturbed = await bench.puts(fixture, measuredMs);
  await server.restart([`--backup-to=${join(dir, "backup")}`, `--backup-interval=${intervalMs}ms`]);
  const secondAtMs = performance.now() + intervalMs;
  await bench.putsWhile(fixture, () => server.waitForLogLines(snapshotLine, 1));
  const log = await bench.puts(fixture, measuredMs);
  await delay(secondAtMs - performance.now());
  const [snapshot] = await bench.putsWhile(fixture, () => server.waitForLogLines(snapshotLine, 2));
  return { revision, undisturbed, log, snapshot, snapshotMs: Math.round(performance.now() - secondAtMs) };
});
