/**
 * Tests `etcd gateway` and `etcd grpc-proxy`: their command lines compared with etcd's, and clients that reach a
 * cluster through them.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../src/client/library/index.js";
import { execute } from "../../src/tools/cli/index.js";
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import {
  etcdBinaries,
  freePorts,
  clientv3Program,
  Member,
  ourCommand,
  temporaryDir,
  until,
  type TemporaryDir,
} from "../support/index.js";
import { withoutDescriptions } from "./help-pages.js";
import { ownProxies } from "./own-proxies.js";
import { runInProcess } from "./run-in-process.js";
import { runProgram, startMember, startPair, type PairMember, type ProgramResult } from "./pair.js";
import { RunningCommand } from "./running.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const [program] = ourCommand();

const commandLines = [
  "gateway",
  "gateway nonsense",
  "gateway start --nonsense",
  "gateway start --retry-delay=x",
  "gateway start --listen-addr=x",
  "gateway start --listen-addr=:1",
  "gateway start --endpoints=nonsense",
  "gateway start --endpoints=http://127.0.0.1:23790",
  "grpc-proxy",
  "grpc-proxy start --resolver-prefix=a",
  "grpc-proxy start --resolver-ttl=1",
  "grpc-proxy start --resolver-prefix=a --resolver-ttl=1 --advertise-client-url=",
  "grpc-proxy start --auto-tls --self-signed-cert-validity=0",
  "grpc-proxy start --tls-min-version=x",
  "grpc-proxy start --tls-max-version=TLS1.1",
  "grpc-proxy start --tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
  "grpc-proxy start --tls-min-version=TLS1.3 --listen-cipher-suites=x",
  "grpc-proxy start --max-concurrent-streams=4294967296",
  "grpc-proxy start --listen-addr=127.0.0.1:0 --cacert=/nowhere",
  "grpc-proxy start --listen-addr=127.0.0.1:0 --cert=/nowhere --key=/nowhere",
];

test("the proxy refuses to start with a CRL that it would not check", async () => {
  const args = ["grpc-proxy", "start", "--listen-addr=127.0.0.1:0", "--client-crl-file=revoked.crl"];
  const { code, stderr } = await runInProcess("", () => execute(ownProxies(args), args, {}));
  assert.notEqual(code, 0);
  assert.match(stderr, /--client-crl-file has no effect without --trusted-ca-file/);
});

test("usage and errors match etcd's", { skip }, async () => {
  if (cache.kind === "skipped") return;
  for (const line of commandLines) {
    const args = line.split(" ");
    const [expected, actual]: [ProgramResult, ProgramResult] = await Promise.all([
      runProgram(cache.binaries.etcd, args),
      runInProcess("", () => execute(ownProxies(args), args, {})),
    ]);
    const stderr = expected.stderr.replace(/^\{"level".*\n/gm, "");
    assert.deepEqual(withoutDescriptions(actual), withoutDescriptions({ ...expected, stderr }), line);
  }
});

describe("in front of a cluster", { skip }, () => {
  let pair: Awaited<ReturnType<typeof startPair>>;
  let dir: TemporaryDir;
  const started: Member[] = [];

  before(async () => {
    if (cache.kind === "skipped") return;
    dir = await temporaryDir();
    pair = await startPair(cache.binaries.etcd, ourCommand());
  });
  after(async () => {
    // Stop gracefully, because a killed proxy leaves its socket directory behind.
    for (const member of started) await member.stop();
    await pair.stop();
    await dir.remove();
  });

  const start = (port: number, args: readonly string[], command = program!): Member => {
    const options = { command: [command], dataDir: dir.path, clientPort: port, peerPort: 0, cwd: dir.path };
    const member = Member.launchBare(options, args);
    started.push(member);
    return member;
  };

  const etcdctl = async (port: number, ...args: readonly string[]): Promise<string> => {
    if (cache.kind === "skipped") throw new Error(cache.reason);
    const { stdout, stderr, code } = await runProgram(cache.binaries.etcdctl, [
      `--endpoints=127.0.0.1:${port}`,
      ...args,
    ]);
    return code === 0 ? stdout : stderr;
  };

  /**
   * Starts a gRPC proxy, ours or etcd's, in front of a member and returns its port. Its member list shows the cluster's
   * members unless `flags` override that.
   */
  const proxyTo = async (command: string, { endpoint }: PairMember, ...flags: readonly string[]): Promise<number> => {
    const [port = 0] = await freePorts(1);
    const baseFlags = [`--endpoints=${endpoint}`, `--listen-addr=127.0.0.1:${port}`, "--advertise-client-url="];
    const proxy = start(port, ["grpc-proxy", "start", ...baseFlags, ...flags], command);
    await proxy.waitForLog("started gRPC proxy");
    return port;
  };

  const etcd = (): string => {
    if (cache.kind === "skipped") throw new Error(cache.reason);
    return cache.binaries.etcd;
  };

  const http = async (port: number, path: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}${path}`)).text();

  test("the Go client gets the same results through our gRPC proxy as through etcd's", async (t) => {
    const probe = await clientv3Program();
    if (probe === null) return t.skip("skipped: Go is missing");
    const other = await startMember("etcd", [etcd()], join(dir.path, "other"), []);
    started.push(other.member);
    const ports = [
      await proxyTo(etcd(), other),
      await proxyTo(program!, pair.etcd),
      await proxyTo(program!, pair.ours),
    ];
    for (const scenario of ["kv", "concurrency", "wrappers"]) {
      const run = async (port: number): Promise<readonly string[]> => {
        const { stdout, stderr, code } = await runProgram(probe, [scenario, `127.0.0.1:${port}`]);
        assert.equal(code, 0, `${stdout.slice(-2000)}${stderr}`);
        return stdout.trimEnd().split("\n");
      };
      const [expected, ...others] = await Promise.all(ports.map(run));
      for (const actual of others) assert.deepEqual(actual, expected, scenario);
    }
  });

  test("the gateway forwards clients to the endpoints that are reachable", async () => {
    const [port = 0, dead = 0] = await freePorts(2);
    const servers: readonly PairMember[] = [pair.etcd, pair.ours];
    const endpoints = [`127.0.0.1:${dead}`, ...servers.map(({ endpoint }) => `http://${endpoint}`)];
    const gateway = start(port, [
      "gateway",
      `--endpoints=${endpoints.join()}`,
      "start",
      `--listen-addr=127.0.0.1:${port}`,
    ]);
    await gateway.waitForLog("ready to proxy client requests");
    for (let i = 0; i < 2; i++) assert.equal(await etcdctl(port, "put", "through", "the gateway"), "OK\n");
    for (const { member } of servers)
      assert.equal(await etcdctl(member.port, "get", "through"), "through\nthe gateway\n");
    await gateway.waitForLog('"msg":"deactivated endpoint"');
    assert.deepEqual(await gateway.stop(), { code: null, signal: "SIGTERM" });
  });

  test("coalesces watches on the same keys, under a namespace that is hidden from clients", async () => {
    const port = await proxyTo(program!, pair.ours, "--namespace=space/");
    const watch = (...args: string[]): RunningCommand =>
      new RunningCommand([
        cache.kind === "ready" ? cache.binaries.etcdctl : "",
        `--endpoints=127.0.0.1:${port}`,
        "watch",
        ...args,
      ]);
    const watching = [watch("w/", "--prefix"), watch("w/", "--prefix"), watch("w/", "--prefix", "--prev-kv")];
    const shared = /^etcd_grpc_proxy_watchers_coalescing_total 2$/m;
    await until(async () => shared.test(await http(port, "/proxy/metrics")), "three watches to be coalesced into one");
    assert.equal(await etcdctl(port, "put", "w/1", "a"), "OK\n");
    assert.equal(await etcdctl(port, "put", "w/1", "b"), "OK\n");
    const printed = await Promise.all([
      watching[0]!.waitForLines(6),
      watching[1]!.waitForLines(6),
      watching[2]!.waitForLines(8),
    ]);
    const plain = "PUT\nw/1\na\nPUT\nw/1\nb\n";
    assert.deepEqual(printed, [plain, plain, "PUT\nw/1\na\nPUT\nw/1\na\nw/1\nb\n"]);
    await Promise.all(watching.map((one) => one.end("SIGINT")));
    assert.equal(await etcdctl(pair.ours.member.port, "get", "space/w/1"), "space/w/1\nb\n");
    const late = watch("w/", "--prefix", "--rev=1");
    assert.equal(await late.waitForLines(6), plain);
    await late.end("SIGINT");
    const { stdout } = await runProgram(
      cache.kind === "ready" ? cache.binaries.etcdctl : "",
      [`--endpoints=127.0.0.1:${port}`, "txn"],
      { stdin: 'value("w/1") = "b"\n\nget w --prefix\ndel w/ --prefix\n\n\n' },
    );
    assert.equal(stdout, "SUCCESS\n\nw/1\nb\n\n1\n");
    assert.equal(await http(port, "/health"), '{"health":"true","reason":""}');
    assert.match(await http(port, "/metrics"), /^etcd_server_has_leader 1$/m);
  });

  test("caches serializable range responses until a write goes through the proxy", async () => {
    const port = await proxyTo(program!, pair.ours);
    const get = (): Promise<string> => etcdctl(port, "get", "kept", "--consistency=s");
    assert.equal(await etcdctl(port, "put", "kept", "1"), "OK\n");
    let metrics = "";
    await until(async () => {
      assert.deepEqual([await get(), await get()], ["kept\n1\n", "kept\n1\n"]);
      metrics = await http(port, "/proxy/metrics");
      return /^etcd_grpc_proxy_cache_hits_total [1-9]/m.test(metrics);
    }, "a cache hit");
    assert.match(metrics, /^grpc_server_handled_total\{grpc_code="OK",grpc_method="Put",.*\} 1$/m);
    assert.equal(await etcdctl(port, "put", "kept", "2"), "OK\n");
    assert.equal(await get(), "kept\n2\n");
    assert.equal(await etcdctl(pair.ours.member.port, "put", "kept", "3"), "OK\n");
    await until(async () => (await get()) === "kept\n3\n", "the response expires");
  });

  test("does not serve a deleted user from its cache", async (t) => {
    const own = await startMember("ours", ourCommand(), join(dir.path, "deleted-user"), ["--bcrypt-cost=4"]);
    t.after(() => own.member.kill());
    const asRoot = (line: string): Promise<string> => etcdctl(own.member.port, "--user=root:r", ...line.split(" "));
    for (const line of [
      "put a 1",
      "user add root:r",
      "user add bob:b",
      "user grant-role root root",
      "user grant-role bob root",
      "auth enable",
    ])
      await asRoot(line);
    const client = await connect({
      endpoints: `127.0.0.1:${await proxyTo(program!, own)}`,
      user: { name: "bob", password: "b" },
    });
    t.after(() => client.close());
    const get = (): Promise<unknown> => client.get("a", { serializable: true });
    assert.ok(await get());
    await asRoot("user delete bob");
    await assert.rejects(get());
  });

  test("a write revokes leased keys, also when it goes through etcd's proxy", async () => {
    const leasing = "--experimental-leasing-prefix=leases/";
    const ports = [await proxyTo(program!, pair.etcd, leasing), await proxyTo(etcd(), pair.etcd, leasing)];
    const [one = 0, two = 0] = ports;
    for (let i = 0; i < 6; i++) {
      const [writer, reader] = i % 2 === 0 ? [one, two] : [two, one];
      assert.equal(await etcdctl(writer, "put", "leased", String(i)), "OK\n");
      for (const port of [reader, writer, reader]) assert.equal(await etcdctl(port, "get", "leased"), `leased\n${i}\n`);
    }
    // After another client has contended for a key, the proxy does not lease it again for a while.
    await until(async () => {
      await etcdctl(one, "get", "leased");
      return (await etcdctl(pair.etcd.member.port, "get", "leases/", "--prefix")).startsWith("leases/leased\n");
    }, "a lease");
    assert.equal(await etcdctl(one, "del", "leased", "leasee", "--range"), "1\n");
    assert.deepEqual([await etcdctl(one, "get", "leased"), await etcdctl(two, "get", "leased")], ["", ""]);
  });

  test("proxies with the same resolver prefix list each other, and requests keep their user", async () => {
    const [first = 0] = await freePorts(1);
    const flags = ["--resolver-prefix=proxies", "--resolver-ttl=60"];
    const one = await proxyTo(program!, pair.etcd, ...flags, `--advertise-client-url=127.0.0.1:${first}`);
    await proxyTo(etcd(), pair.etcd, ...flags, "--advertise-client-url=127.0.0.1:7");
    await until(async () => (await etcdctl(one, "member", "list")).split("\n").length === 3, "both proxies");
    assert.match(await etcdctl(one, "member", "list"), new RegExp(`127.0.0.1:${first}(.*\n.*127.0.0.1:7)?`));
    const port = pair.etcd.member.port;
    for (const line of [
      "user add root:pw",
      "user add ann:pw",
      "role add r",
      "role grant-permission r readwrite a",
      "user grant-role ann r",
      "auth enable",
    ])
      assert.doesNotMatch(await etcdctl(port, ...line.split(" ")), /Error/);
    assert.match(await etcdctl(one, "get", "a"), /user name is empty/);
    assert.equal(await etcdctl(one, "--user=ann:pw", "put", "a", "1"), "OK\n");
    for (let i = 0; i < 2; i++)
      assert.equal(await etcdctl(one, "--user=ann:pw", "get", "a", "--consistency=s"), "a\n1\n");
    assert.match(await etcdctl(one, "--user=ann:pw", "get", "b"), /permission denied/);
    assert.match(await etcdctl(one, "get", "a", "--consistency=s"), /user name is empty/);
    assert.match(await etcdctl(port, "--user=root:pw", "auth", "disable"), /Disabled/);
  });

  test("supports TLS toward both clients and members", async () => {
    const authority = new CertificateAuthority(join(dir.path, "pki"));
    const pair = authority.issue("proxy", { commonName: "" });
    const named = authority.issue("root");
    const ca = ["--trusted-ca-file", authority.certFile];
    const tls = ["--cert-file", pair.certFile, "--key-file", pair.keyFile, ...ca];
    const [clientPort = 0, peerPort = 0, port = 0] = await freePorts(3);
    const url = `https://127.0.0.1:${clientPort}`;
    const options = { command: [etcd()], dataDir: join(dir.path, "tls"), clientPort, peerPort };
    const member = await Member.start({
      ...options,
      flags: [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--client-cert-auth", ...tls],
    });
    started.push(member);
    const upstream = [
      `--endpoints=${url}`,
      "--cacert",
      authority.certFile,
      "--cert",
      pair.certFile,
      "--key",
      pair.keyFile,
    ];
    const address = `127.0.0.1:${port}`;
    const own = [`--listen-addr=${address}`, `--advertise-client-url=${address}`, ...tls];
    const asRoot = [`--endpoints=${url}`, `--cert=${named.certFile}`, `--key=${named.keyFile}`, ...own];
    const rejected = await runProgram(etcd(), ["grpc-proxy", "start", ...asRoot]);
    assert.equal(rejected.code, 1);
    assert.match(rejected.stderr, /cert has non empty Common Name \(root\): /);
    await start(port, ["grpc-proxy", "start", ...upstream, ...own]).waitForLog("started gRPC proxy");
    const asClient = [`--cacert=${authority.certFile}`, `--cert=${pair.certFile}`, `--key=${pair.keyFile}`];
    assert.equal(await etcdctl(port, ...asClient, "put", "secret", "1"), "OK\n");
    const fetched = await runProgram("curl", [
      "-s",
      "--cacert",
      authority.certFile,
      "--cert",
      pair.certFile,
      "--key",
      pair.keyFile,
      `https://${address}/proxy/health`,
    ]);
    assert.equal(fetched.stdout, '{"health":"true","reason":""}');
  });
});
