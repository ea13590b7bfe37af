/** What apply and the job that rebuilds its store say to each other (structured clone over its port). */

/** What there is to rebuild. */
export interface RebuildInit {
  /** The folder of the LMDB environment in use, which the apply thread has open. */
  readonly dbPath: string;
  readonly quotaBytes: number;
  /** Bytes in use in it. */
  readonly bytesInUse: number;
  /** Records are to be stored compressed. */
  readonly compresses: boolean;
}

/** Apply → job; each but "cancel" is answered. See `Rebuild`. */
export type ToRebuild =
  | { readonly type: "copy" | "finish" | "replace" | "end" | "cancel" }
  | { readonly type: "build"; readonly file: string };

/** Job → apply: the answer to the message before. */
export type FromRebuild =
  | { readonly type: "done" }
  | { readonly type: "failed"; readonly message: string; readonly isFatal: boolean };
