/**
 * The LMDB file (`member/snap/db`) while LMDB does not have it open: validation, creation and replacement.
 *
 * The environment uses LMDB's no-subdirectory mode, so its side files are named after it: `db-lock` is LMDB's reader
 * table, `db.making` a new environment that is not complete yet, and `db.rebuild` one that will replace it. A file only
 * gets the database's name by a rename, so the name never refers to a partly written file.
 *
 * The file is validated before it is opened because lmdb does not reliably survive a file that LMDB rejects (3.5.6
 * freed the environment and kept using it), and touching a page past the end of the file raises SIGBUS. A file
 * whose root pages are missing is rejected; otherwise its end is padded with zeros, which LMDB rejects if it reads them.
 * (The last page may legitimately lie past the end: pages allocated and freed in one transaction are never written.)
 */
import {
  appendFileSync,
  closeSync,
  existsSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { constants } from "node:os";
import { dirname, resolve } from "node:path";
import { keepOwner, linkOrCopy, syncPath } from "../../platform/base/index.js";
import {
  startLmdbCheck,
  findLmdbError,
  findLmdbErrorOutsideRecords,
  holdForRemoval,
} from "../../platform/native/index.js";
import { StoreCorruptError } from "./checks.js";
import { canDeferVerification, clearUnverifiedMark, markUnverified } from "./unverified-mark.js";

const lockSuffix = "-lock";
/** Size of a reader table for 1,024 readers, in whole pages. */
const lockBytes = 68 << 10;
const makingSuffix = ".making";
const rebuildSuffix = ".rebuild";

// Where the fields of a meta page are (struct MDB_page_header, then struct MDB_meta).
const pageFlagsAt = 18;
const metaPageFlag = 0x08;
const magicAt = 24;
const magic = 0xbeefc0de;
const versionAt = 28;
const version = 2;
const pageSizeAt = 48;
const freeRootAt = 88;
const mainRootAt = 136;
const lastPageAt = 144;
const transactionAt = 152;
const noPage = 0xffff_ffff_ffff_ffffn;
const metaBytes = 160;
const pageSizeMin = 512;
const pageSizeMax = 65_536;

/** Creates a directory and its parents durably. */
function makeDirectory(path: string): void {
  const first = mkdirSync(path, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  for (let dir = resolve(path); ; dir = dirname(dir)) {
    syncPath(dirname(dir));
    if (dir === resolve(first)) return;
  }
}

function readMeta(fd: number, at: number): DataView {
  const bytes = new Uint8Array(metaBytes);
  readSync(fd, bytes, 0, metaBytes, at);
  return new DataView(bytes.buffer);
}

/** Returns what is wrong with an LMDB file. If it is valid, pads it to its full length and returns undefined. */
function validateFile(path: string, fd: number, readsRecords: boolean): string | undefined {
  const size = fstatSync(fd).size;
  const meta = readMeta(fd, 0);
  if (meta.getUint32(magicAt, true) !== magic || (meta.getUint16(pageFlagsAt, true) & metaPageFlag) === 0) {
    return "it is not an LMDB file";
  }
  if ((meta.getUint32(versionAt, true) & 0xffff) !== version) return "it is from an incompatible LMDB version";
  const pageSize = meta.getUint32(pageSizeAt, true);
  if (pageSize < pageSizeMin || pageSize > pageSizeMax) return `its page size is ${pageSize}`;
  // The file is opened at the flushed meta page, which is in the second half of the first page.
  const flushed = readMeta(fd, pageSize >> 1);
  const pages = [1n, pageOf(flushed, freeRootAt), pageOf(flushed, mainRootAt)];
  if (pages.some((page) => page >= size / pageSize)) return `it is truncated to ${size} bytes`;
  const fullSize = (Number(flushed.getBigUint64(lastPageAt, true)) + 1) * pageSize;
  const problem = readsRecords ? findLmdbError(path) : findLmdbErrorOutsideRecords(path);
  if (problem !== null) return problem;
  if (size < fullSize) ftruncateSync(fd, fullSize);
  return undefined;
}

/** Reads a root page number from a meta page. Returns 0 if the tree is empty. */
function pageOf(meta: DataView, at: number): bigint {
  const page = meta.getBigUint64(at, true);
  return page === noPage ? 0n : page;
}

const advice =
  "Nothing was changed. Replace this member (member remove, member add with an empty data directory), or restore a snapshot. " +
  "If this is the last copy of the data, etcdutl snapshot salvage --skip-corrupt saves what is intact (docs/recovery.md)";

/**
 * Starts, on another thread, the check that opening a member's database waits for, unless that check is short. The file
 * must not be written in between.
 */
export function beginCheck(dbPath: string): void {
  if (!canDeferVerification(dbPath)) startLmdbCheck(dbPath);
}

/** Returns why LMDB cannot open the file, or undefined. By default, reads all of it. It must not be open for writing. */
export function environmentFileProblem(dbPath: string, readsRecords = true): string | undefined {
  const fd = openSync(dbPath, "r+");
  try {
    return validateFile(dbPath, fd, readsRecords);
  } finally {
    closeSync(fd);
  }
}

/** Like `environmentFileProblem`, but throws `StoreCorruptError`. */
export function checkEnvironment(dbPath: string, readsRecords = true): void {
  const problem = environmentFileProblem(dbPath, readsRecords);
  if (problem !== undefined) throw new StoreCorruptError(`backend: ${dbPath} cannot be opened: ${problem}. ${advice}`);
}

/** Returns whether the file starts like an LMDB file, whether or not it is intact. */
export function isEnvironmentFile(path: string): boolean {
  const fd = openSync(path, "r");
  try {
    return readMeta(fd, 0).getUint32(magicAt, true) === magic;
  } finally {
    closeSync(fd);
  }
}

/**
 * Returns false if the newest meta page and its flushed copy name different roots. A flipped bit there can select a
 * complete earlier state, which passes every other check. A concurrent commit can cause the same result once.
 */
export function doMetaPagesAgree(dbPath: string): boolean {
  const fd = openSync(dbPath, "r");
  try {
    const first = readMeta(fd, 0);
    const pageSize = first.getUint32(pageSizeAt, true);
    const [second, flushed] = [readMeta(fd, pageSize), readMeta(fd, pageSize >>> 1)];
    const idOf = (meta: DataView): bigint => meta.getBigUint64(transactionAt, true);
    const newest = idOf(first) >= idOf(second) ? first : second;
    return idOf(newest) !== idOf(flushed) || pageOf(newest, mainRootAt) === pageOf(flushed, mainRootAt);
  } finally {
    closeSync(fd);
  }
}

/** Links or copies the LMDB file at `path` to `dbPath`, to be used as an environment. Throws if it is corrupt. */
export function linkEnvironmentFile(path: string, dbPath: string): void {
  linkOrCopy(path, dbPath);
  checkEnvironment(dbPath);
}

/** Returns the inode number, which changes when the environment is replaced. */
export function environmentInode(dbPath: string): bigint {
  return statSync(dbPath, { bigint: true }).ino;
}

/** Returns the path of LMDB's reader table for the environment. */
export function environmentLockPath(dbPath: string): string {
  return dbPath + lockSuffix;
}

/**
 * Creates the reader table if it is missing. LMDB would create a sparse file and write to it through a memory map, which
 * raises SIGBUS on a full disk.
 */
export function allocateLockFile(dbPath: string): void {
  const path = environmentLockPath(dbPath);
  if (existsSync(path)) return;
  try {
    appendFileSync(path, new Uint8Array(lockBytes), { mode: 0o600 });
  } catch (error) {
    const { code, errno } = error as NodeJS.ErrnoException;
    // LMDB reports other errors itself, and needs no table on a read-only file system.
    if (errno !== -constants.errno.ENOSPC && errno !== -constants.errno.EDQUOT) return;
    rmSync(path, { force: true });
    const message = `cannot create ${path}: no space left on device. Free ${lockBytes >> 10} KiB there, and try again`;
    throw Object.assign(new Error(message, { cause: error }), { code });
  }
}

/** Returns where the environment that will replace `dbPath` is built. */
export function rebuildPath(dbPath: string): string {
  return dbPath + rebuildSuffix;
}

function removeEnvironment(dbPath: string): void {
  for (const path of [dbPath, environmentLockPath(dbPath)]) rmSync(path, { force: true });
}

/** Removes the files of a finished or interrupted rebuild. */
export function removeRebuild(dbPath: string): void {
  removeEnvironment(rebuildPath(dbPath));
  removeEnvironment(rebuildPath(dbPath) + makingSuffix);
}

/**
 * Renames the rebuilt environment over `dbPath`. It must be flushed, and the old one no longer written; threads that
 * have either open keep their view. Only the first rename matters after a crash, because LMDB reinitializes the lock
 * file when no process has the environment open.
 */
export function replaceEnvironment(dbPath: string): void {
  const rebuilt = rebuildPath(dbPath);
  for (const path of [rebuilt, environmentLockPath(rebuilt)]) keepOwner(dbPath, path);
  const previous = holdForRemoval(dbPath);
  renameSync(rebuilt, dbPath);
  renameSync(environmentLockPath(rebuilt), environmentLockPath(dbPath));
  syncPath(dirname(dbPath));
  // Only after the fsync: until then a power failure could bring the old file back.
  previous.free();
}

/** Opens and closes a new, empty environment at the given path. */
type CreateEnvironment = (dbPath: string) => void;

/** Puts an empty environment at `dbPath`, atomically replacing any file there. No thread may have it open. */
export function resetEnvironment(dbPath: string, create: CreateEnvironment): void {
  const making = dbPath + makingSuffix;
  makeDirectory(dirname(dbPath));
  removeEnvironment(making);
  create(making);
  syncPath(making);
  renameSync(making, dbPath);
  rmSync(environmentLockPath(making));
  syncPath(dirname(dbPath));
}

/**
 * Creates the environment if it is absent, and validates it. Called before any thread has it open. Returns true if the
 * records have yet to be verified, which `mayDefer` allows.
 */
export function prepareEnvironment(dbPath: string, create: CreateEnvironment, mayDefer: boolean): boolean {
  removeRebuild(dbPath);
  if (existsSync(dbPath)) removeEnvironment(dbPath + makingSuffix);
  else resetEnvironment(dbPath, create);
  const isDeferred = mayDefer && canDeferVerification(dbPath) && markUnverified(dbPath);
  checkEnvironment(dbPath, !isDeferred);
  if (!isDeferred) clearUnverifiedMark(dbPath);
  return isDeferred;
}
