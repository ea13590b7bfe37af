/**
 * Tests lease checkpoints by checking a lease's remaining TTL after a restart. On etcd-ts, and on a real etcd restored
 * from its snapshot, the TTL must resume from the checkpoint. After a renewal, a restart must yield the full TTL again.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { gateLines } from "../../src/platform/config/index.js";
import {
  callAt,
  encodeMessage,
  decodeMessage,
  etcdBinaries,
  freePorts,
  GrpcStream,
  Member,
  optionsWithFixedIds,
  ourCommand,
  readMetric,
  temporaryDir,
  until,
  type MemberOptions,
} from "../support/index.js";
import { runProgram } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;

const gate = "--feature-gates=LeaseCheckpoint=true";
const ttl = 1000;
/**
 * Number of checkpoints to wait for. They are half a second apart, so three seconds of the lease have passed by then.
 */
const checkpointsMin = 6;

/** Returns the number of applied checkpoints, or NaN before the first one. */
const checkpointsOf = (port: number): Promise<number> =>
  readMetric(port, `etcd_server_apply_duration_seconds_count\\{[^}]*op="LeaseCheckpoint"[^}]*\\}`);

const remainingTtl = async (port: number, id: string): Promise<number> =>
  Number((await callAt(port, "Lease/LeaseTimeToLive", { ID: id }))["TTL"]);

/** Renews the lease and returns the TTL in the response. */
const renew = async (port: number, id: string): Promise<number> => {
  const stream = new GrpcStream(port, "/etcdserverpb.Lease/LeaseKeepAlive");
  stream.send(encodeMessage("etcdserverpb.LeaseKeepAliveRequest", { ID: id }));
  const [message] = await stream.next();
  stream.close();
  return Number(decodeMessage("etcdserverpb.LeaseKeepAliveResponse", message!).plain["TTL"]);
};

/** Restores a snapshot of our member for a real etcd, and returns the options to start that etcd. */
const restored = async (port: number, dir: string): Promise<MemberOptions> => {
  assert.ok(cache.kind === "ready");
  const { etcd, etcdctl, etcdutl } = cache.binaries;
  const file = join(dir, "ours.db");
  const dataDir = join(dir, "etcd");
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const peer = `http://127.0.0.1:${peerPort}`;
  const saved = await runProgram(etcdctl, [`--endpoints=127.0.0.1:${port}`, "snapshot", "save", file]);
  assert.equal(saved.code, 0, saved.stderr);
  const made = await runProgram(etcdutl, [
    ...["snapshot", "restore", file, `--data-dir=${dataDir}`],
    ...[`--initial-cluster=default=${peer}`, `--initial-advertise-peer-urls=${peer}`],
  ]);
  assert.equal(made.code, 0, made.stderr);
  return { command: [etcd], dataDir, clientPort, peerPort, flags: [gate] };
};

test(
  "a lease resumes from its last checkpoint after a restart, on etcd-ts and etcd, and a renewal resets the checkpoint",
  { skip },
  async () => {
    const dir = await temporaryDir();
    const program = fileURLToPath(new URL("short-checkpoints.js", import.meta.url));
    const options = await optionsWithFixedIds([process.execPath, program], join(dir.path, "ours"), [gate]);
    let members = [await Member.start(options)];
    try {
      const [{ port }] = members as [Member];
      await callAt(port, "Lease/LeaseGrant", { ID: "7", TTL: String(ttl) });
      await until(async () => (await checkpointsOf(port)) >= checkpointsMin, "checkpoints");
      const etcd = await restored(port, dir.path);
      await members[0]!.kill();
      // Restart with the regular binary, whose default interval writes no further checkpoint during the test.
      const ours = { ...options, command: ourCommand() };
      const start = async (): Promise<void> =>
        void (members = await Promise.all([ours, etcd].map((each) => Member.start(each))));
      await start();
      for (const { port: at } of members) {
        const seconds = await remainingTtl(at, "7");
        // A new leader extends each lease by one election timeout.
        assert.ok(seconds > 0 && seconds <= ttl - 2, `${seconds} s left`);
      }
      for (const { port: at } of members) assert.equal(await renew(at, "7"), ttl);
      await Promise.all(members.map((member) => member.kill()));
      const startMs = performance.now();
      await start();
      const again = await Promise.all(members.map(({ port: at }) => remainingTtl(at, "7")));
      const seconds = (performance.now() - startMs) / 1000;
      assert.ok(Math.min(...again) >= ttl - 1 - seconds, `a renewal was lost: etcd-ts and etcd have ${again} s left`);
    } finally {
      await Promise.all(members.map((member) => member.kill()));
      await dir.remove();
    }
  },
);

test("--help lists the same feature gates as etcd's", { skip }, async () => {
  assert.ok(cache.kind === "ready");
  const helps = await Promise.all(
    [[cache.binaries.etcd], ourCommand()].map(([program = "", ...args]) => runProgram(program, [...args, "--help"])),
  );
  const [theirs, ours] = helps.map(({ stdout, stderr }) =>
    (stdout + stderr).split("\n").filter((line) => /^    \w+=true\|false /.test(line)),
  );
  assert.deepEqual(ours, theirs);
  assert.equal(gateLines.length, theirs!.length);
});
