/**
 * Checks that a member whose backup destination hangs keeps committing, uses bounded resources, and shuts down
 * gracefully.
 */
import assert from "node:assert/strict";
import { closeSync, mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { Bucket, hermeticAws } from "../../src/backup/bucket.test-support.js";
import { blockReader, childrenOf, exitOf, isBlockedInKernel, makeFifo } from "../../src/backup/hang.test-support.js";
import {
  base64,
  callAt,
  Cluster,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  readMetric,
  FreezableDisk,
  temporaryDir,
  until,
  type ClusterMember,
} from "../support/index.js";

const skip = process.platform === "linux" ? false : "needs /proc";

const root = await temporaryDir();
after(() => root.remove());

/** Returns the files that a process has open. */
const filesOf = (pid: number): string[] =>
  readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return [readlinkSync(`/proc/${pid}/fd/${fd}`)];
    } catch {
      // It was closed after the listing.
      return [];
    }
  });

async function assertCommits(port: number): Promise<void> {
  const commits = (): Promise<number> => readMetric(port, "etcd_disk_backend_commit_duration_seconds_count");
  const before = await commits();
  const isPut = (): Promise<boolean> =>
    callAt(port, "KV/Put", { key: base64("key") }).then(
      () => true,
      () => false,
    );
  await until(isPut, "a put succeeds");
  await until(async () => (await commits()) > before, "the backend commits");
}

test(
  "leader changes during a hung mount leave no blocked calls behind, and the backup recovers",
  { skip },
  async (t) => {
    const backup = join(root.path, "backup");
    const cluster = await Cluster.start([ourCommand(), ourCommand()]);
    t.after(() => cluster.stop());
    const [hung, other] = cluster.members as [ClusterMember, ClusterMember];
    const id = BigInt(await hung.id()).toString(16);
    // Opening a FIFO for writing blocks until it has a reader.
    const fifos = ["db", "log", "json"].map((kind) => join(backup, `${id}.${kind}.partial`));
    mkdirSync(backup);
    fifos.forEach(makeFifo);
    await hung.member!.stop();
    const member = hung.launch(ourCommand(), `${hung.name}=${hung.peerUrl}`, "existing", [`--backup-to=${backup}`]);
    await member.ready();
    // More rounds than libuv's pool has threads.
    for (let round = 0; round < 5; round++) {
      for (const name of readdirSync(backup))
        if (!name.endsWith(".partial")) rmSync(join(backup, name), { recursive: true });
      await cluster.moveLeader(hung);
      // A write creates its directory just before it opens the FIFO.
      await until(() => readdirSync(backup).length > fifos.length, "a write blocks");
      assert.ok(childrenOf(member.pid).length <= 1);
      await assertCommits(hung.clientPort);
      await cluster.moveLeader(other);
      await until(() => childrenOf(member.pid).length === 0, "the store process is killed");
    }
    for (const fifo of fifos) rmSync(fifo);
    await cluster.moveLeader(hung);
    await member.waitForLog("the backup has a snapshot");
  },
);

test("a store process that cannot be killed is not replaced, and does not block a shutdown", { skip }, async (t) => {
  const mount = mkdtempSync(join(root.path, "disk-"));
  const disk = FreezableDisk.mount(mount, `${mount}.image`, 100);
  if (typeof disk === "string") return t.skip(disk);
  t.after(() => disk.unmount());
  // A call on a frozen file system ignores SIGKILL.
  disk.freeze();
  const cluster = await Cluster.start([[...ourCommand(), `--backup-to=${join(mount, "backup")}`], ourCommand()]);
  t.after(() => cluster.stop());
  const [hung, other] = cluster.members as [ClusterMember, ClusterMember];
  const member = hung.member!;
  await cluster.moveLeader(hung);
  // Other waits in the kernel, such as a page fault, do not last for many polls.
  let polls = 0;
  await until(() => (polls = childrenOf(member.pid).some(isBlockedInKernel) ? polls + 1 : 0) === 25, "a write blocks");
  const [child] = childrenOf(member.pid);
  await cluster.moveLeader(other);
  await exitOf(child!);
  await cluster.moveLeader(hung);
  // Backup jobs start once a second, and the backend commits at most ten times a second.
  for (let i = 0; i < 25; i++) await assertCommits(hung.clientPort);
  assert.deepEqual(childrenOf(member.pid), [child]);
  await member.stopCleanly();
  assert.ok(!member.log.some((line) => line.includes("backup thread failed")));
});

/** Environment variables that name a file that the store process reads. glibc reads the first during a DNS lookup. */
const hangs = ["RESOLV_HOST_CONF", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CA_BUNDLE"] as const;

async function startHung(t: TestContext, variable: (typeof hangs)[number]): Promise<{ member: Member; child: number }> {
  const directory = mkdtempSync(join(root.path, "member-"));
  const fifo = join(directory, "fifo");
  makeFifo(fifo);
  const bucket = new Bucket();
  await bucket.open();
  t.after(() => bucket.close());
  const env = {
    PATH: process.env["PATH"],
    ...(variable === "AWS_SHARED_CREDENTIALS_FILE" ? hermeticAws : bucket.variables),
    AWS_ENDPOINT_URL: bucket.url.replace("127.0.0.1", "localhost"),
    [variable]: fifo,
  };
  const options = await optionsWithFixedIds(ourCommand(), join(directory, "data"), [
    ...longTimeoutFlags,
    "--backup-to=s3://bucket",
  ]);
  const member = await Member.start({ ...options, env });
  t.after(() => member.kill());
  const fd = await blockReader(fifo);
  t.after(() => closeSync(fd));
  assert.equal(bucket.requests.length, 0);
  const child = childrenOf(member.pid)[0]!;
  await until(() => filesOf(child).includes(fifo), "the store process is the one that blocks");
  return { member, child };
}

for (const variable of hangs)
  test(`commits and shuts down gracefully while reading ${variable} hangs`, { skip }, async (t) => {
    const { member, child } = await startHung(t, variable);
    await assertCommits(member.port);
    await member.stopCleanly();
    await exitOf(child);
  });

test(
  "a hung store process holds none of the member's files, and exits when the member is killed",
  { skip },
  async (t) => {
    const { member, child } = await startHung(t, "AWS_CA_BUNDLE");
    assert.deepEqual(
      filesOf(child).filter((file) => file.startsWith(member.options.dataDir)),
      [],
    );
    await member.kill();
    await exitOf(child);
  },
);
