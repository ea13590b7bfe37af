/** Reads what the members use and what they are limited to. Whatever they do not report is NaN. */
import { histogramDelta, Metrics, walFsync, type Histogram } from "../metrics.js";
import type { MemberClient } from "../running/member-client.js";
import type { RunningCluster, RunningMember } from "../running/running-cluster.js";
import { bytesOf, exhaustedSpace, type Bytes, type Space } from "./footprint.js";

/** Limits that the user has stated, or NaN. */
export type StatedLimits = Readonly<Record<"quotaBytes" | "memoryBytes", number>>;

export interface MemberState {
  readonly member: RunningMember;
  /** Empty if the endpoint does not serve this member's metrics. */
  readonly metrics: Metrics;
  readonly atMs: number;
}

/** What a member did during a phase. */
export interface MemberLoad {
  readonly name: string;
  /** CPU time as a share of the cores that the member can use. */
  readonly cpuShare: number;
  /** The busiest thread. Only etcd-ts reports threads. */
  readonly thread: { readonly name: string; readonly share: number } | null;
  readonly syncs: Histogram;
}

const noMetrics = new Metrics("");
const processCpu = "process_cpu_seconds_total";
const threadCpu = "etcd_ts_thread_cpu_seconds_total";

const lowestKnown = (values: readonly number[]): number =>
  values.every(Number.isNaN) ? Number.NaN : Math.min(...values.filter((value) => !Number.isNaN(value)));
export const highestKnown = (values: readonly number[]): number => -lowestKnown(values.map((value) => -value));

export const coresOf = (metrics: Metrics): number =>
  metrics.value("etcd_ts_cpu_cores") || metrics.value("go_sched_gomaxprocs_threads");

function usedBy({ member, metrics }: MemberState): Bytes {
  const goBytes = metrics.value("go_memstats_sys_bytes") - metrics.value("go_memstats_heap_released_bytes");
  return {
    database: member.usedBytes,
    memory: metrics.value("etcd_ts_memory_bytes") || goBytes,
    keyIndex: metrics.value("etcd_key_index_bytes"),
  };
}

export function memberLoadOf(before: MemberState, after: MemberState): MemberLoad {
  // Behind a load balancer, the two scrapes can come from different members.
  const isComparable =
    before.member.id === after.member.id && before.metrics !== noMetrics && after.metrics !== noMetrics;
  const [from, to] = isComparable ? [before.metrics, after.metrics] : [noMetrics, noMetrics];
  const seconds = (after.atMs - before.atMs) / 1000;
  const earlier = from.series(threadCpu);
  const threads = [...to.series(threadCpu)].map(([labels, total]) => ({
    name: /thread="(\w+)"/.exec(labels)![1]!,
    share: (total - (earlier.get(labels) ?? total)) / seconds,
  }));
  return {
    name: after.member.name,
    cpuShare: (to.value(processCpu) - from.value(processCpu)) / seconds / coresOf(to),
    thread: threads.sort((a, b) => b.share - a.share)[0] ?? null,
    syncs: histogramDelta(from.histogram(walFsync), to.histogram(walFsync)),
  };
}

export class Observer {
  readonly #cluster: RunningCluster;
  readonly #stated: StatedLimits;
  /** Clients whose first scrape has failed. Further ones could each wait for a timeout. */
  readonly #withoutMetrics = new Set<MemberClient>();
  /** The latest reading of each endpoint. */
  states: readonly MemberState[] = [];

  constructor(cluster: RunningCluster, stated: StatedLimits) {
    this.#cluster = cluster;
    this.#stated = stated;
  }

  /** Reads the status and the metrics of all members. Throws if one does not report its status. */
  async refresh(): Promise<void> {
    const cluster = this.#cluster;
    const isFirst = this.states.length === 0;
    const scrapes = cluster.clients.map(async (client) => {
      const metrics = this.#withoutMetrics.has(client) ? noMetrics : await client.readMetrics().catch(() => noMetrics);
      if (isFirst && metrics === noMetrics) this.#withoutMetrics.add(client);
      return { metrics, atMs: performance.now() };
    });
    await cluster.refresh();
    this.states = (await Promise.all(scrapes)).map(({ metrics, atMs }, i) => {
      const member = cluster.members[i]!;
      // A proxy serves its own metrics, or those of any member.
      const isOwn = metrics.label("etcd_server_id", "server_id") === BigInt(member.id).toString(16);
      return { member, metrics: isOwn ? metrics : noMetrics, atMs };
    });
  }

  limitsOf({ member, metrics }: MemberState): Bytes {
    return {
      database: lowestKnown([member.quotaBytes, this.#stated.quotaBytes]),
      memory: lowestKnown([metrics.value("etcd_ts_memory_max_bytes"), this.#stated.memoryBytes]),
      keyIndex: metrics.value("etcd_key_index_limit_bytes"),
    };
  }

  /** The lowest limits of any member. */
  get limits(): Bytes {
    return bytesOf((space) => lowestKnown(this.states.map((each) => this.limitsOf(each)[space])));
  }

  /** The highest use of any member. */
  get used(): Bytes {
    return bytesOf((space) => highestKnown(this.states.map((each) => usedBy(each)[space])));
  }

  /** The space that a member has nearly used up, if there is one. The quota applies to free pages too. */
  get exhausted(): Space | undefined {
    return this.states
      .map((each) => exhaustedSpace({ ...usedBy(each), database: each.member.dbBytes }, this.limitsOf(each)))
      .find((space) => space !== undefined);
  }

  get term(): number {
    return Math.max(...this.states.map(({ member }) => member.term));
  }
}
