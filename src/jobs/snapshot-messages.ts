/** Messages between the main thread and the snapshot job, sent over the job's port by structured clone. */
import type { SnapshotFreshness } from "../proto/index.js";
import type { SnapshotState } from "../storage/snap/index.js";

/**
 * Messages from the main thread to the job. The main thread assigns each transfer its own ID, because the edge reuses a
 * call ID as soon as the call has ended.
 */
export type ToSnapshots =
  | {
      readonly type: "start";
      readonly transfer: number;
      readonly callId: number;
      readonly freshness?: SnapshotFreshness;
      /** Whether a commit hangs, so that the job must not wait for it. */
      readonly isStalled?: boolean;
    }
  /** Requests a file for the main thread to forward to a peer or a backup, in bbolt or LMDB format. */
  | { readonly type: "file"; readonly transfer: number; readonly isLmdb: boolean }
  /** The client has consumed nearly all data sent so far, or the file's consumer has processed one chunk. */
  | { readonly type: "writable"; readonly transfer: number }
  /** The client or consumer no longer wants the snapshot. */
  | { readonly type: "cancel"; readonly transfer: number }
  | { readonly type: "stop" };

/** Messages from the job to the main thread. */
export type FromSnapshots =
  /** `error` is null if the transfer succeeded or was canceled. */
  | { readonly type: "ended"; readonly transfer: number; readonly error: string | null }
  /** Reports the last Raft entry that a file will hold. Verifying and sizing it can then take minutes. */
  | { readonly type: "pinned"; readonly transfer: number; readonly index: number }
  /** Reports the length of a bbolt file, before any of it is sent. */
  | { readonly type: "sized"; readonly fileBytes: number }
  /** Reports the file's length and the state that it holds. */
  | { readonly type: "opened"; readonly transfer: number; readonly state: SnapshotState }
  /** The next chunk of the file. The first few follow "opened", and one more follows each "writable". */
  | { readonly type: "piece"; readonly transfer: number; readonly bytes: Uint8Array<ArrayBuffer> }
  | {
      readonly type: "log";
      readonly level: "info" | "warn";
      readonly message: string;
      readonly fields: Readonly<Record<string, unknown>>;
    };
