/**
 * Upgrades clusters of etcd, and of the previous release of etcd-ts, under load and faults (see faults.ts). The
 * seed determines the cluster's size, the order of the members, how each one stops, and the faults in between.
 */
import { test, type TestContext } from "node:test";
import {
  chooseSeed,
  etcd35Version,
  etcdRelease,
  etcdVersion,
  ourCommand,
  previousEtcdVersion,
  previousRelease,
  previousServer,
  Prng,
  skipUnlessLong,
} from "../../support/index.js";
import { runSteps, shortLogFlags, type Step } from "./faults.js";

const skip = skipUnlessLong;
const ours = [...ourCommand(), ...shortLogFlags];

/** A replacement would change the members of the plan, and each release reports a full disk differently. */
const fault: Step = (injector) => injector.next({ replace: 0, fullDisk: 0 });

function planOf(prng: Prng, size: number): Step[] {
  const steps: Step[] = [];
  for (const waiting = Array.from({ length: size }, (_, i) => i); waiting.length > 0;) {
    const [index] = waiting.splice(prng.below(waiting.length), 1);
    steps.push((injector) => injector.upgrade(index!, ours));
    for (let count = prng.between(1, 2); count > 0; count--) steps.push(fault);
  }
  return steps;
}

/** `variant` gives each test its own plan for one SEED. */
async function upgradeFrom(t: TestContext, command: readonly string[], variant: number): Promise<void> {
  t.diagnostic(`SEED=${chooseSeed()}`);
  const seed = chooseSeed() + 1000 * variant;
  const prng = new Prng(seed);
  const commands = Array.from({ length: prng.pick([3, 3, 3, 5]) }, () => command);
  // Enough writes for the old members to have compacted their Raft logs.
  const options = { seed, commands, initialWrites: 300, log: (line: string) => t.diagnostic(line) };
  t.diagnostic(JSON.stringify(await runSteps(options, planOf(prng, commands.length))));
}

test(`a rolling upgrade from ${previousRelease} keeps all guarantees`, { skip }, async (t) => {
  const previous = await previousServer();
  if (previous === null) return t.skip(`this clone lacks commit ${previousRelease}`);
  await upgradeFrom(t, [previous, ...shortLogFlags], 0);
});

for (const [i, version] of [etcd35Version, previousEtcdVersion, etcdVersion].entries()) {
  test(`a rolling upgrade from etcd ${version} keeps all guarantees`, { skip }, async (t) => {
    const release = await etcdRelease(version);
    if (release.kind !== "ready") return t.skip(release.reason);
    const flags = shortLogFlags.map((flag) =>
      version === etcd35Version ? flag.replace("--snapshot-catchup", "--experimental-snapshot-catchup") : flag,
    );
    await upgradeFrom(t, [release.binaries.etcd, ...flags], 1 + i);
  });
}
