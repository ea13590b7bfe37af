/** Makes the calls of a load through etcd's Go client, which runs in a child process (../clientv3/calls.go). */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import type { HistoryEvent } from "../history.js";
import type { Call, CallResponse, ClientLibrary } from "./call.js";

type Output = { readonly id: string; readonly response: CallResponse | null } | { readonly events: HistoryEvent[] };

export class Clientv3Calls implements ClientLibrary {
  readonly events: HistoryEvent[] = [];
  acknowledgedWrites = 0;
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #pending = new Map<string, (outcome: CallResponse | "unknown") => void>();
  readonly #exited: Promise<void>;
  #hasExited = false;

  /** `program` is the result of `clientv3Program`. */
  constructor(program: string, ports: readonly number[], watchedPrefix = "") {
    const endpoints = ports.map((port) => `127.0.0.1:${port}`).join();
    this.#child = spawn(program, ["calls", endpoints], {
      stdio: ["pipe", "pipe", "inherit"],
      env: { WATCHED_PREFIX: watchedPrefix },
    });
    createInterface(this.#child.stdout).on("line", (line) => this.#receive(JSON.parse(line) as Output));
    this.#exited = once(this.#child, "close").then(() => {
      this.#hasExited = true;
      for (const resolve of this.#pending.values()) resolve("unknown");
    });
  }

  get watchedRevision(): number {
    if (this.#hasExited) throw new Error("the clientv3 process has exited");
    return this.events.at(-1)?.revision ?? 1;
  }

  async send(call: Call): Promise<CallResponse | "unknown" | "not executed"> {
    if (!this.#child.stdin.writable) return "not executed";
    this.#child.stdin.write(`${JSON.stringify(call)}\n`);
    return new Promise((resolve) => this.#pending.set(call.id, resolve));
  }

  close(): Promise<void> {
    // The last line may be cut short.
    this.#child.stdout.destroy();
    this.#child.stdin.destroy();
    return this.#exited;
  }

  #receive(output: Output): void {
    if ("events" in output) {
      // JSON omits the undefined fields, which the checker compares too.
      for (const { revision, key, state, previous } of output.events)
        this.events.push({ revision, key, state, previous });
      return;
    }
    if (output.response?.hasChanged === true) this.acknowledgedWrites++;
    this.#pending.get(output.id)!(output.response ?? "unknown");
    this.#pending.delete(output.id);
  }
}
