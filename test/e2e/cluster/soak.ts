/**
 * The first half of `npm run soak`. Runs clusters under load and faults, one seed after another, for HOURS hours
 * (default 1) or until one fails. Each cluster has three to five members, either all etcd-ts or mixed with etcd.
 * SEED=<n> sets the first seed, and ROUNDS=<n> the number of faults per cluster.
 */
import { etcdBinaries, newSeed, ourCommand, Prng } from "../../support/index.js";
import { runFaults } from "./faults.js";

const print = (line: string): void => void process.stdout.write(`${new Date().toISOString()} ${line}\n`);

async function main(): Promise<void> {
  const endMs = performance.now() + Number(process.env["HOURS"] ?? 1) * 3_600_000;
  const rounds = Number(process.env["ROUNDS"] ?? 30);
  const cache = await etcdBinaries();
  const kinds = [ourCommand(), ...(cache.kind === "ready" ? [[cache.binaries.etcd]] : [])];
  for (let seed = newSeed(); performance.now() < endMs; seed++) {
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
