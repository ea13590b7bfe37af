/** Messages between the main thread and the backup job, sent over the job's port by structured clone. */
import type { Environment } from "../platform/base/index.js";
import type { BackupFileProblem, BackupState, SnapshotStream, StoreOptions } from "../backup/index.js";

/** Startup parameters of the backup job. */
export interface BackupInit {
  /** The value of --backup-to. */
  readonly location: string;
  readonly environment: Environment;
  readonly destination?: Omit<StoreOptions, "environment"> | undefined;
  /** The member's ID in hex. */
  readonly member: string;
  /** The cluster's ID in hex. */
  readonly cluster: string;
  /** Where entries wait while the job is behind. */
  readonly backlogDir: string;
  readonly intervalMs: number;
  readonly retentionMs: number;
  /** Whether to verify the newest stored snapshot. */
  readonly checksSnapshot: boolean;
}

export type OpenedSnapshot = Omit<SnapshotStream, "chunks">;

/** A request from the backup job to the main thread. */
export type BackupRequest =
  /** Returns an `EntriesPart`, or null. See `BackupSource`. */
  | { readonly type: "entries"; readonly index: number }
  /** Returns an array of `EntriesPart`. See `EntryBuffer`. */
  | { readonly type: "overflow" }
  /** Returns the member's lineage, as an array of `Segment`. */
  | { readonly type: "lineage" }
  /** Returns an `EntryDigest`, or null. See `BackupSource`. */
  | { readonly type: "lastRequest"; readonly index: number }
  /** Proposes a request that changes nothing. */
  | { readonly type: "noOp" }
  /** Opens a snapshot and returns an `OpenedSnapshot`. */
  | { readonly type: "snapshot" }
  /** Returns the next chunk of the snapshot file, or null at its end. */
  | { readonly type: "chunk" }
  /** Abandons the open snapshot. */
  | { readonly type: "drop" };

/** Messages from the job to the main thread. */
export type FromBackup =
  | { readonly type: "request"; readonly id: number; readonly request: BackupRequest }
  | { readonly type: "corruption"; readonly problem: BackupFileProblem }
  | { readonly type: "checked" }
  | { readonly type: "retain"; readonly index: number }
  | { readonly type: "discarded"; readonly reason: string }
  | { readonly type: "state"; readonly state: BackupState };

/** Messages from the main thread to the job. */
export type ToBackup =
  | { readonly type: "response"; readonly id: number; readonly value: unknown }
  | { readonly type: "error"; readonly id: number; readonly error: string }
  | { readonly type: "stop" };
