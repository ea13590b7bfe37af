/** A run of the load generator that obeys line by line, and answers each with a line of JSON. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import type { Arena, LoadArguments } from "./trial.js";

const answerMs = 300_000;

export class Commanded {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;
  readonly #name: string;

  constructor(arena: Arena, settings: LoadArguments) {
    this.#name = `${arena.server.name}: the load generator (${settings["call"]})`;
    this.#child = spawn(arena.program, arena.arguments(settings), { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async ask<Answer>(line: string): Promise<Answer> {
    this.#child.stdin.write(`${line}\n`);
    return await this.answer();
  }

  /** The next line, for which nothing need be asked. */
  async answer<Answer>(): Promise<Answer> {
    const timer = setTimeout(() => this.close(), answerMs);
    const line: IteratorResult<string, unknown> = await this.#lines.next();
    clearTimeout(timer);
    if (line.done === true) throw new Error(`${this.#name} has exited`);
    return JSON.parse(line.value) as Answer;
  }

  close(): void {
    this.#child.kill("SIGKILL");
  }
}
