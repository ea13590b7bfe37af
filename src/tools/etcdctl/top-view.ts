/**
 * etcdctl top (an etcd-ts extension): a periodically refreshed view of each member's request rates, latencies and lag,
 * and of the clients, prefixes and keys that cause the load.
 */
import { bytesText, heaviestOf, HeavyHitters } from "../../platform/base/index.js";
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
/** Number of keys that are counted in an interval. Further ones displace those with the fewest changes. */
const keysMax = 10_000;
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

/** What an update shows of one member. Unknown values are null. */
interface Figures {
  readonly endpoint: string;
  readonly id: string | null;
  readonly role: "leader" | "follower" | "learner" | "no leader" | "unknown";
  readonly lag: number | null;
  readonly dbBytes: number | null;
  readonly memoryBytes: number | null;
  readonly callsPerSecond: number | null;
  readonly readsPerSecond: number | null;
  readonly writesPerSecond: number | null;
  readonly readMs: number | null;
  readonly fsyncMs: number | null;
  readonly commitMs: number | null;
  readonly error: string | null;
}

interface Rate {
  readonly name: string;
  readonly perSecond: number;
}

/** One update, as `-w json` prints it. */
interface Update {
  readonly time: string;
  readonly members: readonly Figures[];
  /** The heaviest clients and prefixes, and a sentence for each member whose clients they do not cover. */
  readonly load: { readonly tables: ReturnType<typeof loadTables>; readonly unknown: readonly string[] };
  /** The prefixes and keys with the most changes, or the reason why they are unknown. */
  readonly changes: {
    readonly prefixes: readonly Rate[];
    readonly keys: readonly Rate[];
    readonly error: string | null;
  };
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

  figures(leader: StatusResponse | undefined): Figures {
    const { status } = this;
    const hasLeader = status !== undefined && status.leader !== 0n;
    return {
      endpoint: this.endpoint,
      id: status?.header?.memberId.toString(16) ?? null,
      role: roleOf(status),
      lag: hasLeader ? Math.max(0, (leader ?? status).raftIndex - status.raftAppliedIndex) : null,
      dbBytes: status?.dbSize ?? null,
      memoryBytes: this.#now?.metrics?.get("process_resident_memory_bytes") ?? null,
      callsPerSecond: this.#callRate(),
      readsPerSecond: this.#callRate(["Range"]),
      writesPerSecond: this.#callRate(["Put", "Txn", "DeleteRange"]),
      readMs: this.#now?.readMs ?? null,
      fsyncMs: this.#meanMs("etcd_disk_wal_fsync_duration_seconds"),
      commitMs: this.#meanMs("etcd_disk_backend_commit_duration_seconds"),
      error: this.error || null,
    };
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

  #callRate(methods?: readonly string[]): number | null {
    const increase = this.#increase("grpc_server_handled_total", methods);
    // A restart resets the counters.
    if (increase === undefined || increase < 0) return null;
    return (increase * 1000) / (this.#now!.atMs - this.#before!.atMs);
  }

  #meanMs(histogram: string): number | null {
    const [sum, count] = [this.#increase(`${histogram}_sum`), this.#increase(`${histogram}_count`)];
    return sum === undefined || count === undefined || count <= 0 ? null : (sum / count) * 1000;
  }
}

function roleOf(status: StatusResponse | undefined): Figures["role"] {
  if (status === undefined) return "unknown";
  if (status.leader === 0n) return "no leader";
  return status.leader === status.header?.memberId ? "leader" : status.isLearner ? "learner" : "follower";
}

const stateTitles = ["endpoint", "role", "lag", "db size", "memory"];
const loadTitles = ["endpoint", "calls/s", "reads/s", "writes/s", "read", "fsync", "commit"];

const cellOf = (value: number | null, format: (value: number) => string): string =>
  value === null ? unknown : format(value);

function stateRow({ endpoint, role, lag, dbBytes, memoryBytes }: Figures, paint: Paint): string[] {
  return [
    printable(endpoint),
    role === "leader" ? paint("green", role) : lag === null ? paint("red", role) : role,
    cellOf(lag, (entries) => (entries > lagHighlighted ? paint("red", String(entries)) : String(entries))),
    ...[dbBytes, memoryBytes].map((bytes) => cellOf(bytes, bytesText)),
  ];
}

function loadRow(figures: Figures): string[] {
  const { endpoint, callsPerSecond, readsPerSecond, writesPerSecond, readMs, fsyncMs, commitMs } = figures;
  return [
    printable(endpoint),
    ...[callsPerSecond, readsPerSecond, writesPerSecond].map((each) => cellOf(each, (rate) => rate.toFixed(0))),
    ...[readMs, fsyncMs, commitMs].map((each) => cellOf(each, (ms) => `${ms.toFixed(1)}ms`)),
  ];
}

function membersText(members: readonly Figures[], paint: Paint, width: number): string {
  const errors = members.map(({ endpoint, error }) =>
    error === null ? "" : errorLine(`${endpoint}: ${error}`, width),
  );
  const states = members.map((member) => stateRow(member, paint));
  return `${columnsText(stateTitles, states, width)}${errors.join("")}\n${columnsText(loadTitles, members.map(loadRow), width)}`;
}

const errorLine = (text: string, width: number): string => `${shortened(printable(text), width)}\n`;

/** Counts changes by prefix and by key, from a watch on all keys. */
class Changes {
  #error = "";
  #counts = new Map<string, number>();
  #keys = new HeavyHitters<string>(keysMax);
  readonly #options: TopOptions;

  constructor(options: TopOptions) {
    this.#options = options;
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
    this.#keys.add(key, 1);
    const parts = segmentsOf(key);
    const known = parts.slice(0, Math.max(1, Math.min(this.#options.depth, parts.length - 1))).join("");
    const prefix = this.#counts.has(known) || this.#counts.size < prefixesMax ? known : "(others)";
    this.#counts.set(prefix, (this.#counts.get(prefix) ?? 0) + 1);
  }

  /** Returns the busiest prefixes and keys, and resets the counts. */
  drain(seconds: number, isServing: boolean): Update["changes"] {
    if (this.#error !== "") return { prefixes: [], keys: [], error: `cannot watch keys: ${this.#error}` };
    const busiest = [...this.#counts].sort(([, a], [, b]) => b - a).slice(0, prefixesShown);
    const hottest = heaviestOf([this.#keys])
      .slice(0, this.#options.limit)
      .filter(([, count]) => count > 1);
    this.#counts = new Map();
    this.#keys = new HeavyHitters(keysMax);
    const rateOf = ([name, count]: readonly [string, number]): Rate => ({
      name: printable(name),
      perSecond: count / seconds,
    });
    return {
      prefixes: busiest.map(rateOf),
      keys: hottest.map(rateOf),
      error: isServing || busiest.length > 0 ? null : "changes unknown: no endpoint serves reads",
    };
  }
}

function changesText({ prefixes, keys, error }: Update["changes"], width: number): string {
  if (error !== null) return errorLine(error, width);
  if (prefixes.length === 0) return "no keys changed\n";
  const tableOf = (title: string, rates: readonly Rate[]): string => {
    const rows = rates.map(({ name, perSecond }) => [name, perSecond.toFixed(1)]);
    return columnsText([title, "changes/s"], rows, width);
  };
  return tableOf("prefix", prefixes) + (keys.length > 0 ? `\n${tableOf("key", keys)}` : "");
}

function loadOf(members: readonly Member[], { limit, cluster }: TopOptions): Update["load"] {
  const tables = loadTables(members.flatMap(({ load }) => load?.value ?? [])).map((table) => ({
    ...table,
    clients: table.clients.slice(0, limit),
    prefixes: table.prefixes.slice(0, limit),
    keys: table.keys.slice(0, limit),
  }));
  const gaps = members.flatMap(({ endpoint, load }) =>
    load?.value
      ? []
      : `${endpoint}: clients unknown: ${load === undefined ? "no status" : (load.error ?? "no load accounting")}`,
  );
  if (!cluster && members.some(({ clusterSize }) => clusterSize > members.length))
    gaps.push("clients of the other members are not shown; use --cluster");
  return { tables, unknown: gaps };
}

/** Returns the tables of the heaviest clients, prefixes and keys. */
function loadText(load: Update["load"], width: number): string {
  const cells = (title: string, rows: readonly LoadRow[]): string[][] =>
    rows.map(({ name, amountText, share }) => [name, `${amountText} ${title}`, `${Math.round(100 * share)}%`]);
  const texts = (["clients", "prefixes", "keys"] as const).map((kind) => {
    const rows = load.tables.flatMap((table) => cells(table.title, table[kind]));
    return rows.length === 0 ? "" : `${columnsText([`heaviest ${kind}`, "last minute", "share"], rows, width)}\n`;
  });
  return [...texts, ...load.unknown.map((gap) => errorLine(gap, width))].join("");
}

function updateText({ members, load, changes }: Update, paint: Paint, width: number): string {
  return `${membersText(members, paint, width)}\n${loadText(load, width)}${changesText(changes, width)}`;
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
  const changes = new Changes(options);
  void changes.follow(await session.connect());
  const given = session.endpoints.map((endpoint) => new Member(endpoint, session));
  let members = given;
  try {
    if (options.cluster) members = await clusterMembers(session, given);
    await showUpdates(members, changes, { ...options, isJson: session.display.format === "json" }, paint);
  } finally {
    for (const { probe } of new Set([...given, ...members])) probe.close();
  }
}

async function showUpdates(
  members: readonly Member[],
  changes: Changes,
  options: TopOptions & { readonly isJson: boolean },
  paint: Paint,
): Promise<void> {
  const { interval, count, isJson } = options;
  const isLive = !isJson && isTerminal(standardFiles.output);
  const pollsMax = count > 0 ? count : count < 0 || isLive ? Infinity : 1;
  await Promise.all(members.map((member) => member.poll()));
  for (let polls = 0, lastMs = performance.now(); polls < pollsMax; polls++) {
    await new Promise((resolve) => setTimeout(resolve, interval));
    await Promise.all(members.map((member) => member.poll()));
    const nowMs = performance.now();
    const leader = members.find(({ status }) => roleOf(status) === "leader")?.status;
    const isServing = members.some(({ error }) => error === "");
    const update: Update = {
      time: new Date().toISOString(),
      members: members.map((member) => member.figures(leader)),
      load: loadOf(members, options),
      changes: changes.drain((nowMs - lastMs) / 1000, isServing),
    };
    lastMs = nowMs;
    const width = (isLive && process.stdout.columns) || defaultWidth;
    const separator = isLive ? "\x1b[H\x1b[J" : polls > 0 ? "\n" : "";
    print(isJson ? `${JSON.stringify(update)}\n` : separator + updateText(update, paint, width));
  }
  if (members.every(({ status }) => status === undefined))
    throw new CommandError(ExitCode.Error, "could not get the status of any endpoint");
}
