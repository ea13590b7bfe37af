/**
 * Infrequent communication between the main thread and the apply thread: the worker's init data, and the messages on
 * its MessagePort (structured clone, which supports bigint). Frequent messages use the mailboxes (`messages.ts`).
 */
import type { GrantPlan } from "../../state/auth/index.js";
import type { ConfChange, DowngradeInfo, Member } from "../../state/membership/index.js";
import type { MessagePort } from "node:worker_threads";
import type { RebuildInit } from "../../jobs/index.js";
import type { BackendSizes, ReusableSpace, CopyPace } from "../../storage/backend/index.js";
import type { DeleteSizes, KeyRange, KeyValueHash, RevisionStatus } from "../../storage/mvcc/index.js";
import type { ConfState, TenantSetting } from "../../proto/index.js";
import type { ProfileRequest } from "../../platform/base/index.js";

export type AuthQuery = "authenticate" | "authStatus" | "userGet" | "userList" | "roleGet" | "roleList";

/** Identifies the code that serves a call without a Raft entry. */
export type ApplyHandler =
  | "range"
  | "rangeStream"
  | "txn"
  | "status"
  | "hash"
  | "hashKv"
  | "defragment"
  | "memberList"
  | "tenantList"
  | "usage"
  | AuthQuery
  | "grant"
  | "watch";

/** The handler of each RPC, by method index. Undefined if the apply thread never receives its calls. */
export type ApplyMethods = readonly (ApplyHandler | undefined)[];

/** The quota in effect when --quota-backend-bytes is 0. */
export const defaultQuotaBytes = 2 * 1024 ** 3;

/** `workerData` of `apply.worker.ts`. */
export interface ApplyInit {
  /** Path of the LMDB database. */
  backendPath: string;
  /** Maximum bytes of changes buffered in memory before they are committed. Defaults to the backend's own limit. */
  overlayBytesMax?: number;
  memberId: bigint;
  clusterId: bigint;
  /**
   * gRPC method paths, by the index that the network front end assigns to each method: "/etcdserverpb.KV/Range", ...
   */
  methods: ApplyMethods;
  /** Handle of the mailbox from the main thread to the apply thread (ENTRIES, CALLS). */
  toApply: number;
  /** Handle of the mailbox from the apply thread to the main thread (PROGRESS). */
  toMain: number;
  /** --quota-backend-bytes as given: 0 selects the default, and a negative value disables the quota. */
  quotaBackendBytes: number;
  backendBatchLimit: number;
  /** --backend-batch-interval as given: 0 selects the default. */
  backendBatchIntervalMs: number;
  backendCompression?: boolean;
  containGrowth?: boolean;
  metricsKeyNames?: boolean;
  /** Directory that holds the snapshots received from peers. */
  snapshotDir: string;
  /**
   * Index and term of the newest snapshot recorded in the WAL. If the index is above the consistent index, that
   * snapshot still has to be installed.
   */
  mark?: InstallMark;
  /** --bootstrap-defrag-threshold-megabytes, in bytes. If 0 or unset, there is no defragmentation at startup. */
  bootstrapDefragBytes?: number;
  maxLearners: number;
  /** The committed membership changes in the WAL. */
  earlierChanges?: readonly ConfChange[];
  /** Minimum lease TTL in seconds. Defaults to etcd's value at default settings. */
  leaseTtlMin?: number;
  /** The LeaseCheckpointPersist feature gate. */
  leaseCheckpointPersist?: boolean;
  /** --warning-apply-duration: requests that take longer are logged. */
  warningApplyDurationMs: number;
  /** --compaction-batch-limit and --compaction-sleep-interval. See `CompactorOptions`. */
  compactionBatchLimit?: number;
  compactionSleepMs?: number;
  /** --backend-check-interval. If unset, all records are verified when the backend is opened, and not again. */
  backendCheckIntervalMs?: number;
  /** Shared memory in which the store's revision is published, for responses that the main thread writes. */
  revisionCell?: BigInt64Array;
  /** Shared memory of the `AlarmBoard`, which health checks read. */
  alarmBoard?: SharedArrayBuffer | undefined;
  /** --max-request-bytes, which is also the target size of a RangeStream message. */
  maxRequestBytes?: number;
  /** --watch-progress-notify-interval. Defaults to 10 minutes. */
  watchProgressNotifyIntervalMs?: number;
  /**
   * Time origin of the main thread's clock, in milliseconds since the Unix epoch. If unset, both threads share one
   * clock.
   */
  mainTimeOrigin?: number;
  /** Log level of the worker, whose log lines are sent to the main thread as "log" messages. */
  logLevel: string;
  /** Enables expensive invariant checks (ETCD_VERIFY=all). */
  verifies?: boolean;
  /** Enables sampling of heap allocations from startup. */
  samplesHeap?: boolean;
}

/** Identifies a snapshot recorded in the WAL, by the index and term of the snapshot's last entry. */
export interface InstallMark {
  readonly index: number;
  readonly term: number;
}

/** A stored alarm. `alarm` is an AlarmType: 1 NOSPACE, 2 CORRUPT. */
export interface ActiveAlarm {
  readonly memberId: bigint;
  readonly alarm: number;
}

/** The part of the auth state that the main thread needs. */
export interface AuthState {
  readonly isEnabled: boolean;
  readonly revision: number;
}

/** The current tenant settings. */
export interface TenantState {
  readonly settings: readonly TenantSetting[];
  /** Index of the entry that last changed the settings, or 0 if none has. */
  readonly changedIndex: number;
}

/** A successful login, for which the user is issued a token. */
export interface Login {
  readonly user: string;
  /** The token to use if the token provider is "simple". */
  readonly token: string;
}

/** Why a call or a ConfChange entry was rejected: the gRPC code and message of an etcd error class. */
interface Rejection {
  readonly code: number;
  readonly message: string;
}

/**
 * Request from the worker to the main thread, which owns the job pool, to start a job that rebuilds the database. The
 * job is controlled through `port`.
 */
export interface RebuildRequest {
  readonly type: "rebuild";
  readonly init: RebuildInit;
  readonly port: MessagePort;
}

/** Messages from the apply thread to the main thread. */
export type FromApply =
  /** A requested defragmentation has started. */
  | { readonly type: "defragmenting" }
  /**
   * The defragmentation has finished, or failed with the text `failure`. The main thread updates its own state and then
   * responds to the call.
   */
  | { readonly type: "defragmented"; readonly callId: number; readonly failure: string | null }
  | {
      /** The backend is open, and the main thread may start Raft from this state. Sent once. */
      readonly type: "ready";
      /** Entries up to this index are in the backend. It is 0 in a new backend. */
      readonly consistentIndex: number;
      /** Term of the entry at consistentIndex. */
      readonly term: number;
      readonly revision: number;
      readonly compactRevision: number;
      /** Null in a new backend. */
      readonly confState: ConfState | null;
      readonly members: readonly Member[];
      readonly removedMembers: readonly bigint[];
      /** For example "3.7.0". Null until a version is set. */
      readonly clusterVersion: string | null;
      readonly downgrade: DowngradeInfo;
      readonly alarms: readonly ActiveAlarm[];
      readonly auth: AuthState;
      readonly tenants: TenantState;
      /** All leases, as a LEASES message of any length (`lease-events.ts`). */
      readonly leases: Uint8Array;
    }
  | {
      /**
       * A ConfChange entry has been applied. Raft must now apply it too, with `nodeId` 0 if it was rejected. Sent in
       * Raft log order, after all earlier entries have been applied.
       */
      readonly type: "confChange";
      readonly index: number;
      readonly accepted: boolean;
      /** The entry's request ID, or 0n in bootstrap entries. */
      readonly id: bigint;
      /** raftpb.ConfChangeType: 0 AddNode, 1 RemoveNode, 2 UpdateNode, 3 AddLearnerNode. */
      readonly changeType: number;
      /** 0n if the change was rejected. */
      readonly nodeId: bigint;
      readonly context: ConfChange["context"];
      readonly rejection: Rejection | null;
      /** The configuration after the change, as stored in the backend. */
      readonly confState: ConfState;
      readonly members: readonly Member[];
      /** True if this member was removed and must stop. */
      readonly removedSelf: boolean;
    }
  /** Like "confChange", for a ConfChangeV2 entry, which enters or leaves a joint configuration. */
  | {
      readonly type: "jointChange";
      readonly index: number;
      readonly confState: ConfState;
      readonly members: readonly Member[];
    }
  | { readonly type: "clusterVersion"; readonly index: number; readonly version: string }
  | { readonly type: "downgrade"; readonly index: number; readonly downgrade: DowngradeInfo }
  /**
   * Acknowledges the main thread's `InternalOp.Barrier` request that `token` identifies: all events from earlier
   * entries have been sent.
   */
  | { readonly type: "barrier"; readonly token: number }
  /**
   * One part of the list of a lease's keys, which the main thread requested with `InternalOp.Keys`. `token` identifies
   * the request.
   */
  | {
      readonly type: "leaseKeys";
      readonly token: number;
      readonly keys: readonly Uint8Array[];
      readonly isLast: boolean;
    }
  | {
      readonly type: "members";
      readonly index: number;
      readonly members: readonly Member[];
      /** True if this process proposed the entry. */
      readonly isOwn: boolean;
    }
  | { readonly type: "alarms"; readonly index: number; readonly alarms: readonly ActiveAlarm[] }
  /** The snapshot at `index` has been installed. Lease changes are reported separately, as individual lease events. */
  | {
      readonly type: "installed";
      readonly index: number;
      readonly members: readonly Member[];
      readonly removedMembers: readonly bigint[];
      readonly clusterVersion: string | null;
      readonly downgrade: DowngradeInfo;
      readonly alarms: readonly ActiveAlarm[];
      readonly auth: AuthState;
      /** The users whose tokens must be invalidated. */
      readonly invalidatedUsers: readonly string[];
      readonly tenants: TenantState;
    }
  /** The tenant settings have changed. The main thread responds to the call, unless `callId` is 0. */
  | {
      readonly type: "tenants";
      readonly tenants: TenantState;
      readonly auth: AuthState;
      readonly callId: number;
    }
  /** An entry about users, roles or logins has been applied. The main thread sends `response`, unless `callId` is 0. */
  | {
      readonly type: "auth";
      readonly auth: AuthState;
      readonly callId: number;
      /** The encoded ResponseHeader, with which the responses to all auth requests begin. */
      readonly response: Uint8Array;
      readonly login: Login | null;
      /** The user whose tokens must be invalidated, if any. */
      readonly invalidatedUser: string | null;
    }
  /** A login for the main thread to verify against the password hash. `revision` is the auth revision. */
  | {
      readonly type: "credentials";
      readonly callId: number;
      readonly user: string;
      readonly password: string;
      readonly hash: Uint8Array;
      readonly revision: number;
    }
  /** A grant of a permission for the main thread to propose. */
  | {
      readonly type: "grant";
      readonly callId: number;
      /** The caller number, or null if the grant has already been authorized. */
      readonly caller: number | null;
      /** The encoded AuthRoleGrantPermissionRequest. */
      readonly request: Uint8Array;
      readonly plan: GrantPlan;
      /** The plan if the cluster may have etcd members, where that is different. */
      readonly planNextToEtcd?: GrantPlan;
    }
  /** Result of the permission query identified by `token`. */
  | { readonly type: "permission"; readonly token: number; readonly rejection: Rejection | null }
  /** An applied request exceeded the quota. The main thread should propose a NOSPACE alarm for this member. */
  | { readonly type: "noSpace" }
  | {
      readonly type: "log";
      readonly level: "debug" | "info" | "warn" | "error";
      readonly logger: string;
      readonly message: string;
      readonly fields: Readonly<Record<string, unknown>>;
    }
  | { readonly type: "metrics"; readonly id: number; readonly text: string }
  /** Response to "keptHashes" or "hashAt". For "hashAt" it holds one hash, or none if the revision cannot be read. */
  | {
      readonly type: "hashes";
      readonly id: number;
      readonly currentRevision: number;
      readonly status: RevisionStatus;
      readonly hashes: readonly KeyValueHash[];
    }
  | { readonly type: "samples"; readonly samples: readonly StateSample[] }
  | { readonly type: "rootHash"; readonly hash: Uint8Array }
  | { readonly type: "sizes"; readonly sizes: DatabaseSizes }
  | { readonly type: "growth"; readonly growth: Growth }
  | { readonly type: "reusable"; readonly space: ReusableSpace }
  | { readonly type: "deleteSizes"; readonly id: number; readonly sizes: DeleteSizes }
  /** Response to "flush": everything applied before the request is now in the file. */
  | { readonly type: "flushed"; readonly id: number }
  /**
   * The member cannot continue: log the error and exit with status 1. If `kill` is set, the disk has failed and the
   * process must exit by SIGKILL, because LMDB's exit handler would flush once more and confirm data that is lost.
   */
  | {
      readonly type: "fatal";
      readonly message: string;
      readonly stack: string;
      readonly kill: boolean;
      /** True if the stored data is corrupt. */
      readonly isCorruption: boolean;
    }
  /** Everything applied is flushed and the backend is closed. The thread exits by itself. */
  | { readonly type: "stopped"; readonly flushedIndex: number };

/** Messages from the main thread that concern the worker itself, rather than `ApplyThread`. */
export type ToApplyWorker =
  /** Requests a profile of the thread. The response is a "profile" message with the same ID. */
  | { readonly type: "profile"; readonly id: number; readonly request: ProfileRequest }
  /** Sets the minimum log level. */
  | { readonly type: "logLevel"; readonly level: string };

/** Response to a profile request: a `ThreadProfile` as JSON, or null if another profile was already in progress. */
export interface ProfileResponse {
  readonly type: "profile";
  readonly id: number;
  readonly profile: string | null;
}

/** Messages from the main thread to `ApplyThread`. */
export type ToApply =
  | { readonly type: "stop" }
  /** See `ApplyLoop.quarantined`. */
  | { readonly type: "quarantined" }
  /** Requests this thread's metrics in text format. The response is "metrics" with the same ID. */
  | { readonly type: "metrics"; readonly id: number }
  /** Requests HashKV up to a revision (0 for the current one). The response is "hashes". */
  | { readonly type: "hashAt"; readonly id: number; readonly revision: number }
  /** Requests the hashes stored by compactions. The response is "hashes". */
  | { readonly type: "keptHashes"; readonly id: number }
  /** Requests the current sizes of the database. The response is "sizes". */
  | { readonly type: "sizes" }
  /** Asks what has filled the database. Requires --contain-growth. The response is "growth". */
  | { readonly type: "growth" }
  /** Requests the free pages of the database. The response is "reusable". */
  | { readonly type: "reusable" }
  /** Requests what a delete would take. The response is "deleteSizes". */
  | { readonly type: "deleteSizes"; readonly id: number; readonly ranges: readonly KeyRange[] }
  /** Requests the samples of the replicated state. The response is "samples". */
  | { readonly type: "samples" }
  /** Requests the hash of root's password. The response is "rootHash". */
  | { readonly type: "rootHash" }
  /** Starts a defragmentation that no call waits for. Its "defragmented" event has the call ID 0. */
  | { readonly type: "defragment"; readonly pace: CopyPace }
  /** Commits everything applied so far. The response is "flushed" with the same ID. */
  | { readonly type: "flush"; readonly id: number };

/** The sizes of the database, and the last compaction, which they reflect unless it is still running. */
export interface DatabaseSizes extends BackendSizes {
  readonly compactRevision: number;
  readonly isCompacting: boolean;
}

/** The prefix that holds most of the newest data. */
export interface ResponsiblePrefix {
  /** One character per byte. */
  readonly prefix: string;
  /** Whether there are other clients that could carry on if the prefix were restricted. */
  readonly isSeparable: boolean;
}

/** The sizes of the database, and what has made it grow. */
export interface Growth {
  readonly totalBytes: number;
  readonly inUseBytes: number;
  /** Null if the database is far below its quota, or if the records single out no prefix. */
  readonly responsible: ResponsiblePrefix | null;
  /** Size of the puts above the quota that are outside the responsible prefix. */
  readonly othersBytes: number;
  /** Whether a compaction or a snapshot was removing records at the time. */
  readonly isProvisional: boolean;
}

/** A summary of the replicated state after the entry at `index`. Peers exchange it as JSON. */
export interface StateSample {
  readonly index: number;
  /**
   * Values that must be equal on all members. Only those that both members have are compared, so a release that changes
   * the meaning of a value must also change its name.
   */
  readonly state: Readonly<Record<string, number>>;
  /** Checksum sum of the records that this process has written. Compaction does not affect it. */
  readonly written: number;
}
