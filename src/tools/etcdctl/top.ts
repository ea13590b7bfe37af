/**
 * etcdctl top (an etcd-ts extension): a periodically refreshed view of each member's request rates, latencies and lag,
 * and of the most frequently written prefixes.
 */
import { bytesText } from "../../platform/base/index.js";
import { clientText, Watch, type EtcdClient } from "../../client/index.js";
import {
  columnsText,
  command,
  CommandError,
  durationFlag,
  ExitCode,
  intFlag,
  isTerminal,
  painter,
  print,
  printable,
  shortened,
  standardFiles,
  textOf,
} from "../cli/index.js";
import type { Paint } from "../cli/index.js";
import { decodeStatusResponse, encodeRangeRequest, encodeStatusRequest } from "../../proto/index.js";
import type { StatusResponse } from "../../proto/index.js";
import { clusterFlag } from "./global-flags.js";
import { keyRange } from "./range.js";
import { readMetrics, type Metrics } from "./server-metrics.js";
import { targetEndpoints, Session } from "./session.js";
import { segmentsOf } from "./tree.js";

const prefixesShown = 10;
/** Maximum number of prefixes per interval; further ones are counted together. */
const prefixesMax = 10_000;
/** A lag of more entries than this is highlighted. */
const lagHighlighted = 1000;
const unknown = "-";
const defaultWidth = 80;

/** The state of one member at one poll. */
interface Sample {
  readonly atMs: number;
  readonly status: StatusResponse;
  /** Undefined if the endpoint does not serve /metrics. */
  readonly metrics: Metrics | undefined;
  /** Latency of a linearizable read. */
  readonly readMs: number;
}

class Member {
  readonly endpoint: string;
  /** Why the last poll failed; empty if it succeeded. */
  error = "";
  readonly #session: Session;
  readonly #client: EtcdClient;
  #before: Sample | undefined;
  #now: Sample | undefined;

  constructor(endpoint: string, session: Session, client: EtcdClient) {
    this.endpoint = endpoint;
    this.#session = session;
    this.#client = client;
  }

  get status(): StatusResponse | undefined {
    return this.#now?.status;
  }

  async poll(): Promise<void> {
    this.#before = this.#now;
    this.#now = undefined;
    const atMs = performance.now();
    const options = { deadline: atMs + this.#session.flags["command-timeout"], isRepeatable: true };
    try {
      const status = await this.#client.call("/etcdserverpb.Maintenance/Status", encodeStatusRequest({}), options);
      const readFromMs = performance.now();
      const request = encodeRangeRequest({ key: Buffer.of(0), countOnly: true });
      await this.#client.call("/etcdserverpb.KV/Range", request, options);
      const readMs = performance.now() - readFromMs;
      const metrics = await readMetrics(this.endpoint, this.#session.security.tls).catch(() => undefined);
      this.#now = { atMs, status: decodeStatusResponse(status), metrics, readMs };
      this.error = "";
    } catch (error) {
      this.error = clientText(error);
    }
  }

  /** The cells under `stateTitles`. */
  stateRow(leader: StatusResponse | undefined, paint: Paint): readonly string[] {
    const { status } = this;
    if (status === undefined) return [printable(this.endpoint), paint("red", "error"), unknown, unknown, unknown];
    const isLeader = status.leader === status.header?.memberId;
    const lag = Math.max(0, (leader?.raftIndex ?? status.raftIndex) - status.raftAppliedIndex);
    return [
      printable(this.endpoint),
      isLeader ? paint("green", "leader") : status.isLearner ? "learner" : "follower",
      lag > lagHighlighted ? paint("red", String(lag)) : String(lag),
      bytesText(status.dbSize),
      this.#memory(),
    ];
  }

  /** The cells under `loadTitles`. */
  loadRow(): readonly string[] {
    const calls = "grpc_server_handled_total";
    return [
      printable(this.endpoint),
      this.#rate(calls),
      this.#rate(`${calls} Range`),
      this.#rate(`${calls} Put`, `${calls} Txn`, `${calls} DeleteRange`),
      this.#now === undefined ? unknown : `${this.#now.readMs.toFixed(1)}ms`,
      this.#mean("etcd_disk_wal_fsync_duration_seconds"),
      this.#mean("etcd_disk_backend_commit_duration_seconds"),
    ];
  }

  #memory(): string {
    const bytes = this.#now?.metrics?.get("process_resident_memory_bytes");
    return bytes === undefined ? unknown : bytesText(bytes);
  }

  /** Returns the total increase of these counters since the previous poll, if known. */
  #increase(...names: readonly string[]): number | undefined {
    const [before, now] = [this.#before?.metrics, this.#now?.metrics];
    if (before === undefined || now === undefined) return undefined;
    return names.reduce((sum, name) => sum + (now.get(name) ?? 0) - (before.get(name) ?? 0), 0);
  }

  #rate(...names: readonly string[]): string {
    const increase = this.#increase(...names);
    if (increase === undefined) return unknown;
    return String(Math.round((increase * 1000) / (this.#now!.atMs - this.#before!.atMs)));
  }

  #mean(histogram: string): string {
    const [sum, count] = [this.#increase(`${histogram}_sum`), this.#increase(`${histogram}_count`)];
    if (sum === undefined || count === undefined || count <= 0) return unknown;
    return `${((sum / count) * 1000).toFixed(1)}ms`;
  }
}

const stateTitles = ["endpoint", "role", "lag", "db size", "memory"];
const loadTitles = ["endpoint", "calls/s", "reads/s", "writes/s", "read", "fsync", "commit"];

function membersText(members: readonly Member[], paint: Paint, width: number): string {
  const leader = members.find(
    ({ status }) => status !== undefined && status.leader === status.header?.memberId,
  )?.status;
  const errors = members.filter(({ error }) => error !== "");
  return [
    columnsText(
      stateTitles,
      members.map((member) => member.stateRow(leader, paint)),
      width,
    ) + errors.map(({ endpoint, error }) => errorLine(`${endpoint}: ${error}`, width)).join(""),
    columnsText(
      loadTitles,
      members.map((member) => member.loadRow()),
      width,
    ),
  ].join("\n");
}

const errorLine = (text: string, width: number): string => `${shortened(printable(text), width)}\n`;

/** Counts changes by prefix, from a watch on all keys. */
class Prefixes {
  #error = "";
  #counts = new Map<string, number>();
  readonly #depth: number;

  constructor(depth: number) {
    this.#depth = depth;
  }

  async follow(client: EtcdClient): Promise<void> {
    const range = keyRange("", undefined, { prefix: true, "from-key": false });
    try {
      for await (const { events, cancelReason } of new Watch(client, range, { needsLeader: false }).responses()) {
        for (const { kv } of events) if (kv !== undefined) this.#add(textOf(kv.key));
        this.#error = cancelReason.replace(/^rpc error: .*? desc = /, "");
      }
      this.#error ||= "the watch was canceled";
    } catch (error) {
      this.#error = clientText(error);
    }
  }

  #add(key: string): void {
    const parts = segmentsOf(key);
    const known = parts.slice(0, Math.max(1, Math.min(this.#depth, parts.length - 1))).join("");
    const prefix = this.#counts.has(known) || this.#counts.size < prefixesMax ? known : "(others)";
    this.#counts.set(prefix, (this.#counts.get(prefix) ?? 0) + 1);
  }

  /** Returns the table of the busiest prefixes, and resets the counts. */
  drainText(seconds: number, width: number): string {
    if (this.#error !== "") return errorLine(`cannot watch keys: ${this.#error}`, width);
    const busiest = [...this.#counts].sort(([, a], [, b]) => b - a).slice(0, prefixesShown);
    this.#counts = new Map();
    const rows = busiest.map(([prefix, count]) => [printable(prefix), (count / seconds).toFixed(1)]);
    return rows.length === 0 ? "no keys changed\n" : columnsText(["prefix", "changes/s"], rows, width);
  }
}

export const topCommand = command({
  use: "top",
  short: "Shows the load on each member and the busiest prefixes",
  isExtension: true,
  flags: {
    ...clusterFlag,
    interval: durationFlag("Time between updates", 2000, "2s"),
    count: intFlag("Number of updates (default: unlimited on a terminal, otherwise 1)"),
    depth: intFlag("Number of slash-separated key segments that form a prefix", 2),
  },
  run: async (invocation) => {
    if (invocation.args.length > 0) throw new CommandError(ExitCode.BadArgs, "top takes no arguments");
    const { interval, count, depth } = invocation.flags;
    if (interval <= 0 || count < 0 || depth < 1)
      throw new CommandError(ExitCode.BadArgs, "--interval, --count and --depth must be positive");
    const session = await Session.of(invocation);
    const endpoints = await targetEndpoints(session, invocation);
    const members = await Promise.all(
      endpoints.map(
        async (one) =>
          new Member(one, session, await session.connect([one], session.security, { onFailure: undefined })),
      ),
    );
    const prefixes = new Prefixes(depth);
    void prefixes.follow(await session.connect());
    const isLive = isTerminal(standardFiles.output);
    const paint = painter(invocation.environment);
    await Promise.all(members.map((member) => member.poll()));
    for (let polls = 0, lastMs = performance.now(); polls < (count || (isLive ? Infinity : 1)); polls++) {
      await new Promise((resolve) => setTimeout(resolve, interval));
      await Promise.all(members.map((member) => member.poll()));
      const nowMs = performance.now();
      const width = (isLive && process.stdout.columns) || defaultWidth;
      const changes = prefixes.drainText((nowMs - lastMs) / 1000, width);
      lastMs = nowMs;
      const separator = isLive ? "\x1b[H\x1b[J" : polls > 0 ? "\n" : "";
      print(`${separator}${membersText(members, paint, width)}\n${changes}`);
    }
    if (members.every(({ status }) => status === undefined))
      throw new CommandError(ExitCode.Error, "could not get the status of any endpoint");
  },
});
