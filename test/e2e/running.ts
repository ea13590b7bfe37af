/**
 * Helpers to run commands that continue until they are stopped, and to mask the parts of their output that may differ.
 */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { until } from "../support/index.js";
import { programEnv } from "./pair.js";

/** A running command whose output is captured. */
export class RunningCommand {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #exited: Promise<void>;
  #output = "";

  /** With `bar`, stderr is assumed to hold only a progress bar and is discarded. */
  constructor([program = "", ...args]: readonly string[], env: NodeJS.ProcessEnv = {}, bar?: "bar") {
    this.#child = spawn(program, args, {
      stdio: ["pipe", "pipe", "pipe"],
      env: { ...programEnv, ...env },
    });
    const { stdout, stderr } = this.#child;
    for (const stream of [stdout, stderr]) {
      stream.on("data", (chunk: Buffer) => {
        if (bar === undefined || stream === stdout) this.#output += chunk.toString();
      });
    }
    this.#child.stdin.on("error", () => {});
    this.#exited = new Promise((resolve) =>
      this.#child.once("close", (code, signal) => {
        if (code !== 0) this.#output += `status ${code ?? signal}`;
        resolve();
      }),
    );
  }

  write(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  get output(): string {
    return masked(this.#output);
  }

  /** Waits until `lines` lines have been printed, and returns the output. */
  async waitForLines(lines: number): Promise<string> {
    await until(
      () => this.#output.split("\n").length > lines,
      () => `${lines} lines, but got only ${JSON.stringify(this.#output)}`,
    );
    return this.output;
  }

  /** Sends `signal`, if given, then waits for the command to exit and returns its output. */
  async end(signal?: NodeJS.Signals): Promise<string> {
    if (signal !== undefined) this.#child.kill(signal);
    await this.#exited;
    return this.output;
  }
}

/**
 * Masks what varies between runs: lease IDs, which the server chooses, Raft terms, remaining TTLs, and log lines, which
 * contain times.
 */
export const masked = (text: string): string =>
  text
    .replace(/"(ID|id)"( ?: ?)\d+/g, '"$1"$2LEASE')
    .replace(/"lease":\d+/g, '"lease":LEASE')
    .replace(/\b[0-9a-f]{15,16}\b/g, "LEASE")
    .replace(/("raft_term":|"RaftTerm" : )\d+/g, "$1N")
    .replace(/remaining\(\d+s\)/g, "remaining(N)")
    .replace(/^\{"level".*$/gm, "LOG");
