/** Scenarios in clusters with a read replica, a replacement, a drained member or an etcd member. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { etcdBinaries, type ClusterMember } from "../../support/index.js";
import { hexId, ReplaceCommand, spareMember } from "../cluster/replace-command.js";
import { runProgram } from "../pair.js";
import { grow } from "./consensus.js";
import { flagsIn, type Incident, type Scenario } from "./incident.js";
import { fill, smallQuota } from "./storage.js";

const serving = "--serve-as-learner";
const addReplica = (it: Incident): Promise<ClusterMember> => it.cluster.addLearner([it.programs.etcd, serving]);

/** Returns the command of a real etcd, or skips the scenario. */
async function etcdFor(it: Incident): Promise<string[] | null> {
  const cache = await etcdBinaries();
  if (cache.kind === "ready") return [cache.binaries.etcd];
  it.skip(cache.reason);
  return null;
}

/** Follows the advice for a full database, without stopping any member. */
async function runOutOfSpace(it: Incident): Promise<void> {
  await fill(it.members[0], 3);
  await it.cure({ "nospace-alarm": /etcdctl defrag/ }, (fix) => it.paste(fix));
  for (const member of it.members) assert.ok(Number((await member.status())["dbSize"]) < 4e6, member.name);
}

export const membershipScenarios: readonly Scenario[] = [
  {
    name: "a trial learner of an etcd cluster holds a wrong value",
    cures: ["hash-mismatch"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      const etcd = await etcdFor(it);
      if (etcd === null) return;
      await it.start([etcd]);
      await it.ctl("put price original-value");
      const trial = await addReplica(it);
      await it.diagnosis((_, checks) =>
        checks.some(({ name, status }) => name === "consistency" && status === "passed"),
      );
      await trial.member!.stop();
      // etcd's format has no checksums.
      await runProgram(it.programs.etcdutl, ["convert", "--to=etcd", `--data-dir=${trial.dataDir}`]);
      const path = join(trial.dataDir, "member", "snap", "db");
      await writeFile(path, (await readFile(path, "latin1")).replaceAll("original-value", "modified-value"), "latin1");
      await it.launch(trial, [serving]);
      await it.cure({ "hash-mismatch": /No voter differs/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "a voter is lost next to a read replica and a drained member, and doctor runs during its replacement",
    cures: ["member-unreachable", "replacement-in-progress", "member-withdrawn"],
    isExtension: true,
    async run(it) {
      const [, drained, lost] = await it.start(3);
      await addReplica(it);
      const [lostId, added] = [await hexId(lost), await spareMember(it.cluster)];
      await it.ctl(`member drain ${await hexId(drained)}`);
      await lost.member!.kill();
      await it.cure({ "member-unreachable": new RegExp(`member replace ${lostId} --peer-urls=URL`) }, async () => {
        const command = new ReplaceCommand(it.cluster, lostId, added);
        await command.settings();
        const expected = { "member-unreachable": /Do not remove/, "replacement-in-progress": /Start the new member/ };
        await it.cure(expected, async (...fixes) => {
          assert.doesNotMatch(fixes.join(), /member (remove|promote)/);
          await command.launchMember();
          await command.succeeds();
        });
      });
      await it.cure({ "member-withdrawn": /drained/ }, (fix) => it.paste(fix));
      assert.equal((await it.ctl("member list")).match(/false$/gm)!.length, 3);
    },
  },
  {
    name: "a read replica is not the missing voter, and is then lost",
    cures: ["no-redundancy", "member-unreachable"],
    isExtension: true,
    async run(it) {
      const voters = await it.start(2);
      const replica = await addReplica(it);
      await it.cure({ "no-redundancy": /Read replicas do not vote/ }, async (fix) => {
        for (const member of [...voters, replica]) {
          await member.member!.stop();
          await it.launch(member, [...flagsIn(fix), ...(member === replica ? [serving] : [])]);
        }
        await grow(it, fix, flagsIn(fix));
      });
      assert.equal((await replica.status())["isLearner"], true);
      await replica.member!.kill();
      await it.cure({ "member-unreachable": /member remove/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "space, backups and a lost voter, next to an etcd member, a drained member and a read replica",
    cures: ["nospace-alarm", "backup-late", "member-unreachable"],
    isExtension: true,
    async run(it) {
      const etcd = await etcdFor(it);
      if (etcd === null) return;
      const [a, drained, foreign] = await it.start([[it.programs.etcd], [it.programs.etcd], etcd], smallQuota);
      await it.roll([`--backup-to=${it.directory}/backup`], [a, drained]);
      await addReplica(it);
      await it.ctl(`member drain ${await hexId(drained)}`);
      await it.cluster.moveLeader(foreign);
      await it.cure({ "backup-late": /runs etcd/ }, (fix) => it.paste(fix));
      await runOutOfSpace(it);
      await drained.member!.kill();
      await it.cure({ "member-unreachable": /member remove/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "the database fills up during a replacement",
    cures: ["replacement-in-progress"],
    isExtension: true,
    async run(it) {
      const [a, b] = await it.start(2, smallQuota);
      const command = new ReplaceCommand(it.cluster, await hexId(b), await spareMember(it.cluster));
      await command.settings();
      await fill(a, 3);
      const checks = await it.diagnosis((findings) => findings.some(({ id }) => id === "nospace-alarm"));
      await it.paste(checks.find(({ name }) => name === "quota")!.findings[0]!.fix);
      await it.cure({ "replacement-in-progress": /Start the new member/ }, async () => {
        await command.launchMember();
        await command.succeeds();
      });
    },
  },
];
