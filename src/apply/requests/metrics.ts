/**
 * Metrics of the apply thread. As with etcd's vectors, a series is created on first use, so only what has happened is
 * printed. Series are cached, so an observation on the hot path is one Map lookup and a few additions. Values that the
 * store and the backend track are read at scrape time.
 */
import type { AuthStore } from "../../state/auth/index.js";
import { memberIdText, type Member, type MembershipStore } from "../../state/membership/index.js";
import type { Histogram, Metric, Registry, Value } from "../../platform/metrics/index.js";
import { type PrefixQuota, RequestField } from "../../proto/index.js";
import type { Backend, CommitReport } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { defaultQuotaBytes } from "../messages/control.js";

/** Values of etcd's `op` label. */
export type ApplyOp =
  | "Put"
  | "DeleteRange"
  | "Txn"
  | "Range"
  | "Compaction"
  | "LeaseGrant"
  | "LeaseRevoke"
  | "LeaseCheckpoint"
  | "Alarm"
  | "ClusterVersionSet"
  | "ClusterMemberAttrSet"
  | "DowngradeInfoSet"
  | "DowngradeVersionTest"
  | "TenantChange"
  | AuthOp;

/** Operations on users, roles and logins, named after their request fields. */
type AuthOp = Extract<keyof typeof RequestField, `Auth${string}`>;

const authOps = new Map(
  Object.entries(RequestField).flatMap(([name, field]) =>
    name.startsWith("Auth") ? [[field as number, name as AuthOp]] : [],
  ),
);

/** Returns the `op` label for an entry's request field, or undefined if this server cannot apply it. */
export function opOfField(field: number): ApplyOp | undefined {
  switch (field) {
    case RequestField.Put:
      return "Put";
    case RequestField.Txn:
      return "Txn";
    case RequestField.DeleteRange:
      return "DeleteRange";
    case RequestField.Compaction:
      return "Compaction";
    case RequestField.LeaseGrant:
      return "LeaseGrant";
    case RequestField.LeaseRevoke:
      return "LeaseRevoke";
    case RequestField.LeaseCheckpoint:
      return "LeaseCheckpoint";
    case RequestField.Alarm:
      return "Alarm";
    case RequestField.ClusterVersionSet:
      return "ClusterVersionSet";
    case RequestField.ClusterMemberAttrSet:
      return "ClusterMemberAttrSet";
    case RequestField.DowngradeInfoSet:
      return "DowngradeInfoSet";
    case RequestField.DowngradeVersionTest:
      return "DowngradeVersionTest";
    case RequestField.TenantChange:
      return "TenantChange";
    case RequestField.Range:
      return "Range";
    default:
      return authOps.get(field);
  }
}

/** Values of etcd's `type` label. */
type RequestType = ApplyOp | "ReadonlyTxn";

/**
 * Counters for etcd_mvcc_*_total, kept as plain numbers. As in etcd, implicit reads count as ranges too: a compare, or
 * reading the previous value before a put or delete, even if the key does not exist. A request with more than one
 * operation counts as a transaction.
 */
export interface KvCounts {
  puts: number;
  deletes: number;
  ranges: number;
  txns: number;
  putBytes: number;
}

export function newKvCounts(): KvCounts {
  return { puts: 0, deletes: 0, ranges: 0, txns: 0, putBytes: 0 };
}

/** Usage of the prefixes that have quotas. */
interface TenantUsage {
  readonly quotas: {
    readonly all: readonly {
      readonly quota: PrefixQuota;
      readonly keys: number;
      readonly bytes: number;
      readonly rejected: number;
    }[];
  };
}

/** The state from which metrics are read at scrape time. */
interface MeasuredState {
  readonly tenants: TenantUsage;
  /** Whether metrics may name key prefixes. */
  readonly showsNames?: boolean | undefined;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly membership: MembershipStore;
  readonly auth: Pick<AuthStore, "revision">;
  readonly counts: KvCounts;
  readonly leasesRevoked: () => number;
  readonly localId: bigint;
  readonly quotaBackendBytes: number;
}

const alarmNames: Readonly<Record<number, string>> = { 1: "NOSPACE", 2: "CORRUPT" };

export class ApplyMetrics {
  readonly #registry: Registry;
  readonly #apply: Metric<Histogram>;
  readonly #range: Metric<Histogram>;
  readonly #succeeded = new Map<ApplyOp, Histogram>();
  readonly #failed = new Map<ApplyOp, Histogram>();
  readonly #requests: Metric<Histogram>;
  readonly #requestsSucceeded = new Map<RequestType, Histogram>();
  readonly #requestsFailed = new Map<RequestType, Histogram>();
  /** Offset that converts a time on the main thread's clock to this thread's clock. */
  mainClockOffsetMs = 0;
  /** Also receives the latency of each request, in milliseconds. */
  latencyObserver: { observe(milliseconds: number): void } | undefined;
  readonly #alarms: Metric<Value>;
  readonly #slowApplies: Value;
  readonly #commits: Histogram;
  readonly #commitSpills: Histogram;
  readonly #commitWrites: Histogram;
  readonly #hashes: Histogram;
  readonly #leasesGranted: Value;
  readonly #leaseTtls: Histogram;
  readonly #storeHashes: Histogram;
  readonly #compactionPauses: Histogram;
  readonly #indexCompactions: Histogram;
  readonly #compactions: Histogram;
  readonly #compactedKeys: Value;
  readonly #lastCompaction: Value;
  readonly #defragmenting: Value;
  readonly #installing: Value;
  readonly #defragmentations: Histogram;
  #rangeSucceeded: Histogram | undefined;
  #rangeFailed: Histogram | undefined;

  constructor(registry: Registry) {
    this.#registry = registry;
    this.#apply = registry.histogramVector("etcd_server_apply_duration_seconds");
    this.#range = registry.histogramVector("etcd_server_range_duration_seconds");
    this.#requests = registry.histogramVector("etcd_server_request_duration_seconds");
    this.#alarms = registry.gaugeVector("etcd_debugging_server_alarms");
    this.#slowApplies = registry.counter("etcd_server_slow_apply_total");
    this.#commits = registry.histogram("etcd_disk_backend_commit_duration_seconds");
    this.#commitSpills = registry.histogram("etcd_debugging_disk_backend_commit_spill_duration_seconds");
    this.#commitWrites = registry.histogram("etcd_debugging_disk_backend_commit_write_duration_seconds");
    this.#hashes = registry.histogram("etcd_mvcc_hash_rev_duration_seconds");
    this.#leasesGranted = registry.counter("etcd_debugging_lease_granted_total");
    this.#leaseTtls = registry.histogram("etcd_debugging_lease_ttl_total");
    this.#storeHashes = registry.histogram("etcd_mvcc_hash_duration_seconds");
    this.#compactionPauses = registry.histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds");
    this.#indexCompactions = registry.histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds");
    this.#compactions = registry.histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds");
    this.#compactedKeys = registry.counter("etcd_debugging_mvcc_db_compaction_keys_total");
    this.#lastCompaction = registry.gauge("etcd_debugging_mvcc_db_compaction_last");
    this.#installing = registry.gauge("etcd_server_snapshot_apply_in_progress_total");
    this.#defragmenting = registry.gauge("etcd_disk_defrag_inflight");
    this.#defragmentations = registry.histogram("etcd_disk_backend_defrag_duration_seconds");
  }

  observeApply(op: ApplyOp, success: boolean, milliseconds: number): void {
    const known = success ? this.#succeeded : this.#failed;
    let series = known.get(op);
    if (series === undefined) {
      series = this.#apply.with({ version: "v3", op, success: String(success) });
      known.set(op, series);
    }
    series.observe(milliseconds / 1000);
  }

  observeRange(success: boolean, milliseconds: number): void {
    if (success) (this.#rangeSucceeded ??= this.#range.with({ success: "true" })).observe(milliseconds / 1000);
    else (this.#rangeFailed ??= this.#range.with({ success: "false" })).observe(milliseconds / 1000);
  }

  /**
   * Records the latency of a completed request. `startMs` is its arrival time on the main thread's clock, and `nowMs`
   * is on this thread's clock. As in etcd, an entry counts as successful once it is applied, whatever its result.
   */
  observeRequest(type: RequestType, success: boolean, startMs: number, nowMs: number): void {
    const known = success ? this.#requestsSucceeded : this.#requestsFailed;
    let series = known.get(type);
    if (series === undefined) {
      series = this.#requests.with({ type, success: String(success) });
      known.set(type, series);
    }
    const milliseconds = Math.max(0, nowMs - startMs - this.mainClockOffsetMs);
    series.observe(milliseconds / 1000);
    this.latencyObserver?.observe(milliseconds);
  }

  slowApply(): void {
    this.#slowApplies.inc();
  }

  observeHashKv(milliseconds: number): void {
    this.#hashes.observe(milliseconds / 1000);
  }

  observeHash(milliseconds: number): void {
    this.#storeHashes.observe(milliseconds / 1000);
  }

  /** Records how long one batch of a compaction's removals occupied this thread. */
  compactionPaused(milliseconds: number): void {
    this.#compactionPauses.observe(Math.floor(milliseconds));
  }

  /** Records the total time of all steps of an index compaction. */
  indexCompacted(milliseconds: number): void {
    this.#indexCompactions.observe(Math.floor(milliseconds));
  }

  /** Records a finished compaction. */
  compacted(milliseconds: number, removed: number, unixSeconds: number): void {
    this.#compactions.observe(Math.floor(milliseconds));
    this.#compactedKeys.inc(removed);
    this.#lastCompaction.set(unixSeconds);
  }

  /** Sets whether a snapshot from a peer is being installed. */
  installing(isActive: boolean): void {
    this.#installing.set(isActive ? 1 : 0);
  }

  defragmenting(isActive: boolean): void {
    this.#defragmenting.set(isActive ? 1 : 0);
  }

  /** Records a finished defragmentation. */
  defragmented(milliseconds: number): void {
    this.#defragmentations.observe(milliseconds / 1000);
  }

  leaseGranted(ttlSeconds: number): void {
    this.#leasesGranted.inc();
    this.#leaseTtls.observe(ttlSeconds);
  }

  /**
   * Records a backend commit in bbolt's phases: "spill" puts the changes into pages, and "write" puts the pages on
   * disk.
   */
  committed({ seconds, writeSeconds }: CommitReport): void {
    this.#commits.observe(seconds);
    this.#commitSpills.observe(writeSeconds);
    this.#commitWrites.observe(seconds - writeSeconds);
  }

  /** Adjusts the alarm gauge. Every applied activation counts, even if the alarm is already active. */
  alarm(memberId: bigint, alarm: number, by: 1 | -1): void {
    const labels = { server_id: memberIdText(memberId), alarm_type: alarmNames[alarm] ?? String(alarm) };
    this.#alarms.with(labels).inc(by);
  }

  /** Registers the metrics that are read from `state` at scrape time. */
  attach(state: MeasuredState): void {
    const registry = this.#registry;
    const { quotaBackendBytes } = state;
    registry
      .gauge("etcd_server_quota_backend_bytes")
      .set(quotaBackendBytes === 0 ? defaultQuotaBytes : quotaBackendBytes);
    const puts = registry.counter("etcd_mvcc_put_total");
    const deletes = registry.counter("etcd_mvcc_delete_total");
    const ranges = registry.counter("etcd_mvcc_range_total");
    const txns = registry.counter("etcd_mvcc_txn_total");
    const revoked = registry.counter("etcd_debugging_lease_revoked_total");
    const putBytes = registry.gauge("etcd_debugging_mvcc_total_put_size_in_bytes");
    const authRevision = registry.gauge("etcd_debugging_auth_revision");
    registry.onCollect(() => {
      puts.set(state.counts.puts);
      deletes.set(state.counts.deletes);
      ranges.set(state.counts.ranges);
      txns.set(state.counts.txns);
      putBytes.set(state.counts.putBytes);
      revoked.set(state.leasesRevoked());
      authRevision.set(state.auth.revision);
    });
    this.#attachStore(state);
    this.#attachTenants(state);
    this.#attachCluster(state);
  }

  #attachStore({ store, backend }: MeasuredState): void {
    const registry = this.#registry;
    const size = registry.gauge("etcd_mvcc_db_total_size_in_bytes");
    const inUse = registry.gauge("etcd_mvcc_db_total_size_in_use_in_bytes");
    const readers = registry.gauge("etcd_mvcc_db_open_read_transactions");
    const revision = registry.gauge("etcd_debugging_mvcc_current_revision");
    const compacted = registry.gauge("etcd_debugging_mvcc_compact_revision");
    const keys = registry.gauge("etcd_debugging_mvcc_keys_total");
    registry.onCollect(() => {
      const sizes = backend.sizes();
      size.set(sizes.total);
      inUse.set(sizes.inUse);
      readers.set(backend.openReads);
      revision.set(store.currentRevision);
      compacted.set(store.compactRevision);
      keys.set(store.liveKeys);
    });
  }

  #attachTenants({ tenants, showsNames }: MeasuredState): void {
    const registry = this.#registry;
    const used = registry.gaugeVector("etcd_prefix_usage");
    const quotas = registry.gaugeVector("etcd_prefix_quota");
    const rejected = registry.counterVector("etcd_prefix_quota_refused_requests_total");
    registry.onCollect(() => {
      for (const metric of [used, quotas, rejected]) metric.clear();
      for (const [i, each] of tenants.quotas.all.entries()) {
        const prefix = showsNames === true ? Buffer.from(each.quota.prefix).toString() : `#${i + 1}`;
        for (const of of ["keys", "bytes"] as const) {
          used.with({ prefix, of }).set(each[of]);
          if (each.quota[of] > 0) quotas.with({ prefix, of }).set(each.quota[of]);
        }
        rejected.with({ prefix }).set(each.rejected);
      }
    });
  }

  #attachCluster({ membership, localId }: MeasuredState): void {
    const registry = this.#registry;
    const version = registry.gaugeVector("etcd_cluster_version");
    const learner = registry.gauge("etcd_server_is_learner");
    const known = registry.gaugeVector("etcd_network_known_peers");
    registry.onCollect(() => {
      version.clear();
      const [major, minor] = membership.clusterVersion?.split(".") ?? [];
      if (minor !== undefined) version.with({ cluster_version: `${major}.${minor}` }).set(1);
      learner.set(membership.localIsLearner ? 1 : 0);
      const local = memberIdText(localId);
      const mark = (ids: Iterable<Member["id"]>, value: number): void => {
        for (const id of ids) known.with({ Local: local, Remote: memberIdText(id) }).set(value);
      };
      mark(membership.members.keys(), 1);
      mark(membership.removed, 0);
    });
  }
}
