/** A load generator process that reads commands line by line and responds to each with a line of JSON. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import type { WorkloadContext, LoadArguments } from "./workload.js";

const responseTimeoutMs = 300_000;

export class InteractiveGenerator {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;
  readonly #name: string;

  constructor(context: WorkloadContext, settings: LoadArguments) {
    this.#name = `${context.server.name}: the load generator (${settings["call"]})`;
    this.#child = spawn(context.program, context.arguments(settings), { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async sendCommand<Output>(line: string): Promise<Output> {
    this.#child.stdin.write(`${line}\n`);
    return await this.readOutput();
  }

  /** Reads the next line of output without sending a command. */
  async readOutput<Output>(): Promise<Output> {
    const timer = setTimeout(() => this.close(), responseTimeoutMs);
    const line: IteratorResult<string, unknown> = await this.#lines.next();
    clearTimeout(timer);
    if (line.done === true) throw new Error(`${this.#name} has exited`);
    return JSON.parse(line.value) as Output;
  }

  close(): void {
    this.#child.kill("SIGKILL");
  }
}
