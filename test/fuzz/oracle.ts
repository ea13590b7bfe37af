/**
 * Uses Go's own parsers as the reference for ours. A small program (oracle/) is built once into the test cache and
 * queried over pipes. Tests that need it are skipped if Go is missing.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { goProgram, packageRoot } from "../support/index.js";

/** The oracle's response: Go's output, or its error message with no-break spaces replaced by plain ones. */
type Verdict =
  | { readonly accepted: true; readonly bytes: Buffer }
  | { readonly accepted: false; readonly text: string };

/**
 * "p": parse and re-encode a protobuf message. "j": decode a JSON body to a message. "e": encode a message as JSON.
 * "u": parse a member's URL.
 */
type Operation = "p" | "j" | "e" | "u";

/** A running oracle process. Requests may be pipelined, and responses arrive in order. */
export class Oracle {
  readonly #child: ChildProcess;
  readonly #waiting: { resolve(verdict: Verdict): void; reject(error: Error): void }[] = [];
  #pending: Buffer = Buffer.alloc(0);

  /** Starts the oracle. Returns undefined if Go is missing. */
  static async start(): Promise<Oracle | undefined> {
    const program = await goProgram("proto-oracle", join(packageRoot, "test", "fuzz", "oracle"));
    return program === null ? undefined : new Oracle(program);
  }

  private constructor(program: string) {
    this.#child = spawn(program, { stdio: ["pipe", "pipe", "inherit"] });
    this.#child.stdout!.on("data", (chunk: Buffer) => this.#handleOutput(chunk));
    this.#child.on("exit", (code) => {
      for (const { reject } of this.#waiting.splice(0)) reject(new Error(`the oracle exited with code ${code}`));
    });
  }

  query(operation: Operation, name: string, data: Uint8Array): Promise<Verdict> {
    const head = Buffer.alloc(6);
    head.writeUInt32LE(2 + name.length + data.length, 0);
    head.write(operation, 4, "latin1");
    head[5] = name.length;
    this.#child.stdin!.write(Buffer.concat([head, Buffer.from(name), data]));
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  stop(): void {
    this.#child.stdin!.end();
  }

  #handleOutput(chunk: Buffer): void {
    this.#pending = Buffer.concat([this.#pending, chunk]);
    let at = 0;
    while (this.#pending.length - at >= 4) {
      const end = at + 4 + this.#pending.readUInt32LE(at);
      if (end > this.#pending.length) break;
      const bytes = this.#pending.subarray(at + 5, end);
      const accepted = this.#pending[at + 4] === 1;
      const verdict: Verdict = accepted
        ? { accepted, bytes: Buffer.from(bytes) }
        : { accepted, text: plainSpaces(bytes.toString()) };
      this.#waiting.shift()!.resolve(verdict);
      at = end;
    }
    this.#pending = this.#pending.subarray(at);
  }
}

/**
 * Replaces no-break spaces with plain ones. Go's protobuf error messages deliberately use one or the other, depending
 * on the build.
 */
export function plainSpaces(text: string): string {
  return text.replaceAll("\u00a0", " ");
}
