/** Load generator for `etcdctl check`: sends puts from many concurrent clients and measures their latency. */
import { clientText, type EtcdClient } from "../../client/index.js";
import { isTerminal, printError, standardFiles } from "../cli/index.js";
import { kvRpc } from "../../proto/index.js";

export interface LoadResult {
  readonly putsPerSecond: number;
  readonly slowestS: number;
  readonly meanS: number;
  readonly deviationS: number;
  /** Number of occurrences of each error message. */
  readonly errors: ReadonlyMap<string, number>;
  /** CPU usage of this process, as a fraction of one core. */
  readonly clientCpu: number;
}

interface LoadPlan {
  readonly clients: readonly EtcdClient[];
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly prefix: string;
  /** Maximum number of puts per second; unlimited if undefined. */
  readonly rate?: number;
  /** The load stops after `puts` requests or after `seconds`, whichever comes first. */
  readonly puts?: number;
  readonly seconds?: number;
  readonly signal: AbortSignal;
  readonly onPut?: () => void;
}

const randomBytes = 8;

function keyOf(prefix: Buffer, bytes: number): Buffer {
  const key = Buffer.alloc(prefix.length + bytes);
  key.set(prefix);
  for (let i = 0; i < randomBytes; i++) key[prefix.length + i] = Math.floor(Math.random() * 256);
  return key;
}

/** Runs the load to completion and returns its statistics. */
export async function runLoad(plan: LoadPlan): Promise<LoadResult> {
  const prefix = Buffer.from(plan.prefix);
  const value = Buffer.alloc(plan.valueBytes);
  const latencies: number[] = [];
  const errors = new Map<string, number>();
  const startMs = performance.now();
  const endMs = startMs + (plan.seconds ?? Infinity) * 1000;
  const cpu = process.cpuUsage();
  let startedCount = 0;
  const intervalMs = plan.rate === undefined ? 0 : 1000 / plan.rate;
  let nextMs = startMs;
  /** Waits until the rate limit allows another put. Returns false when the load should stop. */
  const waitForNextPut = async (): Promise<boolean> => {
    if (plan.signal.aborted || startedCount >= (plan.puts ?? Infinity)) return false;
    startedCount++;
    const atMs = nextMs;
    // Do not catch up on missed puts with a burst: the rate is an upper limit.
    nextMs = Math.max(nextMs + intervalMs, performance.now() - intervalMs * plan.clients.length);
    if (intervalMs > 0 && atMs > performance.now())
      await new Promise((resolve) => setTimeout(resolve, atMs - performance.now()));
    return performance.now() < endMs;
  };
  const work = async (client: EtcdClient): Promise<void> => {
    while (await waitForNextPut()) {
      const request = { key: keyOf(prefix, plan.keyBytes), value };
      const atMs = performance.now();
      try {
        await client.invoke(kvRpc.Put, request);
        latencies.push((performance.now() - atMs) / 1000);
      } catch (error) {
        const text = clientText(error);
        errors.set(text, (errors.get(text) ?? 0) + 1);
      }
      plan.onPut?.();
    }
  };
  await Promise.all(plan.clients.map(work));
  const tookS = (performance.now() - startMs) / 1000;
  const { user, system } = process.cpuUsage(cpu);
  return { ...statistics(latencies, tookS), errors, clientCpu: (user + system) / 1e6 / tookS };
}

function statistics(latencies: readonly number[], tookS: number): Omit<LoadResult, "errors" | "clientCpu"> {
  const count = Math.max(1, latencies.length);
  let sum = 0;
  let slowestS = 0;
  for (const latency of latencies) {
    sum += latency;
    slowestS = Math.max(slowestS, latency);
  }
  const meanS = sum / count;
  const squares = latencies.reduce((total, latency) => total + (latency - meanS) ** 2, 0);
  return { putsPerSecond: latencies.length / tookS, slowestS, meanS, deviationS: Math.sqrt(squares / count) };
}

const barWidth = 40;

/** A progress bar on stderr. On a terminal it updates continuously; otherwise it is printed once, at the end. */
export class ProgressBar {
  readonly #total: number;
  readonly #isLive = isTerminal(standardFiles.error);
  #done = 0;
  #drawnMs = 0;

  constructor(total: number) {
    this.#total = total;
  }

  add(count = 1): void {
    this.#done = Math.min(this.#total, this.#done + count);
    if (!this.#isLive || performance.now() - this.#drawnMs < 100) return;
    this.#drawnMs = performance.now();
    printError(`\r${this.#text()}`);
  }

  finish(): void {
    printError(`${this.#isLive ? "\r" : ""}${this.#text()}\n`);
  }

  #text(): string {
    const share = this.#done / this.#total;
    const filled = Math.round(share * barWidth);
    const bar = "-".repeat(Math.max(0, filled - 1)) + (filled > 0 ? ">" : "") + "_".repeat(barWidth - filled);
    return `${this.#done} / ${this.#total} [${bar}] ${(share * 100).toFixed(2)}%`;
  }
}
