/** Cross-builds the arm64 archive on amd64, and runs its programs under qemu-user. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import {
  base64,
  Cluster,
  condaPackage,
  hangMs,
  hostArchitecture,
  releaseArtifact,
  stableLeaderFlags,
  temporaryDir,
  until,
} from "../../support/index.js";
import { bootstrapDebian, longSkip } from "./harness.js";

const run = promisify(execFile);
const skip = hostArchitecture === "amd64" ? longSkip() : "the host is not amd64";

/** Returns the variables that select a Rust toolchain with the arm64 standard library. */
async function crossToolchain(): Promise<NodeJS.ProcessEnv> {
  if (process.env["RELEASE"] !== undefined) return {};
  const rust = await condaPackage("rust", "1.94.0", "rust-std-aarch64-unknown-linux-gnu");
  return rust.kind === "ready" ? { PATH: `${rust.bin}:${process.env["PATH"]}` } : {};
}

/** Returns Debian 13's QEMU. That of Debian 12 cannot map a file that is larger than the host's memory, as LMDB does. */
async function emulator(): Promise<string> {
  const root = await bootstrapDebian("qemu", "trixie", ["--variant=extract", "--include=qemu-user"]);
  return join(root, "usr", "bin", "qemu-aarch64");
}

async function unpack(archive: string, directory: string): Promise<string> {
  mkdirSync(directory);
  await run("tar", ["-xzf", archive, "--strip-components=1", "-C", directory]);
  return directory;
}

test("an arm64 member shares a cluster with an amd64 member, and survives SIGKILL", { skip }, async (t) => {
  const dir = await temporaryDir();
  const amd64 = await unpack(await releaseArtifact("archive"), join(dir.path, "amd64"));
  const arm64 = await unpack(
    await releaseArtifact("archive", "arm64", await crossToolchain()),
    join(dir.path, "arm64"),
  );
  const qemu = await emulator();
  const emulated = (name: string): string[] => [qemu, "-L", "/usr/aarch64-linux-gnu", join(arm64, name)];
  const runEmulated = (name: string, ...args: string[]) => run("env", [...emulated(name), ...args]);
  assert.match((await runEmulated("etcd", "--version")).stdout, /^Go OS\/Arch: linux\/arm64$/m);

  // With two members, every write needs both.
  const cluster = await Cluster.start([emulated("etcd"), [join(amd64, "etcd")]], stableLeaderFlags);
  t.after(async () => {
    await cluster.stop();
    await dir.remove();
  });
  const [arm, amd] = [cluster.members[0]!, cluster.members[1]!];
  const flags = [
    `--endpoints=127.0.0.1:${arm.clientPort}`,
    `--dial-timeout=${hangMs}ms`,
    `--command-timeout=${hangMs}ms`,
  ];
  const etcdctl = (...args: string[]) => runEmulated("etcdctl", ...flags, ...args);

  const watch = etcdctl("watch", "--prefix", "--rev=1", "from-");
  let events = "";
  watch.child.stdout!.on("data", (text: string) => (events += text));
  await etcdctl("put", "from-arm64", "a");
  await amd.callWithRetry("KV/Put", { key: base64("from-amd64"), value: base64("b") });
  await until(
    () => events.startsWith("PUT\nfrom-arm64\na\nPUT\nfrom-amd64\nb\n"),
    () => events,
  );
  watch.child.kill();
  await watch.catch(() => {});

  await arm.member!.kill();
  await arm.relaunch().ready();
  await arm.callWithRetry("KV/Put", { key: base64("after"), value: base64("c") });
  assert.equal((await etcdctl("get", "--prefix", "", "--print-value-only")).stdout, "c\nb\na\n");
  await amd.callWithRetry("KV/Range", { key: base64("after") });
  const hashes = await Promise.all([arm, amd].map((member) => member.call("Maintenance/HashKV", { revision: "4" })));
  assert.equal(hashes[0]!["hash"], hashes[1]!["hash"]);
  assert.equal((await fetch(`http://127.0.0.1:${arm.clientPort}/debug/vars`)).status, 200);

  const snapshot = join(dir.path, "snapshot.db");
  await etcdctl("snapshot", "save", snapshot);
  const status = ["snapshot", "status", snapshot, "-w", "json"];
  const { stdout } = await runEmulated("etcdutl", ...status);
  assert.match(stdout, /"totalKey":3,/);
  assert.equal((await run(join(amd64, "etcdutl"), status)).stdout, stdout);
  await runEmulated("etcdutl", "snapshot", "restore", snapshot, "--data-dir", join(dir.path, "restored"));
});
