/** Tests starts on a copy of a data directory whose parts were taken at different times while the member ran. */
import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { callAt, etcdTest, test } from "../../support/index.js";
import { ours, putKeys, readAndKill, Site, type Summary } from "./harness.js";

const force = "--force-new-cluster";
const keepWal = "--force-new-cluster-keep-wal";
type Time = "early" | "late";

/** Copies a running member's files after 5 keys and after 25. `assemble` combines a snap and a wal directory of those. */
async function copies(
  t: TestContext,
  command: readonly string[],
): Promise<{ site: Site; assemble: (snap: Time, wal: Time) => void }> {
  const site = await Site.create(t);
  const member = await site.start(command, "--snapshot-count=5", "--snapshot-catchup-entries=1");
  for (const [time, count] of [
    ["early", 5],
    ["late", 20],
  ] as const) {
    for (let i = 0; i < count; i++) {
      await putKeys(member, `${time}${i}`, 1);
      // Hash commits the database before it responds.
      await callAt(member.port, "Maintenance/Hash", {});
    }
    member.signal("SIGSTOP");
    // The preallocated segments are large and empty.
    cpSync(site.paths.memberDir, join(site.root, time), {
      recursive: true,
      filter: (path) => !/\.tmp$|0{15}[2-9]-\w+\.seg$/.test(path),
    });
    member.signal("SIGCONT");
  }
  await member.kill();
  const assemble = (snap: Time, wal: Time): void => {
    site.wipe();
    cpSync(join(site.root, snap, "snap"), site.paths.snapDir, { recursive: true });
    cpSync(join(site.root, wal, "wal"), site.paths.walDir, { recursive: true });
  };
  return { site, assemble };
}

/** Starts with --force-new-cluster, and checks that the member reports the revision after which it lacks writes. */
async function recover(site: Site, keys: number, ...flags: readonly string[]): Promise<Summary> {
  const member = await site.start(ours, force, ...flags);
  const line = member.log.find((each) => each.includes("built a new member from the database"));
  assert.ok(line !== undefined, member.log.join("\n"));
  const fields = JSON.parse(line) as Record<string, string>;
  assert.deepEqual([fields["level"], fields["revision"]], ["warn", keys + 1]);
  assert.match(fields["lacks"]!, new RegExp(`writes after revision ${keys + 1}`));
  assert.ok(existsSync(fields["original-wal"]!));
  const summary = await readAndKill(member);
  assert.equal(summary.keys, String(keys));
  return summary;
}

test("a copy starts with --force-new-cluster, in whichever order it was taken", async (t) => {
  const { site, assemble } = await copies(t, ours);
  assemble("late", "early");
  assert.match(await site.startAndFail(ours), /do not belong together/);
  const summary = await recover(site, 25, keepWal);
  assert.deepEqual(await site.read(ours), summary);
  assemble("early", "late");
  assert.match(await site.startAndFail(ours, force, keepWal), /cannot keep the WAL: the database is at entry/);
  await recover(site, 5);
});

test("a copy with an incomplete WAL starts with --force-new-cluster, unless its database is corrupt", async (t) => {
  const { site, assemble } = await copies(t, ours);
  const { walDir, dbPath } = site.paths;
  const overwrite = (path: string, change: (bytes: Buffer) => Buffer): void =>
    writeFileSync(path, change(readFileSync(path)));
  const faults: readonly ((segment: string) => void)[] = [
    // The segment was copied in part.
    (segment) => truncateSync(segment, 8192),
    // The copy read a block before the member wrote it, and later blocks afterwards.
    (segment) => overwrite(segment, (bytes) => bytes.fill(0, 8192, 12_288)),
    // The member recycled the segment while it was being copied.
    (segment) => overwrite(segment, (bytes) => bytes.fill(7, 8200)),
    // A segment was released before the copy reached it.
    (segment) => cpSync(segment, segment.replace(/1(-\w+\.seg)$/, "3$1")),
  ];
  const assembleWith = (fault: (segment: string) => void): void => {
    assemble("late", "late");
    fault(
      join(
        walDir,
        readdirSync(walDir).find((name) => name.endsWith(".seg"))!,
      ),
    );
  };
  for (const fault of faults) {
    assembleWith(fault);
    await recover(site, 25);
  }
  assembleWith(faults[0]!);
  overwrite(dbPath, (bytes) => Buffer.from(bytes.toString("latin1").replaceAll("late19", "late99"), "latin1"));
  await site.startAndFail(ours, force);
  assert.deepEqual(
    readdirSync(walDir).filter((name) => name.startsWith("original")),
    [],
  );
});

etcdTest(
  "a copy of an etcd member starts with --force-new-cluster, in whichever order it was taken",
  async (t, { etcd }) => {
    const { site, assemble } = await copies(t, [etcd]);
    assemble("late", "early");
    await recover(site, 25, keepWal);
    assemble("early", "late");
    await recover(site, 5);
  },
);
