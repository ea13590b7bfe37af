/** Shared code for benchmarks that measure open-loop put latency while a background operation interferes. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { etcdBinaries, ourCommand, packageRoot } from "../../test/support/index.js";
import { runLoad, type LoadSettings } from "./generators.js";
import { Server } from "./server.js";
import { percentileMs } from "./statistics.js";
import type { Implementation } from "./system-under-test.js";

/** Maximum time for which puts are measured during an operation. */
export const interferenceMsMax = 120_000;
/** Delay from the start of the puts to the start of the operation: their warm-up plus a margin. */
const leadMs = 1500;

const largeQuotaFlag = "--quota-backend-bytes=8589934592";

export interface PutLatency {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly foreignCpu: number;
}

/** A running server and a scratch directory for the load generator. */
interface Fixture {
  readonly server: Server;
  readonly dir: string;
}

/**
 * Runs `puts` for as long as `operation` lasts, and returns the results of both. The load continues while `whileFile`
 * exists.
 */
export async function measureDuring<P, D>(
  whileFile: string,
  operation: () => Promise<D>,
  puts: (whileFile: string) => Promise<P>,
): Promise<[P, D]> {
  writeFileSync(whileFile, "");
  const runOperation = async (): Promise<D> => {
    await delay(leadMs);
    try {
      return await operation();
    } finally {
      rmSync(whileFile, { force: true });
    }
  };
  return await Promise.all([puts(whileFile), runOperation()]);
}

/** Command-line options that all of these benchmarks accept. */
const commonOptions = {
  revisions: { type: "string", default: "1500000" },
  keys: { type: "string", default: "1000000" },
  bytes: { type: "string", default: "100" },
  servers: { type: "string", default: "ours,etcd" },
  turns: { type: "string", default: "3" },
  seconds: { type: "string", default: "20" },
  rate: { type: "string", default: "2000" },
  load: { type: "string", default: join(packageRoot, "native", "target", "release", "load") },
  folder: { type: "string", default: tmpdir() },
} as const;

/** Parses --servers: "ours", "etcd", or both separated by a comma. */
export async function parseImplementations(servers: string): Promise<Implementation[]> {
  const cache = await etcdBinaries();
  return servers.split(",").map((name) => {
    if (name === "ours") return { name, command: ourCommand() };
    if (cache.kind === "skipped") throw new Error(cache.reason);
    return { name: "etcd", command: [cache.binaries.etcd] };
  });
}

export class InterferenceBench {
  readonly values: ReturnType<typeof parseArgs<{ options: typeof commonOptions }>>["values"];

  constructor(args: string[] = process.argv.slice(2)) {
    this.values = parseArgs({ args, options: commonOptions }).values;
  }

  /** Puts at full speed until the store reaches --revisions. Returns the revision. */
  async fill({ server, dir }: Fixture): Promise<number> {
    for (;;) {
      const revision = await server.revision();
      if (revision >= Number(this.values.revisions)) return revision;
      await runLoad(this.values.load, server, { ...this.#settings(dir, 1000, 0), warmupMs: 0 });
    }
  }

  async puts({ server, dir }: Fixture, measureMs: number, whileFile?: string): Promise<PutLatency> {
    const settings = {
      ...this.#settings(dir, measureMs, Number(this.values.rate)),
      ...(whileFile === undefined ? {} : { whileFile }),
    };
    const { latency, foreignCpu, failed } = await runLoad(this.values.load, server, settings);
    if (failed > 0 && server.name !== "etcd") throw new Error(`${server.name}: ${failed} puts failed`);
    const at = (percentile: number): number => Number(percentileMs(latency!, percentile).toFixed(3));
    return { p50Ms: at(50), p99Ms: at(99), maxMs: at(100), foreignCpu };
  }

  /** Like `puts`, but for as long as `operation` lasts. Also returns the operation's result. */
  async putsWhile<T>(fixture: Fixture, operation: () => Promise<T>): Promise<[PutLatency, T]> {
    return await measureDuring(join(fixture.dir, "disturbed"), operation, (whileFile) =>
      this.puts(fixture, interferenceMsMax, whileFile),
    );
  }

  /** Runs a scenario on each server, once per run, and prints one JSON line with all results. */
  async run(scenario: (fixture: Fixture) => Promise<object>, flags: readonly string[] = []): Promise<void> {
    const results: object[] = [];
    for (let n = 0; n < Number(this.values.turns); n++) {
      for (const implementation of await parseImplementations(this.values.servers)) {
        const result = { server: implementation.name, ...(await this.#runOnce(implementation, scenario, flags)) };
        process.stderr.write(`${JSON.stringify(result)}\n`);
        results.push(result);
      }
    }
    process.stdout.write(`${JSON.stringify({ ...this.values, results })}\n`);
  }

  async #runOnce(
    implementation: Implementation,
    scenario: (fixture: Fixture) => Promise<object>,
    flags: readonly string[],
  ): Promise<object> {
    const dir = mkdtempSync(join(this.values.folder, "etcd-ts-load-"));
    const server = await Server.start(implementation, this.values.folder, { flags: [largeQuotaFlag, ...flags] });
    try {
      return await scenario({ server, dir });
    } finally {
      await server.stop();
      rmSync(dir, { recursive: true, force: true });
    }
  }

  #settings(dir: string, measureMs: number, rate: number): LoadSettings {
    const { keys, bytes } = this.values;
    return {
      call: "put",
      connections: rate === 0 ? 100 : 10,
      streams: 10,
      rate,
      warmupMs: 1000,
      measureMs,
      keys: Number(keys),
      valueBytes: Number(bytes),
      seed: 1,
      dir,
    };
  }
}
