/**
 * etcdctl top (an etcd-ts extension): a periodically refreshed view of each member's request rates, latencies and lag,
 * and of the clients and prefixes that cause the load.
 */
import { bytesText } from "../../platform/base/index.js";
import { clientText, fetchMetrics, Watch, type EtcdClient, type Metrics } from "../../client/index.js";
import {
  columnsText,
  CommandError,
  ExitCode,
  isTerminal,
  print,
  printable,
  shortened,
  standardFiles,
  textOf,
} from "../cli/index.js";
import type { Paint } from "../cli/index.js";
import type { StatusResponse } from "../../proto/index.js";
import { loadTables, MemberProbe, urlOf, type LoadRow } from "../doctor/index.js";
import { keyRange } from "./range.js";
import type { Session } from "./session.js";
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
  /** Latency of a linearizable read. Undefined if it failed, and on a learner, which serves none. */
  readonly readMs: number | undefined;
}

class Member {
  readonly endpoint: string;
  /** Why the last poll failed; empty if it succeeded. */
  error = "";
  /** The number of members in its cluster when it first responded, or 0 if unknown. */
  clusterSize = 0;
  readonly #session: Session;
  readonly probe: MemberProbe;
  load: Awaited<ReturnType<MemberProbe["load"]>> | undefined;
  /** The member that advertises the endpoint. */
  readonly #expected: { ID: bigint; name: string } | undefined;
  #before: Sample | undefined;
  #now: Sample | undefined;

  constructor(endpoint: string, session: Session, expected?: { ID: bigint; name: string }) {
    this.endpoint = endpoint;
    this.#session = session;
    const { security, flags } = session;
    this.probe = new MemberProbe(urlOf(endpoint, security), { ...security, endpoints: [] }, flags["command-timeout"]);
    this.#expected = expected;
  }

  get status(): StatusResponse | undefined {
    return this.#now?.status;
  }

  async poll(): Promise<void> {
    this.#before = this.#now;
    this.#now = undefined;
    const atMs = performance.now();
    this.load = undefined;
    const { value: status, error = "" } = await this.probe.status();
    this.error = error;
    if (status === undefined) return;
    if (this.#expected !== undefined && this.#expected.ID !== status.header?.memberId) {
      this.error = `is not ${this.#expected.name} from here; add it to --endpoints`;
      return;
    }
    this.clusterSize ||= (await this.probe.memberList()).value?.members.length ?? 0;
    const readMs = status.isLearner ? undefined : await this.#timeRead();
    const [metrics, load] = await Promise.all([
      fetchMetrics(this.endpoint, this.#session.security.tls).catch(() => undefined),
      this.probe.load(),
    ]);
    this.#now = { atMs, status, metrics, readMs };
    this.load = load;
  }

  async #timeRead(): Promise<number | undefined> {
    const startMs = performance.now();
    const { value, error = "a linearizable read timed out" } = await this.probe.hasQuorum();
    if (value === true) return performance.now() - startMs;
    this.error = error;
    return undefined;
  }

  /** The cells under `stateTitles`. */
  stateRow(leader: StatusResponse | undefined, paint: Paint): readonly string[] {
    const { status } = this;
    if (status === undefined) return [printable(this.endpoint), paint("red", "unknown"), unknown, unknown, unknown];
    if (status.leader === 0n)
      return [printable(this.endpoint), paint("red", "no leader"), unknown, bytesText(status.dbSize), this.#memory()];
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
    return [
      printable(this.endpoint),
      this.#callRate(),
      this.#callRate(["Range"]),
      this.#callRate(["Put", "Txn", "DeleteRange"]),
      this.#now?.readMs === undefined ? unknown : `${this.#now.readMs.toFixed(1)}ms`,
      this.#mean("etcd_disk_wal_fsync_duration_seconds"),
      this.#mean("etcd_disk_backend_commit_duration_seconds"),
    ];
  }

  #memory(): string {
    const bytes = this.#now?.metrics?.get("process_resident_memory_bytes");
    return bytes === undefined ? unknown : bytesText(bytes);
  }

  /** Returns the total increase of a counter since the previous poll, if known, for all or the given gRPC methods. */
  #increase(name: string, methods?: readonly string[]): number | undefined {
    const [before, now] = [this.#before?.metrics, this.#now?.metrics];
    if (before === undefined || now === undefined) return undefined;
    const total = (metrics: Metrics): number =>
      metrics
        .series(name)
        .filter(({ labels }) => methods?.includes(labels["grpc_method"] ?? "") ?? true)
        .reduce((sum, { value }) => sum + value, 0);
    return total(now) - total(before);
  }

  #callRate(methods?: readonly string[]): string {
    const increase = this.#increase("grpc_server_handled_total", methods);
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
  drainText(seconds: number, width: number, isServing: boolean): string {
    if (this.#error !== "") return errorLine(`cannot watch keys: ${this.#error}`, width);
    const busiest = [...this.#counts].sort(([, a], [, b]) => b - a).slice(0, prefixesShown);
    this.#counts = new Map();
    const rows = busiest.map(([prefix, count]) => [printable(prefix), (count / seconds).toFixed(1)]);
    if (rows.length > 0) return columnsText(["prefix", "changes/s"], rows, width);
    return isServing ? "no keys changed\n" : "changes unknown: no endpoint serves reads\n";
  }
}

/** Returns the tables of the heaviest clients and prefixes. */
function loadText(members: readonly Member[], { limit, cluster }: TopOptions, width: number): string {
  const tables = loadTables(members.flatMap(({ load }) => load?.value ?? []));
  const cells = (title: string, rows: readonly LoadRow[]): string[][] =>
    rows
      .slice(0, limit)
      .map(({ name, amountText, share }) => [name, `${amountText} ${title}`, `${Math.round(100 * share)}%`]);
  const texts = (["clients", "prefixes"] as const).map((kind) => {
    const rows = tables.flatMap((table) => cells(table.title, table[kind]));
    return rows.length === 0
      ? ""
      : `${columnsText([kind === "clients" ? "heaviest clients" : "heaviest keys", "last minute", "share"], rows, width)}\n`;
  });
  const gaps = members.flatMap(({ endpoint, load }) =>
    load?.value
      ? []
      : errorLine(
          `${endpoint}: clients unknown: ${load === undefined ? "no status" : (load.error ?? "no load accounting")}`,
          width,
        ),
  );
  const isPartial = !cluster && members.some(({ clusterSize }) => clusterSize > members.length);
  return [...texts, ...gaps, isPartial ? "clients of the other members are not shown; use --cluster\n" : ""].join("");
}

/** Returns each member once. A given endpoint is preferred, because an advertised URL may not work from here. */
async function clusterMembers(session: Session, given: readonly Member[]): Promise<Member[]> {
  const [lists] = await Promise.all([
    Promise.all(given.map(({ probe }) => probe.memberList())),
    ...given.map((member) => member.poll()),
  ]);
  const list = lists.find(({ value }) => value !== undefined)?.value;
  if (list === undefined)
    throw new CommandError(
      ExitCode.Error,
      `failed to fetch endpoints from etcd cluster member list: ${lists[0]?.error}`,
    );
  return list.members.flatMap(
    ({ ID, name, clientURLs }) =>
      given.find(({ status }) => status?.header?.memberId === ID) ??
      clientURLs.map((url) => new Member(url, session, { ID, name })),
  );
}

interface TopOptions {
  readonly cluster: boolean;
  readonly interval: number;
  readonly count: number;
  readonly depth: number;
  readonly limit: number;
}

export async function runTop(session: Session, options: TopOptions, paint: Paint): Promise<void> {
  const prefixes = new Prefixes(options.depth);
  void prefixes.follow(await session.connect());
  const given = session.endpoints.map((endpoint) => new Member(endpoint, session));
  let members = given;
  try {
    if (options.cluster) members = await clusterMembers(session, given);
    await showUpdates(members, prefixes, options, paint);
  } finally {
    for (const { probe } of new Set([...given, ...members])) probe.close();
  }
}

async function showUpdates(
  members: readonly Member[],
  prefixes: Prefixes,
  options: TopOptions,
  paint: Paint,
): Promise<void> {
  const { interval, count } = options;
  const isLive = isTerminal(standardFiles.output);
  await Promise.all(members.map((member) => member.poll()));
  for (let polls = 0, lastMs = performance.now(); polls < (count || (isLive ? Infinity : 1)); polls++) {
    await new Promise((resolve) => setTimeout(resolve, interval));
    await Promise.all(members.map((member) => member.poll()));
    const nowMs = performance.now();
    const width = (isLive && process.stdout.columns) || defaultWidth;
    const changes = prefixes.drainText(
      (nowMs - lastMs) / 1000,
      width,
      members.some(({ error }) => error === ""),
    );
    lastMs = nowMs;
    const separator = isLive ? "\x1b[H\x1b[J" : polls > 0 ? "\n" : "";
    print(`${separator}${membersText(members, paint, width)}\n${loadText(members, options, width)}${changes}`);
  }
  if (members.every(({ status }) => status === undefined))
    throw new CommandError(ExitCode.Error, "could not get the status of any endpoint");
}
