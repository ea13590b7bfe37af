/** One member of a test cluster, across restarts. */
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { TestMember } from "./api.js";
import { GuardedProcess } from "./guarded-process.js";
import { memberFlags } from "./member-flags.js";
import type { PortBlock } from "./port-block.js";

/** A member listens well before it is ready, so polling more often would only take CPU time from it. */
const pollMs = 25;
const quotedLogLines = 6;

export class MemberProcess implements TestMember {
  readonly name: string;
  readonly endpoint: string;
  readonly dataDir: string;
  readonly ports: PortBlock;
  /** The URL that peers dial. */
  readonly peerUrl: string;
  isPaused = false;
  isIsolated = false;
  readonly #logFile: string;
  /** A member opens its client port before it has checked its settings, and its peer port afterward. */
  readonly #awaitedPorts: readonly number[];
  #process: GuardedProcess | undefined;

  constructor(
    name: string,
    dir: string,
    ports: PortBlock,
    { hasTls, hasPeers }: { hasTls: boolean; hasPeers: boolean },
  ) {
    this.name = name;
    this.endpoint = `${hasTls ? "https" : "http"}://127.0.0.1:${ports.client}`;
    this.dataDir = join(dir, name);
    this.ports = ports;
    this.peerUrl = `http://127.0.0.1:${hasPeers ? ports.peerProxy : ports.peer}`;
    this.#awaitedPorts = hasPeers ? [ports.client, ports.peer] : [ports.client];
    this.#logFile = join(dir, `${name}.log`);
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  logs(): string {
    return readFileSync(this.#logFile, "utf8");
  }

  /** `flags` come last, so they take precedence. */
  launch(program: string, flags: readonly string[]): void {
    const own = memberFlags({
      name: this.name,
      dataDir: this.dataDir,
      listenClientUrl: this.endpoint,
      listenPeerUrl: `http://127.0.0.1:${this.ports.peer}`,
      advertisePeerUrl: this.peerUrl,
    });
    this.#process = new GuardedProcess([program, ...own, ...flags], this.#logFile);
  }

  /** Waits until the member accepts connections. Rejects if the process exits or the deadline passes. */
  async listening(deadline: number): Promise<void> {
    for (const port of this.#awaitedPorts) {
      while (!(await this.#accepts(port))) {
        if (this.pid === undefined || performance.now() > deadline) throw this.startError();
        await delay(pollMs);
      }
    }
  }

  startError(cause?: unknown): Error {
    const lines = this.logs().trimEnd().split("\n");
    // A usage error comes first, before a long help text. Other errors come last.
    if (lines.length > 2 * quotedLogLines) lines.splice(quotedLogLines, lines.length - 2 * quotedLogLines, "…");
    const what = this.pid === undefined ? "exited" : "did not become ready";
    return new Error(
      `the etcd member ${this.name} ${what}. Its log:\n${lines.join("\n")}`,
      cause === undefined ? {} : { cause },
    );
  }

  setPaused(isPaused: boolean): void {
    this.isPaused = isPaused && this.pid !== undefined;
    this.#process?.signal(isPaused ? "SIGSTOP" : "SIGCONT");
  }

  async kill(): Promise<void> {
    this.isPaused = false;
    await this.#process?.kill();
  }

  #accepts(port: number): Promise<boolean> {
    return new Promise((resolve) => {
      const socket = connect(port, "127.0.0.1");
      socket.once("error", () => resolve(false));
      socket.once("connect", () => {
        socket.destroy();
        resolve(true);
      });
    });
  }
}
