/**
 * Maps every server option to its behavior in etcd and to the test that shows that etcd-ts behaves the same. That test
 * is either in another file, identified by a string that the file must contain, or in this file, which starts one
 * member with all the remaining options.
 */
import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { connect } from "node:http2";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { options, type OptionName } from "../../src/platform/config/index.js";
import { decodeProfile } from "../../src/proto/index.js";
import {
  base64,
  callAt,
  FrameKind,
  freePorts,
  HttpClient,
  Member,
  ourCommand,
  packageRoot,
  RawHttp2,
  readMetric,
  temporaryDir,
  until,
  type TemporaryDir,
} from "../support/index.js";

/** Marks an option that is tested in this file. */
const here = "here";

/** The option's behavior in etcd, the file that covers it for etcd-ts, and a string that this file must contain. */
type Row = readonly [does: string, file: string, word?: string];

const listeners = "test/e2e/listeners.test.ts";
const discovery = "src/server/bootstrap/discovery.test.ts";
const tls = "test/e2e/tls.test.ts";
const tlsCluster = "test/e2e/tls-cluster.test.ts";
const tlsOptions = "src/platform/tls/options.test.ts";
const member = "test/support/member.ts";
const memberFlags = "src/testing/member-flags.ts";
const rejectedConfigs = "src/platform/config/invalid-configs.test-support.ts";
const core = "src/server/member/member-core.test.ts";
const audit = "test/e2e/audit.test.ts";
const tracing = "src/api/tracing/tracing.test.ts";
const conformance = "test/conformance/conformance.test.ts";

const rows: Readonly<Record<OptionName, Row>> = {
  name: ["names the member in --initial-cluster and member lists", "test/e2e/discovery.test.ts", "--name="],
  "data-dir": ["keeps its data there", memberFlags, "--data-dir="],
  "wal-dir": ["stores the WAL there", "test/e2e/durability.test.ts", "--wal-dir"],
  "snapshot-count": [
    "compacts the Raft log after this many entries",
    "src/server/raft/log-bounds.test.ts",
    "--snapshot-count",
  ],
  "snapshot-catchup-entries": [
    "retains this many entries for slow followers",
    "src/server/raft/log-bounds.test.ts",
    "--snapshot-catchup-entries",
  ],
  "heartbeat-interval": ["sets the length of a tick", core, "--heartbeat-interval"],
  "election-timeout": ["campaigns after this time without a leader", core, "--election-timeout"],
  "initial-election-tick-advance": [
    "shortens the first election timeout",
    "src/server/raft/first-election.test.ts",
    "--initial-election-tick-advance",
  ],
  "listen-peer-urls": ["listens there for peers", memberFlags, "--listen-peer-urls="],
  "listen-client-urls": ["listens there for clients", listeners, "--listen-client-urls"],
  "listen-client-http-urls": [
    "listens there for HTTP requests only",
    "test/e2e/http-hostile.test.ts",
    "--listen-client-http-urls",
  ],
  "max-snapshots": [
    "purges older .snap files, which etcd-ts does not keep",
    "docs/configuration.md",
    "no snapshot files are retained",
  ],
  "max-wals": [
    "purges older WAL files, which etcd-ts removes earlier",
    "docs/configuration.md",
    "as soon as they are no longer needed",
  ],
  "memory-mlock": ["locks the database's pages in memory", here],
  "quota-backend-bytes": [
    "rejects writes once the database reaches this size",
    "test/e2e/defrag.test.ts",
    "--quota-backend-bytes",
  ],
  "backend-bbolt-freelist-type": ["selects bbolt's freelist type", "docs/configuration.md", "the backend is LMDB"],
  "backend-batch-interval": ["commits after that time", "src/storage/backend/backend.test.ts", "batchIntervalMs: 10"],
  "backend-batch-limit": ["commits after this many changes", here],
  "backend-check-interval": ["no client reads", "test/e2e/database-check.test.ts", "--backend-check-interval"],
  "backend-compression": ["has no such option", here],
  "auto-maintenance": ["has no such option", "test/e2e/auto-maintenance.test.ts", "--auto-maintenance"],
  "max-txn-ops": ["rejects transactions with more operations", conformance, "--max-txn-ops"],
  "max-request-bytes": ["rejects larger requests", conformance, "--max-request-bytes"],
  "max-concurrent-streams": [
    "rejects additional streams on a connection",
    "test/e2e/http2-misuse.test.ts",
    "--max-concurrent-streams",
  ],
  "grpc-keepalive-min-time": ["disconnects clients that ping more often", here],
  "grpc-keepalive-interval": ["pings idle clients", here],
  "grpc-keepalive-timeout": ["closes connections that do not acknowledge the ping", here],
  "socket-reuse-port": [
    "lets other processes listen on the port",
    "src/platform/native/edge.test.ts",
    "reusePort: true",
  ],
  "socket-reuse-address": [
    "sets SO_REUSEADDR, which etcd-ts always sets",
    "docs/configuration.md",
    "SO_REUSEADDR is always set",
  ],
  "node-http-server": ["has no such option", "test/e2e/release/image.test.ts", "ETCD_NODE_HTTP_SERVER"],
  "enable-grpc-gateway": ["serves JSON under /v3/", here],
  "raft-read-timeout": [
    "closes peer connections that receive nothing",
    "src/peer/http-network.test.ts",
    "idleTimeoutMs",
  ],
  "raft-write-timeout": [
    "closes peer connections whose writes block",
    "docs/configuration.md",
    "an unresponsive peer is detected by",
  ],
  "feature-gates": ["enables or disables features", here],
  "initial-advertise-peer-urls": ["advertises these URLs to peers", memberFlags, "--initial-advertise-peer-urls="],
  "initial-cluster": ["bootstraps this cluster", member, "--initial-cluster="],
  "initial-cluster-state": ["joins an existing cluster", "test/e2e/membership.test.ts", "--initial-cluster-state"],
  "initial-cluster-token": [
    "gives clusters with identical members different IDs",
    "test/e2e/process.test.ts",
    "--initial-cluster-token",
  ],
  "advertise-client-urls": ["advertises these URLs to peers and clients", memberFlags, "--advertise-client-urls="],
  "discovery-token": ["discovers members by this token", "test/e2e/discovery.test.ts", "--discovery-token"],
  "discovery-endpoints": [
    "uses the discovery service at these endpoints",
    "test/e2e/discovery.test.ts",
    "--discovery-endpoints",
  ],
  "discovery-dial-timeout": [
    "limits the time to log in to the discovery service",
    "test/e2e/discovery.test.ts",
    "--discovery-dial-timeout",
  ],
  "discovery-request-timeout": [
    "limits the time of a discovery request",
    "src/server/bootstrap/discovery.ts",
    "discoveryRequestTimeout",
  ],
  "discovery-keepalive-time": ["pings the discovery service", "docs/configuration.md", "has its own timeout"],
  "discovery-keepalive-timeout": [
    "disconnects from an unresponsive discovery service",
    "docs/configuration.md",
    "has its own timeout",
  ],
  "discovery-insecure-transport": ["dials without TLS", discovery, "--discovery-insecure-transport"],
  "discovery-insecure-skip-tls-verify": ["accepts any certificate", discovery, "--discovery-insecure-skip-tls-verify"],
  "discovery-cert": ["presents this certificate to the discovery service", discovery, "--discovery-cert="],
  "discovery-key": ["uses this key for --discovery-cert", discovery, "--discovery-key="],
  "discovery-cacert": ["verifies the discovery service with this CA", discovery, "--discovery-cacert="],
  "discovery-user": ["logs in to the discovery service as this user", "test/e2e/discovery.test.ts", "--discovery-user"],
  "discovery-password": [
    "logs in to the discovery service with this password",
    "test/e2e/discovery.test.ts",
    "--discovery-password",
  ],
  "discovery-fallback": [
    "rejects the value proxy and has no other effect",
    rejectedConfigs,
    "--discovery-fallback=proxy",
  ],
  "discovery-srv": ["discovers members by DNS", "test/e2e/srv-cluster.ts", "--discovery-srv"],
  "discovery-srv-name": [
    "adds this suffix to the SRV name",
    "src/server/bootstrap/srv.table.txt",
    "--discovery-srv-name",
  ],
  "strict-reconfig-check": ["rejects membership changes that endanger the quorum", core, "--strict-reconfig-check"],
  "adopt-etcd-data-dir": ["has no such option", "test/e2e/process.test.ts", "--adopt-etcd-data-dir"],
  "divergence-check": ["has no such option", "test/e2e/cluster/divergence.test.ts", "--divergence-check"],
  "load-accounting": ["has no such option", "test/e2e/tools/load.test.ts", "--load-accounting"],
  "contain-growth": ["has no such option", "test/e2e/containment.test.ts", "--contain-growth"],
  "metrics-key-names": ["has no such option", "test/e2e/containment.test.ts", "--metrics-key-names"],
  "auto-withdraw": ["has no such option", "src/server/withdrawal/withdrawal.test.ts", "--auto-withdraw"],
  "withdraw-when-isolated": [
    "has no such option",
    "src/server/withdrawal/withdrawal.test.ts",
    "--withdraw-when-isolated",
  ],
  "leader-priority": ["has no such option", "test/e2e/cluster/leader-priority.test.ts", "--leader-priority"],
  "serve-as-learner": ["has no such option", "test/e2e/cluster/serving-learner.test.ts", "--serve-as-learner"],
  "wait-for-peers": ["has no such option", "test/e2e/cluster/wait-for-peers.test.ts", "--wait-for-peers"],
  "check-membership": ["has no such option", "test/e2e/cluster/wait-for-peers.test.ts", "--check-membership"],
  "expected-history": ["has no such option", "test/e2e/cluster/wait-for-peers.test.ts", "--expected-history"],
  "auth-root-password-file": [
    "has no such option",
    "test/e2e/cluster/wait-for-peers.test.ts",
    "--auth-root-password-file",
  ],
  "rejoin-after-loss": ["has no such option", "test/e2e/member-repair.test.ts", "--rejoin-after-loss"],
  "pre-vote": ["runs a pre-vote before campaigning", "src/server/raft/make-raft-loop.test.ts", "--pre-vote"],
  "auto-compaction-mode": ["compacts by time or by revision", core, "--auto-compaction-mode"],
  "auto-compaction-retention": ["retains this much history", core, "--auto-compaction-retention"],
  "v2-deprecation": ["logs that the option is ignored", "src/platform/config/load.test.ts", "--v2-deprecation"],
  "cert-file": ["presents this certificate to clients", tls, "--cert-file"],
  "key-file": ["uses this key for --cert-file", tls, "--key-file"],
  "client-cert-file": ["presents this certificate when dialing a client port", tlsOptions, "--client-cert-file"],
  "client-key-file": ["uses this key for --client-cert-file", tlsOptions, "--client-key-file"],
  "trusted-ca-file": ["verifies clients with this CA", tls, "--trusted-ca-file"],
  "client-cert-auth": [
    "requires client certificates and uses their common names as user names",
    tls,
    "--client-cert-auth",
  ],
  "client-crl-file": ["rejects revoked client certificates", tls, "--client-crl-file"],
  "client-cert-allowed-hostname": [
    "rejects clients with other host names",
    tlsOptions,
    "--client-cert-allowed-hostname",
  ],
  "client-cert-allowed-cn": [
    "rejects clients with other common names (config file only)",
    tlsOptions,
    "--client-cert-allowed-cn",
  ],
  "client-skip-client-san-verification": [
    "does not check the address of metrics clients against their certificates (config file only)",
    "src/api/listeners.test.ts",
    "clientSkipClientSanVerification",
  ],
  "auto-tls": ["generates a self-signed certificate", "src/platform/tls/tls.test.ts", "auto-tls"],
  "peer-cert-file": ["presents this certificate to peers", tlsCluster, "--peer-cert-file"],
  "peer-key-file": ["uses this key for --peer-cert-file", tlsCluster, "--peer-key-file"],
  "peer-client-cert-file": ["presents this certificate when dialing peers", tlsOptions, "--peer-client-cert-file"],
  "peer-client-key-file": ["uses this key for --peer-client-cert-file", tlsOptions, "--peer-client-key-file"],
  "peer-trusted-ca-file": ["verifies peers with this CA", tlsCluster, "--peer-trusted-ca-file"],
  "peer-client-cert-auth": ["requires peer certificates", tlsCluster, "--peer-client-cert-auth"],
  "peer-auto-tls": ["generates a self-signed peer certificate", tlsOptions, "--peer-auto-tls"],
  "peer-crl-file": ["rejects revoked peer certificates", tlsCluster, "--peer-crl-file"],
  "peer-cert-allowed-cn": ["rejects peers with other common names", tlsCluster, "--peer-cert-allowed-cn"],
  "peer-cert-allowed-hostname": ["rejects peers with other host names", tlsOptions, "--peer-cert-allowed-hostname"],
  "peer-skip-client-san-verification": [
    "does not check a peer's address against its certificate",
    tlsOptions,
    "--peer-skip-client-san-verification",
  ],
  "self-signed-cert-validity": [
    "generates certificates valid for this many years",
    "src/platform/tls/tls.test.ts",
    "self-signed-cert-validity",
  ],
  "cipher-suites": ["allows only these cipher suites", tlsOptions, "--cipher-suites"],
  "tls-min-version": ["rejects older TLS versions", tlsOptions, "--tls-min-version"],
  "tls-max-version": ["rejects newer TLS versions", tlsOptions, "--tls-max-version"],
  cors: ["allows browser requests from these origins", here],
  "host-whitelist": ["serves HTTP only for these hosts", here],
  "auth-token": ["issues tokens of this kind", "src/state/auth/tokens.test.ts", "--auth-token"],
  "bcrypt-cost": ["hashes passwords at that cost", "test/conformance/auth.test.ts", "--bcrypt-cost"],
  "auth-token-ttl": ["expires simple tokens after this time", "src/state/auth/tokens.test.ts", "ttlSeconds"],
  "listen-metrics-urls": ["listens there for metrics and health checks", listeners, "--listen-metrics-urls"],
  "enable-pprof": ["serves profiles", here],
  metrics: ["exports per-RPC latencies when set to extensive", "test/e2e/metrics.test.ts", "--metrics"],
  logger: ["rejects every logger except zap", rejectedConfigs, "--logger=foo"],
  "log-outputs": ["logs there", here],
  "log-level": ["logs messages of at least this level", "test/e2e/slow-requests.test.ts", "--log-level"],
  "log-format": ["logs in JSON or console format", "test/e2e/process.test.ts", "--log-format"],
  "enable-log-rotation": ["rotates log files by size", here],
  "log-rotation-config-json": ["configures log rotation", "src/platform/base/rotating-file.test.ts", "bytesMax"],
  "warning-unary-request-duration": [
    "logs slower calls",
    "test/e2e/slow-requests.test.ts",
    "--warning-unary-request-duration",
  ],
  "prefix-rates": ["has no such option", "test/e2e/rate-limits.test.ts", "--prefix-rates="],
  "user-rates": ["has no such option", "test/e2e/rate-limits.test.ts", "--user-rates="],
  "audit-log": ["has no such option", audit, "--audit-log="],
  "audit-methods": ["has no such option", "src/api/audit-rules.test.ts", "--audit-methods="],
  "audit-prefixes": ["has no such option", audit, "--audit-prefixes="],
  "audit-rotation-config-json": [
    "has no such option",
    "test/e2e/audit-output.test.ts",
    "--audit-rotation-config-json=",
  ],
  "enable-distributed-tracing": ["sends spans", audit, "--enable-distributed-tracing"],
  "distributed-tracing-address": ["sends them there", audit, "--distributed-tracing-address="],
  "distributed-tracing-service-name": ["sets the service name of spans", tracing, "serviceName"],
  "distributed-tracing-instance-id": ["sets the instance ID of spans", tracing, "instanceId"],
  "distributed-tracing-sampling-rate": [
    "samples this many spans per million",
    audit,
    "--distributed-tracing-sampling-rate=",
  ],
  "backup-to": ["has no such option", "test/e2e/backup.test.ts", "/mnt/backup/etcd"],
  "backup-interval": ["has no such option", "src/backup/backup-job.test.ts", "intervalMs"],
  "backup-retention": ["has no such option", "src/backup/backup-job.test.ts", "retentionMs"],
  "backup-encryption-key-file": [
    "has no such option",
    "test/e2e/backup-storage.test.ts",
    "--backup-encryption-key-file",
  ],
  "backup-s3-sse": ["has no such option", "test/e2e/backup-storage.test.ts", "--backup-s3-sse="],
  "backup-s3-sse-kms-key-id": ["has no such option", "test/e2e/backup-storage.test.ts", "--backup-s3-sse-kms-key-id"],
  "corrupt-check-time": ["compares the members' data", "test/e2e/corruption-check.test.ts", "--corrupt-check-time"],
  "compact-hash-check-time": [
    "compares hashes of compactions",
    "test/e2e/corruption-check.test.ts",
    "--compact-hash-check-time",
  ],
  "compaction-batch-limit": [
    "compacts this many revisions per batch",
    "src/apply/maintenance/compactor.test.ts",
    "--compaction-batch-limit",
  ],
  "compaction-sleep-interval": [
    "pauses this long between compaction batches",
    "src/apply/maintenance/compactor.test.ts",
    "--compaction-sleep-interval",
  ],
  "watch-progress-notify-interval": [
    "notifies idle watchers of the current revision",
    "test/conformance/watch.test.ts",
    "--watch-progress-notify-interval",
  ],
  "warning-apply-duration": ["logs entries that take longer", here],
  "bootstrap-defrag-threshold-megabytes": [
    "defragments at start",
    "test/e2e/defrag.test.ts",
    "--bootstrap-defrag-threshold-megabytes",
  ],
  "max-learners": ["rejects additional learners", "test/conformance/membership.test.ts", "--max-learners"],
  "downgrade-check-time": [
    "checks at this interval whether a downgrade is complete",
    "src/server/cluster/cluster-versions.test.ts",
    "downgradeCheckMs",
  ],
  "force-new-cluster-keep-wal": [
    "has no such option",
    "test/e2e/force-new-cluster.test.ts",
    "--force-new-cluster-keep-wal",
  ],
  "discard-v2-data": ["has no such option", "test/e2e/data-dir/v2-data.test.ts", "--discard-v2-data"],
  "force-new-cluster": ["creates a single-member cluster", "test/e2e/membership.test.ts", "--force-new-cluster"],
  "unsafe-no-fsync": ["skips fsync", "src/storage/wal/wal.test.ts", "unsafeNoFsync"],
};

test("every option has a row whose file exists and contains the given string", async () => {
  assert.deepEqual(Object.keys(rows).toSorted(), Object.keys(options).toSorted());
  const missing: string[] = [];
  for (const [name, [, file, word = ""]] of Object.entries(rows)) {
    if (file === here) continue;
    const text = await readFile(join(packageRoot, file), "utf8").catch(() => "");
    if (!text.includes(word) || text === "") missing.push(`${name}: ${file} does not contain ${JSON.stringify(word)}`);
  }
  assert.deepEqual(missing, []);
});

/** Options that src/platform/config itself turns into other settings, rejects or ignores. */
const readByConfig = new Set([
  "auto-compaction-mode",
  "auto-compaction-retention",
  "discovery-fallback",
  "enable-log-rotation",
  "log-rotation-config-json",
  "prefix-rates",
  "user-rates",
  "v2-deprecation",
]);

test("every option that has an effect is referenced by the code that implements it", async () => {
  const source = join(packageRoot, "src");
  const files = (await readdir(source, { recursive: true })).filter(
    (name) => name.endsWith(".ts") && !name.startsWith("platform/config/") && !name.includes(".test"),
  );
  const texts = await Promise.all(files.map((name) => readFile(join(source, name), "utf8")));
  const words = new Set(texts.flatMap((text) => text.match(/\w+/g) ?? []));
  const isRead = (name: string): boolean =>
    words.has(name.replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase()));
  const hasEffect = ([name, [, file]]: readonly [string, Row]): boolean =>
    !readByConfig.has(name) && file !== "docs/configuration.md";
  const unread = Object.entries(rows).filter((row) => hasEffect(row) && !isRead(row[0]));
  assert.deepEqual(unread, []);
});

/** Whether this process may mlock the database file, which is initially smaller than a megabyte. */
const mayLock = await readFile("/proc/self/limits", "utf8").then(
  (limits) => /^Max locked memory +(?:unlimited|\d{7,})/m.test(limits) || process.getuid?.() === 0,
  () => false,
);

describe("a member with many options", () => {
  let dir: TemporaryDir;
  let server: Member;

  before(async () => {
    dir = await temporaryDir();
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    server = await Member.start({
      command: ourCommand(),
      dataDir: join(dir.path, "data"),
      clientPort,
      peerPort,
      flags: [
        ...(mayLock ? ["--memory-mlock"] : []),
        "--backend-batch-interval=1h",
        "--backend-batch-limit=3",
        "--backend-compression",
        "--enable-grpc-gateway=false",
        "--feature-gates=PriorityRequest=true",
        "--cors=http://shop.test:1",
        "--host-whitelist=127.0.0.1",
        "--grpc-keepalive-min-time=1ms",
        "--grpc-keepalive-interval=1s",
        "--grpc-keepalive-timeout=1s",
        "--enable-pprof",
        `--log-outputs=stderr,${join(dir.path, "logs", "etcd.log")}`,
        "--enable-log-rotation",
        '--log-rotation-config-json={"maxsize":1}',
        "--warning-apply-duration=1ns",
      ],
    });
  });

  after(async () => {
    await server.kill();
    await dir.remove();
  });

  const get = async (path: string, headers: Readonly<Record<string, string>> = {}, method = "GET") => {
    const client = new HttpClient(server.port);
    const reply = await client.send({ method, path, headers });
    client.close();
    return reply;
  };

  const put = (): Promise<unknown> => callAt(server.port, "KV/Put", { key: base64("k"), value: base64("v") });

  test("--memory-mlock", { skip: mayLock ? false : "the locked memory limit is too low" }, async () => {
    const status = await readFile(`/proc/${server.pid}/status`, "utf8");
    assert.ok(Number(/^VmLck:\s+(\d+)/m.exec(status)?.[1]) > 0);
  });

  test("--backend-batch-limit", async () => {
    const commits = "etcd_disk_backend_commit_duration_seconds_count";
    const before = await readMetric(server.port, commits);
    for (let i = 0; i < 3; i++) await put();
    await until(async () => (await readMetric(server.port, commits)) > before, "a commit");
  });

  test("--backend-compression", async () => {
    const size = (): Promise<number> => readMetric(server.port, "etcd_mvcc_db_total_size_in_use_in_bytes");
    const text = "kind: Pod, restartPolicy: Always, ".repeat(1500);
    let number = 0;
    const growth = async (): Promise<number> => {
      const before = await size();
      for (let i = 0; i < 30; i++) {
        const value = base64(text.replaceAll("Pod", `Pod ${number++}`));
        await callAt(server.port, "KV/Put", { key: base64(`large ${i}`), value });
      }
      return (await size()) - before;
    };
    // Compression only takes effect once the backend has sampled enough values to learn what they have in common.
    await until(async () => (await growth()) < 15 * text.length, "values that occupy less space than their length");
  });

  test("--enable-grpc-gateway", async () => {
    assert.equal((await get("/v3/kv/range", {}, "POST")).status, 404);
  });

  test("--feature-gates", async () => {
    const { body } = await get("/metrics");
    assert.match(body.toString(), /etcd_server_feature_enabled\{name="PriorityRequest",stage="ALPHA"\} 1\n/);
  });

  test("--cors", async () => {
    const allowed = async (origin: string): Promise<string | undefined> =>
      (await get("/version", { Origin: origin })).headers["access-control-allow-origin"];
    assert.deepEqual(
      [await allowed("http://shop.test:1"), await allowed("http://other.test:1")],
      ["http://shop.test:1", undefined],
    );
  });

  test("--host-whitelist", async () => {
    const statusFor = async (host: string): Promise<number> => (await get("/version", { Host: host })).status;
    assert.deepEqual([await statusFor("127.0.0.1"), await statusFor("other.test")], [200, 421]);
  });

  test("--grpc-keepalive-min-time", async () => {
    const session = connect(`http://127.0.0.1:${server.port}`);
    let gotGoaway = false;
    session.once("goaway", () => (gotGoaway = true));
    // On a connection without an active call, pings are only allowed every two hours, regardless of this option.
    session.request({ ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" });
    for (let i = 0; i < 5; i++) {
      await new Promise((resolve) => session.ping(resolve));
      await delay(5);
    }
    assert.equal(gotGoaway, false);
    session.destroy();
  });

  test("--grpc-keepalive-interval, --grpc-keepalive-timeout", async () => {
    const silent = new RawHttp2(server.port);
    // This resolves when the connection is closed.
    await silent.until(() => false);
    assert.ok(silent.frames.some(({ kind }) => kind === FrameKind.Ping));
  });

  test("--log-outputs, --enable-log-rotation", async () => {
    const logs = join(dir.path, "logs");
    assert.deepEqual(await readdir(logs), ["etcd.log"]);
    assert.match(await readFile(join(logs, "etcd.log"), "utf8"), /"msg":"ready to serve client requests"/);
  });

  test("--warning-apply-duration", async () => {
    await put();
    await server.waitForLog("apply request took too long");
  });

  test("--enable-pprof: serves the paths of net/http/pprof and profiles in pprof format", async () => {
    for (const name of ["", "allocs", "cmdline", "goroutine", "threadcreate", "block", "mutex", "symbol"])
      assert.equal((await get(`/debug/pprof/${name}`)).status, 200, name);
    assert.match((await get("/debug/pprof/heap?debug=1")).body.toString(), /^inuse_space\/bytes\n/);
    assert.match((await get("/debug/pprof/trace")).body.toString(), /not a Go program/);
    assert.equal((await get("/debug/pprof/nope")).status, 404);
    const profileStrings = async (name: string): Promise<readonly string[]> =>
      decodeProfile(gunzipSync((await get(`/debug/pprof/${name}`)).body)).stringTable;
    const heapStrings = await profileStrings("heap");
    for (const thread of ["main", "apply", "http"]) assert.ok(heapStrings.includes(`thread ${thread}`), thread);
    assert.ok((await profileStrings("profile?seconds=0.2")).includes("nanoseconds"));
  });
});
