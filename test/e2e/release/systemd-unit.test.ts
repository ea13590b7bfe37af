/**
 * Checks the Debian package's unit with systemd's own tools. A member can survive a call that the unit rejects, so
 * the system calls of a traced member are also compared with the unit's filters.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import {
  base64,
  callAt,
  debianPrograms,
  longTimeoutFlags,
  optionsWithFixedIds,
  packageRoot,
  readMetric,
  releaseArtifact,
  temporaryDir,
  temporaryDirOf,
  TracedMember,
  until,
} from "../../support/index.js";
import { longSkip } from "./harness.js";

const run = promisify(execFile);
const skip = longSkip();
const unit = readFileSync(join(packageRoot, "scripts", "release", "debian", "etcd.service"), "utf8");
const settingOf = (name: string): string[] => new RegExp(`^${name}=(.*)$`, "m").exec(unit)![1]!.split(" ");

async function analyze(...args: string[]): Promise<{ stdout: string; stderr: string }> {
  const { PATH, LD_LIBRARY_PATH: libraries } = await debianPrograms("systemd");
  const LD_LIBRARY_PATH = `${libraries}:${libraries.replace(/:.*/, "/systemd")}`;
  return run("systemd-analyze", args, { env: { PATH, LD_LIBRARY_PATH } });
}

/** Replaces each group, such as @system-service, with its system calls. */
async function expandGroups(names: readonly string[]): Promise<string[]> {
  const groups = names.filter((name) => name.startsWith("@"));
  if (groups.length === 0) return [...names];
  const { stdout } = await analyze("syscall-filter", ...groups);
  const members = Array.from(stdout.matchAll(/^ +([@\w-]+)$/gm), ([, name]) => name!);
  return [...names.filter((name) => !groups.includes(name)), ...(await expandGroups(members))];
}

test("systemd knows every setting of the unit, and rates its exposure as low", { skip }, async (t) => {
  const dir = temporaryDirOf(t);
  const path = join(dir, "etcd.service");
  writeFileSync(path, unit.replace("/usr/bin/etcd", process.execPath));
  const { stdout, stderr } = await analyze("security", "--offline=true", "--threshold=25", path);
  assert.match(stdout, /Overall exposure level for etcd.service: \S+ OK/);
  assert.doesNotMatch(stderr, /etcd\.service/);
});

test("the unit allows every system call and address family that a member uses", { skip }, async (t) => {
  const dir = await temporaryDir();
  await run("dpkg", ["--extract", await releaseArtifact("deb"), dir.path]);
  const program = (name: string): string => join(dir.path, "usr", "bin", name);
  const flags = [...longTimeoutFlags, `--backup-to=${dir.path}/backup`, `--audit-log=${dir.path}/audit`];
  const options = await optionsWithFixedIds([program("etcd")], join(dir.path, "data"), flags);
  const traced = new TracedMember(options, join(dir.path, "trace"), [], ["-e", "trace=all", "-s", "0"]);
  t.after(async () => {
    await traced.kill();
    await dir.remove();
  });
  const port = options.clientPort;
  await traced.member.ready();
  await callAt(port, "KV/Put", { key: base64("a"), value: base64("v".repeat(1 << 20)) });
  for (const method of ["HashKV", "Defragment"]) await callAt(port, `Maintenance/${method}`, {});
  await run(program("etcdctl"), [`--endpoints=127.0.0.1:${port}`, "snapshot", "save", join(dir.path, "snapshot")]);
  await until(async () => (await readMetric(port, "etcd_backup_snapshot_timestamp_seconds")) > 0, "a backup exists");

  const calls = traced.calls();
  const names = new Set(calls.map(({ name }) => name));
  const families = calls.filter(({ name }) => name === "socket").map(({ args }) => args.split(",")[0]!);
  assert.ok(names.has("sync_file_range") && families.includes("AF_INET"));
  const allowed = [...(await expandGroups(settingOf("SystemCallFilter"))), ...settingOf("RestrictAddressFamilies")];
  assert.deepEqual(
    [...names, ...families].filter((name) => !allowed.includes(name)),
    [],
  );
});
