/** Builds or installs the adapters of the client libraries, and starts the proxies. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cp, readFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import {
  cached,
  condaPackage,
  debianDaemon,
  freePorts,
  goProgram,
  kubernetesVersion,
  Member,
  packageRoot,
  pythonWith,
} from "../../support/index.js";
import { startBalancer } from "../library/balancer.js";
import { aetcdPackages } from "../python/packages.js";
import type { ClientPlan } from "./schedule.js";

export type Command = readonly string[];

/** The programs of a schedule. */
export interface Programs {
  readonly etcd: string;
  /** The command of each client's adapter. */
  readonly adapters: readonly Command[];
}

const run = promisify(execFile);
const sources = join(packageRoot, "test", "e2e", "comparison", "adapters");

const onNode = (name: string): Command => [
  process.execPath,
  new URL("adapters/node.js", import.meta.url).pathname,
  name,
];

async function jetcd(): Promise<Command | null> {
  if (["mvn", "javac"].some((program) => spawnSync("sh", ["-c", `command -v ${program}`]).status !== 0)) return null;
  const read = (name: string): Promise<Buffer> => readFile(join(sources, "jetcd", name));
  const hash = createHash("sha256").update(await read("pom.xml"));
  const version = hash.update(await read("Adapter.java")).digest("hex");
  const directory = await cached(`jetcd-${version.slice(0, 16)}`, async (cwd) => {
    await cp(join(sources, "jetcd"), cwd, { recursive: true });
    const goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
    await run("mvn", ["--batch-mode", "--quiet", "-Dmaven.repo.local=../maven", "-DoutputDirectory=.", goal], { cwd });
    await run("javac", ["-cp", "*", "Adapter.java"], { cwd });
  });
  return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", `${directory}:${directory}/*`, "Adapter"];
}

const adapters: Readonly<Record<ClientPlan["library"], () => Promise<Command | null>>> = {
  clientv3: async () => {
    const program = await goProgram("clientv3-adapter", join(sources, "clientv3"));
    return program === null ? null : [program];
  },
  python: async () => {
    const installed = await pythonWith(aetcdPackages);
    return installed.kind === "ready" ? [installed.python, join(sources, "python.py")] : null;
  },
  jetcd,
  etcd3: () => Promise.resolve(onNode("etcd3")),
  library: () => Promise.resolve(onNode("library")),
  gateway: () => Promise.resolve(onNode("gateway")),
  apiserver: async () =>
    (await condaPackage("kubernetes-server", kubernetesVersion)).kind === "ready" ? onNode("apiserver") : null,
};

/** Installs what a client needs, and returns the command of its adapter. Returns null if this machine cannot. */
export async function adapterOf({ library, proxy }: ClientPlan): Promise<Command | null> {
  if (proxy !== undefined && proxy !== "grpc-proxy" && (await debianDaemon(proxy)) === null) return null;
  return adapters[library]();
}

const haproxySocketIn = (directory: string): string => join(directory, "haproxy.sock");

/** Directs the health checks for one backend, of the HAProxy that was started with `directory`, to `port`. */
export async function setHealthCheckPort(directory: string, backend: number, port: number): Promise<void> {
  const socket = connect(haproxySocketIn(directory));
  socket.write(`set server etcd/member${backend} check-port ${port}\n`);
  assert.equal((await text(socket)).trim(), "", "HAProxy reports no error");
}

/** Starts a proxy that runs until `owner` calls its cleanup, and returns its endpoint. */
export async function startProxy(
  owner: Parameters<typeof startBalancer>[0],
  proxy: NonNullable<ClientPlan["proxy"]>,
  endpoints: readonly string[],
  { etcd, directory }: Readonly<Record<"etcd" | "directory", string>>,
): Promise<string> {
  // HAProxy checks the members' health, and nginx does not. Neither ends a stream for being idle.
  if (proxy === "nginx") return startBalancer(owner, proxy, endpoints, "grpc_read_timeout 1h; client_body_timeout 1h;");
  const checked = endpoints.map((each) => `${each} check check-proto h1`);
  // Without redispatch, calls to a stopped member fail on either server, except that a JSON watch delays etcd's
  // shutdown until the checks have noticed it (docs/migrate.md#differences-from-etcd).
  const rules = "option httpchk GET /readyz\n  option redispatch";
  const admin = `global\n  stats socket ${haproxySocketIn(directory)} level admin\n`;
  if (proxy === "haproxy") return startBalancer(owner, proxy, checked, rules, admin);
  const endpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  const flags = [`--endpoints=${endpoints.join()}`, `--listen-addr=${endpoint}`, `--data-dir=${directory}/proxy`];
  const process = Member.launchBare(
    { command: [etcd, "grpc-proxy", "start"], dataDir: "", clientPort: 0, peerPort: 0 },
    flags,
  );
  owner.after(() => process.kill());
  await process.waitForLog("started gRPC proxy");
  return endpoint;
}
