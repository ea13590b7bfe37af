/**
 * `npm run cluster`: runs three members on this machine, each with its own ports, data directory and log file. Ctrl-C
 * stops them, and the next run reuses their data. Server flags are passed to every member.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, fstatSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { packageRoot } from "../src/platform/base/index.js";
import { initialClusterOf, memberFlags } from "../src/testing/member-flags.js";

const usage = `npm run cluster -- [options] [etcd flags, passed to every member]
  --folder PATH    directory for data and log files (default: etcd-cluster)
  --ports A,B,…    client ports, one per member; each member's peer port is its client port + 1
                   (default: 2379,22379,32379)`;

const command = join(packageRoot(), "dist", "bin", "etcd");
const pollIntervalMs = 100;
const logTailLines = 5;

interface MemberConfig {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
  readonly data: string;
  readonly log: string;
}

interface MemberProcess {
  readonly config: MemberConfig;
  readonly child: ChildProcess;
  /** Where this run's output starts in the log file. */
  readonly logOffset: number;
  /** Resolves with the exit status, or the signal. */
  readonly exited: Promise<number | string>;
}

/** Removes `--name value` or `--name=value` from `args` and returns the value. */
function extractOption(args: string[], name: string, defaultValue: string): string {
  const at = args.findIndex((arg) => arg === name || arg.startsWith(`${name}=`));
  if (at === -1) return defaultValue;
  const [found] = args.splice(at, 1) as [string];
  return found === name ? (args.splice(at, 1)[0] ?? "") : found.slice(name.length + 1);
}

function memberConfigs(dir: string, ports: string): readonly MemberConfig[] {
  const numbers = ports.split(",").map(Number);
  if (numbers.some((port) => !Number.isInteger(port) || port < 1 || port > 65_534)) throw new Error(usage);
  return numbers.map((port, i) => {
    const name = `n${i + 1}`;
    const path = join(dir, name);
    return {
      name,
      client: `http://localhost:${port}`,
      peer: `http://localhost:${port + 1}`,
      data: `${path}.etcd`,
      log: `${path}.log`,
    };
  });
}

/** Rejects if a port that a member needs is in use, because the other process could be mistaken for the member. */
async function checkPorts(configs: readonly MemberConfig[]): Promise<void> {
  for (const url of configs.flatMap(({ client, peer }) => [client, peer])) {
    const server = createServer().listen({ host: "localhost", port: Number(new URL(url).port) });
    await once(server, "listening");
    await new Promise((resolve) => server.close(resolve));
  }
}

function start(config: MemberConfig, initialCluster: string, flags: readonly string[]): MemberProcess {
  const { name, client, peer, data, log } = config;
  const file = openSync(log, "a");
  const logOffset = fstatSync(file).size;
  const addresses = memberFlags({ name, dataDir: data, listenClientUrl: client, listenPeerUrl: peer });
  const args = [...addresses, `--initial-cluster=${initialCluster}`, ...flags];
  // Start the member in its own process group, so that Ctrl-C reaches only this script, which then stops the members.
  const child = spawn(command, args, { stdio: ["ignore", file, file], detached: true });
  closeSync(file);
  const exited = new Promise<number | string>((resolve) => {
    child.on("error", (error) => resolve(error.message));
    child.on("exit", (status, signal) => resolve(status ?? signal ?? ""));
  });
  return { config, child, logOffset, exited };
}

async function waitUntilHealthy({ client }: MemberConfig): Promise<void> {
  for (;;) {
    const response = await fetch(`${client}/health`).catch(() => null);
    if (response?.ok === true) return;
    await sleep(pollIntervalMs);
  }
}

/** Resolves with an error message as soon as any member exits on its own. */
async function firstExit(members: readonly MemberProcess[]): Promise<string> {
  const exits = members.map(async ({ config: { name, log }, exited, logOffset }) => {
    const exitStatus = await exited;
    // After a usage error, the reason precedes the usage text.
    const output = readFileSync(log)
      .toString("utf8", logOffset)
      .replace(/^Usage:$.*/ms, "");
    const lines = output.trimEnd().split("\n").slice(-logTailLines);
    return `${name} exited (${exitStatus}). Last lines of ${log}:\n${lines.join("\n")}`;
  });
  return Promise.race(exits);
}

async function main(args: string[]): Promise<number> {
  if (args.includes("--help")) {
    console.log(usage);
    return 0;
  }
  const dir = extractOption(args, "--folder", join(packageRoot(), "etcd-cluster"));
  const configs = memberConfigs(dir, extractOption(args, "--ports", "2379,22379,32379"));
  await checkPorts(configs);
  mkdirSync(dir, { recursive: true });
  const initialCluster = initialClusterOf(configs.map(({ name, peer }) => ({ name, peerUrl: peer })));
  const members = configs.map((config) => start(config, initialCluster, args));
  const stopped = new Promise<null>((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => resolve(null));
  });
  const relativePath = (path: string): string => relative(process.cwd(), path);
  for (const { name, client, peer, data, log } of configs)
    console.log(`${name}  client ${client}  peer ${peer}  data ${relativePath(data)}  log ${relativePath(log)}`);
  const failure = Promise.race([firstExit(members), stopped]);
  const isServing = await Promise.race([
    Promise.all(configs.map(waitUntilHealthy)).then(() => true),
    failure.then(() => false),
  ]);
  if (isServing) {
    const endpoints = configs.map(({ client }) => client.replace("http://", "")).join();
    console.log(`\nThe cluster is ready. Try:  etcdctl --endpoints=${endpoints} endpoint status -w table`);
    console.log(`To open its web console:     etcdctl --endpoints=${endpoints} console`);
    console.log("Press Ctrl-C to stop it. The next run reuses its data.");
  }
  const failureMessage = await failure;
  if (failureMessage !== null) console.error(failureMessage);
  for (const member of members) member.child.kill("SIGTERM");
  await Promise.all(members.map(({ exited }) => exited));
  return failureMessage === null ? 0 : 1;
}

const status = await main(process.argv.slice(2)).catch((error: Error) => {
  console.error(error.message);
  return 1;
});
// Exit explicitly, because members that never became healthy are still being polled.
process.exit(status);
