/**
 * Runs the commands in docs/backup.md and docs/recovery.md, with only addresses and directories substituted. Each
 * restored state is compared with what the server reported at that revision or time: HashKV, leases and users.
 */
import assert from "node:assert/strict";
import { after, before } from "node:test";
import {
  base64,
  callOn,
  GrpcClient,
  Member,
  ourBinDir,
  Prng,
  temporaryDir,
  test,
  until,
  type JsonObject,
  type TemporaryDir,
} from "../support/index.js";
import { Bucket } from "../../src/backup/bucket.test-support.js";
import { blocksOf, hosts, Operator } from "./cluster/operator.js";
import { configureOn, shellOn, withoutTls } from "./cluster/service.js";
import { runProgram } from "./pair.js";
import { assertShownOutput } from "./tools/shown-output.js";

const skip = process.platform === "linux" ? false : "needs several loopback addresses";
const net = `127.${1 + (process.pid % 250)}.${1 + (Math.floor(process.pid / 250) % 250)}`;
const PATH = `${ourBinDir}:${process.env["PATH"]}`;
const serving: Member[] = [];

const bucket = new Bucket();
let dir: TemporaryDir;
const [monitor = ""] = await blocksOf("backup.md", "sh", "Monitor backups");
const [verify = ""] = await blocksOf("backup.md", "sh", "Verify a backup");
const [moveAway = ""] = await blocksOf("backup.md", "sh", "One location, one lineage");
const [saveSnapshot = ""] = await blocksOf("backup.md", "sh", "Manual snapshots");
const [restoreOne = ""] = await blocksOf("recovery.md", "sh", "Restore one member");
const [restoreEarlier = ""] = await blocksOf("recovery.md", "sh", "Point-in-time recovery");
const [listMembers = "", restoreOnHost = ""] = await blocksOf("recovery.md", "sh", "Restore a cluster");
/** Stands for the commands that enable backups, which need systemd and which release/runbooks.test.ts runs. */
const startWithBackup = "etcd --data-dir /var/lib/etcd --backup-to /mnt/backup/etcd";

/** Replaces the addresses and directories in a documented command with those of this test. */
const localize = (command: string): string =>
  command
    .replaceAll("10.0.0.", `${net}.`)
    .replaceAll("localhost", `${net}.1`)
    .replaceAll("/var/lib/", `${dir.path}/`)
    .replaceAll("/mnt/backup/", `${dir.path}/backup/`);

const runCommand = async (command: string): Promise<string> => {
  const env = { PATH, ...bucket.variables };
  const { code, stdout, stderr } = await runProgram("bash", ["--norc", "-c", `set -e\n${localize(command)}`], { env });
  assert.equal(code, 0, `${command}\n${stderr}`);
  return stdout;
};

/** Runs a command that starts a server. Environment variables bind it to the address of `host`. */
const serve = async (command: string, host = 1): Promise<Member> => {
  const client = `http://${net}.${host}:2379`;
  const variables = {
    ETCD_LISTEN_CLIENT_URLS: client,
    ETCD_ADVERTISE_CLIENT_URLS: client,
    ETCD_LISTEN_PEER_URLS: `http://${net}.${host}:2380`,
  };
  const env = {
    PATH,
    ETCD_ELECTION_TIMEOUT: "5000",
    ...bucket.variables,
    ...variables,
  };
  const line = localize(command).replace(/^etcd /m, "exec etcd ");
  const options = { command: ["bash", "--norc", "-c", line], dataDir: "", clientPort: 2379, peerPort: 2380, env };
  const member = Member.launchBare(options, []);
  serving.push(member);
  await member.ready();
  return member;
};

/** The server's state at a point in time when no write was in flight. */
interface RestorePoint {
  readonly revision: number;
  readonly time: string;
  readonly hash: unknown;
  readonly nonKeyState: readonly unknown[];
}

const restorePoints: RestorePoint[] = [];
/** The revision after the last write. */
let lastRevision = 0;
let member: Member;

const callHost = async (path: string, request: JsonObject, host = 1): Promise<JsonObject> => {
  const client = new GrpcClient(2379, `${net}.${host}`);
  try {
    return await callOn(client, path, request);
  } finally {
    client.close();
  }
};

const hashNow = async (client: GrpcClient): Promise<{ hash: unknown; revision: number }> => {
  const { hash, hash_revision: revision } = await callOn(client, "Maintenance/HashKV", {});
  return { hash, revision: Number(revision) };
};

/** Returns the server's state other than keys: leases and users. */
const readNonKeyState = async (client: GrpcClient): Promise<readonly unknown[]> => {
  const { leases } = await callOn(client, "Lease/LeaseLeases", {});
  const { users } = await callOn(client, "Auth/UserList", {});
  return [(leases as JsonObject[]).map(({ ID }) => ID).toSorted(), users];
};

/** Records a restore point, with a new user and a NOSPACE alarm, which a restored cluster clears. */
const noteRestorePoint = async (client: GrpcClient): Promise<void> => {
  const key = base64("moment");
  const alarm = { memberID: String(restorePoints.length + 1), alarm: "NOSPACE" };
  await callOn(client, "KV/Put", { key });
  await callOn(client, "Auth/UserAdd", { name: `user${restorePoints.length}`, options: { no_password: true } });
  await callOn(client, "Maintenance/Alarm", { action: "ACTIVATE", ...alarm });
  // Restoring a revision yields the state right after the write that created it, so end with a write. It must be a
  // delete, because the alarm rejects puts.
  await callOn(client, "KV/DeleteRange", { key });
  const [{ hash, revision }, nonKeyState] = [await hashNow(client), await readNonKeyState(client)];
  const now = Date.now();
  restorePoints.push({ hash, revision, nonKeyState, time: new Date(now).toISOString() });
  await until(() => Date.now() > now, "the clock advances");
  await callOn(client, "Maintenance/Alarm", { action: "DEACTIVATE", ...alarm });
};

/**
 * Makes random puts, deletes, transactions, lease grants and compactions, and records a restore point every 50 calls.
 */
const write = async (client: GrpcClient, prng: Prng, calls: number): Promise<void> => {
  for (let i = 0; i < calls; i++) {
    const key = base64(`key${prng.below(40)}`);
    const put = { key, value: base64("v".repeat(prng.below(3000))) };
    const kind = prng.below(10);
    if (kind < 6) await callOn(client, "KV/Put", put);
    else if (kind === 6) await callOn(client, "KV/DeleteRange", { key, range_end: base64("key3") });
    else if (kind === 7) await callOn(client, "Lease/LeaseGrant", { TTL: "10000" });
    else if (kind === 8)
      await callOn(client, "KV/Txn", {
        success: [{ request_put: put }, { request_delete_range: { key: base64("key7") } }],
      });
    else if (i > 50 && i % 2 === 0) {
      const { revision } = await hashNow(client);
      await callOn(client, "KV/Compact", { revision: String(revision - 10), physical: true });
    }
    if (i % 50 === 49) await noteRestorePoint(client);
  }
};

/** Returns the restorable ranges; none while the location is empty. */
const ranges = async (location = "etcd"): Promise<{ toRevision: number }[]> =>
  JSON.parse(await runCommand(`etcdutl snapshot list /mnt/backup/${location} -w json || echo []`)) as {
    toRevision: number;
  }[];

const isStored = async (revision: number, location?: string): Promise<boolean> =>
  ((await ranges(location)).at(-1)?.toRevision ?? 0) >= revision;

before(async () => {
  if (skip !== false) return;
  await bucket.open();
  dir = await temporaryDir();
  member = await serve(startWithBackup);
  await member.waitForLog("the backup has a snapshot");
  const client = new GrpcClient(2379, `${net}.1`);
  await write(client, new Prng(7), 220);
  lastRevision = (await hashNow(client)).revision;
  client.close();
  await until(() => isStored(lastRevision), "the last write is in the backup");
});

after(async () => {
  await Promise.all(serving.map((each) => each.kill()));
  bucket.close();
  await dir?.remove();
});

test("etcdutl lists the restorable range, and the metrics report the backup's progress", { skip }, async () => {
  let output = "";
  const isRestorable = /^etcd_backup_restorable_timestamp_seconds 1\.\d+e\+09$/m;
  // The metrics lag the files by a second.
  await until(async () => isRestorable.test((output = await runCommand(monitor))), "the metrics report the backup");
  assert.match(output, new RegExp(`│ +${lastRevision} │ +2\\S+Z │ +1 │`));
  await assertShownOutput(["backup.md", "Monitor backups"], output);
  assert.match(output, /^etcd_backup_late 0$/m);
  assert.match(output, /^etcd_backup_conflict 0$/m);
  assert.match(await runCommand(verify), new RegExp(`│ +${lastRevision} │`));
});

test("restores the exact state at each revision and time", { skip }, async () => {
  for (const [i, { revision, time, hash, nonKeyState }] of restorePoints.entries()) {
    const target = i % 2 === 0 ? `--to-revision ${revision}` : `--to-time ${time}`;
    await runCommand(`etcdutl snapshot restore /mnt/backup/etcd ${target} --data-dir /var/lib/at${i}`);
    const output = JSON.parse(await runCommand(`etcdutl hashkv /var/lib/at${i} -w json`)) as JsonObject;
    assert.deepEqual([output["hash"], output["hashRevision"]], [hash, revision], target);
    // Start a server on the first restore by revision and the first by time, while the original member keeps backing
    // up.
    if (i > 1) continue;
    const restored = await serve(`etcd --data-dir /var/lib/at${i}`, 2);
    const client = new GrpcClient(2379, `${net}.2`);
    assert.deepEqual(await readNonKeyState(client), nonKeyState, target);
    client.close();
    await restored.kill();
  }
  const never =
    "etcdutl snapshot restore /mnt/backup/etcd --to-revision 1000000 --data-dir /var/lib/never 2>&1 || true";
  assert.match(
    await runCommand(never),
    /cannot restore revision 1000000: the backup covers revisions \d+ \(.*Z\) to \d+ /,
  );
});

test("a killed member resumes its backup, and a graceful shutdown backs up the last writes", { skip }, async () => {
  await member.kill();
  member = await serve(startWithBackup);
  await member.waitForLog("the backup has a snapshot");
  const { header } = await callHost("KV/Put", { key: base64("last"), value: base64("one") });
  await member.stopCleanly();
  const { revision } = header as JsonObject;
  assert.deepEqual(
    (await ranges()).map(({ toRevision }) => String(toRevision)),
    [revision],
  );
});

test("restores a single member, also to an earlier state, and backs it up to an S3 bucket", { skip }, async () => {
  const [restore = "", start = ""] = restoreOne.split("\n");
  await assertShownOutput(["recovery.md", "Restore one member"], await runCommand(restore));
  await assertShownOutput(["recovery.md", "Point-in-time recovery"], await runCommand(restoreEarlier));
  assert.match(await runCommand("etcdutl hashkv /var/lib/earlier -w json"), /"hashRevision":5,/);
  member = await serve(start.replace("/mnt/backup/etcd-2", "s3://bucket/etcd"));
  await member.waitForLog("the backup has a snapshot");
  const { kvs } = await callHost("KV/Range", { key: base64("last") });
  assert.equal((kvs as JsonObject[])[0]!["value"], base64("one"));
  const saved = await runCommand(`cd /var/lib/; ${saveSnapshot}`);
  await assertShownOutput(["backup.md", "Manual snapshots"], saved);
  assert.match(saved, /│ +3\.7\.0 │/);
  const { header } = await callHost("KV/Put", { key: base64("last"), value: base64("two") });
  await member.stopCleanly();
  await runCommand("etcdutl snapshot restore s3://bucket/etcd --data-dir /var/lib/again");
  const { revision } = header as JsonObject;
  assert.match(
    await runCommand("etcdutl hashkv /var/lib/again -w json"),
    new RegExp(`"hashRevision":${String(revision)},`),
  );
});

test("restores a cluster, whose backup continues without a gap when the leader is killed", { skip }, async (t) => {
  const operator = new Operator(dir.path, ourBinDir);
  t.after(() => operator.killMembers());
  await runCommand("cp -a /mnt/backup/etcd /mnt/backup/service");
  const steps = [restoreOnHost, ...(await blocksOf("recovery.md", "sh", "Start the restored members"))];
  const setLocation = `echo ETCD_BACKUP_TO=${localize("/mnt/backup/service")} >> "$settings"; . "$settings"\n`;
  const restore = [setLocation, await runCommand(withoutTls(listMembers)), ...steps].join("");
  const variables = `export PATH='${PATH}' ETCD_ELECTION_TIMEOUT=5000`;
  await Promise.all(
    hosts.map((host) => operator.serve(host, "etcd", variables, configureOn(host), shellOn(host), restore)),
  );
  const started = hosts.map((host) => operator.serving.get(host)!);
  const { members } = await callHost("Cluster/MemberList", { linearizable: true });
  assert.deepEqual((members as JsonObject[]).map(({ name }) => name).toSorted(), ["n1", "n2", "n3"]);
  await until(async () => (await ranges("service")).length === 2, "the new cluster has a backup");
  const { header } = await callHost("KV/Put", { key: base64("next") });
  await until(() => isStored(Number((header as JsonObject)["revision"]), "service"), "the put is in the backup");
  let leader = -1;
  await until(async () => {
    const states = await Promise.all(hosts.map((host) => callHost("Maintenance/Status", {}, host)));
    leader = states.findIndex(({ leader: id, header }) => id === (header as JsonObject)["member_id"]);
    return leader !== -1;
  }, "there is a leader");
  await started[leader]!.kill();
  let revision = 0;
  const isPut = async (): Promise<boolean> => {
    const response = await callHost("KV/Put", { key: base64("next") }, hosts[(leader + 1) % 3]).catch(() => null);
    revision = Number((response?.["header"] as JsonObject | undefined)?.["revision"] ?? 0);
    return response !== null;
  };
  await until(isPut, "there is a new leader");
  await until(() => isStored(revision, "service"), "the new leader resumes the backup");
  assert.equal((await ranges("service")).length, 2);
});

const checksums = (): Promise<string> => runCommand("cd /mnt/backup/etcd; sha256sum */*");

test("a member continues a backup that has neither head nor lineage, as after an upgrade", { skip }, async () => {
  await runCommand(
    "cp -a /var/lib/etcd /var/lib/copy; rm /mnt/backup/etcd/*/0-head.json /var/lib/etcd/member/backup-lineage",
  );
  member = await serve(startWithBackup);
  await member.waitForLog("the backup has a snapshot");
  const { header } = await callHost("KV/Put", { key: base64("upgraded") });
  await until(() => isStored(Number((header as JsonObject)["revision"])), "the put is stored");
  await member.stopCleanly();
  assert.equal((await ranges()).length, 1);
});

test(
  "a member with a different history serves requests, reports the conflict and leaves the location unchanged",
  { skip },
  async () => {
    const before = await checksums();
    const metrics = "curl -s http://localhost:2379/metrics";
    for (const dataDir of ["empty", "copy", "restored"]) {
      await member.kill();
      member = await serve(`etcd --data-dir /var/lib/${dataDir} --backup-to /mnt/backup/etcd --backup-retention 1s`);
      await callHost("KV/Put", { key: base64("stranger") });
      await member.waitForLog("the backup location belongs to another history; not backing up");
      await until(async () => /^etcd_backup_conflict 1$/m.test(await runCommand(metrics)), "the metric is set");
    }
    assert.equal(await checksums(), before);
    await runCommand(moveAway);
    await member.waitForLog("the backup has a snapshot");
    await until(async () => /^etcd_backup_conflict 0$/m.test(await runCommand(metrics)), "the metric is cleared");
  },
);
