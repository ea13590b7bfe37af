/** What main and the job that makes backups say to each other (structured clone over its port). */
import type { Environment } from "../platform/base/index.js";
import type { BackupFileProblem, BackupState, StoreOptions } from "../backup/index.js";

/** What the job is given. */
export interface BackupInit {
  /** --backup-to */
  readonly location: string;
  readonly environment: Environment;
  readonly destination?: Omit<StoreOptions, "environment"> | undefined;
  /** The member's ID in hex. */
  readonly member: string;
  /** The cluster's ID in hex. */
  readonly cluster: string;
  readonly intervalMs: number;
  readonly retentionMs: number;
  /** Whether to verify the newest stored snapshot. */
  readonly checksSnapshot: boolean;
}

/** What the job asks. */
export type BackupRequest =
  /** See `BackupSource`: an EntriesPart, or null. */
  | { readonly type: "entries"; readonly index: number }
  /** The member's lineage: an array of Segment. */
  | { readonly type: "lineage" }
  /** Opens a snapshot: a Point. */
  | { readonly type: "snapshot" }
  /** The next bytes of the snapshot's file; null: that was all. */
  | { readonly type: "piece" }
  /** No more of it is wanted. */
  | { readonly type: "drop" };

/** Job → main. */
export type FromBackup =
  | { readonly type: "question"; readonly id: number; readonly request: BackupRequest }
  | { readonly type: "damage"; readonly problem: BackupFileProblem }
  | { readonly type: "checked" }
  | { readonly type: "state"; readonly state: BackupState };

/** Main → job. */
export type ToBackup =
  | { readonly type: "answer"; readonly id: number; readonly value: unknown }
  | { readonly type: "refusal"; readonly id: number; readonly error: string }
  | { readonly type: "stop" };
