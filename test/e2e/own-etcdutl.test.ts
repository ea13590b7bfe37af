/**
 * Compares our etcdutl with etcd's. Both must print the same output for the same snapshot. On a data directory that our
 * tool restored, our server must serve the same data as etcd does on one that etcd's tool restored from the same file.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, cpSync, existsSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { execute } from "../../src/tools/cli/index.js";
import { etcdutl } from "../../src/tools/etcdutl/index.js";
import {
  etcdBinaries,
  Member,
  optionsWithFixedIds,
  ourBinDir,
  ourCommand,
  temporaryDir,
  type TemporaryDir,
} from "../support/index.js";
import { runInProcess } from "./run-in-process.js";
import { withoutDescriptions } from "./help-pages.js";
import { programEnv, runProgram, type ProgramResult } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const ownTool = (name: string): string => join(ourBinDir, name);

let dir: TemporaryDir;
const tempPath = (name: string): string => join(dir.path, name);

/**
 * Runs etcd's etcdutl and one of our tools with the same arguments. `{dir}` is replaced by a separate directory for
 * each.
 */
const runBoth = async (tool: "etcdctl" | "etcdutl", line: string): Promise<[ProgramResult, ProgramResult]> => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  const run = (program: string, dirName: string): Promise<ProgramResult> =>
    runProgram(program, line.replaceAll("{dir}", tempPath(dirName)).split(" "));
  return Promise.all([run(cache.binaries.etcdutl, "etcd"), run(ownTool(tool), "ours")]);
};

const startOn = async (
  command: readonly string[],
  dataDir: string,
  flags: readonly string[] = [],
): Promise<{ member: Member; endpoint: string }> => {
  const member = await Member.start(await optionsWithFixedIds(command, dataDir, flags));
  return { member, endpoint: `127.0.0.1:${member.port}` };
};

before(async () => {
  dir = await temporaryDir();
  if (cache.kind === "skipped") return;
  const { member, endpoint } = await startOn(ourCommand(), tempPath("first"));
  const ctl = (line: string): string =>
    execFileSync(cache.binaries.etcdctl, [`--endpoints=${endpoint}`, ...line.split(" ")], {
      env: programEnv,
      encoding: "utf8",
    });
  for (let i = 0; i < 20; i++) ctl(`put key${i % 7} value${i}`);
  const lease = ctl("lease grant 100000").split(" ")[1]!;
  ctl(`put leased x --lease=${lease}`);
  ctl("del key3");
  ctl("compaction 5");
  ctl(`snapshot save ${tempPath("backup.db")}`);
  await member.kill();
});

after(() => dir.remove());

test("the help command, version and usage errors match etcd's", { skip }, async () => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  const lines = [
    "",
    "--help",
    "help",
    "help snapshot restore",
    "help nonsense",
    "version",
    "nonsense",
    "snapshot nonsense",
  ];
  const [expected, actual]: [unknown[], unknown[]] = [[], []];
  for (const line of lines) {
    const args = line.split(" ").filter((word) => word !== "");
    expected.push([line, withoutDescriptions(await runProgram(cache.binaries.etcdutl, args))]);
    const ours = await runInProcess("", () => execute(etcdutl(), args, programEnv));
    actual.push([line, withoutDescriptions(ours)]);
  }
  assert.deepEqual(actual, expected);
});

test("snapshot status matches etcd's in every format, and for invalid or missing files", { skip }, async () => {
  writeFileSync(tempPath("other.db"), "no database".repeat(2000));
  for (const form of ["simple", "json", "fields", "table", "protobuf"]) {
    const [expected, actual] = await runBoth("etcdutl", `snapshot status ${tempPath("backup.db")} -w ${form}`);
    assert.deepEqual(actual, expected, form);
  }
  for (const name of ["other.db", "absent.db"]) {
    const [expected, actual] = await runBoth("etcdutl", `snapshot status ${tempPath(name)}`);
    assert.deepEqual([actual.code, actual.stdout], [expected.code, expected.stdout], name);
  }
  // Older guides run this command with etcdctl.
  const line = ["--write-out=table", "--endpoints", "unused", "snapshot", "status", tempPath("backup.db")];
  const { stdout, stderr } = await runProgram(ownTool("etcdctl"), line);
  assert.equal(
    stdout,
    (await runBoth("etcdutl", `snapshot status ${tempPath("backup.db")} -w table`))[0].stdout,
    stderr,
  );
});

test("a restored member has the same name, keys, leases and HashKV as with etcd", { skip }, async () => {
  const url = "http://127.0.0.1:7";
  const member = `--name n1 --initial-cluster n1=${url} --initial-cluster-token t --initial-advertise-peer-urls ${url}`;
  const options = `--data-dir {dir} --bump-revision 1000 --mark-compacted ${member}`;
  const [expected, actual] = await runBoth("etcdctl", `snapshot restore ${tempPath("backup.db")} ${options}`);
  assert.deepEqual([actual.code, actual.stdout], [expected.code, expected.stdout], actual.stderr);
  const again = await runBoth("etcdutl", `snapshot restore ${tempPath("backup.db")} --data-dir {dir}`);
  assert.equal(
    again[1].stderr.split("\n").at(-2)?.replace(tempPath("ours"), ""),
    again[0].stderr.split("\n").at(-2)?.replace(tempPath("etcd"), ""),
  );
  if (cache.kind === "skipped") return;
  const flags = ["--name=n1", `--initial-cluster=n1=${url}`];
  const etcd = await startOn([cache.binaries.etcd], tempPath("etcd"), flags);
  const ours = await startOn(ourCommand(), tempPath("ours"), flags);
  const lines = ["get --prefix k -w json", "lease list", "endpoint hashkv -w json", "member list -w json"];
  try {
    for (const line of [...lines, "put after it -w json"]) {
      const outputAt = async ({ endpoint }: { endpoint: string }): Promise<string> =>
        (await runProgram(cache.binaries.etcdctl, [`--endpoints=${endpoint}`, ...line.split(" ")])).stdout.replaceAll(
          endpoint,
          "",
        );
      assert.equal(await outputAt(ours), await outputAt(etcd), line);
    }
  } finally {
    // Shut down gracefully, so that both databases contain the last put.
    await etcd.member.stop();
    await ours.member.stopCleanly();
  }
});

/** Returns the exit code, stdout, and the error message without the path that differs between the two tools. */
const comparable = ({ code, stdout, stderr }: ProgramResult): readonly unknown[] => {
  const error = stderr.split("\n").findLast((line) => line.startsWith("Error: ")) ?? "";
  return [code, stdout, error.replaceAll(tempPath("etcd"), "").replaceAll(tempPath("ours"), "")];
};

test("hashkv matches etcd's in every format, for snapshots and member databases", { skip }, async () => {
  const snapshot = tempPath("backup.db");
  for (const form of ["simple", "json", "fields", "table", "protobuf"]) {
    const [expected, actual] = await runBoth("etcdutl", `hashkv ${snapshot} -w ${form}`);
    assert.deepEqual(comparable(actual), comparable(expected), form);
  }
  const lines = [`${snapshot} --rev 10`, `${snapshot} --rev 3`, `${snapshot} --rev 1000`, "{dir}/absent", "", "a b"];
  for (const line of [...lines, "{dir}/member/snap/db"]) {
    const [expected, actual] = await runBoth("etcdutl", `hashkv ${line}`);
    assert.deepEqual(comparable(actual), comparable(expected), line);
  }
});

test("defrag and migrate behave like etcd's, on both our data directory and etcd's", { skip }, async () => {
  cpSync(tempPath("etcd"), tempPath("copy"), { recursive: true });
  const runOnEtcdCopy = async (line: string): Promise<ProgramResult> =>
    runProgram(ownTool("etcdutl"), line.replaceAll("{dir}", tempPath("copy")).split(" "));
  const lines = [
    "defrag --data-dir {dir}",
    "defrag --data-dir {dir}/absent",
    "defrag",
    "migrate --data-dir {dir} --target-version 3.5",
    "migrate --data-dir {dir} --target-version 3.6",
    "migrate --data-dir {dir} --target-version 4.0",
    "migrate --data-dir {dir} --target-version 3.9 --force",
    "migrate --data-dir {dir} --target-version 3.7",
    "migrate --data-dir {dir} --target-version 3.4",
    "migrate --data-dir {dir} --target-version 3",
    "migrate --data-dir {dir} --target-version a.b",
    "migrate --data-dir {dir}",
  ];
  for (const line of lines) {
    const [expected, actual] = await runBoth("etcdutl", line);
    assert.deepEqual(comparable(actual), comparable(expected), `${line}\n${expected.stderr}\n${actual.stderr}`);
    if (expected.code !== 0) continue;
    const copied = await runOnEtcdCopy(line);
    assert.equal(copied.code, 0, `${line}: ${copied.stderr}`);
    if (cache.kind === "skipped") return;
    const status = (name: string): Promise<ProgramResult> =>
      runProgram(cache.binaries.etcdutl, [
        "snapshot",
        "status",
        join(tempPath(name), "member", "snap", "db"),
        "-w",
        "json",
      ]);
    const statusWithoutSize = ({ stdout }: ProgramResult): unknown => ({
      ...(JSON.parse(stdout) as object),
      totalSize: 0,
    });
    assert.deepEqual(statusWithoutSize(await status("copy")), statusWithoutSize(await status("etcd")), line);
  }
  const [expected, actual] = await runBoth("etcdutl", "hashkv {dir}/member/snap/db");
  assert.deepEqual(comparable(actual), comparable(expected));
});

test("a copied database, which has no digest, can only be restored with --skip-hash-check", { skip }, async () => {
  copyFileSync(tempPath("backup.db"), tempPath("copied.db"));
  truncateSync(tempPath("copied.db"), statSync(tempPath("copied.db")).size - 32);
  const restore = `snapshot restore ${tempPath("copied.db")} --data-dir {dir}`;
  const lines = [`${restore}-refused`, `${restore}-copied --skip-hash-check`, "hashkv {dir}-copied/member/snap/db"];
  for (const [i, line] of lines.entries()) {
    const [expected, actual] = await runBoth("etcdutl", line);
    assert.deepEqual(comparable(actual), comparable(expected), line);
    assert.equal(actual.code, i === 0 ? 1 : 0, actual.stderr);
  }
});

test("rejects a corrupt snapshot and leaves no files behind", { skip }, async () => {
  const bytes = readFileSync(tempPath("backup.db"));
  bytes[9000]! ^= 1;
  writeFileSync(tempPath("damaged.db"), bytes);
  const line = ["snapshot", "restore", tempPath("damaged.db"), "--data-dir", tempPath("new")];
  // Older guides run this command with etcdctl.
  const { code, stderr } = await runProgram(ownTool("etcdctl"), line);
  assert.equal(code, 1);
  assert.match(stderr, /expected sha256/);
  assert.equal(existsSync(join(tempPath("new"), "member")), false);
});
