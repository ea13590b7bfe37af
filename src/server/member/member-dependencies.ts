/**
 * What a member's core is handed: the parts it runs on, and what it finds on its disk.
 */
import type { ApplyProgress, CallsHeader } from "../../apply/index.js";
import type { AlarmBoard, Logger, Prng } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { ApplyReady } from "../requests/apply-client.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import type { Backups } from "../backup/backups.js";
import type { MemberIdentity, ReplayedLog } from "../bootstrap/bootstrap.js";
import type { DiskSpace } from "../disk/disk-space.js";
import type { LowDiskMark } from "../disk/low-disk-mark.js";
import type { Applier, LogWriter } from "../raft/raft-loop.js";
import type { MemberSnapshots } from "../raft/snapshot-sender.js";
import type { CallerTable } from "../requests/callers.js";
import type { ErrorSink } from "../requests/replies.js";
import type { FatalHandler } from "./server-dependencies.js";

/** Apply, as a member uses it. */
export interface MemberApply extends Applier, CallerTable {
  readonly progress: Readonly<ApplyProgress>;
  /** Hands call-batch records over, to be answered when the header says. */
  calls(header: CallsHeader, records: Uint8Array, length: number): void;
  /** Takes what apply has told of leases up to now. */
  poll?(): void;
}

/** How much Raft puts into one message, leaves unacknowledged with one follower, and hands to apply at a time. */
export interface RaftLimits {
  /** The log keeps what a receiver of a snapshot needs next until it has been silent for so long. */
  readonly snapshotGraceMs?: number;
  /** Bytes of the log in memory that are kept for them at most. */
  readonly receiversBytesMax?: number;
  readonly maxSizePerMessage: number;
  readonly maxInflightMessages: number;
  readonly maxApplyingSize: number;
}

/** What a member runs on. */
export interface MemberDependencies {
  readonly config: Config;
  readonly identity: MemberIdentity;
  readonly wal: LogWriter;
  readonly apply: MemberApply;
  readonly network: PeerNetwork;
  readonly snapshots: MemberSnapshots;
  /** For checks that members hold equal data; without it there are none. */
  readonly hashes?: MemberHashes;
  readonly replies: ErrorSink;
  readonly logger: Logger;
  /** Alarms as apply has them, ahead of its word on the port. */
  readonly alarmBoard?: Pick<AlarmBoard, "read"> | undefined;
  /** Without it the disk is never full. */
  readonly disk?: DiskSpace;
  readonly shortage?: LowDiskMark;
  /** Without it no backup is made. */
  readonly backups?: Backups | undefined;
  readonly prng: Prng;
  /** etcd's when not given; a simulation's are small, so that they are reached. */
  readonly limits?: RaftLimits;
  /** Between two checkpoints of a lease; etcd's five minutes when not given. */
  readonly leaseCheckpointMs?: number | undefined;
  /** Milliseconds that never go back. */
  readonly nowMs: () => number;
  /** Wall clock at the start, in ms since 1970: the middle part of request IDs. */
  readonly startMs: number;
  /** Wall clock now, in ms since 1970. */
  readonly wallMs: () => number;
  readonly fatal: FatalHandler;
  /** The log lacks entries that this member has acknowledged: to be remembered before it ends. */
  readonly onLogLoss?: () => void;
  /** More calls may be taken again, after `blocked` was true. */
  readonly unblocked: () => void;
  /** Leader, members, alarms or cluster version have changed. */
  readonly stateChanged: () => void;
  /** This member was removed from the cluster, and must stop. May be said more than once. */
  readonly removed: () => void;
}

/** What a member finds on its disk. */
export interface MemberState {
  readonly log: ReplayedLog;
  readonly ready: ApplyReady;
  /** Members of the cluster that this one has just joined. */
  readonly joined?: readonly Member[];
  /** Entries that the log holds beyond the state that stands for the earlier ones; 256 MiB when not given. */
  readonly logBytesMax?: number | undefined;
}

/** What a member counts, for metrics. */
export interface MemberCounters {
  readonly leaderChanges: number;
  readonly proposalsFailed: number;
  readonly proposalsPending: number;
  /** Late or stale answers to a ReadIndex. */
  readonly slowReads: number;
  readonly failedReads: number;
  /** A leader's, one a follower. */
  readonly lateHeartbeats: number;
}
