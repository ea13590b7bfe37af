/**
 * Defines a scenario: the cluster size, the faults and the client operations, each with its time. A scenario is plain
 * data, so that a failing one can be shrunk and saved as JSON. All remaining randomness (delays, message loss, which
 * sectors survive a crash) derives from `seed`.
 */
import type { ApplyLimits } from "../../src/apply/index.js";
import type { Config } from "../../src/platform/config/index.js";
import type { MemberLimits } from "../../src/server/index.js";
import type { FaultPoint } from "./simulated-wal.js";
import type { Congestion, NetworkConditions } from "./network.js";

/** Special member number that refers to whichever member is leader when the fault starts. */
export const leader = -1;
/** Special member number that refers to the member that has joined last. */
export const newest = -2;
/** Special member number that refers to the first voter that is not the leader. */
export const follower = -3;

/** A moment too brief for a fault with a fixed time to hit it. */
export type FaultTrigger = "promotion proposed" | "removal proposed" | "download started" | "member rejoined";

export type MemberFlags = Partial<Config>;

/** A command that the operator sends to `member`. `target` is the number of the affected member. */
export type OperatorCommand = {
  readonly atMs: number;
  readonly member: number;
  readonly interruptAfterMs?: number;
  readonly repeatAfterMs?: number;
  /** Faults that start `atMs` after the member that the command adds. */
  readonly onJoin?: readonly Fault[];
} & (
  | { readonly kind: "addMember"; readonly learner: boolean; readonly promotes?: true }
  | {
      readonly kind: "removeMember" | "updateMember" | "promoteMember" | "abandon" | "moveLeader";
      readonly target: number;
    }
  | {
      readonly kind: "replaceMember";
      readonly target: number;
      /** The member whose URL the new one gets. Unless that is `target`, it is a mistake. Default: a new URL. */
      readonly urlOf?: number;
      /** Faults that start `atMs` after the members have applied `count` more ConfChangeV2 entries in all. */
      readonly triggered?: { readonly count: number; readonly faults: readonly Fault[] };
    }
  | { readonly kind: "defragment" | "drain" | "undrain" }
);

export type Fault =
  /** Kills the process: immediately or, if `point` is set, the `count`th time that it reaches that point. */
  | {
      readonly kind: "crash";
      readonly atMs: number;
      readonly member: number;
      readonly downMs: number;
      readonly point: FaultPoint | null;
      readonly count: number;
    }
  /** All members crash at once. */
  | { readonly kind: "blackout"; readonly atMs: number; readonly downMs: number }
  /** Shuts the member down gracefully and restarts it. */
  | { readonly kind: "stop"; readonly atMs: number; readonly member: number; readonly downMs: number }
  /** Pauses one or both threads. */
  | {
      readonly kind: "pause";
      readonly atMs: number;
      readonly member: number;
      readonly forMs: number;
      readonly threads: "main" | "apply" | "both";
    }
  /** Cuts links. Each [from, to] pair is one direction. */
  | {
      readonly kind: "cut";
      readonly atMs: number;
      readonly forMs: number;
      readonly links: readonly (readonly [number, number])[];
    }
  /** Leaves little or no room in the member's connections to `peers`. */
  | ({
      readonly kind: "congestion";
      readonly atMs: number;
      readonly member: number;
      readonly peers: readonly number[];
      readonly forMs: number;
    } & Congestion)
  /** Tells the member that `peers` are unreachable, although no message was lost. */
  | {
      readonly kind: "falseUnreachable";
      readonly atMs: number;
      readonly member: number;
      readonly peers: readonly number[];
    }
  | { readonly kind: "weather"; readonly atMs: number; readonly forMs: number; readonly weather: NetworkConditions }
  /** Sets the latency of WAL syncs and backend flushes. */
  | {
      readonly kind: "slowDisk";
      readonly atMs: number;
      readonly member: number;
      readonly forMs: number;
      readonly syncMs: number;
      readonly flushMs: number;
    }
  /** Blocks all WAL writes and syncs. */
  | { readonly kind: "hungDisk"; readonly atMs: number; readonly member: number; readonly forMs: number }
  /** Makes the next WAL sync fail. */
  | { readonly kind: "failedSync"; readonly atMs: number; readonly member: number }
  | {
      readonly kind: "slowApply";
      readonly atMs: number;
      readonly member: number;
      readonly forMs: number;
      readonly turnMs: number;
    }
  /** Flips a bit in the WAL while the member is down. The member must then fail to start. */
  | { readonly kind: "bitFlip"; readonly atMs: number; readonly member: number; readonly downMs: number }
  /** Flips a bit in the database while the member is down. The member must stop as soon as it reads that data. */
  | {
      readonly kind: "dbFlip";
      readonly atMs: number;
      readonly member: number;
      readonly downMs: number;
      readonly place: number;
    }
  /** Makes a WAL write overwrite an earlier batch, then restarts the member, which must fail to start. */
  | { readonly kind: "misdirect"; readonly atMs: number; readonly member: number; readonly downMs: number }
  /** Moves the monotonic clock forward and the wall clock in either direction. */
  | {
      readonly kind: "clockJump";
      readonly atMs: number;
      readonly member: number;
      readonly forwardMs: number;
      readonly wallMs: number;
    }
  | { readonly kind: "clockRate"; readonly atMs: number; readonly member: number; readonly rate: number }
  /** Other programs leave only `bytes` of the member's disk. */
  | {
      readonly kind: "fullDisk";
      readonly atMs: number;
      readonly member: number;
      readonly forMs: number;
      readonly bytes: number;
    }
  /** From now on, the samples of the member's state are wrong. It must end up in quarantine. */
  | { readonly kind: "diverge"; readonly atMs: number; readonly member: number }
  /** Empties the data directory while the member is down. */
  | { readonly kind: "emptyVolume"; readonly atMs: number; readonly member: number; readonly downMs: number }
  /** The membership changes that followers forward arrive only at the end of this time. */
  | { readonly kind: "lateChanges"; readonly atMs: number; readonly forMs: number }
  /** Starts `faults`, whose times count from the next occurrence of `trigger`. */
  | { readonly kind: "after"; readonly atMs: number; readonly trigger: FaultTrigger; readonly faults: readonly Fault[] }
  | OperatorCommand
  /** Tells `observers` that the member's process has exited, although it keeps running. */
  | {
      readonly kind: "falseExit";
      readonly atMs: number;
      readonly member: number;
      readonly observers: readonly number[];
    }
  /** Restarts a removed member. */
  | { readonly kind: "rejoin"; readonly atMs: number };

export const operationKinds = [
  "put",
  "get",
  "localGet",
  "delete",
  "swapValue",
  "swapRevision",
  "create",
  "putTwo",
  "getTwo",
  "getOld",
] as const;
export type OperationKind = (typeof operationKinds)[number];

/** A client operation. It starts at `atMs`, or when the client's previous operation finishes if that is later. */
export interface Operation {
  readonly atMs: number;
  readonly client: number;
  readonly member: number;
  readonly kind: OperationKind;
  readonly keys: readonly string[];
  /** Unique within the run. */
  readonly value: string;
  readonly timeoutMs: number;
  /** Whether the client cancels the call at its timeout. */
  readonly cancels?: boolean;
  /** If set, the value is padded to this length. */
  readonly bytes?: number;
  /** For getOld: how many revisions before the newest one seen by any client to read. Default: 0. */
  readonly back?: number;
  /** Whether the call is rejected immediately if the member knows of no leader (`hasleader`). */
  readonly needsLeader?: boolean;
}

/** Describes a lease and what its client does with it. */
export interface LeaseSpec {
  readonly atMs: number;
  readonly member: number;
  /** In seconds. */
  readonly ttl: number;
  /** Whether the client chooses the lease ID. */
  readonly chooses: boolean;
  readonly keys: readonly string[];
  readonly value: string;
  readonly keepAliveMs: number;
  /** How long the lease is kept alive. 0 means that it is never renewed. */
  readonly keepAliveForMs: number;
  /** Delay from grant to revocation. If null, the lease is left to expire. */
  readonly revokeAfterMs: number | null;
  /** If set, the first key is overwritten without the lease this long after the grant. */
  readonly detachAfterMs?: number;
}

/** Describes a watch and what its client does with it. */
export interface WatchSpec {
  readonly atMs: number;
  readonly member: number;
  readonly key: string;
  /** As in WatchCreateRequest: "" watches the key alone, and "\0" watches all keys from it onward. */
  readonly rangeEnd: string;
  /**
   * Start revision, as an offset from the newest one seen by any client. If null, the watch starts at the current
   * revision.
   */
  readonly start: number | null;
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly progressNotify: boolean;
  /** If 0, the member assigns the ID. */
  readonly watchId: number;
  /** Time that the client takes to process each message. */
  readonly slowMs: number;
  readonly cancelAfterMs: number | null;
  readonly progressEveryMs: number | null;
  /** Whether the stream fails if the member knows of no leader (`hasleader`). */
  readonly needsLeader?: boolean;
}

/** A compaction to `back` revisions before the newest one seen by any client. */
export interface CompactionCall {
  readonly atMs: number;
  readonly member: number;
  readonly back: number;
  readonly physical: boolean;
}

/** An operator call that sets or removes a quota or rate limit for a prefix. */
export interface TenantCall {
  readonly atMs: number;
  readonly member: number;
  readonly prefix: string;
  /** The quota's limits on keys and bytes. 0 means unlimited. */
  readonly keys: number;
  readonly bytes: number;
  /** The rate limit. If 0, the call changes the quota instead. */
  readonly perSecond: number;
  readonly remove: boolean;
}

export interface Scenario {
  readonly seed: number;
  readonly members: number;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly preVote: boolean;
  /** Default: true. */
  readonly autoWithdraw?: boolean;
  /** Value of --strict-reconfig-check. Default: true. */
  readonly strict?: boolean;
  /** The flags in which each member differs from the settings here, in the order in which the members join. */
  readonly flags?: readonly MemberFlags[];
  /** Whether the members enable authentication when they start. */
  readonly authenticates?: boolean;
  /** Whether the members relay messages and resend proposals, which they cannot do next to etcd members. */
  readonly relays?: boolean;
  /** Whether the members probe each other, which carries the data of the divergence check. */
  readonly probes?: boolean;
  /** Whether the founders know their peers and have --rejoin-after-loss. Otherwise a corrupt member stays down. */
  readonly recovers?: boolean;
  /** Whether a quorum heals, and must serve, before the other members do. */
  readonly healsQuorumFirst?: boolean;
  readonly snapshotCount: number;
  readonly catchupEntries: number;
  /** Size in bytes at which the Raft log is compacted. Default: the server's own limit. */
  readonly logBytesMax?: number | undefined;
  readonly limits: MemberLimits;
  readonly applyLimits?: ApplyLimits;
  /** Mean duration of a fetch of records. If set, clients also list all keys. Otherwise a fetch completes at once. */
  readonly fetchMs?: number;
  /** Capacity of the apply thread's mailbox. Default: unlimited. */
  readonly mailboxBytes?: number;
  /** Number of unflushed entries at which the backend is full. Default: unlimited. */
  readonly unflushedEntriesMax?: number;
  /** How long faults are injected. After that, all faults heal. */
  readonly durationMs: number;
  readonly weather: NetworkConditions;
  /**
   * Maximum random delay before each member detects a peer's exit. If absent, all members detect it at the same time.
   */
  readonly noticeMs?: number;
  /** One lost message in this many makes its sender's network report the peer as unreachable. Default: none. */
  readonly unreachableOneIn?: number;
  readonly faults: readonly Fault[];
  readonly operations: readonly Operation[];
  readonly leases?: readonly LeaseSpec[];
  readonly watches?: readonly WatchSpec[];
  readonly compactions?: readonly CompactionCall[];
  /** Used only in scenarios without membership changes, which could cause these calls to be rejected. */
  readonly tenantCalls?: readonly TenantCall[];
  /** --auto-compaction-mode and --auto-compaction-retention. */
  readonly autoCompaction?: readonly ["periodic" | "revision", string];
  /** --watch-progress-notify-interval, in ms. */
  readonly watchProgressMs?: number;
  /** Interval between lease checkpoints. If absent, checkpoints are disabled. */
  readonly leaseCheckpointMs?: number;
}
