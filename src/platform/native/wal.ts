/**
 * Bindings of the Rust WAL (native/core/src/wal), as declared in native/addon/src/wal.rs. They work on encoded records;
 * storage/wal builds the entry-level API on top.
 *
 * Files are opened, read and closed on other threads. `append` only copies bytes into a queue, so no call blocks on
 * the disk.
 *
 * Thread: the one that opened the WAL.
 */
import { addon } from "./addon.js";
import { walErrorOf } from "./wal-errors.js";

export interface WalHandleOptions {
  readonly dir: string;
  readonly segmentBytes: number;
  readonly batchBytesMax: number;
  readonly noFsync: boolean;
  readonly direct: boolean;
  readonly spinUs: number;
  readonly spaceRetryMs: number;
}

/** The state recovered from a WAL when it was opened. */
export interface WalRecovered {
  readonly metadata: Uint8Array;
  readonly hardState?: { readonly term: number; readonly vote: bigint; readonly commit: number };
  readonly mark?: { readonly index: number; readonly term: number; readonly confState: Uint8Array };
  readonly lastIndex: number;
  /** The torn write that was truncated from the end, if any. */
  readonly cut?: { readonly segment: string; readonly offset: number; readonly bytes: number };
  /** Whether writes bypass the page cache (O_DIRECT). */
  readonly direct: boolean;
}

/** The disk space that a WAL has allocated and not used yet. */
export interface WalRoom {
  /** Upper bound of the space that the appends in flight will take. */
  readonly pendingBytes: number;
  /** Unused bytes of the current segment. */
  readonly currentBytes: number;
  /** Size of the next segment, or 0 if it is not ready. */
  readonly spareBytes: number;
  /** The lowest index with which `release` frees a segment. Infinity if the current segment is the only one. */
  readonly releasableIndex: number;
}

/** An open WAL. */
export interface WalHandle {
  takeRecovered(): WalRecovered | null;
  /**
   * Resolves to the next chunk of recovered entry records, which is empty at the end. Rejects with text for
   * `walErrorOf`.
   */
  nextChunk(): Promise<Uint8Array>;
  /** Queues whole records, and returns the number of bytes waiting to be written. */
  append(records: Uint8Array, length: number, token: number): number;
  /** Like `append`, with the concatenation of `parts` as the records. */
  appendParts(parts: readonly Uint8Array[], token: number): number;
  /**
   * Turns the wake-ups for completed writes off or on. Turning them on causes one if a write has completed since the
   * last `poll`.
   */
  setQuiet(isQuiet: boolean): void;
  release(index: number): void;
  /** Resolves to about `bytes` of the records of entries `first` to `last`, of `term`. Rejects like `nextChunk`. */
  read(first: number, last: number, term: number, bytes: number): Promise<Uint8Array>;
  heldBytes(): number;
  /**
   * Returns `walFlagLimit * (token + 1) + flags` for the newest durable token (-1 if none) and the `WalFlag` bits, and
   * re-arms the wake-up.
   */
  poll(): number;
  room(): WalRoom;
  stats(into: Float64Array): void;
  failure(): string | null;
  close(): Promise<void>;
}

/** Status bits reported by `poll`. */
export const WalFlag = { Failed: 1, SpaceLow: 2 } as const;
export const walFlagLimit = 4;

/**
 * Number of values that `stats` fills in: the fsync histogram's bucket counts and sum in seconds, the same for writes,
 * and the bytes written.
 */
export const walStatsNumbers = 33;
/** Upper bounds of the latency buckets in seconds. An additional bucket counts the slower operations. */
export const walBuckets: readonly number[] = Array.from({ length: 14 }, (_, i) => 0.001 * 2 ** i);

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  walCreate(options: WalHandleOptions, metadata: Uint8Array, onWake: () => void): Promise<WalHandle>;
  walOpen(options: WalHandleOptions, onWake: () => void): Promise<WalHandle>;
};

/**
 * Creates a WAL. `onWake` is called when `poll` has something new, possibly before the promise resolves. Throws
 * WalError.
 */
export function createWalHandle(
  options: WalHandleOptions,
  metadata: Uint8Array,
  onWake: () => void,
): Promise<WalHandle> {
  return withWalErrors(native.walCreate(options, metadata, onWake));
}

/** Opens an existing WAL, verifies all of it, and truncates a torn write at its end. Throws WalError. */
export function openWalHandle(options: WalHandleOptions, onWake: () => void): Promise<WalHandle> {
  return withWalErrors(native.walOpen(options, onWake));
}

/** Converts a rejection from the addon to the matching WalError. */
export async function withWalErrors<T>(promise: Promise<T>): Promise<T> {
  try {
    return await promise;
  } catch (error) {
    throw walErrorOf(error instanceof Error ? error.message : String(error));
  }
}
