/**
 * Replaces one of three members under a clientv3 load, while a zone fails. Each member has its own zone, and the new
 * member shares that of the old one. LONG=1 runs every combination of zone and step.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  chooseSeed,
  clientv3Program,
  Cluster,
  FaultyNetwork,
  ourCommand,
  until,
  isLongRun,
} from "../../support/index.js";
import type { ClusterMember, JsonObject } from "../../support/index.js";
import { Clientv3Calls } from "./clientv3-calls.js";
import { ConsistencyChecker } from "./consistency-checker.js";
import { hexId, ReplaceCommand, spareMember } from "./replace-command.js";

const steps = [
  "before the command",
  "with an unstarted learner",
  "during the catch-up",
  "in the joint configuration",
  "after the demotion",
] as const;
/** The index of the leader, and of the member whose zone fails. Member 2 is replaced. */
const layouts = [
  { name: "the leader's zone fails", leader: 0, failing: 0 },
  { name: "a follower's zone fails", leader: 0, failing: 1 },
  { name: "the replaced follower's zone fails", leader: 0, failing: 2 },
  { name: "the replaced leader's zone fails", leader: 2, failing: 2 },
  { name: "the leader is replaced and another zone fails", leader: 2, failing: 0 },
] as const;

/** Makes the joint configuration last long enough for the test to act within it. */
const delayMs = 40;
const program = await clientv3Program();

async function run(
  { leader, failing }: (typeof layouts)[number],
  step: (typeof steps)[number],
  cluster: Cluster,
  network: FaultyNetwork,
): Promise<void> {
  const founders = [...cluster.members];
  const old = founders[2]!;
  const oldId = await hexId(old);
  const added = await spareMember(cluster);
  await cluster.moveLeader(founders[leader]!);
  const library = new Clientv3Calls(
    program!,
    founders.map(({ clientPort }) => clientPort),
  );
  const checker = new ConsistencyChecker(cluster, {
    seed: chooseSeed(),
    workers: 6,
    pauseMsMax: 20,
    largeBytesMax: 1000,
    library,
  });
  const staysAvailable = async (during: string): Promise<void> => {
    const goal = library.acknowledgedWrites + 5;
    await until(() => library.acknowledgedWrites >= goal, `clientv3 writes ${during}`);
  };
  await staysAvailable("at the start");
  network.delayMs = delayMs;

  const zone = failing === 2 ? [old, added] : [founders[failing]!];
  let killed: ClusterMember[] = [];
  const failAt = async (now: typeof step, logged?: string): Promise<void> => {
    if (now !== step) return;
    if (logged !== undefined) await Promise.any(founders.map(({ member }) => member!.waitForLog(logged)));
    // The peers notice only silence.
    for (const { peerUrl } of zone) {
      for (const other of [...founders, added]) {
        network.cut(peerUrl, other.peerUrl);
        network.cut(other.peerUrl, peerUrl);
      }
    }
    killed = zone.filter(({ member }) => member !== null);
    await Promise.all(killed.map(({ member }) => member!.kill()));
    for (const each of killed) each.member = null;
  };
  await failAt("before the command");
  const command = new ReplaceCommand(cluster, oldId, added);
  await command.settings();
  await failAt("with an unstarted learner");
  const isStartDelayed = failing === 2 && killed.length > 0;
  if (!isStartDelayed) await command.launchMember();
  if (step === "during the catch-up") await added.member!.waitForLog("established TCP streaming connection");
  await failAt("during the catch-up");
  await failAt("in the joint configuration", "promoted a replacing member");
  await failAt("after the demotion", "demoted a member");
  await staysAvailable("during the outage");
  if (failing !== 2) {
    await command.succeeds();
    await staysAvailable("after the replacement, during the outage");
  }

  network.heal();
  for (const each of killed) each.relaunch();
  if (isStartDelayed) await command.launchMember();
  await command.succeeds();
  await until(() => old.member!.hasExited, "the old member exits");
  cluster.members[2] = added;
  await staysAvailable("at the end");
  await checker.finish();
  const members = (await added.callWithRetry("Cluster/MemberList", { linearizable: true }))["members"] as JsonObject[];
  assert.deepEqual(
    members.map(({ name, isLearner = false }) => [name, isLearner]).toSorted(),
    cluster.members.map(({ name }) => [name, false]).toSorted(),
  );
}

for (const layout of layouts) {
  for (const step of steps) {
    const isQuick = layout === layouts[0] && step === "in the joint configuration";
    if (!isQuick && !isLongRun()) continue;
    test(`a replacement keeps the cluster available and linearizable if ${layout.name} ${step}`, async (t) => {
      if (program === null) return t.skip("needs Go");
      const network = new FaultyNetwork();
      const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()], [], { network });
      t.after(() => cluster.stop());
      await run(layout, step, cluster, network);
    });
  }
}
