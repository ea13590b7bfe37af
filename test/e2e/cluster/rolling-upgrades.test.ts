/**
 * Upgrades clusters of etcd, and of each format that etcd-ts has released, under load and faults (see faults.ts). The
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
  previousServer,
  Prng,
} from "../../support/index.js";
import { runSteps, shortLogFlags, type Step } from "./faults.js";

/** The first release could not form a cluster. Its member is upgraded, and then gets two peers. */
const singleMemberRelease = "289535d";
const releases = [singleMemberRelease, "e226809", "0f21df14", "33da3377", "5cfd5772"];

const skip = process.env["LONG"] !== "1" && "LONG=1 runs it";
const ours = [...ourCommand(), ...shortLogFlags];

/** A replacement would change the members of the plan, and each release reports a full disk differently. */
const fault: Step = (injector) => injector.next({ replace: 0, fullDisk: 0 });
const addMember: Step = (injector) => injector.add(ours);

function planOf(prng: Prng, size: number): Step[] {
  const steps: Step[] = [];
  for (const waiting = Array.from({ length: size }, (_, i) => i); waiting.length > 0;) {
    const [index] = waiting.splice(prng.below(waiting.length), 1);
    steps.push((injector) => injector.upgrade(index!, ours));
    if (size === 1) steps.push(addMember, addMember);
    for (let count = prng.between(1, 2); count > 0; count--) steps.push(fault);
  }
  return steps;
}

/** `variant` gives each test its own plan for one SEED. */
async function upgradeFrom(
  t: TestContext,
  command: readonly string[],
  sizes: readonly number[],
  variant: number,
): Promise<void> {
  t.diagnostic(`SEED=${chooseSeed()}`);
  const seed = chooseSeed() + 1000 * variant;
  const prng = new Prng(seed);
  const commands = Array.from({ length: prng.pick(sizes) }, () => command);
  // Enough writes for the old members to have compacted their Raft logs.
  const options = { seed, commands, initialWrites: 300, log: (line: string) => t.diagnostic(line) };
  t.diagnostic(JSON.stringify(await runSteps(options, planOf(prng, commands.length))));
}

const clusterSizes = [3, 3, 3, 5];

for (const [i, commit] of releases.entries()) {
  test(`a rolling upgrade from ${commit} keeps all guarantees`, { skip }, async (t) => {
    const previous = await previousServer(commit);
    if (previous === null) return t.skip(`this clone lacks commit ${commit}`);
    await upgradeFrom(t, [previous, ...shortLogFlags], commit === singleMemberRelease ? [1] : clusterSizes, i);
  });
}

for (const [i, version] of [etcd35Version, previousEtcdVersion, etcdVersion].entries()) {
  test(`a rolling upgrade from etcd ${version} keeps all guarantees`, { skip }, async (t) => {
    const release = await etcdRelease(version);
    if (release.kind !== "ready") return t.skip(release.reason);
    const flags = shortLogFlags.map((flag) =>
      version === etcd35Version ? flag.replace("--snapshot-catchup", "--experimental-snapshot-catchup") : flag,
    );
    await upgradeFrom(t, [release.binaries.etcd, ...flags], clusterSizes, releases.length + i);
  });
}
