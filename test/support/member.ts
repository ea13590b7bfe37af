/**
 * Runs one member process, etcd-ts or the real etcd, on free ports of 127.0.0.1 with its own data directory. All waits
 * are driven by events: log lines and the process's exit.
 */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { existsSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { memberFlags } from "../../src/testing/member-flags.js";
import { ourBinaries } from "./programs.js";
import { memberFailedLine, portTaken } from "./retries.js";
import { hangMs } from "./until.js";

/** How a process exited. One of the two fields is null. */
interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** Returns whether a process failed by itself. Tests stop processes with these four signals. */
const isFailure = ({ code, signal }: Exit): boolean =>
  signal === null ? code !== 0 : !["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP"].includes(signal);

/** Options for starting a member. `flags` are passed after the harness's own flags, so they take precedence. */
export interface MemberOptions {
  /** Program and leading arguments. */
  readonly command: readonly string[];
  readonly dataDir: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** The advertised peer URL, from which the member and cluster IDs are derived. Default: the URL it listens on. */
  readonly advertisePeerUrl?: string;
  readonly advertiseClientUrl?: string;
  readonly flags?: readonly string[];
  /** The complete environment. Default: only PATH. */
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** User and group ID to run as, for tests that run as root. */
  readonly userId?: number;
}

/**
 * Flags that keep requests from timing out on a slow disk: the request timeout is two election timeouts plus 5 s. Only
 * for a single etcd-ts member, which becomes leader regardless of its election timeout. They also raise the minimum
 * lease TTL to 75 s.
 */
export const longTimeoutFlags: readonly string[] = ["--election-timeout=50000"];

const logLinesMax = 5_000;

const running = new Set<ChildProcessByStdio<null, Readable, Readable>>();
const killAll = (): void => {
  for (const child of running) child.kill("SIGKILL");
};
process.once("exit", killAll);
// A signal ends the process without an "exit" event, and no member may outlive its test.
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) {
  process.once(signal, () => {
    killAll();
    process.kill(process.pid, signal);
  });
}

/**
 * Ports are taken from below Linux's ephemeral range, and each test process reserves its own block. Test files run
 * concurrently, so another process could otherwise take a port between the check that it is free and its use.
 */
const portMin = 10_240;
const portMax = 32_767;
const portsPerProcess = 256;

/** Listens on `port`. Returns null if the port is in use. */
const listenOn = (port: number): Promise<Server | null> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(null));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });

/** Reserves a block of ports by listening on its first port until this process exits. Returns that port. */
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

/** Returns `count` distinct free ports. A port is not reused until the process has cycled through its whole block. */
export const freePorts = async (count: number): Promise<number[]> => {
  const first = await (firstPort ??= reservePortBlock());
  const ports: number[] = [];
  for (let tries = 0; ports.length < count && tries < portsPerProcess; tries++) {
    // Advance the counter before awaiting, so that a concurrent call tries a different port.
    const port = first + 1 + (portsAllocated++ % (portsPerProcess - 1));
    const server = await listenOn(port);
    if (server === null) continue;
    await new Promise((resolve) => server.close(resolve));
    ports.push(port);
  }
  if (ports.length < count) throw new Error("no free ports");
  return ports;
};

/**
 * Returns the command that starts the server under test: OURS=<command> if set, otherwise the built server. A missing
 * build is an error rather than a reason to skip, because a run that tested nothing must not pass.
 */
export const ourCommand = (): readonly string[] => {
  const given = process.env["OURS"];
  if (given !== undefined && given !== "") return given.split(" ");
  const { etcd } = ourBinaries;
  if (!existsSync(etcd)) throw new Error(`${etcd} is missing: npm run build`);
  return [etcd];
};

/**
 * Returns options for a new member that listens on free ports but advertises fixed URLs. All members created this way
 * have the same member and cluster IDs, and everything derived from them is the same.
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

/** Returns the flags for the data directory and the URLs, as part of the arguments of `launchBare`. */
export const addressFlags = (options: MemberOptions, scheme = "http"): string[] =>
  memberFlags({
    dataDir: options.dataDir,
    listenClientUrl: `${scheme}://127.0.0.1:${options.clientPort}`,
    advertiseClientUrl: options.advertiseClientUrl,
    listenPeerUrl: `${scheme}://127.0.0.1:${options.peerPort}`,
    advertisePeerUrl: options.advertisePeerUrl,
  });

const baseFlags = (options: MemberOptions): string[] => [
  ...addressFlags(options),
  `--initial-cluster=default=${options.advertisePeerUrl ?? `http://127.0.0.1:${options.peerPort}`}`,
  ...(options.flags ?? []),
];

interface Waiter {
  readonly matches: (line: string) => boolean;
  readonly resolve: (line: string) => void;
  readonly reject: (error: Error) => void;
}

/** A running member process and its log output. */
export class Member {
  readonly options: MemberOptions;
  /** Resolves when the process has exited and its output is closed. */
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
      env: { ...coresVariable(options), ...(options.env ?? { PATH: process.env["PATH"] ?? "" }) },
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

  /** Starts the program with the harness's flags and returns immediately. */
  static launch(options: MemberOptions): Member {
    return new Member(options, baseFlags(options));
  }

  /** Starts the program with only the given arguments. */
  static launchBare(options: MemberOptions, args: readonly string[]): Member {
    return new Member(options, args);
  }

  /** Starts the program and waits until it serves clients. */
  static async start(options: MemberOptions): Promise<Member> {
    const member = Member.launch(options);
    await member.ready();
    return member;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get hasExited(): boolean {
    return this.#exit !== null;
  }

  get port(): number {
    return this.options.clientPort;
  }

  /** The lines written to stderr so far. Only the most recent ones are kept if there are many. */
  get log(): readonly string[] {
    return this.#lines;
  }

  get stdout(): string {
    return this.#stdout;
  }

  /** Waits for the two log lines that show that the member is serving clients. */
  async ready(): Promise<void> {
    await this.waitForLog("ready to serve client requests");
    await this.waitForLog("serving client traffic ");
    this.#checkNodeVersion();
  }

  /** Throws if an etcd-ts member with the default environment does not run on the version of `useBundledNode`. */
  #checkNodeVersion(): void {
    const expected = process.env["MEMBER_NODE_VERSION"];
    if (expected === undefined || this.options.env !== undefined) return;
    const [, actual = expected] = /"go-version": ?"Node\.js v(.*?)"/.exec(this.#lines.join()) ?? [];
    if (actual !== expected) throw new Error(`the member runs on Node.js ${actual} instead of ${expected}`);
  }

  /** Returns the first log line that contains `text`, waiting for it if it has not been logged yet. */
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

  /** Controls reading of the log pipe: "later" pauses, "on" resumes, and "never" closes the pipe. */
  readLog(when: "later" | "on" | "never"): void {
    const { stderr } = this.#child;
    if (when === "later") stderr.pause();
    else if (when === "on") stderr.resume();
    else stderr.destroy();
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** Sends SIGTERM and returns how the process exited. If it does not exit in time, kills it and throws. */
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
   * Stops an etcd-ts member so that no shutdown work is left over. The server cuts a shutdown short after one second
   * and leaves the rest to the next start. In that case the member is restarted and stopped again.
   */
  async stopCleanly(triesLeft = 5): Promise<void> {
    await this.stop();
    if (this.#lines.some((line) => line.includes("closed etcd server"))) return;
    if (triesLeft === 0) throw new Error("no shutdown ran to completion");
    const restarted = new Member(this.options, this.#args);
    await restarted.ready();
    await restarted.stopCleanly(triesLeft - 1);
  }

  /** Kills the process with SIGKILL and waits for it to exit. */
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
    const isSetupFailure = this.#lines.slice(-5).some((line) => portTaken.test(line));
    if (isFailure(exit) && !isSetupFailure && process.env["REPORT_FAILED_MEMBERS"] === "1")
      process.stderr.write(memberFailedLine);
    for (const waiter of this.#waiters) waiter.reject(new Error("ended"));
    resolve(exit);
  }

  #missingLogError(text: string): Error {
    const tail = this.#lines.slice(-15).join("\n");
    const state = this.#exit === null ? "is still running" : `exited (${this.#exit.code ?? this.#exit.signal})`;
    return new Error(`${this.options.command.join(" ")} ${state} without logging: ${text}\n${tail}`);
  }
}

/**
 * Sizes the etcd-ts members that this process starts for 16 cores, unless MEMBER_CORES is set. Consecutive connections
 * are then served by different edge threads.
 */
export function useManyCores(): void {
  process.env["MEMBER_CORES"] ??= "16";
}

function coresVariable({ command }: MemberOptions): { GOMAXPROCS?: string } {
  const cores = process.env["MEMBER_CORES"];
  return cores !== undefined && command.includes(ourCommand().at(-1)!) ? { GOMAXPROCS: cores } : {};
}
