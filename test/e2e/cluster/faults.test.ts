/**
 * Runs etcd-ts members under load while processes, disks and the network fail (see faults.ts).
 * SEED=<n> replays a run, and ROUNDS=<n> sets the number of faults.
 */
import { test } from "node:test";
import { chooseSeed, ourCommand } from "../../support/index.js";
import { runFaults } from "./faults.js";

const rounds = Number(process.env["ROUNDS"] ?? 10);

for (const size of [3, 5]) {
  test(`${size} members keep all guarantees through ${rounds} faults`, async (t) => {
    const seed = chooseSeed();
    t.diagnostic(`SEED=${seed}`);
    const commands = Array.from({ length: size }, ourCommand);
    const stats = await runFaults({ seed, commands, rounds, log: (line) => t.diagnostic(line) });
    t.diagnostic(JSON.stringify(stats));
  });
}
