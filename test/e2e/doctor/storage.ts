/** Scenarios of full databases, full disks and backups. */
import assert from "node:assert/strict";
import { readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { base64, canMockLimits, until, withMockLimits, type ClusterMember } from "../../support/index.js";
import { writeUntilOffline } from "../cluster/offline.js";
import { flagsIn, Incident, type Scenario } from "./incident.js";

export const smallQuota = ["--quota-backend-bytes=4000000", "--backend-batch-limit=1"];
const value = base64("v".repeat(50_000));

/** Writes to `keyCount` keys until this many bytes of the database are in use, or NOSPACE is raised. */
export async function fill(member: ClusterMember, keyCount: number, bytes = Infinity): Promise<void> {
  let i = 0;
  await until(async () => {
    await member.call("KV/Put", { key: base64(`/app/data/${bytes}-${i++ % keyCount}`), value }).catch(() => {});
    const { dbSizeInUse, errors } = await member.status();
    return Number(dbSizeInUse) >= bytes || /NOSPACE/.test(JSON.stringify(errors));
  }, "the database fills up");
}

export const storageScenarios: readonly Scenario[] = [
  {
    name: "old revisions fill the quota",
    cures: ["near-quota", "nospace-alarm", "missing-compaction", "fragmented"],
    isQuick: true,
    async run(it) {
      const [a] = await it.start(3, smallQuota);
      await fill(a, 3);
      await it.cure(
        {
          "nospace-alarm":
            /^First save a snapshot.*`\. Run `etcdctl compact \d+.*defrag --cluster --command-timeout=1h/m,
        },
        (fix) => it.paste(fix),
      );
      await fill(a, 3, 3.3e6);
      await it.cure({ "near-quota": /^First save a snapshot.*`\. Run `etcdctl compact/m }, (fix) => it.paste(fix));
      await fill(a, 3, 3e6);
      await it.cure({ "missing-compaction": /old revisions occupy/ }, (fix) => it.paste(fix));
      await it.cure({ fragmented: /is free/ }, (fix) => it.paste(fix));
    },
  },
  {
    name: "a prefix is deleted by accident, and the advice is followed up to the compaction",
    cures: ["recent-deletion"],
    isQuick: true,
    async run(it) {
      const [a] = await it.start(1, [...smallQuota, "--unsafe-no-fsync"]);
      const putAll = async (prefix: string, lease = "0"): Promise<void> => {
        for (let i = 0; i < 200; i++) await a.call("KV/Put", { key: base64(prefix + i), value: base64("v"), lease });
      };
      await putAll("/config/");
      await a.call("Lease/LeaseGrant", { ID: "7", TTL: "3600" });
      await putAll("/registry/events/", "7");
      await a.call("Lease/LeaseRevoke", { ID: "7" });
      assert.equal((await it.diagnosis(() => true)).find(({ name }) => name === "deletions")!.status, "passed");

      const { header } = await a.call("KV/DeleteRange", { key: base64("/config/"), range_end: base64("/config0") });
      const before = Number((header as { revision: string }).revision) - 1;
      await fill(a, 3);
      const expected = {
        "recent-deletion": /^\/config\/: 200 keys at revision \d+, and 0 now\nFirst save.*--list-deletions/,
      };
      await it.cure(expected, async (fix) => {
        await it.paste(fix);
        let advice = "";
        await until(async () => {
          const findings = (await it.diagnosis(() => true)).flatMap((check) => check.findings);
          advice = findings.find(({ id }) => id === "nospace-alarm")!.fix;
          if (advice.includes("etcdctl compact")) return true;
          // etcd's file can reach the quota with so many free pages that a defragmentation is enough.
          await it.paste(advice);
          await fill(a, 3);
          return false;
        }, "only a compaction can make room");
        assert.match(advice, /^First save a snapshot[^`]*`[^`]*`\. Do not compact yet/);
        await it.paste(advice);
        const file = join(it.directory, /snapshot save (\S+)/.exec(advice)![1]!);
        await it.ctl(`revert /config/ --from ${file} --to-revision ${before} --apply`);
      });
      assert.equal(await it.ctl("get /config/ --prefix --print-value-only"), "v\n".repeat(200));
    },
  },
  {
    name: "current keys fill the quota",
    cures: ["nospace-alarm", "large-prefixes"],
    async run(it) {
      const [a] = await it.start(3, smallQuota);
      await fill(a, Infinity);
      await it.cure({ "nospace-alarm": /^First save a snapshot.*`\. Current keys fill/m }, async (fix) => {
        await it.roll(flagsIn(fix), it.members, false);
        await it.paste(fix);
      });
      await fill(a, Infinity, 5.5e6);
      await it.cure({ "large-prefixes": /etcdctl du \/app\/data\// }, async (fix) => {
        await it.paste(fix);
        await it.roll(flagsIn(fix));
      });
    },
  },
  {
    name: "a prefix is contained, first for its history and then for its keys",
    cures: ["prefix-contained"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      const [a] = await it.start(1, ["--quota-backend-bytes=16000000", "--contain-growth", "--unsafe-no-fsync"]);
      await a.put("/other", "");
      const flood = (keyCount: number): Promise<void> =>
        assert.rejects(async () => {
          for (let i = 0; ; i++) await a.call("KV/Put", { key: base64(`/flood/${i % keyCount}`), value });
        }, /are filling the database/);
      await flood(2);
      await it.cure({ "prefix-contained": /under "\/flood\/.*\n.*Run `etcdctl compact/ }, (fix) => it.paste(fix));
      await flood(Infinity);
      await it.cure({ "prefix-contained": /writers\. If disk.*du \/flood\// }, (fix) => it.roll(flagsIn(fix)));
      assert.match(await it.ctl("put /flood/9 accepted --prev-kv"), /vvv/);
    },
  },
  {
    name: "the key index fills its share of the memory limit",
    cures: ["key-index-full"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      if (!canMockLimits()) return it.skip("needs mount namespaces");
      const [a] = await it.start(
        [[...withMockLimits({ memoryBytes: 256 << 20 }, [it.programs.etcd])]],
        ["--unsafe-no-fsync"],
      );
      await assert.rejects(async () => {
        for (let i = 0; ; i++) await a.call("KV/Put", { key: base64(`/long/${i}`.padEnd(200_000, "x")) });
      }, /key index is too large/);
      await it.diagnosis((findings) =>
        findings.some(({ id, severity }) => id === "key-index-full" && severity === "critical"),
      );
      // The next start has no limit.
      await it.cure({ "key-index-full": /\(1\d\d%\)\n.*Raise the memory limit/ }, () => it.roll([]));
    },
  },
  {
    name: "a cluster with a learner runs out of space",
    cures: ["nospace-alarm"],
    isQuick: true,
    async run(it) {
      const [a] = await it.start(1, smallQuota);
      const learner = await it.cluster.addLearner([it.programs.etcd]);
      await it.write();
      await until(
        async () => / learner +\d/.test(await it.ctl("top --cluster --interval=10ms")),
        "top shows the learner",
      );
      await fill(a, 3);
      await it.cure({ "nospace-alarm": new RegExp(`stop ${learner.name}`) }, async (fix) => {
        await it.paste(fix, /etcdctl (compact|defrag)/);
        await learner.member!.stop();
        await it.paste(fix, /etcdutl/, { DIR: learner.dataDir });
        await it.launch(learner);
        await it.paste(fix, /disarm/);
      });
      assert.ok(Number((await learner.status())["dbSize"]) < 2e6);
    },
  },
  {
    name: "automatic maintenance is blocked by a member that is down",
    cures: ["nospace-alarm", "fragmented"],
    isExtension: true,
    async run(it) {
      const [a, , c] = await it.start(3, [...smallQuota, "--auto-maintenance"]);
      await c.member!.stop();
      await fill(a, 3);
      await it.ctl(`compact ${/"revision":(\d+)/.exec(await it.ctl("endpoint status -w json"))![1]}`);
      await it.cure(
        {
          "nospace-alarm": /^Bring back .* blocked\. Run `etcdctl defrag --endpoints/m,
          fragmented: /maintenance is blocked/,
        },
        async (fix) => {
          await it.paste(fix);
          await it.write();
          await it.launch(c);
        },
      );
    },
  },
  {
    name: "the disk of the only member is full",
    cures: ["disk-nearly-full", "nospace-alarm"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      const [{ disk, name }] = await it.start(1, [], { hasSmallDisk: true });
      if (disk === null) return it.skip("cannot mount a disk on this machine");
      disk.setFreeSpace(0);
      await it.cure({ "disk-nearly-full": /Free disk space/ }, () => disk.resize(1000));
      disk.fill();
      await it.cure({ "nospace-alarm": new RegExp(`^Free disk space on ${name},`, "m") }, () => disk.resize(1000));
    },
  },
  {
    name: "one disk is full, and then another member stops",
    cures: ["member-withdrawn", "quorum-needs-full-member"],
    isExtension: true,
    async run(it) {
      const [a, b, c] = await it.start(3, [], { hasSmallDisk: true });
      const { disk, name } = a;
      it.endpoints = [it.urlOf(b)];
      if (disk === null) return it.skip("cannot mount a disk on this machine");
      disk.fill();
      await writeUntilOffline(a, b);
      await it.cure({ "member-withdrawn": /disk-full\nFree space/ }, () => disk.resize(1000));
      disk.fill();
      await writeUntilOffline(a, b);
      await it.diagnosis((findings) => findings.some(({ id }) => id === "member-withdrawn"));
      await c.member!.kill();
      await it.cure(
        { "quorum-needs-full-member": new RegExp(`Restart ${c.name}, or free disk space on ${name}`) },
        () => disk.resize(1000),
      );
    },
  },
  {
    name: "a backup location is unusable, or belongs to another cluster",
    cures: ["backup-late", "backup-conflict"],
    isExtension: true,
    async run(it) {
      const owner = new Incident(it.t, it.programs);
      await owner.start(1);
      await it.start(1);
      const obstacle = join(it.directory, "volume");
      const flags = [`--backup-to=${obstacle}/backup`];
      await writeFile(obstacle, "");
      await owner.roll(flags);
      await owner.cure({ "backup-late": /correct the error/ }, async (fix) => {
        await owner.members[0].member!.waitForLog(/"(.*)"/.exec(fix)![1]!);
        await rm(obstacle);
      });
      for (const id of owner.cured) it.cured.add(id);
      await it.roll(flags);
      await it.cure({ "backup-conflict": /an empty location/ }, () => it.roll([`--backup-to=${obstacle}/empty`]));
    },
  },
  {
    name: "Raft log files have been deleted from a backup",
    cures: ["backup-gap"],
    isExtension: true,
    async run(it) {
      await it.start(1);
      const location = join(it.directory, "backup");
      const flags = [`--backup-to=${location}`];
      await it.roll(flags);
      await it.members[0].member!.waitForLog("the backup has a snapshot");
      for (let i = 0; i < 3; i++) await it.members[0].call("KV/Put", { key: "a2V5" });
      await it.roll(flags);
      for (const name of await readdir(location, { recursive: true }))
        if (name.endsWith(".log")) await rm(join(location, name));
      await it.roll(flags);
      await it.cure({ "backup-gap": /until it is older than --backup-retention/ }, () =>
        it.roll([...flags, "--backup-retention=1s", "--backup-interval=1s"]),
      );
    },
  },
];
