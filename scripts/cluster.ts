/**
 * `npm run cluster`: three members on this machine, each with its own ports, data folder and log. Ctrl-C stops them, and
 * the next call goes on with their data. Flags of the server are given to each member.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, fstatSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { packageRoot } from "../src/platform/base/index.js";

const usage = `npm run cluster -- [options] [etcd flags, passed to every member]
  --folder PATH    directory for data and log files (default: etcd-cluster)
  --ports A,B,…    client ports, one per member; each member's peer port is its client port + 1
                   (default: 2379,22379,32379)`;

const command = join(packageRoot(), "dist", "bin", "etcd");
const askEveryMs = 100;
const lastLines = 5;

interface Place {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
  readonly data: string;
  readonly log: string;
}

interface Running {
  readonly place: Place;
  readonly child: ChildProcess;
  /** Where this run's output starts in the log file. */
  readonly logOffset: number;
  /** Resolves with the exit status, or the signal. */
  readonly ended: Promise<number | string>;
}

/** Takes `--name value` or `--name=value` out of `args`. */
function takeOption(args: string[], name: string, otherwise: string): string {
  const at = args.findIndex((arg) => arg === name || arg.startsWith(`${name}=`));
  if (at === -1) return otherwise;
  const [found] = args.splice(at, 1) as [string];
  return found === name ? (args.splice(at, 1)[0] ?? "") : found.slice(name.length + 1);
}

function placesOf(folder: string, ports: string): readonly Place[] {
  const numbers = ports.split(",").map(Number);
  if (numbers.some((port) => !Number.isInteger(port) || port < 1 || port > 65_534)) throw new Error(usage);
  return numbers.map((port, i) => {
    const name = `n${i + 1}`;
    const path = join(folder, name);
    return {
      name,
      client: `http://localhost:${port}`,
      peer: `http://localhost:${port + 1}`,
      data: `${path}.etcd`,
      log: `${path}.log`,
    };
  });
}

/** Rejects when somebody listens on a port that a member needs: it might be taken for the member. */
async function checkPorts(places: readonly Place[]): Promise<void> {
  for (const url of places.flatMap(({ client, peer }) => [client, peer])) {
    const server = createServer().listen({ host: "localhost", port: Number(new URL(url).port) });
    await once(server, "listening");
    await new Promise((resolve) => server.close(resolve));
  }
}

function start(place: Place, initialCluster: string, flags: readonly string[]): Running {
  const { name, client, peer, data, log } = place;
  const own = {
    name,
    "data-dir": data,
    "listen-client-urls": client,
    "advertise-client-urls": client,
    "listen-peer-urls": peer,
    "initial-advertise-peer-urls": peer,
    "initial-cluster": initialCluster,
  };
  const file = openSync(log, "a");
  const logOffset = fstatSync(file).size;
  const args = Object.entries(own).map(([flag, value]) => `--${flag}=${value}`);
  // In a group of its own: Ctrl-C is for this program, which tells the members.
  const child = spawn(command, [...args, ...flags], { stdio: ["ignore", file, file], detached: true });
  closeSync(file);
  const ended = new Promise<number | string>((resolve) => {
    child.on("error", (error) => resolve(error.message));
    child.on("exit", (status, signal) => resolve(status ?? signal ?? ""));
  });
  return { place, child, logOffset, ended };
}

async function serves({ client }: Place): Promise<void> {
  for (;;) {
    const answer = await fetch(`${client}/health`).catch(() => null);
    if (answer?.ok === true) return;
    await sleep(askEveryMs);
  }
}

/** Resolves when a member has ended by itself, which it should not. */
async function firstEnd(members: readonly Running[]): Promise<string> {
  const ends = members.map(async ({ place: { name, log }, ended, logOffset }) => {
    const why = await ended;
    // After a usage error, the reason precedes the usage text.
    const output = readFileSync(log)
      .toString("utf8", logOffset)
      .replace(/^Usage:$.*/ms, "");
    const lines = output.trimEnd().split("\n").slice(-lastLines);
    return `${name} exited (${why}). Last lines of ${log}:\n${lines.join("\n")}`;
  });
  return Promise.race(ends);
}

async function main(args: string[]): Promise<number> {
  if (args.includes("--help")) {
    console.log(usage);
    return 0;
  }
  const folder = takeOption(args, "--folder", join(packageRoot(), "etcd-cluster"));
  const places = placesOf(folder, takeOption(args, "--ports", "2379,22379,32379"));
  await checkPorts(places);
  mkdirSync(folder, { recursive: true });
  const initialCluster = places.map(({ name, peer }) => `${name}=${peer}`).join();
  const members = places.map((place) => start(place, initialCluster, args));
  const stopped = new Promise<null>((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => resolve(null));
  });
  const here = (path: string): string => relative(process.cwd(), path);
  for (const { name, client, peer, data, log } of places)
    console.log(`${name}  client ${client}  peer ${peer}  data ${here(data)}  log ${here(log)}`);
  const failure = Promise.race([firstEnd(members), stopped]);
  const isServing = await Promise.race([Promise.all(places.map(serves)).then(() => true), failure.then(() => false)]);
  if (isServing) {
    const endpoints = places.map(({ client }) => client.replace("http://", "")).join();
    console.log(`\nThe cluster is ready. Try:  etcdctl --endpoints=${endpoints} endpoint status -w table`);
    console.log("Press Ctrl-C to stop it. The next run reuses its data.");
  }
  const why = await failure;
  if (why !== null) console.error(why);
  for (const member of members) member.child.kill("SIGTERM");
  await Promise.all(members.map(({ ended }) => ended));
  return why === null ? 0 : 1;
}

const status = await main(process.argv.slice(2)).catch((error: Error) => {
  console.error(error.message);
  return 1;
});
// Members that never came to serve are still being asked.
process.exit(status);
