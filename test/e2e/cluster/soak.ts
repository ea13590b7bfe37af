/**
 * The first half of `npm run soak`. Runs clusters under load and faults, one seed after another, for HOURS hours
 * (default 1) or until one fails. Even seeds inject process, network and disk faults into three to five members, either
 * all etcd-ts or mixed with etcd. Odd seeds cut the power of three or five etcd-ts members. All run on the Node.js
 * version that releases bundle. SEED=<n> sets the first seed, and ROUNDS=<n> the number of faults per cluster.
 */
import { etcdBinaries, newSeed, ourCommand, Prng } from "../../support/index.js";
import { useBundledNode } from "../../support/bundled-node.js";
import { moments, runPowerLosses } from "../power-loss/power-losses.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { runFaults } from "./faults.js";

const print = (line: string): void => void process.stdout.write(`${new Date().toISOString()} ${line}\n`);

async function cutPower(seed: number, roundCount: number): Promise<void> {
  const skip = await volatileDiskSkip();
  if (skip !== false) return print(`SEED=${seed}: skipped the power losses: ${skip}`);
  const prng = new Prng(seed);
  const commands = Array.from({ length: prng.pick([3, 3, 5]) }, ourCommand);
  const rounds = Array.from({ length: roundCount }, () => prng.pick(moments));
  print(`SEED=${seed}: ${commands.length} members that lose power`);
  print(JSON.stringify(await runPowerLosses({ seed, commands, rounds, log: print })));
}

async function main(): Promise<void> {
  await useBundledNode();
  const endMs = performance.now() + Number(process.env["HOURS"] ?? 1) * 3_600_000;
  const rounds = Number(process.env["ROUNDS"] ?? 30);
  const cache = await etcdBinaries();
  const kinds = [ourCommand(), ...(cache.kind === "ready" ? [[cache.binaries.etcd]] : [])];
  for (let seed = newSeed(); performance.now() < endMs; seed++) {
    if (seed % 2 === 1) {
      await cutPower(seed, rounds);
      continue;
    }
    const prng = new Prng(seed);
    const others = prng.oneIn(2) ? kinds : [ourCommand()];
    const commands = [ourCommand(), ...Array.from({ length: prng.between(2, 4) }, () => prng.pick(others))];
    const etcdCount = commands.filter((command) => command[0] !== ourCommand()[0]).length;
    print(`SEED=${seed}: ${commands.length} members, of which ${etcdCount} run etcd`);
    print(JSON.stringify(await runFaults({ seed, commands, rounds, log: print })));
  }
}

await main();
// Abandoned clients may still be waiting for a response, which would keep the process alive.
process.exit();
