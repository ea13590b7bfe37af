/** Messages between the apply thread and the rebuild job, sent over the job's port by structured clone. */
import type { CopyPace } from "../storage/backend/index.js";

/** Describes the database to rebuild. */
export interface RebuildInit {
  /** Path of the LMDB environment in use, which the apply thread has open. */
  readonly dbPath: string;
  readonly quotaBytes: number;
  /** Number of bytes in use in that environment. */
  readonly bytesInUse: number;
  /** Whether to store records compressed. */
  readonly compresses: boolean;
}

/** Messages from the apply thread to the job. Each except "cancel" gets a response. See `Rebuild`. */
export type ToRebuild =
  | { readonly type: "copy"; readonly pace: CopyPace }
  | { readonly type: "finish" | "replace" | "end" | "cancel" }
  | { readonly type: "build"; readonly file: string };

/** Messages from the job to the apply thread: the response to the previous request. */
export type FromRebuild =
  | { readonly type: "done" }
  | { readonly type: "failed"; readonly message: string; readonly isFatal: boolean };
