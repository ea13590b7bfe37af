/**
 * Runs the load generators, each as a separate process: our own `load` (native/loadgen), h2load if it is installed, and
 * autocannon for the JSON gateway.
 */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unescape } from "node:querystring";
import { grpcCodeNames, type GrpcCode } from "../../src/proto/errors/index.js";
import { printable } from "../../src/tools/cli/index.js";
import { type Histogram } from "hdr-histogram-js";
import { base64, encodeMessage, frame } from "../../test/support/index.js";
import { busySeconds, cpuSecondsOf, preciseCpuSeconds, processCpuSeconds } from "./machine.js";
import { runForOutput, packageBin } from "./programs.js";
import { newHistogram, recordFile } from "./statistics.js";
import { rangeKey, type Target } from "./system-under-test.js";

/** CPU time of one server thread during the measurement. */
export interface ThreadCpu {
  readonly pid: number;
  readonly id: number;
  readonly name: string;
  readonly cpuNs: number;
}

/** Results of one run of a generator. */
export interface LoadResult {
  readonly requestsPerSecond: number;
  /** Number of requests that succeeded during the measurement. */
  readonly completed: number;
  /**
   * Bounds on the total number of successful requests. The outcome of failed and unfinished requests is unknown to the
   * client.
   */
  readonly succeededMin: number;
  readonly succeededMax: number;
  readonly failed: number;
  /** The number of failed requests for each error, if the generator reports it. */
  readonly errors?: readonly (readonly [error: string, count: number])[];
  /** The longest time in which a request was waiting and none succeeded, if the generator reports it. */
  readonly pauseMsMax?: number;
  /** User and system time of all server processes per completed request. */
  readonly cpuUs: number;
  /** CPU time of the generator per completed request. */
  readonly generatorCpuUs: number;
  /** CPU used by processes other than the servers and the generator, in cores. */
  readonly foreignCpu: number;
  readonly threads: readonly ThreadCpu[];
  readonly latency: Histogram | null;
  /** Latency in milliseconds, for generators that provide no histogram. */
  readonly latencyMs?: { readonly mean: number; readonly p50: number; readonly p99: number };
}

export interface LoadSettings {
  readonly call: "put" | "put-pod" | "range" | "serializable" | "grant" | "filled";
  readonly connections: number;
  readonly streams: number;
  /** Offered requests per second, or 0 for a closed loop. */
  readonly rate: number;
  /** Whether requests arrive at random, as a Poisson process. By default they are evenly spaced. */
  readonly isPoisson?: boolean;
  readonly warmupMs: number;
  readonly measureMs: number;
  readonly keys: number;
  /** Key prefix. Defaults to "key/". */
  readonly prefix?: string;
  /** Auth token to send with the requests. */
  readonly token?: string;
  readonly valueBytes: number;
  readonly seed: number;
  /** Directory for this run's temporary files. */
  readonly dir: string;
  /** If set, the measurement ends when this file is removed, or after `measureMs` at the latest. */
  readonly whileFile?: string;
  /** If set, the load ends after this many requests at the latest. */
  readonly requestsMax?: number;
  /** File that receives the scheduled time and the response time of each successful request; see native/loadgen. */
  readonly timelineFile?: string;
}

interface LoadOutput {
  readonly seconds: number;
  readonly completed: number;
  readonly succeededTotal: number;
  /** By status code and percent-encoded message, with a space between them. */
  readonly failed: Readonly<Record<string, number>>;
  readonly unfinished: number;
  readonly pauseMsMax: number;
  readonly serverCpuSeconds: number;
  readonly ownCpuSeconds: number;
  readonly threads: readonly ThreadCpu[];
}

const graceMs = 25_000;

function errorsOf({ failed, unfinished }: LoadOutput): [error: string, count: number][] {
  const errors = Object.entries(failed).map(([status, count]): [string, number] => {
    const [code, ...words] = status.split(" ");
    const name = grpcCodeNames[Number(code) as GrpcCode] ?? "the call ended without a valid status";
    return [[name, printable(unescape(words.join(" ")))].filter(Boolean).join(": "), count];
  });
  return unfinished === 0 ? errors : [...errors, ["no response by the end of the scenario", unfinished]];
}

/** Runs our own generator. */
export async function runLoad(program: string, target: Target, settings: LoadSettings): Promise<LoadResult> {
  const { call, connections, streams, rate, keys, seed, warmupMs, measureMs, dir } = settings;
  const latencies = join(dir, `latencies-${call}`);
  const args = { address: target.address, pid: target.pids.join(), call, connections, streams, rate, keys, seed };
  const more = { "warmup-ms": warmupMs, "measure-ms": measureMs, "value-bytes": settings.valueBytes, latencies };
  const { prefix, whileFile, timelineFile } = settings;
  // Tokens go through standard input, because every user can read a process's arguments.
  const tokens = settings.token === undefined ? target.tokens : (): string[] => [settings.token!];
  const token = tokens && "-";
  const poisson = settings.isPoisson === true ? 1 : undefined;
  const given = { prefix, token, poisson, while: whileFile, timeline: timelineFile, ...target.tls };
  const list = Object.entries({ ...args, ...more, ...given, "requests-max": settings.requestsMax })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${value}`);
  const meter = new ForeignCpuMeter(target);
  const printed = JSON.parse(await runForOutput(program, list, warmupMs + measureMs + graceMs, tokens)) as LoadOutput;
  const ownShare = (warmupMs / 1000 + printed.seconds) / printed.seconds;
  const foreignCpu = meter.foreignCores(printed.ownCpuSeconds * ownShare);
  const histogram = newHistogram();
  recordFile(histogram, latencies);
  rmSync(latencies);
  const failed = Object.values(printed.failed).reduce((sum, count) => sum + count, 0);
  const unconfirmed = failed + printed.unfinished;
  return {
    requestsPerSecond: printed.completed / printed.seconds,
    completed: printed.completed,
    succeededMin: printed.succeededTotal,
    succeededMax: printed.succeededTotal + unconfirmed,
    failed: unconfirmed,
    errors: errorsOf(printed),
    pauseMsMax: printed.pauseMsMax,
    cpuUs: (preciseCpuSeconds(printed.threads, printed.serverCpuSeconds, target.pids.length) * 1e6) / printed.completed,
    generatorCpuUs: (printed.ownCpuSeconds * 1e6) / printed.completed,
    foreignCpu,
    threads: printed.threads,
    latency: histogram,
  };
}

/** The results that only our own generator reports. */
const unreported = { generatorCpuUs: Number.NaN, foreignCpu: Number.NaN, threads: [], latency: null } as const;

/**
 * Runs h2load. It has a single request body, so it puts only one key, and it determines success by the HTTP status alone.
 */
export async function runH2load(target: Target, settings: LoadSettings): Promise<LoadResult> {
  const body = join(settings.dir, "h2load.body");
  writeFileSync(body, frame(encodeMessage("etcdserverpb.PutRequest", putOfOneKey(settings.valueBytes))));
  const seconds = wholeSeconds(settings.measureMs);
  const headers = ["--header=content-type: application/grpc", "--header=te: trailers"];
  const shape = [`-c${settings.connections}`, `-m${settings.streams}`, "-t1", `-D${seconds}`, `-d${body}`];
  const url = `http://${target.address}/etcdserverpb.KV/Put`;
  const before = cpuSecondsOf(target.pids);
  const text = await runForOutput("h2load", [...shape, ...headers, url], seconds * 1000 + graceMs);
  const cpu = cpuSecondsOf(target.pids) - before;
  const counts = /requests: \d+ total, (\d+) started, \d+ done, (\d+) succeeded, (\d+) failed/.exec(text);
  if (counts === null) throw new Error(`unexpected h2load output:\n${text}`);
  const [started, completed, failed] = counts.slice(1).map(Number) as [number, number, number];
  return {
    requestsPerSecond: completed / seconds,
    completed,
    succeededMin: completed,
    succeededMax: started,
    failed,
    cpuUs: (cpu * 1e6) / completed,
    ...unreported,
    latencyMs: { mean: h2loadMeanMs(text), p50: Number.NaN, p99: Number.NaN },
  };
}

/**
 * Reads the mean latency from h2load's summary. Percentiles would need its log file, which costs one write per request
 * on the cores that the servers use.
 */
function h2loadMeanMs(summary: string): number {
  const [, mean, unit = ""] = /^(?:time for )?request\s*:.*\s([\d.]+)(us|ms|s)\s+\S+\s+\S+%$/m.exec(summary) ?? [];
  return Number(mean) * ({ us: 0.001, ms: 1, s: 1000 }[unit] ?? Number.NaN);
}

interface AutocannonOutput {
  readonly "2xx": number;
  readonly non2xx: number;
  readonly errors: number;
  readonly duration: number;
  readonly latency: { readonly average: number; readonly p50: number; readonly p99: number };
}

/** Sends puts or range requests for one key through the JSON gateway. Durations are rounded to whole seconds. */
export async function runAutocannon(
  target: Target,
  settings: Pick<LoadSettings, "call" | "connections" | "valueBytes" | "warmupMs" | "measureMs">,
): Promise<LoadResult> {
  const { call, connections } = settings;
  const body = JSON.stringify(call === "put" ? putOfOneKey(settings.valueBytes) : { key: base64(rangeKey) });
  const runFor = async (ms: number): Promise<AutocannonOutput> => {
    const shape = ["--json", "-n", "-c", `${connections}`, "-d", `${wholeSeconds(ms)}`, "-m", "POST", "-b", body];
    const args = [...shape, "-H", "content-type=application/json", `http://${target.address}/v3/kv/${call}`];
    return JSON.parse(await runForOutput(packageBin("autocannon"), args, ms + graceMs)) as AutocannonOutput;
  };
  const failedIn = ({ non2xx, errors }: AutocannonOutput): number => non2xx + errors;
  const warmUp = await runFor(settings.warmupMs);
  const before = cpuSecondsOf(target.pids);
  const printed = await runFor(settings.measureMs);
  const cpu = cpuSecondsOf(target.pids) - before;
  const completed = printed["2xx"];
  const succeededMin = warmUp["2xx"] + completed;
  // Each of the two runs abandons one request per connection.
  const unconfirmed = failedIn(warmUp) + failedIn(printed) + 2 * connections;
  const { average, p50, p99 } = printed.latency;
  return {
    requestsPerSecond: completed / printed.duration,
    completed,
    succeededMin,
    succeededMax: succeededMin + unconfirmed,
    failed: failedIn(printed),
    cpuUs: (cpu * 1e6) / completed,
    ...unreported,
    latencyMs: { mean: average, p50, p99 },
  };
}

const wholeSeconds = (ms: number): number => Math.max(1, Math.round(ms / 1000));

function putOfOneKey(valueBytes: number): { key: string; value: string } {
  return { key: base64(rangeKey), value: base64("a".repeat(valueBytes)) };
}

/** Measures how much CPU other processes use, since a measurement on a busy machine is unreliable. */
export class ForeignCpuMeter {
  readonly #pids: readonly number[];
  readonly #busy = busySeconds();
  readonly #targetCpu: number;
  readonly #startMs = performance.now();
  readonly #cpu = processCpuSeconds("self");

  constructor({ pids, relayPids = [] }: Pick<Target, "pids" | "relayPids">) {
    this.#pids = [...pids, ...relayPids];
    this.#targetCpu = cpuSecondsOf(this.#pids);
  }

  /**
   * Returns the CPU used by other processes since construction, in cores. `generatorCpuSeconds` is the CPU time of a
   * generator that is not one of the target's processes.
   */
  foreignCores(generatorCpuSeconds = 0): number {
    const target = cpuSecondsOf(this.#pids) - this.#targetCpu;
    const bench = processCpuSeconds("self") - this.#cpu;
    const foreign = busySeconds() - this.#busy - target - bench - generatorCpuSeconds;
    const seconds = (performance.now() - this.#startMs) / 1000;
    return Math.max(0, foreign / seconds);
  }
}
