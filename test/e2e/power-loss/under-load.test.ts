/**
 * Runs a cluster through power losses under load (see power-losses.ts), and shows that the same run detects a missing
 * fsync. SEED=<n> selects the order of the faults. LONG=1 repeats each of them six times, on the programs of a release.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseSeed, ourCommand, releaseCommand, temporaryDirOf, isLongRun } from "../../support/index.js";
import { moments, runPowerLosses, type Moment } from "./power-losses.js";
import { nothingSurvives, volatileDiskSkip } from "./volatile-disk.js";

const skip = await volatileDiskSkip();
const seed = chooseSeed();

test("three members serve clientv3 through power losses on slow disks", { skip }, async (t) => {
  t.diagnostic(`SEED=${seed}`);
  const command = isLongRun() ? await releaseCommand(temporaryDirOf(t)) : ourCommand();
  const rounds = Array.from({ length: isLongRun() ? 6 : 1 }, () => moments).flat();
  const stats = await runPowerLosses({
    seed,
    commands: [command, command, command],
    rounds,
    // Diagnostics appear only when the test ends, and the runner stops a file that is silent for too long.
    log: console.log,
  });
  t.diagnostic(JSON.stringify(stats));
  assert.ok(stats["lostSectors"]! > 0, "no unsynced write was lost");
});

/** Runs one member, so that no peer can make up for what it loses. */
const runAlone = (rounds: readonly Moment[], ignoredSyncs?: RegExp): Promise<unknown> =>
  runPowerLosses({
    // These runs measure the test, so they keep a seed that is known to detect each missing fsync.
    seed: 1,
    commands: [ourCommand()],
    rounds,
    survival: nothingSurvives,
    ...(ignoredSyncs && { ignoredSyncs }),
    log: () => {},
  });

const removedSyncs: readonly (readonly [what: string, paths: RegExp, moment: Moment])[] = [
  ["WAL segments", /\.seg$/, "walWrite"],
  ["the database", /\/db$/, "afterDefragmentation"],
  ["the database's directory", /\/snap\/$/, "afterDefragmentation"],
];

test("a single member survives with all its fsyncs", { skip }, async () => {
  await runAlone([...new Set(removedSyncs.map(([, , moment]) => moment))]);
});

for (const [what, paths, moment] of removedSyncs) {
  test(`the same run fails without the fsync of ${what}`, { skip }, async () => {
    await assert.rejects(runAlone([moment], paths), /failed to open the data directory|was assigned to both|is lost/);
  });
}
