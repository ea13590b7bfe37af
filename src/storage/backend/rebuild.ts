/**
 * The interface for rebuilding the database. A job builds a new environment next to the current one, either as
 * a copy without free pages or from a snapshot file, and then replaces the current one with it. A failure before the
 * replacement leaves the current environment untouched.
 */

/** A gentle copy takes several times as long as a normal one, and has much less effect on the latency of requests. */
export type CopyPace = "normal" | "gentle";

/** One rebuild. The call sequence is either `copy`, `finish`, `end` or `build`, `replace`, `end`. */
export interface Rebuild {
  /** Copies the current environment, except for the most recent changes, while writes continue. */
  copy(pace: CopyPace): Promise<void>;
  /** Copies the remainder and moves the new environment into place. The current one must no longer be written. */
  finish(): Promise<void>;
  /** Verifies a snapshot file and builds the environment from it. */
  build(file: string): Promise<void>;
  /** Moves the environment created by `build` into place. */
  replace(): Promise<void>;
  /** Aborts the rebuild at the next opportunity. Calls in flight reject. */
  cancel(): void;
  /**
   * Closes everything that the rebuilding thread has open, including the old environment, and removes leftover files.
   */
  end(): Promise<void>;
}

export type RebuildPurpose = "defragment" | "install";

/** Starts a rebuild of the environment at `dbPath`, of which `bytesInUse` bytes are in use. */
export type StartRebuild = (
  options: {
    readonly dbPath: string;
    readonly quotaBytes: number;
    readonly bytesInUse: number;
    /** See `LmdbBackendOptions`. */
    readonly compresses: boolean;
  },
  purpose: RebuildPurpose,
) => Rebuild;

/** A rebuild failed or was canceled. */
export class RebuildError extends Error {
  override readonly name = "RebuildError";
  /** True if the replacement had already begun, in which case nothing may be written any more. */
  readonly isFatal: boolean;

  constructor(message: string, isFatal: boolean) {
    super(message);
    this.isFatal = isFatal;
  }
}
