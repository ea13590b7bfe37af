/**
 * Drives one client, and records what it experiences.
 *
 * Each client library has an adapter: a process that reads `Settings` from its environment, acquires a lock with a
 * lease that it keeps alive, watches two keys, and exits at the end of its input. It executes the lines "put ID" and
 * "get ID" concurrently, uses only the library's own retries for them, and prints these lines:
 *
 *   ready
 *   ok ID REVISION       For a get, the revision in which the busy key was last changed.
 *   failed ID REASON
 *   event KEY REVISION
 *   ended KEY REASON     The library has given up on a watch, or on waiting for a lock.
 *   lost REASON          The library has given up on a lease.
 */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { callTimeoutMs, type CallRecord, type History } from "./outcome.js";

export type Settings = Record<
  /** Comma-separated host:port pairs. */
  | "ENDPOINTS"
  /** The password of root, or empty. */
  | "PASSWORD"
  /** A key that the test writes continuously, and one that it writes only before and after the faults. */
  | "BUSY_KEY"
  | "QUIET_KEY"
  | "OWN_KEY"
  /** The name of the lock. Empty if the client cannot hold one. */
  | "LOCK"
  | "TTL_SECONDS"
  | "TIMEOUT_SECONDS"
  /** A directory for the adapter's files. */
  | "DIRECTORY",
  string
>;

export class Probe {
  readonly settings: Settings;
  readonly history: History = { calls: [], events: new Map(), endedWatches: [], lostLeases: [] };
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #exited: Promise<unknown>;
  #isReady = false;
  #errors = "";

  constructor(command: readonly string[], settings: Settings) {
    this.settings = settings;
    // A client that starts must not starve the members, or this process, which carries their peer traffic.
    this.#child = spawn("nice", ["-n", "3", ...command], { env: { ...process.env, ...settings } });
    this.#exited = once(this.#child, "close");
    // The exit is reported by `isReady`.
    this.#child.stdin.on("error", () => {});
    this.#child.stderr.on("data", (bytes: Buffer) => (this.#errors = (this.#errors + bytes.toString()).slice(-2000)));
    createInterface(this.#child.stdout).on("line", (line) => this.#receive(line));
  }

  /** Throws if the adapter has exited. */
  get isReady(): boolean {
    if ((this.#child.exitCode ?? this.#child.signalCode) !== null)
      throw new Error(`${this.#child.spawnargs.join(" ")} has exited: ${this.#errors}`);
    return this.#isReady;
  }

  /** Sends a put or a get, in turn. */
  call(): void {
    const { calls } = this.history;
    const call: CallRecord = { method: calls.length % 2 === 0 ? "put" : "get", sentMs: performance.now() };
    this.#child.stdin.write(`${call.method} ${calls.push(call) - 1}\n`);
  }

  async stop(): Promise<void> {
    this.#child.stdin.end();
    // An adapter that hangs in its first calls does not read its input.
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), 2 * callTimeoutMs);
    await this.#exited;
    clearTimeout(timer);
  }

  #receive(line: string): void {
    const [kind, subject = "", ...rest] = line.split(" ");
    const { calls, events, endedWatches, lostLeases } = this.history;
    const atMs = performance.now();
    const detail = rest.join(" ");
    const call = calls[Number(subject)];
    if (kind === "ready") this.#isReady = true;
    else if (kind === "ok" && atMs - call!.sentMs <= callTimeoutMs) call!.response = { atMs, revision: Number(detail) };
    else if (kind === "failed") call!.error = detail;
    else if (kind === "event" && !events.has(Number(detail))) events.set(Number(detail), { key: subject, atMs });
    else if (kind === "ended") endedWatches.push({ key: subject, atMs, reason: detail });
    else if (kind === "lost") lostLeases.push({ atMs, reason: `${subject} ${detail}` });
  }
}
