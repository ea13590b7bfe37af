/**
 * For each option what etcd does with it, and the test that shows that ours does it: one of another file, named by a word
 * in it, or one here, on a member that is started with all of these options.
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
  temporaryFolder,
  until,
} from "../support/index.js";

/** Shown below. */
const here = "here";

/** What etcd does; the file that shows it of ours, and a word to find it by. */
type Row = readonly [does: string, file: string, word?: string];

const listeners = "test/e2e/listeners.test.ts";
const discovery = "src/server/bootstrap/discovery.test.ts";
const tls = "test/e2e/tls.test.ts";
const tlsCluster = "test/e2e/tls-cluster.test.ts";
const tlsOptions = "src/platform/tls/options.test.ts";
const member = "test/support/member.ts";
const refused = "src/platform/config/refused.test-support.ts";
const core = "src/server/member/member-core.test.ts";
const audit = "test/e2e/audit.test.ts";
const tracing = "src/api/tracing/tracing.test.ts";
const conformance = "test/conformance/conformance.test.ts";

const rows: Readonly<Record<OptionName, Row>> = {
  name: ["names the member in --initial-cluster and member lists", "test/e2e/discovery.test.ts", "--name="],
  "data-dir": ["keeps its data there", member, "--data-dir="],
  "wal-dir": ["keeps its log there", "test/e2e/durability.test.ts", "--wal-dir"],
  "snapshot-count": [
    "compacts its log after so many entries",
    "src/server/raft/log-bounds.test.ts",
    "--snapshot-count",
  ],
  "snapshot-catchup-entries": [
    "keeps so many entries for slow followers",
    "src/server/raft/log-bounds.test.ts",
    "--snapshot-catchup-entries",
  ],
  "heartbeat-interval": ["is the length of a tick", core, "--heartbeat-interval"],
  "election-timeout": ["is the time after which a member stands for election", core, "--election-timeout"],
  "initial-election-tick-advance": ["shortens the first of those", core, "--initial-election-tick-advance"],
  "listen-peer-urls": ["listens there for members", member, "--listen-peer-urls="],
  "listen-client-urls": ["listens there for clients", listeners, "--listen-client-urls"],
  "listen-client-http-urls": [
    "listens there for HTTP alone",
    "test/e2e/http-hostile.test.ts",
    "--listen-client-http-urls",
  ],
  "max-snapshots": [
    "removes further .snap files, of which there are none here",
    "docs/configuration.md",
    "no other is kept",
  ],
  "max-wals": ["removes further files of the log, which goes sooner here", "docs/configuration.md", "nothing needs it"],
  "memory-mlock": ["locks the database's pages in memory", here],
  "quota-backend-bytes": ["refuses writes from that size on", "test/e2e/defrag.test.ts", "--quota-backend-bytes"],
  "backend-bbolt-freelist-type": ["chooses a structure of bbolt's", "docs/configuration.md", "the database is LMDB"],
  "backend-batch-interval": ["commits after that time", "src/storage/backend/backend.test.ts", "batchIntervalMs: 10"],
  "backend-batch-limit": ["commits after so many changes", here],
  "backend-compression": ["has no such option", here],
  "max-txn-ops": ["refuses longer transactions", conformance, "--max-txn-ops"],
  "max-request-bytes": ["refuses longer requests", conformance, "--max-request-bytes"],
  "max-concurrent-streams": [
    "refuses further streams of a connection",
    "test/e2e/http2-misuse.test.ts",
    "--max-concurrent-streams",
  ],
  "grpc-keepalive-min-time": ["sends clients away that ping more often", here],
  "grpc-keepalive-interval": ["pings silent clients", here],
  "grpc-keepalive-timeout": ["closes those that do not answer", here],
  "socket-reuse-port": [
    "lets other processes listen on the port",
    "src/platform/native/edge.test.ts",
    "reusePort: true",
  ],
  "socket-reuse-address": ["sets what is always set here", "docs/configuration.md", "it is always set"],
  "enable-grpc-gateway": ["serves JSON below /v3/", here],
  "raft-read-timeout": ["gives up silent connections with members", "src/peer/http-network.test.ts", "silenceMs"],
  "raft-write-timeout": ["gives up connections that take nothing", "docs/configuration.md", "noticed by its silence"],
  "feature-gates": ["switches features", here],
  "initial-advertise-peer-urls": ["are told to others", member, "--initial-advertise-peer-urls="],
  "initial-cluster": ["founds that cluster", member, "--initial-cluster="],
  "initial-cluster-state": ["joins a cluster that is there", "test/e2e/membership.test.ts", "--initial-cluster-state"],
  "initial-cluster-token": [
    "gives clusters with equal members different IDs",
    "test/e2e/process.test.ts",
    "--initial-cluster-token",
  ],
  "advertise-client-urls": ["are told to others and to clients", member, "--advertise-client-urls="],
  "discovery-token": ["finds members by it", "test/e2e/discovery.test.ts", "--discovery-token"],
  "discovery-endpoints": ["finds them there", "test/e2e/discovery.test.ts", "--discovery-endpoints"],
  "discovery-dial-timeout": ["limits a login there", "test/e2e/discovery.test.ts", "--discovery-dial-timeout"],
  "discovery-request-timeout": [
    "limits a request there",
    "src/server/bootstrap/discovery.ts",
    "discoveryRequestTimeout",
  ],
  "discovery-keepalive-time": ["pings the service", "docs/configuration.md", "a time limit of its own"],
  "discovery-keepalive-timeout": ["gives it up", "docs/configuration.md", "a time limit of its own"],
  "discovery-insecure-transport": ["dials without TLS", discovery, "--discovery-insecure-transport"],
  "discovery-insecure-skip-tls-verify": ["takes any certificate", discovery, "--discovery-insecure-skip-tls-verify"],
  "discovery-cert": ["is shown there", discovery, "--discovery-cert="],
  "discovery-key": ["is its key", discovery, "--discovery-key="],
  "discovery-cacert": ["is who vouches for the service", discovery, "--discovery-cacert="],
  "discovery-user": ["logs in there", "test/e2e/discovery.test.ts", "--discovery-user"],
  "discovery-password": ["logs in there", "test/e2e/discovery.test.ts", "--discovery-password"],
  "discovery-fallback": ["refuses proxy, and does nothing else", refused, "--discovery-fallback=proxy"],
  "discovery-srv": ["finds members by DNS", "test/e2e/srv-cluster.ts", "--discovery-srv"],
  "discovery-srv-name": ["with that suffix", "src/server/bootstrap/srv.test.ts", "--discovery-srv-name"],
  "strict-reconfig-check": ["refuses changes that endanger the quorum", core, "--strict-reconfig-check"],
  "adopt-etcd-data-dir": ["has no such option", "test/e2e/process.test.ts", "--adopt-etcd-data-dir"],
  "rejoin-after-loss": ["has no such option", "test/e2e/damaged-member.test.ts", "--rejoin-after-loss"],
  "pre-vote": ["asks before it stands for election", "src/server/raft/raft-node.test.ts", "--pre-vote"],
  "auto-compaction-mode": ["compacts by time or by revision", core, "--auto-compaction-mode"],
  "auto-compaction-retention": ["keeps so much history", core, "--auto-compaction-retention"],
  "v2-deprecation": ["says that it leaves it aside", "src/platform/config/load.test.ts", "--v2-deprecation"],
  "cert-file": ["is shown to clients", tls, "--cert-file"],
  "key-file": ["is its key", tls, "--key-file"],
  "client-cert-file": ["is shown to clients' ports of others", tlsOptions, "--client-cert-file"],
  "client-key-file": ["is its key", tlsOptions, "--client-key-file"],
  "trusted-ca-file": ["is who vouches for clients", tls, "--trusted-ca-file"],
  "client-cert-auth": ["asks clients for certificates, and takes their names for users'", tls, "--client-cert-auth"],
  "client-crl-file": ["sends away whom it names", tls, "--client-crl-file"],
  "client-cert-allowed-hostname": ["sends away whom it does not name", tlsOptions, "--client-cert-allowed-hostname"],
  "client-cert-allowed-cn": ["likewise, in its file alone", tlsOptions, "--client-cert-allowed-cn"],
  "client-skip-client-san-verification": [
    "lets metrics' clients come from elsewhere than their certificates say, in its file alone",
    "src/api/listeners.test.ts",
    "clientSkipClientSanVerification",
  ],
  "auto-tls": ["makes itself a certificate", "src/platform/tls/tls.test.ts", "auto-tls"],
  "peer-cert-file": ["is shown to members", tlsCluster, "--peer-cert-file"],
  "peer-key-file": ["is its key", tlsCluster, "--peer-key-file"],
  "peer-client-cert-file": ["is shown to members that are dialled", tlsOptions, "--peer-client-cert-file"],
  "peer-client-key-file": ["is its key", tlsOptions, "--peer-client-key-file"],
  "peer-trusted-ca-file": ["is who vouches for members", tlsCluster, "--peer-trusted-ca-file"],
  "peer-client-cert-auth": ["asks members for certificates", tlsCluster, "--peer-client-cert-auth"],
  "peer-auto-tls": ["makes itself a certificate for them", tlsOptions, "--peer-auto-tls"],
  "peer-crl-file": ["sends away whom it names", tlsCluster, "--peer-crl-file"],
  "peer-cert-allowed-cn": ["sends away whom it does not name", tlsCluster, "--peer-cert-allowed-cn"],
  "peer-cert-allowed-hostname": ["likewise by their hosts", tlsOptions, "--peer-cert-allowed-hostname"],
  "peer-skip-client-san-verification": [
    "does not ask from which host",
    tlsOptions,
    "--peer-skip-client-san-verification",
  ],
  "self-signed-cert-validity": [
    "makes certificates for so many years",
    "src/platform/tls/tls.test.ts",
    "self-signed-cert-validity",
  ],
  "cipher-suites": ["speaks no others", tlsOptions, "--cipher-suites"],
  "tls-min-version": ["speaks none below", tlsOptions, "--tls-min-version"],
  "tls-max-version": ["speaks none above", tlsOptions, "--tls-max-version"],
  cors: ["lets browsers call from there", here],
  "host-whitelist": ["answers HTTP for those hosts alone", here],
  "auth-token": ["gives tokens of that kind", "src/state/auth/tokens.test.ts", "--auth-token"],
  "bcrypt-cost": ["hashes passwords at that cost", "test/conformance/auth.test.ts", "--bcrypt-cost"],
  "auth-token-ttl": ["forgets simple tokens after that time", "src/state/auth/tokens.test.ts", "ttlSeconds"],
  "listen-metrics-urls": ["listens there for metrics and health checks", listeners, "--listen-metrics-urls"],
  "enable-pprof": ["serves profiles", here],
  metrics: ["has times of each RPC when it is extensive", "test/e2e/metrics.test.ts", "--metrics"],
  logger: ["refuses all but zap", refused, "--logger=foo"],
  "log-outputs": ["logs there", here],
  "log-level": ["logs what is as grave", "test/e2e/slow-requests.test.ts", "--log-level"],
  "log-format": ["logs JSON, or for people", "test/e2e/process.test.ts", "--log-format"],
  "enable-log-rotation": ["begins a new file when one is long", here],
  "log-rotation-config-json": ["says when", "src/platform/base/rotating-file.test.ts", "bytesMax"],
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
  "distributed-tracing-service-name": ["names itself so in them", tracing, "serviceName"],
  "distributed-tracing-instance-id": ["and so", tracing, "instanceId"],
  "distributed-tracing-sampling-rate": ["sends so many of a million", audit, "--distributed-tracing-sampling-rate="],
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
    "compacts so many revisions at once",
    "src/apply/maintenance/compactor.test.ts",
    "--compaction-batch-limit",
  ],
  "compaction-sleep-interval": [
    "and then pauses so long",
    "src/apply/maintenance/compactor.test.ts",
    "--compaction-sleep-interval",
  ],
  "watch-progress-notify-interval": [
    "tells idle watchers of the revision",
    "test/conformance/watch.test.ts",
    "--watch-progress-notify-interval",
  ],
  "warning-apply-duration": ["logs entries that take longer", here],
  "bootstrap-defrag-threshold-megabytes": [
    "defragments at start",
    "test/e2e/defrag.test.ts",
    "--bootstrap-defrag-threshold-megabytes",
  ],
  "max-learners": ["refuses further learners", "test/conformance/membership.test.ts", "--max-learners"],
  "downgrade-check-time": [
    "looks whether a downgrade is done",
    "src/server/cluster/cluster-versions.test.ts",
    "downgradeCheckMs",
  ],
  "force-new-cluster": ["makes a cluster of one", "test/e2e/membership.test.ts", "--force-new-cluster"],
  "unsafe-no-fsync": ["does not wait for the disk", "src/storage/wal/wal.test.ts", "unsafeNoFsync"],
};

test("each option has a row, and what it names is there", async () => {
  assert.deepEqual(Object.keys(rows).toSorted(), Object.keys(options).toSorted());
  const missing: string[] = [];
  for (const [name, [, file, word = ""]] of Object.entries(rows)) {
    if (file === here) continue;
    const text = await readFile(join(packageRoot, file), "utf8").catch(() => "");
    if (!text.includes(word) || text === "") missing.push(`${name}: ${file} has no ${JSON.stringify(word)}`);
  }
  assert.deepEqual(missing, []);
});

/** What src/platform/config makes other settings of, refuses, or leaves aside. */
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

test("each option that has an effect is read by the part that it is for", async () => {
  const source = join(packageRoot, "src");
  const files = (await readdir(source, { recursive: true })).filter(
    (name) => name.endsWith(".ts") && !name.startsWith("config/") && !name.includes(".test"),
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

/** Whether the database's file, of less than a megabyte at first, may be kept in memory. */
const mayLock = await readFile("/proc/self/limits", "utf8").then(
  (limits) => /^Max locked memory +(?:unlimited|\d{7,})/m.test(limits) || process.getuid?.() === 0,
  () => false,
);

describe("a member with many options", () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>;
  let server: Member;

  before(async () => {
    folder = await temporaryFolder();
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    server = await Member.start({
      command: ourCommand(),
      dataDir: join(folder.path, "data"),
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
        `--log-outputs=stderr,${join(folder.path, "logs", "etcd.log")}`,
        "--enable-log-rotation",
        '--log-rotation-config-json={"maxsize":1}',
        "--warning-apply-duration=1ns",
      ],
    });
  });

  after(async () => {
    await server.kill();
    await folder.remove();
  });

  const get = async (path: string, headers: Readonly<Record<string, string>> = {}, method = "GET") => {
    const client = new HttpClient(server.port);
    const reply = await client.send({ method, path, headers });
    client.close();
    return reply;
  };

  const put = (): Promise<unknown> => callAt(server.port, "KV/Put", { key: base64("k"), value: base64("v") });

  test("--memory-mlock", { skip: mayLock ? false : "too little memory may be locked here" }, async () => {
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
    // Once it has seen enough of them, it knows what they have in common.
    await until(async () => (await growth()) < 15 * text.length, "values that take less than their length");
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
    let isSentAway = false;
    session.once("goaway", () => (isSentAway = true));
    // Without a call pings are expected each two hours, whatever this option says.
    session.request({ ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" });
    for (let i = 0; i < 5; i++) {
      await new Promise((resolve) => session.ping(resolve));
      await delay(5);
    }
    assert.equal(isSentAway, false);
    session.destroy();
  });

  test("--grpc-keepalive-interval, --grpc-keepalive-timeout", async () => {
    const silent = new RawHttp2(server.port);
    // It resolves when the connection is closed.
    await silent.until(() => false);
    assert.ok(silent.frames.some(({ kind }) => kind === FrameKind.Ping));
  });

  test("--log-outputs, --enable-log-rotation", async () => {
    const logs = join(folder.path, "logs");
    assert.deepEqual(await readdir(logs), ["etcd.log"]);
    assert.match(await readFile(join(logs, "etcd.log"), "utf8"), /"msg":"ready to serve client requests"/);
  });

  test("--warning-apply-duration", async () => {
    await put();
    await server.waitForLog("apply request took too long");
  });

  test("--enable-pprof: the paths of net/http/pprof, and profiles in its form", async () => {
    for (const name of ["", "allocs", "cmdline", "goroutine", "threadcreate", "block", "mutex", "symbol"])
      assert.equal((await get(`/debug/pprof/${name}`)).status, 200, name);
    assert.match((await get("/debug/pprof/heap?debug=1")).body.toString(), /^inuse_space\/bytes\n/);
    assert.match((await get("/debug/pprof/trace")).body.toString(), /no Go program/);
    assert.equal((await get("/debug/pprof/nope")).status, 404);
    const textsIn = async (name: string): Promise<readonly string[]> =>
      decodeProfile(gunzipSync((await get(`/debug/pprof/${name}`)).body)).stringTable;
    const inHeap = await textsIn("heap");
    for (const thread of ["main", "apply", "http"]) assert.ok(inHeap.includes(`thread ${thread}`), thread);
    assert.ok((await textsIn("profile?seconds=0.2")).includes("nanoseconds"));
  });
});
