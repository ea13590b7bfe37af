/**
 * One member process, ours or the real etcd, on free ports of 127.0.0.1 with a data folder of its
 * own. All waiting is on events: log lines and the process's end.
 */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { packageRoot } from "./package-root.js";
import { hangMs } from "./until.js";

/** How a process ended: one of the two is null. */
interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** What to start. `flags` come after the ones the harness gives, so they win. */
export interface MemberOptions {
  /** Program and leading arguments. */
  readonly command: readonly string[];
  readonly dataDir: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** Told to others as this member's peer URL; IDs are derived from it. Default: the real one. */
  readonly advertisePeerUrl?: string;
  readonly advertiseClientUrl?: string;
  readonly flags?: readonly string[];
  /** The whole environment; default: PATH alone. */
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** User and group to run as; for tests that run as root. */
  readonly userId?: number;
}

/**
 * For a member of ours that is alone, and leads whatever its election timeout is: on a slow disk no request is given up, as
 * each has two election timeouts and 5 s. No lease is shorter than 75 s then.
 */
export const longTimeoutFlags: readonly string[] = ["--election-timeout=50000"];

const logLinesMax = 5_000;

const running = new Set<ChildProcessByStdio<null, Readable, Readable>>();
const killAll = (): void => {
  for (const child of running) child.kill("SIGKILL");
};
process.once("exit", killAll);
// A signal ends a process without "exit": no member may outlive its test.
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) {
  process.once(signal, () => {
    killAll();
    process.kill(process.pid, signal);
  });
}

/**
 * Ports are below the range from which Linux takes those of outgoing connections, and each process has some for itself:
 * test files run side by side, and between the look at a port and its use another would take it.
 */
const portMin = 10_240;
const portMax = 32_767;
const portsPerProcess = 256;

/** Listens on `port`; null when it is taken. */
const listenOn = (port: number): Promise<Server | null> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(null));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });

/** The first of this process's ports, on which it listens to its end: that is what makes the others its own. */
const reservePortBlock = async (): Promise<number> => {
  const blockCount = Math.floor((portMax + 1 - portMin) / portsPerProcess);
  const from = process.pid % blockCount;
  for (let i = 0; i < blockCount; i++) {
    const first = portMin + ((from + i) % blockCount) * portsPerProcess;
    const holder = await listenOn(first);
    if (holder === null) continue;
    holder.unref();
    return first;
  }
  throw new Error("no free ports");
};

let firstPort: Promise<number> | undefined;
let portsAllocated = 0;

/** `count` free ports, all different; a process gives none of them twice for long. */
export const freePorts = async (count: number): Promise<number[]> => {
  const first = await (firstPort ??= reservePortBlock());
  const ports: number[] = [];
  for (let tries = 0; ports.length < count && tries < portsPerProcess; tries++) {
    // Another call may go on to the next one while this one waits.
    const port = first + 1 + (portsAllocated++ % (portsPerProcess - 1));
    const server = await listenOn(port);
    if (server === null) continue;
    await new Promise((resolve) => server.close(resolve));
    ports.push(port);
  }
  if (ports.length < count) throw new Error("no free ports");
  return ports;
};

/** A temporary folder and how to remove it. */
export const temporaryDir = async (
  parent = process.env["ETCD_TS_TEST_TMP"] ?? tmpdir(),
): Promise<{ path: string; remove: () => Promise<void> }> => {
  const path = await mkdtemp(join(parent, "etcd-ts-test-"));
  return { path, remove: () => rm(path, { recursive: true, force: true }) };
};

/**
 * How the server under test is started: OURS=<command> if given, else the built one. That it is not
 * built is a failure, not a reason to skip: a run that tested nothing must not pass.
 */
export const ourCommand = (): readonly string[] => {
  const given = process.env["OURS"];
  if (given !== undefined && given !== "") return given.split(" ");
  const shim = join(packageRoot, "dist", "bin", "etcd");
  if (!existsSync(shim)) throw new Error(`${shim} is missing: npm run build`);
  return [shim];
};

/**
 * Options of a new member on free ports which tells the same URLs to the outside as every other one made so: members
 * whose IDs, and all that follows from them, are equal.
 */
export const optionsWithFixedIds = async (
  command: readonly string[],
  dataDir: string,
  flags: readonly string[] = [],
): Promise<MemberOptions> => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const advertised = { advertisePeerUrl: "http://127.0.0.1:7", advertiseClientUrl: "http://127.0.0.1:9" };
  return { command, dataDir, clientPort, peerPort, flags, ...advertised };
};

const baseFlags = (options: MemberOptions): string[] => {
  const peer = options.advertisePeerUrl ?? `http://127.0.0.1:${options.peerPort}`;
  return [
    `--data-dir=${options.dataDir}`,
    `--listen-client-urls=http://127.0.0.1:${options.clientPort}`,
    `--advertise-client-urls=${options.advertiseClientUrl ?? `http://127.0.0.1:${options.clientPort}`}`,
    `--listen-peer-urls=http://127.0.0.1:${options.peerPort}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=default=${peer}`,
    ...(options.flags ?? []),
  ];
};

interface Waiter {
  readonly matches: (line: string) => boolean;
  readonly resolve: (line: string) => void;
  readonly reject: (error: Error) => void;
}

/** A started process and what it has logged. */
export class Member {
  readonly options: MemberOptions;
  /** Settles when the process has ended and its output is closed. */
  readonly exited: Promise<Exit>;
  readonly #args: readonly string[];
  readonly #child: ChildProcessByStdio<null, Readable, Readable>;
  readonly #lines: string[] = [];
  readonly #waiters = new Set<Waiter>();
  #stdout = "";
  #exit: Exit | null = null;

  private constructor(options: MemberOptions, args: readonly string[]) {
    this.options = options;
    this.#args = args;
    const [program, ...leading] = options.command;
    if (program === undefined) throw new Error("empty command");
    this.#child = spawn(program, [...leading, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
      env: options.env ?? { PATH: process.env["PATH"] ?? "" },
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
      ...(options.userId === undefined ? {} : { uid: options.userId, gid: options.userId }),
    });
    running.add(this.#child);
    this.#child.stdout.on("data", (chunk: Buffer) => (this.#stdout += chunk.toString()));
    createInterface({ input: this.#child.stderr }).on("line", (line) => this.#onLine(line));
    this.exited = new Promise((resolve) => {
      this.#child.once("error", (error) => this.#onExit({ code: null, signal: null }, `${error.message}`, resolve));
      this.#child.once("close", (code, signal) => this.#onExit({ code, signal }, "", resolve));
    });
  }

  /** Starts the program with the harness's flags and returns at once. */
  static launch(options: MemberOptions): Member {
    return new Member(options, baseFlags(options));
  }

  /** Starts the program with these arguments only. */
  static launchBare(options: MemberOptions, args: readonly string[]): Member {
    return new Member(options, args);
  }

  /** Starts the program and returns when it serves clients. */
  static async start(options: MemberOptions): Promise<Member> {
    const member = Member.launch(options);
    await member.ready();
    return member;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get port(): number {
    return this.options.clientPort;
  }

  /** Everything it has written to stderr so far (the newest lines of a chatty one). */
  get log(): readonly string[] {
    return this.#lines;
  }

  get stdout(): string {
    return this.#stdout;
  }

  /** Returns when both lines that mean "clients are served" were logged. */
  async ready(): Promise<void> {
    await this.waitForLog("ready to serve client requests");
    await this.waitForLog("serving client traffic ");
  }

  /** The first line, past or to come, that contains `text`. */
  waitForLog(text: string, msMax = hangMs): Promise<string> {
    const matches = (line: string): boolean => line.includes(text);
    const past = this.#lines.find(matches);
    if (past !== undefined) return Promise.resolve(past);
    if (this.#exit !== null) return Promise.reject(this.#missingLogError(text));
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => settle(() => reject(this.#missingLogError(`${text} within ${msMax} ms`))), msMax);
      const settle = (then: () => void): void => {
        clearTimeout(timer);
        this.#waiters.delete(waiter);
        then();
      };
      const waiter: Waiter = {
        matches,
        resolve: (line) => settle(() => resolve(line)),
        reject: () => settle(() => reject(this.#missingLogError(text))),
      };
      this.#waiters.add(waiter);
    });
  }

  /** Lets the log wait in its pipe, reads on, or closes the pipe. */
  readLog(when: "later" | "on" | "never"): void {
    const { stderr } = this.#child;
    if (when === "later") stderr.pause();
    else if (when === "on") stderr.resume();
    else stderr.destroy();
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** SIGTERM, then the way it ended; one that does not end is killed and reported. */
  async stop(): Promise<Exit> {
    if (this.#exit !== null) return this.#exit;
    this.#child.kill("SIGTERM");
    let hung = false;
    const timer = setTimeout(() => {
      hung = true;
      this.#child.kill("SIGKILL");
    }, hangMs);
    const exit = await this.exited;
    clearTimeout(timer);
    if (hung) throw new Error(`the process did not exit within ${hangMs} ms of SIGTERM`);
    return exit;
  }

  /**
   * Stops a member of ours with nothing left to be done. A stop that takes longer than a second is cut off, and leaves the
   * rest to the next start: then it starts again, and stops.
   */
  async stopCleanly(triesLeft = 5): Promise<void> {
    await this.stop();
    if (this.#lines.some((line) => line.includes("closed etcd server"))) return;
    if (triesLeft === 0) throw new Error("no shutdown ran to completion");
    const restarted = new Member(this.options, this.#args);
    await restarted.ready();
    await restarted.stopCleanly(triesLeft - 1);
  }

  /** kill -9. */
  async kill(): Promise<Exit> {
    this.#child.kill("SIGKILL");
    return this.exited;
  }

  #onLine(line: string): void {
    this.#lines.push(line);
    if (this.#lines.length > logLinesMax) this.#lines.splice(0, logLinesMax / 2);
    for (const waiter of this.#waiters) if (waiter.matches(line)) waiter.resolve(line);
  }

  #onExit(exit: Exit, problem: string, resolve: (exit: Exit) => void): void {
    running.delete(this.#child);
    if (this.#exit !== null) return;
    if (problem !== "") this.#lines.push(problem);
    this.#exit = exit;
    for (const waiter of this.#waiters) waiter.reject(new Error("ended"));
    resolve(exit);
  }

  #missingLogError(text: string): Error {
    const tail = this.#lines.slice(-15).join("\n");
    const state = this.#exit === null ? "is still running" : `exited (${this.#exit.code ?? this.#exit.signal})`;
    return new Error(`${this.options.command.join(" ")} ${state} without logging: ${text}\n${tail}`);
  }
}
