/** Tests `npm run bench -- --endpoints` against etcd-ts and etcd clusters with mutual TLS and with authentication. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import {
  base64,
  Cluster,
  etcdBinaries,
  freePorts,
  Member,
  ourCommand,
  packageRoot,
  stableLeaderFlags,
  temporaryDir,
  temporaryDirOf,
  until,
  skipUnlessLong,
} from "../support/index.js";
import { programEnv, runProgram } from "./pair.js";
import { programPath } from "./tools/harness.js";

const benchProgram = join(packageRoot, "dist", "bench", "load", "main.js");
/** The benchmark builds this program on its first run. */
const loadProgram = join(process.env["CARGO_TARGET_DIR"] ?? join(packageRoot, "native", "target"), "release", "load");
const password = randomBytes(12).toString("hex");

interface BenchResult {
  readonly code: number | null;
  readonly output: string;
}

function startBench(args: readonly string[], variables = {}): { pid: number; result: Promise<BenchResult> } {
  const load = args.includes("--kubernetes") ? ["--nodes=40"] : ["--only=put-200", "--keys=1000"];
  const line = [benchProgram, ...load, "--warmup=0.1", "--seconds=0.75", ...args];
  const child = spawn(process.execPath, line, {
    env: { ...process.env, ...variables },
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  return {
    pid: child.pid!,
    result: new Promise((resolve) => child.once("close", (code) => resolve({ code, output }))),
  };
}

const bench = (args: readonly string[], variables = {}): Promise<BenchResult> => startBench(args, variables).result;
/** For runs that must connect even on a busy machine. */
const patientDial = "--dial-timeout=30s";

/** Asserts that no request failed, and that the metrics of all `members` were read. */
function assertMeasured({ code, output }: BenchResult, members: number): void {
  assert.equal(code, 0, output);
  const { scenarios } = JSON.parse(/^\{"bench".*/m.exec(output)![0]) as {
    scenarios: { failed: number; members: { fsyncP99Ms: number }[] }[];
  };
  const summary = scenarios.map((each) => [
    each.failed,
    each.members.filter(({ fsyncP99Ms }) => fsyncP99Ms > 0).length,
  ]);
  assert.deepEqual(summary, [[0, members]], output);
}

/** Asserts that --kubernetes has measured its size. On a busy machine, the size can miss a limit. */
function assertMeasuredNodes({ output }: BenchResult, condition: RegExp): void {
  assert.match(output, /^40 .* (passed|missed)/m);
  assert.match(output, condition);
}

function assertFailed({ code, output }: BenchResult, message: RegExp): void {
  assert.match(output, message);
  assert.equal(code, 1, output);
}

/** Starts three members that accept only mutual TLS, as kubeadm configures them. Returns their client ports. */
async function startKubeadmCluster(
  t: TestContext,
  command: readonly string[],
  dir: string,
  ca: CertificateAuthority,
): Promise<number[]> {
  const [clientPorts, peerPorts] = [await freePorts(3), await freePorts(3)];
  const [server, peer] = [ca.issue("server", { hosts: ["localhost"] }), ca.issue("peer")];
  const initialCluster = peerPorts.map((port, i) => `m${i}=https://127.0.0.1:${port}`).join();
  const members = clientPorts.map((clientPort, i) => {
    const options = { command, dataDir: join(dir, `m${i}`), clientPort, peerPort: peerPorts[i]! };
    const flags = {
      name: `m${i}`,
      "data-dir": options.dataDir,
      "listen-client-urls": `https://127.0.0.1:${clientPort}`,
      "advertise-client-urls": `https://localhost:${clientPort}`,
      "listen-peer-urls": `https://127.0.0.1:${options.peerPort}`,
      "initial-advertise-peer-urls": `https://127.0.0.1:${options.peerPort}`,
      "initial-cluster": initialCluster,
      "cert-file": server.certFile,
      "key-file": server.keyFile,
      "trusted-ca-file": ca.certFile,
      "client-cert-auth": true,
      "peer-cert-file": peer.certFile,
      "peer-key-file": peer.keyFile,
      "peer-trusted-ca-file": ca.certFile,
      "peer-client-cert-auth": true,
    };
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    return Member.launchBare(options, [...args, ...stableLeaderFlags]);
  });
  t.after(() => Promise.all(members.map((member) => member.kill())));
  await Promise.all(members.map((member) => member.ready()));
  return clientPorts;
}

/** Starts three members with authentication. The user "bench" may use only the benchmark's prefix, and "other" nothing. */
async function startAuthCluster(t: TestContext, command: readonly string[], flags: readonly string[]): Promise<string> {
  const cluster = await Cluster.start([command, command, command], ["--bcrypt-cost=4", ...stableLeaderFlags, ...flags]);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  for (const name of ["root", "bench", "other"]) {
    await leader.call("Auth/RoleAdd", { name });
    await leader.call("Auth/UserAdd", { name, password });
    await leader.call("Auth/UserGrantRole", { user: name, role: name });
  }
  const perm = { permType: "READWRITE", key: base64("etcd-ts-bench/"), range_end: base64("etcd-ts-bench0") };
  await leader.call("Auth/RoleGrantPermission", { name: "bench", perm });
  await leader.call("Auth/AuthEnable");
  return `--endpoints=${cluster.members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join()}`;
}

/** Waits for the benchmark to start the load generator, and returns the generator's arguments and environment. */
async function generatorOf(pid: number): Promise<{ args: string[]; environment: string }> {
  const read = (path: string): string => readFileSync(`/proc/${path}`, "utf8");
  let found = { args: [""], environment: "" };
  await until(() => {
    const child = read(`${pid}/task/${pid}/children`).trim();
    try {
      found = { args: read(`${child}/cmdline`).split("\0"), environment: read(`${child}/environ`) };
    } catch {
      // The child was cargo, and has exited.
    }
    return found.args[0] === loadProgram;
  }, "the load generator runs");
  return found;
}

const cache = await etcdBinaries();
const servers = { "etcd-ts": ourCommand(), etcd: cache.kind === "ready" ? [cache.binaries.etcd] : [] };

for (const [name, command] of Object.entries(servers)) {
  const skip = (name === "etcd" && skipUnlessLong) || (command.length === 0 && "etcd is not available");

  test(`${name}: loads a mutual-TLS cluster, and verifies its certificates`, { skip }, async (t) => {
    const dir = await temporaryDir();
    const [ca, otherCa] = [new CertificateAuthority(dir.path), new CertificateAuthority(dir.path, "other")];
    const ports = await startKubeadmCluster(t, command, dir.path, ca);
    t.after(dir.remove);
    const { certFile, keyFile } = ca.issue("healthcheck-client");
    const endpoints = (host: string): string => `--endpoints=${ports.map((port) => `${host}:${port}`).join()}`;
    const client = [`--cert=${certFile}`, `--key=${keyFile}`];
    const variables = { ETCDCTL_CACERT: ca.certFile };

    assertMeasured(await bench([endpoints("https://localhost"), ...client, patientDial], variables), 3);
    assertMeasured(await bench([endpoints("127.0.0.1"), ...client, patientDial, "--insecure-skip-tls-verify"]), 3);
    const nodes = await bench([endpoints("https://localhost"), ...client, patientDial, "--kubernetes"], variables);
    assertMeasuredNodes(nodes, /clients +TLS with a client certificate\n.*between members +TLS/);
    const [wrongHost, wrongCa, anonymous] = await Promise.all([
      bench([endpoints("127.0.0.1"), ...client], variables),
      bench([endpoints("localhost"), ...client, `--cacert=${otherCa.certFile}`]),
      bench([endpoints("localhost")], variables),
    ]);
    assertFailed(wrongHost, /failed to connect.*x509: cannot validate certificate for 127\.0\.0\.1/);
    assertFailed(wrongCa, /failed to connect.*x509: certificate signed by unknown authority/);
    assertFailed(anonymous, /failed to connect/);

    // The load generator sends the token, so it must verify the server itself.
    const args = [`address=127.0.0.1:${ports[0]}`, "call=put", "server-name=localhost", `cacert=${otherCa.certFile}`];
    const load = spawnSync(loadProgram, [...args, `cert=${certFile}`, `key=${keyFile}`], { encoding: "utf8" });
    assert.match(load.stderr, /invalid peer certificate: UnknownIssuer/);
  });

  test(`${name}: authenticates with a password, with or without the root role`, { skip }, async (t) => {
    const base = [await startAuthCluster(t, command, []), patientDial];
    assertFailed(await bench(base), /--user is required/);
    assertFailed(await bench([...base, "--user=bench:wrong"]), /invalid user ID or password/);
    assertFailed(await bench([...base, `--user=other:${password}`, "--yes"]), /grant-permission ROLE readwrite/);
    assertFailed(await bench([...base, `--user=bench:${password}`]), /may hold other data.*--yes is required/s);
    for (const args of [[`--user=root:${password}`], ["--user=bench", `--password=${password}`, "--yes"]]) {
      const result = await bench([...base, ...args]);
      assertMeasured(result, 3);
      assert.ok(!result.output.includes(password));
    }
    assertFailed(await bench([...base, `--user=bench:${password}`, "--yes", "--kubernetes"]), /the root role/);
    const nodes = await bench([...base, `--user=root:${password}`, "--kubernetes"]);
    assertMeasuredNodes(nodes, /credentials +user and password/);
    assert.ok(!nodes.output.includes(password));
    const tuned = await bench([...base, `--user=bench:${password}`, "--yes", "--tune"]);
    assert.equal(tuned.code, 0, tuned.output);
    assert.match(tuned.output, /^ETCD_ELECTION_TIMEOUT=\d+$/m);
    const get = ["get", "--prefix", "", base[0]!, `--user=root:${password}`];
    assert.deepEqual(await runProgram(programPath("etcdctl"), get, { env: programEnv }), {
      stdout: "",
      stderr: "",
      code: 0,
    });
  });

  test(`${name}: replaces a JWT that expires during the load, and reveals no credentials`, { skip }, async (t) => {
    const dir = temporaryDirOf(t);
    const keyFile = join(dir, "jwt.key");
    writeFileSync(keyFile, randomBytes(32).toString("hex"));
    const endpoints = await startAuthCluster(t, command, [
      `--auth-token=jwt,priv-key=${keyFile},sign-method=HS256,ttl=8s`,
    ]);
    const variables = { ETCDCTL_USER: "bench", ETCDCTL_PASSWORD: password };
    // This scenario runs for twice --seconds, and so outlasts the first token.
    const { pid, result } = startBench([endpoints, patientDial, "--yes", "--seconds=5"], variables);
    const generator = process.platform === "linux" ? await generatorOf(pid) : null;
    assertMeasured(await result, 3);
    // Every JWT starts with the encoding of `{"`.
    assert.doesNotMatch(JSON.stringify([generator?.args, await result]), new RegExp(`${password}|eyJ`));
    assert.ok(!generator?.environment.includes(password));
  });
}
