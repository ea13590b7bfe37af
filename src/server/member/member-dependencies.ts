/** The inputs of `MemberCore`: its injected dependencies and the state recovered from disk. */
import type { ApplyProgress, CallsHeader, LeaseAccess } from "../../apply/index.js";
import type { AlarmBoard, Logger, Prng } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { LoopTimer } from "../../platform/native/index.js";
import type { RaftLimits } from "../../raft/index.js";
import type { Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { ApplyClient, ApplyReady } from "../requests/apply-client.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import type { Backups } from "../backup/backups.js";
import type { MemberIdentity, ReplayedLog } from "../bootstrap/bootstrap.js";
import type { HistoryFile } from "../divergence/history-file.js";
import type { DiskSpace } from "../disk/disk-space.js";
import type { Applier } from "../raft/raft-loop.js";
import type { LogWriter } from "../raft/wal-writes.js";
import type { MemberSnapshots } from "../raft/snapshot-sender.js";
import type { CallerTable } from "../requests/callers.js";
import type { StreamSink } from "../requests/replies.js";
import type { FatalHandler } from "./server-dependencies.js";

/** The interface to the apply thread that a member uses. */
interface MemberApply extends Applier, CallerTable, Partial<Pick<ApplyClient, "measureDelete">> {
  readonly progress: Readonly<ApplyProgress>;
  /** See `ApplyChannel.revision`. */
  readonly revision: number;
  readonly leaseAccess?: LeaseAccess;
  /** Sends call-batch records to the apply thread, which responds once the header's `minAppliedIndex` is applied. */
  calls(header: CallsHeader, records: Uint8Array, length: number): void;
  /** Processes the lease events that the apply thread has sent so far. */
  poll?(): void;
}

/** Limits that replace the defaults. */
export interface MemberLimits extends Partial<RaftLimits> {
  /** How long a snapshot receiver may be silent before the WAL stops keeping the entries that it needs next. */
  readonly snapshotGraceMs?: number;
}

/** The injected dependencies of `MemberCore`. */
export interface MemberDependencies {
  readonly config: Config;
  readonly identity: MemberIdentity;
  readonly wal: LogWriter;
  readonly apply: MemberApply;
  readonly network: PeerNetwork;
  readonly snapshots: MemberSnapshots;
  /** Source of hashes for corruption checks. If omitted, the checks are disabled. */
  readonly hashes?: MemberHashes;
  readonly replies: StreamSink;
  readonly logger: Logger;
  /** The apply thread's current alarms, readable before its event arrives on the message port. */
  readonly alarmBoard?: Pick<AlarmBoard, "read"> | undefined;
  /** Free disk space. If omitted, the disk is never considered full. */
  readonly disk?: DiskSpace;
  /** If omitted, backups are disabled. */
  readonly backups?: Backups | undefined;
  readonly history?: Pick<HistoryFile, "add" | "identity">;
  /** Pauses the member while garbage is collected. Present only under a small memory limit. */
  readonly garbage?: { readonly isPaused: boolean } | undefined;
  readonly prng: Prng;
  /** The simulation uses small limits, so that they are reached. */
  readonly limits?: MemberLimits;
  /** Interval between checkpoints of a lease. Defaults to five minutes, as in etcd. */
  readonly leaseCheckpointMs?: number | undefined;
  /** Monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
  readonly createTimer: (callback: () => void) => LoopTimer;
  /** Wall-clock time at startup, in Unix milliseconds. Forms the middle part of request IDs. */
  readonly startMs: number;
  /** Returns the wall-clock time in Unix milliseconds. */
  readonly wallMs: () => number;
  readonly fatal: FatalHandler;
  /** Called before the member exits because its WAL lacks acknowledged entries, so that the loss can be recorded. */
  readonly onLogLoss?: () => void;
  /** Called when calls can be accepted again after `blocked` was true. */
  readonly unblocked: () => void;
  /** Called when the leader, members, alarms, cluster version or the ability to serve clients have changed. */
  readonly stateChanged: () => void;
  /** Called when this member has been removed from the cluster and must stop. May be called more than once. */
  readonly removed: () => void;
}

/** The state that a member recovers from disk at startup. */
export interface MemberState {
  readonly log: ReplayedLog;
  readonly ready: ApplyReady;
  /** The cluster's members, if this member has just joined it. */
  readonly joined?: readonly Member[];
  /** See `ClusterState.departed`. */
  readonly departed?: ReadonlySet<bigint>;
  /** Maximum bytes of entries after the last snapshot mark before the Raft log is truncated early. Default: 256 MiB. */
  readonly logBytesMax?: number | undefined;
}

/** Counters that a member exposes for metrics. */
export interface MemberCounters {
  readonly leaderChanges: number;
  readonly proposalsFailed: number;
  readonly proposalsPending: number;
  /** Number of late or stale ReadIndex responses. */
  readonly slowReads: number;
  readonly failedReads: number;
  /** Number of heartbeats sent late as leader, counted once per follower. */
  readonly lateHeartbeats: number;
}
