/** Tests a member whose database or WAL is on a frozen file system. */
import assert from "node:assert/strict";
import { mkdir, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  base64,
  callAt,
  HttpClient,
  Member,
  optionsWithFixedIds,
  ourCommand,
  FreezableDisk,
  temporaryDir,
  until,
} from "../support/index.js";

/**
 * Mounts a disk that can be frozen. `start` starts the test's member, which is killed after the disk is unmounted.
 * Returns null, and skips the test, if no such disk is available.
 */
async function mountDisk(t: TestContext) {
  const directory = await temporaryDir();
  const mount = join(directory.path, "disk");
  await mkdir(mount);
  const disk = FreezableDisk.mount(mount, `${mount}.image`, 400);
  let member: Member | null = null;
  t.after(async () => {
    if (typeof disk !== "string") disk.unmount();
    await member?.kill();
    await directory.remove();
  });
  if (typeof disk === "string") {
    t.skip(disk);
    return null;
  }
  const start = async (dataDir: string, flags: string[]): Promise<Member> => {
    const options = await optionsWithFixedIds(ourCommand(), dataDir, flags);
    member = await Member.start(options);
    await member.stopCleanly();
    // Unlike a hung disk, a frozen file system blocks writes to mapped memory, and LMDB's readers write to this file.
    const lockFile = join(dataDir, "member", "snap", "db-lock");
    await rm(lockFile, { force: true });
    await symlink(join(directory.path, "db-lock"), lockFile);
    return (member = await Member.start(options));
  };
  return { disk, mount, directory, start };
}

test("/health and /readyz fail once a backend that cannot commit holds up writes, and recover with it", async (t) => {
  const fixture = await mountDisk(t);
  if (fixture === null) return;
  const { disk, mount, directory, start } = fixture;
  const flags = [`--wal-dir=${join(directory.path, "wal")}`];
  const member = await start(join(mount, "data"), flags);
  const client = new HttpClient(member.port);
  t.after(() => client.close());
  const get = async (path: string): Promise<string> => {
    const { status, body } = await client.send({ method: "GET", path });
    return `${status} ${body.toString().trim()}`;
  };
  const isHealthy = async (): Promise<boolean> => (await get("/health")) === '200 {"health":"true","reason":""}';
  await until(isHealthy, "the member is healthy");

  disk.freeze();
  await callAt(member.port, "KV/Put", { key: base64("key") });
  await member.waitForLog("backend commits are not completing");
  assert.ok(await isHealthy(), "the member serves from memory");
  const value = Buffer.alloc(1 << 20).toString("base64");
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) await callAt(member.port, "KV/Put", { key: base64("large"), value });
  };
  const filled = fill().catch(() => {});
  await until(async () => !(await isHealthy()), "/health fails");
  assert.match(await get("/health"), /^503 .*"STORAGE STALLED:backend commits are not completing"/);
  assert.match(await get("/readyz"), /^503 \[-\]storage_progress failed/);
  assert.match(await get("/health?exclude=storage_progress&serializable=true"), /^200 /);
  assert.equal(await get("/livez"), "200 ok");
  assert.match(
    JSON.stringify(await callAt(member.port, "KV/Range", { key: base64("key"), serializable: true })),
    new RegExp(base64("key")),
  );

  disk.thaw();
  await filled;
  await until(isHealthy, "the member is healthy again");
  assert.equal(await get("/readyz"), "200 ok");
});

test("a single member serves reads while its WAL's disk is frozen", async (t) => {
  const fixture = await mountDisk(t);
  if (fixture === null) return;
  const { disk, mount, directory, start } = fixture;
  // Without fsync, the disk appears fast until it freezes, however busy the machine is.
  const flags = [`--wal-dir=${join(mount, "wal")}`, "--unsafe-no-fsync"];
  const { port } = await start(join(directory.path, "data"), flags);
  const key = base64("key");
  for (let i = 0; i < 50; i++) await callAt(port, "KV/Put", { key, value: base64("before") });

  disk.freeze();
  const put = callAt(port, "KV/Put", { key, value: base64("after") });
  const client = new HttpClient(port);
  t.after(() => client.close());
  const isPending = async (): Promise<boolean> =>
    /^etcd_server_proposals_pending 1$/m.test((await client.send({ method: "GET", path: "/metrics" })).body.toString());
  await until(isPending, "the put waits for the disk");
  for (const serializable of [true, false])
    assert.match(JSON.stringify(await callAt(port, "KV/Range", { key, serializable })), new RegExp(base64("before")));

  disk.thaw();
  await put;
  assert.match(JSON.stringify(await callAt(port, "KV/Range", { key })), new RegExp(base64("after")));
});

test("a snapshot fails instead of hanging while the backend cannot commit", async (t) => {
  const fixture = await mountDisk(t);
  if (fixture === null) return;
  const { disk, mount, directory, start } = fixture;
  const { port } = await start(join(mount, "data"), [`--wal-dir=${join(directory.path, "wal")}`]);
  disk.freeze();
  await callAt(port, "KV/Put", { key: base64("key") });
  await assert.rejects(callAt(port, "Maintenance/Snapshot", {}), /cannot commit its database/);
  disk.thaw();
  await callAt(port, "Maintenance/Snapshot", {});
});
