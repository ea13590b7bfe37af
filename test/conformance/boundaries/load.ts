/** A clientv3 load (../../e2e/clientv3/round_trips.go) that runs next to the boundary cases and must not notice them. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { until } from "../../support/index.js";
import { rootPassword, type Step } from "./session.js";

/** Steps that may rightly fail the load's calls: they delete its key, raise an alarm, set a quota or end its token. */
const disruptive = /DeleteRange|delete_range|Alarm|Tenants|Auth\/(User|Role|AuthEnable|AuthDisable)/;

export class Clientv3Load {
  /** Number of writes that were read back. */
  roundTrips = 0;
  /** Errors of the round trips that overlapped no disruptive step. */
  readonly failures: string[] = [];
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #results: AsyncIterator<string>;
  #running: Promise<void> | null = null;
  #isDisrupted = false;

  /** `program` is the result of `clientv3Program`. */
  constructor(program: string, ports: readonly number[]) {
    const endpoints = ports.map((port) => `127.0.0.1:${port}`).join();
    const env = { ROOT_PASSWORD: rootPassword };
    this.#child = spawn(program, ["round-trips", endpoints], { stdio: ["pipe", "pipe", "inherit"], env });
    this.#results = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
  }

  /** Called before each step. Starts a round trip, unless one is still in flight. */
  overlap({ label }: Step): void {
    this.#isDisrupted = (this.#running !== null && this.#isDisrupted) || disruptive.test(label);
    this.#running ??= this.#roundTrip(label).finally(() => (this.#running = null));
  }

  /** Waits for the round trip in flight. */
  async idle(): Promise<void> {
    await this.#running;
  }

  /** Makes round trips while `restart` runs. Their calls may fail, but must not lose a write. */
  async during(restart: () => Promise<void>): Promise<void> {
    await this.idle();
    this.#isDisrupted = false;
    let isOver = false;
    const restarted = restart().finally(() => (isOver = true));
    const load = until(() => this.#roundTrip("a restart", /^(put|get): /).then(() => isOver), "the restart ends");
    await Promise.all([restarted, load]);
  }

  async #roundTrip(label: string, allowedError?: RegExp): Promise<void> {
    this.#child.stdin.write("\n");
    const { value = "the client has exited" } = (await this.#results.next()) as { value?: string };
    if (value === "ok") this.roundTrips++;
    else if (!this.#isDisrupted && allowedError?.test(value) !== true) this.failures.push(`${value} during ${label}`);
  }

  async close(): Promise<void> {
    this.#isDisrupted = true;
    this.#child.kill();
    await this.#running;
  }
}
