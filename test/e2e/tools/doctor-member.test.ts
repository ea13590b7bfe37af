/** `etcdctl doctor` on single members with faults of storage, watchers, backups and security. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { connect } from "node:http2";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import {
  base64,
  callOn,
  encodeMessage,
  frame,
  freePorts,
  GrpcClient,
  Member,
  metricBecomes,
  ourCommand,
  temporaryDir,
  test,
  testWithBoth,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";
import { doctorUntil, endpointsOf, expectFinding, lenientTiming, startCluster, statusOf } from "./doctor-harness.js";
import { programPath } from "./harness.js";

async function startMember(t: TestContext, command: readonly string[], ...flags: string[]): Promise<ClusterMember> {
  return (await startCluster(t, [command], flags)).members[0]!;
}

async function scratchDirectory(t: TestContext): Promise<string> {
  const { path, remove } = await temporaryDir();
  // Registered from a hook, so that it runs after the hooks that stop the members.
  t.after(() => t.after(remove));
  return path;
}

const putLarge = (member: ClusterMember, key: string): Promise<unknown> =>
  member.call("KV/Put", { key: base64(key), value: base64("v".repeat(100_000)) });

testWithBoth("a database that fills up, and is then mostly free", async (t, { etcd }) => {
  const member = await startMember(t, [etcd], "--quota-backend-bytes=8000000", "--backend-batch-limit=1");
  const args = [endpointsOf(member), ...lenientTiming];
  let count = 0;
  while (Number((await member.status())["dbSize"]) < 6_500_000)
    await putLarge(member, `/registry/events/ns${count % 9}/${count++}`);
  await expectFinding(args, "near-quota", /of 8\.0 MB/);
  await expectFinding(args, "large-prefixes", /^\/registry\/events\/: [\d.]+ MB in \d+ keys/m);
  await until(
    () =>
      putLarge(member, `/more/${count++}`).then(
        () => false,
        () => true,
      ),
    "the quota is exceeded",
  );
  assert.equal((await expectFinding(args, "nospace-alarm", /in use/)).code, 9);

  const { header } = await member.call("KV/DeleteRange", { key: base64("/"), range_end: base64("0") });
  await member.call("KV/Compact", { revision: (header as { revision: string }).revision, physical: true });
  await expectFinding(args, "fragmented", /is free/);
  await doctorUntil([...args, "--ignore=quota"], ({ code }) => code === 8);
});

testWithBoth("history that is never compacted, and a watcher that does not read", async (t, { etcd }) => {
  const member = await startMember(t, [etcd], "--unsafe-no-fsync");
  const session = connect(`http://127.0.0.1:${member.clientPort}`).on("error", () => {});
  const client = new GrpcClient(member.clientPort);
  t.after(() => (session.destroy(), client.close()));
  const headers = { ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" };
  const request = encodeMessage("etcdserverpb.WatchRequest", { create_request: { key: base64("a") } });
  session
    .request(headers)
    .on("error", () => {})
    .write(frame(request));
  await metricBecomes(member.clientPort, "etcd_debugging_mvcc_watcher_total", 1);
  const put = { key: base64("a"), value: base64("v".repeat(1000)) };
  for (let round = 0; round < 101; round++)
    await Promise.all(Array.from({ length: 100 }, () => callOn(client, "KV/Put", put)));
  await expectFinding([endpointsOf(member)], "slow-watchers", /1 slow watcher/);
  await expectFinding([endpointsOf(member)], "missing-compaction", /for 1 key, and has never been compacted/);
  await member.call("KV/Compact", { revision: "10000", physical: true });
  await doctorUntil([endpointsOf(member)], (report) => statusOf(report, "compaction") === "passed");
});

test("a few large revisions that fill the database", async (t) => {
  const member = await startMember(t, ourCommand(), "--quota-backend-bytes=8000000");
  for (let i = 0; i < 45; i++) await putLarge(member, "/hot/key");
  await expectFinding([endpointsOf(member)], "missing-compaction", /old revisions occupy 4\.4 MB/);
  await expectFinding([endpointsOf(member)], "large-prefixes", /^\/hot\/: 100 kB in 1 key, and 4\.4 MB/);
  await expectFinding(
    [endpointsOf(member)],
    "large-prefixes",
    /^the key \/hot\/key: 100 kB, and 4\.4 MB of old revisions\nall keys: .*\. The database has 4\.\d MB in use\. The remaining [\d.]+ kB are leases, users and overhead\.$/m,
  );
});

test("doctor prints the findings that docs/doctor.md shows", async (t) => {
  const member = await startMember(t, ourCommand(), "--quota-backend-bytes=8000000", "--unsafe-no-fsync");
  const masked = (text: string): string => text.replace(/\d[\d.]*( [kM]B)?/g, "N");
  const assertShown = async (heading: string): Promise<void> => {
    const [block = ""] = await blocksOf("doctor.md", "console", heading);
    const finding = masked(/^[A-Z]+: .*\n(  .*\n)+/m.exec(block)![0]);
    let output = "";
    const isShown = async (): Promise<boolean> => {
      const { stdout } = await runProgram(programPath("etcdctl"), ["doctor", endpointsOf(member)], {
        env: { PATH: process.env["PATH"] },
      });
      return (output = masked(stdout)).includes(finding);
    };
    await until(isShown, () => output);
  };
  for (let i = 0; i < 400; i++) await member.call("KV/Put", { key: base64(`/config/${i}`) });
  for (let i = 0; i < 45; i++) await putLarge(member, "/shop/carts/1");
  await assertShown("Check a cluster");
  await member.call("KV/DeleteRange", { key: base64("/config/"), range_end: base64("/config0") });
  await assertShown("After an accidental delete");
});

test("a current backup, and a conflicting one", async (t) => {
  const directory = await scratchDirectory(t);
  const flag = `--backup-to=${join(directory, "backup")}`;
  const owner = await startMember(t, ourCommand(), flag);
  await doctorUntil([endpointsOf(owner)], (report) => statusOf(report, "backups") === "passed");
  await expectFinding(
    [endpointsOf(await startMember(t, ourCommand(), flag))],
    "backup-conflict",
    /etcd_backup_conflict/,
  );
});

/** Starts a member that listens on loopback, but advertises 0.0.0.0, which reaches it and is not a loopback address. */
async function startExposed(t: TestContext, etcd: string, scheme: string, flags: readonly string[]): Promise<string> {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const dataDir = await scratchDirectory(t);
  const member = Member.launchBare({ command: [etcd], dataDir, clientPort, peerPort }, [
    `--data-dir=${dataDir}`,
    `--listen-client-urls=${scheme}://127.0.0.1:${clientPort}`,
    `--advertise-client-urls=${scheme}://0.0.0.0:${clientPort}`,
    `--listen-peer-urls=${scheme}://127.0.0.1:${peerPort}`,
    `--initial-advertise-peer-urls=${scheme}://0.0.0.0:${peerPort}`,
    `--initial-cluster=default=${scheme}://0.0.0.0:${peerPort}`,
    ...flags,
  ]);
  t.after(() => member.kill());
  await member.ready();
  return `--endpoints=${scheme}://127.0.0.1:${clientPort}`;
}

testWithBoth("unprotected ports, and checks that a user may not run", async (t, { etcd }) => {
  const endpoints = await startExposed(t, etcd, "http", ["--bcrypt-cost=4"]);
  for (const id of ["open-peer-port", "open-client-port", "unencrypted-client-port"])
    await expectFinding([endpoints], id, /0\.0\.0\.0/);
  for (const line of ["user add root:r", "user grant-role root root", "user add ann:a", "auth enable"])
    assert.equal((await runOwnEtcdctl([endpoints, ...line.split(" ")])).code, 0);

  const asUser = await doctorUntil([endpoints, "--user=ann:a"], ({ checks }) =>
    checks.every(({ status }) => status !== "skipped"),
  );
  assert.ok(!asUser.findings.some(({ id }) => id === "open-client-port"));
  const anonymous = await doctorUntil([endpoints, ...lenientTiming], ({ code }) => code === 7);
  assert.deepEqual(
    anonymous.checks.filter(({ status }) => status !== "skipped"),
    [],
  );
  const wrong = await doctorUntil([endpoints, "--user=ann:wrong", ...lenientTiming], ({ code }) => code === 7);
  assert.match(wrong.checks[0]!.reasons[0]!, /authentication failed/);
});

testWithBoth("mutual TLS passes, and a certificate that expires is found", async (t, { etcd }) => {
  const authority = new CertificateAuthority(await scratchDirectory(t));
  const hosts = ["127.0.0.1", "0.0.0.0"];
  const [server, client] = [authority.issue("server", { hosts, days: 3 }), authority.issue("client", { days: 90 })];
  const files = ["", "peer-"].flatMap((port) => [
    `--${port}cert-file=${server.certFile}`,
    `--${port}key-file=${server.keyFile}`,
  ]);
  const trust = ["", "peer-"].flatMap((port) => [
    `--${port}trusted-ca-file=${authority.certFile}`,
    `--${port}client-cert-auth`,
  ]);
  const identity = [`--cacert=${authority.certFile}`, `--cert=${client.certFile}`, `--key=${client.keyFile}`];
  for (const version of ["TLS1.2", "TLS1.3"]) {
    const args = [
      await startExposed(t, etcd, "https", [...files, ...trust, `--tls-max-version=${version}`]),
      ...identity,
    ];
    const expiring = await expectFinding(args, "certificate-expiry", /https:\/\/0\.0\.0\.0:\d+ is valid until/);
    assert.equal(expiring.severity, "critical");
    await doctorUntil(args, (report) => statusOf(report, "ports") === "passed");
  }
  authority.issue("server", { hosts, from: new Date(Date.now() - 3 * 86_400_000), days: 1 });
  const expired = await expectFinding(
    [await startExposed(t, etcd, "https", files), ...identity],
    "certificate-expiry",
    /valid until/,
  );
  assert.equal(expired.summary, "A certificate has expired");
});

testWithBoth("a small Kubernetes namespace that was deleted is named", async (t, { etcd }) => {
  const member = await startMember(t, [etcd]);
  for (const name of ["default", "shop"]) await member.put(`/registry/namespaces/${name}`, "");
  await member.call("KV/DeleteRange", { key: base64("/registry/namespaces/shop") });
  const { fix } = await expectFinding([endpointsOf(member)], "recent-deletion", /^namespaces: shop$/);
  assert.match(fix, /^First save a snapshot.*`etcdctl revert --namespace shop`/);
});

test("bad arguments are rejected before anything is contacted", async () => {
  for (const args of [["extra"], ["--ignore=nothing"], ["--heartbeat-interval=-1s"]])
    assert.equal((await runOwnEtcdctl(["doctor", ...args])).code, 128);
});

testWithBoth("a gRPC proxy is not mistaken for a member that is down", async (t, { etcd }) => {
  const member = await startMember(t, [etcd]);
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const flags = [endpointsOf(member), `--listen-addr=${address}`, `--advertise-client-url=${address}`];
  const proxy = spawn(etcd, ["grpc-proxy", "start", ...flags], { cwd: dirname(member.dataDir), stdio: "ignore" });
  t.after(() => proxy.kill("SIGKILL"));
  const { checks } = await doctorUntil(
    [`--endpoints=${address}`, ...lenientTiming],
    ({ verdict }) => verdict === "incomplete",
  );
  assert.match(JSON.stringify(checks), /is a gRPC proxy; use the endpoint of a member/);
});

test("the advice can be pasted into a shell that sets etcdctl's flags as variables", async (t) => {
  const member = await startMember(t, ourCommand(), "--quota-backend-bytes=4000000", "--backend-batch-limit=1");
  while (Number((await member.status())["dbSizeInUse"]) < 2_500_000) await putLarge(member, "/key");
  const env = {
    PATH: `${dirname(programPath("etcdctl"))}:${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: `127.0.0.1:${member.clientPort}`,
    ETCDCTL_COMMAND_TIMEOUT: "1m",
  };
  const shell = async (line: string): Promise<string> => (await runProgram("/bin/sh", ["-c", line], { env })).stdout;
  const [, command] = /Run `([^`]* compact [^`]*)`/.exec(await shell("etcdctl doctor"))!;
  assert.match(await shell(command!), /^compacted revision/);
});
