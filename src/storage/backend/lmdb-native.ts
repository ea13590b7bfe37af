/**
 * The part of lmdb 3.5.9 below its JavaScript: a write transaction given as one block of instructions.
 *
 * Why not its public calls: `transactionSync` runs the B-tree work and, even with its no-flush flag, the
 * fdatasync on the calling thread (seen with strace; p50 1.5–2.2 ms a 1,000 puts, p99 5–6 ms with the disk
 * in it); `put` in a batch makes a closure, a list node and a value buffer a record (0.7 ms a 1,000, p99
 * 5.4 ms, 30 % more CPU), and a flush that fails is printed to stderr while `flushed` never settles.
 * `Env.startWriting` is what these puts end in: a pool thread works the instructions off in one
 * transaction, commits and flushes, and calls back with a status. We write the same instructions
 * ourselves (0.05 µs a record), hold the apply thread for none of the rest, and see every error.
 *
 * Layout of the instructions (src/writer.cpp of the package), 32-bit words, each starting 8-byte aligned:
 *
 *   put     15 | flags, dbi, key length, key, …, value length, value address (a double)
 *   delete  13, dbi, key length, key, …
 *   pointer 3, unused, address of the next block (a double)
 *   end     0; LMDB writes its transaction ID into the word before it
 *
 * The value's address (a delete: the next instruction) is at the first multiple of 8 that is at most 16
 * bytes behind the key's end; the value's length is the word before it. LMDB sets bits in the first word:
 * finished, and failed when the put or delete had no effect.
 */
import { createRequire } from "node:module";
import { getSystemErrorName } from "node:util";
import * as lmdb from "lmdb";

const lmdbVersion = "3.5.9";

export const Instruction = { Put: 15, Delete: 13, Pointer: 3, End: 0 } as const;
/** Added to Put: the key is above all others of its bucket, pages are filled to the brim. */
export const appendFlag = 0x20000;
/** Set by LMDB in an instruction that had no effect: an append out of order, a delete of nothing. */
export const failedFlag = 0x400_0000;

/** What becomes of a write transaction. */
interface WriteListener {
  /** Others can read it; its flush has begun. */
  visible(): void;
  /**
   * It has ended with 0, or with an error of LMDB (negative) or the system. 0 is said after the fdatasync and the
   * attempt to write the flushed meta page; whether that attempt failed is swallowed (mdb_txn_commit returns success),
   * so `sync` must be asked as well.
   */
  ended(status: number): void;
}

/**
 * The callback of `startWriting` for a listener. It is called with 1 when the transaction is visible, and with its
 * status at the end, which may be 1 as well: EPERM, of a file that may not be written any more. Only at the end is it
 * called as a method of itself (src/writer.cpp, writes_complete).
 */
export function writeCallback(listener: WriteListener): (status: number) => void {
  return function callback(this: unknown, status: number): void {
    if (this === undefined) listener.visible();
    else listener.ended(status);
  };
}

/** The environment object below lmdb's stores. */
export interface LmdbEnv {
  startWriting(address: number, callback: (status: number) => void): void;
  sync(callback: (error?: Error) => void): void;
  stat(): TreeStat;
  freeStat(): TreeStat;
  info(): { lastPageNumber: number };
}

/** Pages of one tree. */
export interface TreeStat {
  pageSize: number;
  treeBranchPageCount: number;
  treeLeafPageCount: number;
  overflowPages: number;
}

interface LmdbAddon {
  getAddress(buffer: ArrayBuffer): number;
}

function findAddon(): LmdbAddon {
  const main = createRequire(import.meta.url).resolve("lmdb");
  const { version } = createRequire(main)("../package.json") as { version: string };
  if (version !== lmdbVersion) {
    throw new Error(`backend: lmdb ${version} is installed, but exactly version ${lmdbVersion} is required`);
  }
  // Exported, but not declared.
  return (lmdb as unknown as { nativeAddon: LmdbAddon }).nativeAddon;
}

const addon = findAddon();

/** Where a buffer's memory lies; it stays there as long as the buffer is referenced. */
export function addressOf(buffer: ArrayBuffer): number {
  return addon.getAddress(buffer);
}

const lmdbErrors: Readonly<Record<number, string>> = {
  [-30799]: "MDB_KEYEXIST",
  [-30797]: "MDB_PAGE_NOTFOUND: the file is corrupt",
  [-30796]: "MDB_CORRUPTED: the file is corrupt",
  [-30795]: "MDB_PANIC: the meta page could not be written (the disk failed or is full)",
  [-30793]: "MDB_INVALID: not an LMDB file",
  [-30792]: "MDB_MAP_FULL: the map is full",
  [-30788]: "MDB_TXN_FULL",
  [-30781]: "MDB_BAD_VALSIZE",
};

/** What to do about the system's errors that a person can do something about. */
const whenFull = "free up disk space and restart; acknowledged writes are preserved";
const whenForbidden =
  "the database is no longer writable. Check for chattr +i, a mount that has become read-only or a security " +
  "module, then restart; acknowledged writes are preserved";
const advice: Readonly<Record<string, string>> = {
  ENOSPC: `no space left on the device; ${whenFull}`,
  EDQUOT: `the disk quota of this user or directory is exceeded; ${whenFull}`,
  EIO: `the device failed, or is full; if it is full, ${whenFull}`,
  EPERM: whenForbidden,
  EACCES: whenForbidden,
  EROFS: whenForbidden,
};

/** The status of a transaction that has failed, as text. */
export function describeStatus(status: number): string {
  if (status > 0) {
    const name = getSystemErrorName(-status);
    return name in advice ? `${name}: ${advice[name]}` : name;
  }
  return lmdbErrors[status] ?? `LMDB error ${status}`;
}
