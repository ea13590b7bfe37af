/**
 * Everything through which an `EtcdServer` reaches the outside: disk, network, clock, randomness and jobs.
 * start-server.ts implements these ports with the operating system, and the simulation implements them with models.
 */
import type { JobPool, SnapshotClient } from "../../jobs/index.js";
import type { Prng } from "../../platform/base/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import type { Tokens } from "../../state/auth/index.js";
import type { VolumeSpace } from "../../storage/backend/index.js";
import type { Wal } from "../../storage/wal/index.js";
import type { Backups } from "../backup/backups.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import type { Start } from "../bootstrap/start.js";
import type { SnapshotFiles } from "../cluster/snapshot-files.js";
import type { DataVolumes } from "../disk/data-volumes.js";
import type { HistoryFile } from "../divergence/history-file.js";
import type { QuarantineMark } from "../divergence/quarantine-mark.js";
import type { MemberSnapshots } from "../raft/snapshot-sender.js";
import type { ApplyClient, ApplyEvent } from "../requests/apply-client.js";
import type { SendReplies } from "../requests/replies.js";
import type { MemberClock } from "./clock.js";
import type { GrowthCollector } from "./growth-collector.js";
import type { IdleMemory } from "./idle-memory.js";
import type { MemberLimits, MemberState } from "./member-dependencies.js";
import type { ServerDependencies } from "./server-dependencies.js";

export interface MemberPorts extends Omit<ServerDependencies, "methods" | "dataDirHeld" | "environment" | "verifies"> {
  readonly clock: MemberClock;
  readonly prng: Prng;
  /** Issues and verifies auth tokens, which need keys or secret randomness. */
  readonly tokens: Tokens;
  readonly jobs: Pick<JobPool, "hashPassword" | "verifyPassword" | "close">;
  /** Number of passwords that may be hashed at a time. Default: 1. */
  readonly passwordThreads?: number;
  readonly registry: Registry;
  readonly sendReplies: SendReplies;
  /** Opens or creates the member's data. */
  readonly openStorage: (hooks: StorageHooks) => Promise<MemberStorage>;
  readonly idleMemory?: IdleMemory;
  /** Present only under a small memory limit. */
  readonly garbage?: GrowthCollector | undefined;
  readonly limits?: MemberLimits;
}

/** Callbacks through which the WAL and the apply thread notify the server. */
export interface StorageHooks {
  durable(token: number): void;
  progress(): void;
  leases(view: DataView, start: number): void;
  event(event: ApplyEvent): void;
}

/** A member's open data, and the state that was recovered from it. */
export interface MemberStorage extends MemberState {
  /** Whether this start has bootstrapped the member. */
  readonly isNew: boolean;
  readonly identity: MemberIdentity;
  /** The decision under which the member starts. It remains open until the member has heard from a leader. */
  readonly start: Start;
  readonly wal: Wal;
  readonly apply: ApplyClient;
  readonly volumes: Pick<DataVolumes, "usage" | "reserve">;
  /** Measures the volume on which a defragmentation makes its copy. */
  readonly volumeSpace: () => Promise<VolumeSpace>;
  /** Loaded up to the last entry that the backend has applied. */
  readonly history: HistoryFile;
  readonly marks: MemberMarks;
  /** The snapshots that are exchanged with peers. */
  readonly peerSnapshots: MemberSnapshots & Pick<SnapshotFiles, "dropUpTo">;
  /** Streams the store as a snapshot file, for Maintenance.Snapshot. */
  readonly clientSnapshots: Pick<SnapshotClient, "start" | "writable" | "cancel" | "stop">;
  /** Returns undefined if backups are disabled. */
  readonly openBackups: () => Backups | undefined;
  /** Unlocks the data, after the WAL and the apply thread have been closed. */
  readonly release: () => void;
}

/** The marker files through which a running member decides how its next start proceeds. */
interface MemberMarks {
  readonly quarantine: Pick<QuarantineMark, "path" | "read" | "write">;
  readonly setRemoved: (isRemoved: boolean) => void;
  /** Records that the WAL lacks entries that the member has acknowledged. */
  readonly setLost: () => void;
}
