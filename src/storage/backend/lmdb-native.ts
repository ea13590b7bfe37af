/**
 * Direct access to the native layer of lmdb 3.5.9, which executes a write transaction from a block of instructions.
 *
 * The public API is unsuitable. `transactionSync` runs the B-tree work and, even with its no-flush flag, the fdatasync
 * on the calling thread (observed with strace; per 1,000 puts, p50 is 1.5–2.2 ms and p99 is 5–6 ms including the disk).
 * A batched `put` allocates a closure, a list node and a value buffer per record (0.7 ms per 1,000, p99 5.4 ms, 30%
 * more CPU), and a failed flush is only printed to stderr while `flushed` never settles.
 *
 * Those puts end up in `Env.startWriting`: a pool thread executes the instructions in one transaction, commits, flushes
 * and calls back with a status. We write the same instructions ourselves (0.05 µs per record), so the rest of the work
 * does not block the apply thread, and we see every error.
 *
 * Instruction layout (src/writer.cpp in the package), in 32-bit words. Each instruction is 8-byte aligned:
 *
 *   put     15 | flags, dbi, key length, key, …, value length, value address (a double)
 *   delete  13, dbi, key length, key, …
 *   pointer 3, unused, address of the next block (a double)
 *   end     0; LMDB writes its transaction ID into the word before it
 *
 * The value's address (for a delete, the next instruction) is at the end of the key plus 16 bytes, rounded down to a
 * multiple of 8. The value's length is in the preceding word. LMDB sets bits in the first word: "finished", and
 * "failed" if the put or delete had no effect.
 */
import { getSystemErrorName } from "node:util";
import { corruptionError } from "./checks.js";

export const Instruction = { Put: 15, Delete: 13, Pointer: 3, End: 0 } as const;
/** Flag for Put: the key is greater than all others in its bucket, so LMDB can fill pages completely. */
export const appendFlag = 0x20000;
/** Set by LMDB on an instruction that had no effect: an out-of-order append, or a delete of a missing key. */
export const failedFlag = 0x400_0000;

/** Receives the progress of a write transaction. */
interface WriteListener {
  /** Called when the transaction is visible to readers and its flush has started. */
  visible(): void;
  /**
   * Called when the transaction has finished, with 0, an LMDB error (negative) or an errno. 0 is reported after the
   * fdatasync and the attempt to write the flushed meta page. LMDB ignores a failure of that write (mdb_txn_commit
   * returns success), so the caller must also check `sync`.
   */
  ended(status: number): void;
}

/**
 * Adapts a listener to the callback of `startWriting`. lmdb calls it with 1 when the transaction is visible, and with
 * the final status at the end. That status can also be 1 (EPERM, if the file is no longer writable). The two calls are
 * distinguished by `this`, which is set only in the final one (src/writer.cpp, writes_complete).
 */
export function writeCallback(listener: WriteListener): (status: number) => void {
  return function callback(this: unknown, status: number): void {
    if (this === undefined) listener.visible();
    else listener.ended(status);
  };
}

/** The native environment object underlying lmdb's stores. */
export interface LmdbEnv {
  startWriting(address: number, callback: (status: number) => void): void;
  sync(callback: (error?: Error) => void): void;
  stat(): TreeStat;
  /** Our addition: see `free_space_measure` in native/lmdb/free-space.c. Returns an LMDB status. */
  measureFreeSpace(bytes: Float64Array): number;
  info(): { lastPageNumber: number; lastTxnId: number };
}

/** Page statistics of one B-tree. */
export interface TreeStat {
  pageSize: number;
  treeBranchPageCount: number;
  treeLeafPageCount: number;
  overflowPages: number;
}

const lmdbErrors: Readonly<Record<number, string>> = {
  [-30799]: "MDB_KEYEXIST",
  [-30797]: "MDB_PAGE_NOTFOUND: the file is corrupt",
  [-30796]: "MDB_CORRUPTED: the file is corrupt",
  [-30795]: "MDB_PANIC: the meta page could not be written (the disk failed or is full)",
  [-30793]: "MDB_INVALID: not an LMDB file",
  [-30792]: "MDB_MAP_FULL: the map is full",
  [-30788]: "MDB_TXN_FULL",
  [-30787]: "MDB_CURSOR_FULL: the file is corrupt",
  [-30784]: "MDB_INCOMPATIBLE: the file is corrupt",
  [-30782]: "MDB_BAD_TXN: a page could not be changed, probably because the file is corrupt",
  [-30781]: "MDB_BAD_VALSIZE",
  [-30779]: "MDB_PROBLEM: a page is in an unexpected state, probably because the file is corrupt",
};

/** The errors above with which LMDB rejects a page. After some, later reads of the transaction fail with MDB_BAD_TXN. */
const corruptionStatuses: readonly unknown[] = [-30797, -30796, -30787, -30784, -30782, -30779];

/** Converts the error of a read to `StoreCorruptError` if LMDB has rejected a page. Returns others unchanged. */
export function storeErrorOf(error: unknown): unknown {
  const isCorruption = error instanceof Error && "code" in error && corruptionStatuses.includes(error.code);
  return isCorruption ? corruptionError(`a page of the database is invalid (${error.message})`) : error;
}

/** Runs a read, and converts its error with `storeErrorOf`. */
export function withStoreErrors<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw storeErrorOf(error);
  }
}

/** Advice for the system errors that an operator can fix. */
const whenFull = "free up disk space and restart; acknowledged writes are preserved";
const whenForbidden =
  "the database is no longer writable. Check for chattr +i, a mount that has become read-only or a security " +
  "module, then restart; acknowledged writes are preserved";
const advice: Readonly<Record<string, string>> = {
  ENOSPC: `no space left on the device; ${whenFull}`,
  EDQUOT: `the disk quota of this user or directory is exceeded; ${whenFull}`,
  EIO: `the device failed or is full; if it is full, ${whenFull}`,
  EPERM: whenForbidden,
  EACCES: whenForbidden,
  EROFS: whenForbidden,
};

/** Describes the status of a failed transaction. */
export function describeStatus(status: number): string {
  if (status > 0) {
    const name = getSystemErrorName(-status);
    return name in advice ? `${name}: ${advice[name]}` : name;
  }
  return lmdbErrors[status] ?? `LMDB error ${status}`;
}
