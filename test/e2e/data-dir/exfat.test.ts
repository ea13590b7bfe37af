/** Tests a member on exFAT, which has no Unix sockets, hard links, owners, modes or fallocate. Needs root and FUSE. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { base64, Cluster, temporaryDir } from "../../support/index.js";
import { etcdctl, etcdutl, ours, succeed, summaryOf } from "./harness.js";

const mountScript = `truncate -s 2G "$0.image" && mkfs.exfat "$0.image" && loop=$(losetup -f --show "$0.image") || exit
mount.exfat-fuse "$loop" "$0"; status=$?; losetup -d "$loop"; exit $status`;

test("a member serves HTTP, catches up, defragments, converts and restores on exFAT", async (t) => {
  const dir = await temporaryDir();
  const volume = join(dir.path, "volume");
  mkdirSync(volume);
  const mounted = spawnSync("sh", ["-c", mountScript, volume], { encoding: "utf8" });
  let stopCluster = async (): Promise<unknown> => null;
  t.after(async () => {
    await stopCluster();
    spawnSync("umount", ["-l", volume]);
    await dir.remove();
  });
  if (mounted.status !== 0) return t.skip(`cannot mount exFAT: ${mounted.stderr.trim()}`);
  const cluster = await Cluster.start([ours, ours, ours], ["--snapshot-count=5", "--snapshot-catchup-entries=2"]);
  stopCluster = () => cluster.stop();
  const leader = await cluster.leader();
  const moved = cluster.members.find((each) => each !== leader)!;
  const dataDir = join(volume, "data");
  await moved.member!.stopCleanly();
  await succeed(etcdutl, "convert", "--to=etcd", `--data-dir=${moved.dataDir}`, `--output-dir=${dataDir}`);
  for (let i = 0; i < 40; i++) {
    await leader.call("KV/Put", { key: base64(`k${i}`), value: base64("v".repeat(5000)) });
    // Hash commits the database, which allows the Raft log to be truncated.
    await leader.call("Maintenance/Hash", {});
  }
  const member = moved.launch(ours, "", "new", [`--data-dir=${dataDir}`]);
  await member.waitForLog("applied snapshot");
  await member.ready();
  assert.equal((await fetch(`http://127.0.0.1:${member.port}/health`)).status, 200);
  await moved.call("Maintenance/Defragment", {});
  await moved.call("KV/Put", { key: base64("last") });
  const saved = join(volume, "saved");
  await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "snapshot", "save", saved);
  const summary = await summaryOf(member);
  assert.equal(summary.keys, "41");
  await member.kill();
  assert.deepEqual(
    readdirSync(join(dataDir, "member")).filter((name) => name.includes("sock")),
    [],
  );

  await succeed(etcdutl, "defrag", `--data-dir=${dataDir}`);
  await succeed(etcdutl, "convert", "--to=etcd", `--data-dir=${dataDir}`);
  await succeed(etcdutl, "convert", `--data-dir=${dataDir}`);
  await succeed(etcdutl, "check", `--data-dir=${dataDir}`);
  const restored = join(volume, "restored");
  await succeed(etcdutl, "snapshot", "restore", saved, `--data-dir=${restored}`);
  const again = join(volume, "again");
  await succeed(
    etcdutl,
    "snapshot",
    "restore",
    join(restored, "member/snap/db"),
    "--skip-hash-check",
    `--data-dir=${again}`,
  );
  for (const each of [dataDir, again]) {
    const { stdout } = await succeed(etcdutl, "hashkv", join(each, "member/snap/db"));
    assert.ok(stdout.startsWith(`${summary.hash},`), stdout);
  }
});
