/**
 * A log file that is rotated like etcd's. When a line would exceed the size limit, the file is renamed with a timestamp
 * (`etcd.log` to `etcd-2026-12-18T23-46-07.123.log`) and the line goes into a new file. Rotated files are compressed
 * and deleted in the background.
 *
 * Invariants: a line is never split across files. If rotation fails, writing continues in the open file.
 *
 * Thread: main.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  createReadStream,
  createWriteStream,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  renameSync,
} from "node:fs";
import { readdir, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, extname, join } from "node:path";
import { pipeline } from "node:stream/promises";

/** Settings for when a file is rotated and which rotated files are kept. */
export interface Rotation {
  readonly bytesMax: number;
  /** Maximum age of a rotated file in days, or 0 for no limit. */
  readonly daysMax: number;
  /** Maximum number of rotated files, or 0 for no limit. */
  readonly backupsMax: number;
  /** Whether the timestamps in file names are in local time instead of UTC. */
  readonly isLocalTime: boolean;
  readonly isCompressed: boolean;
}

/**
 * Writes as much as the file descriptor accepts within `waitMs`, and returns the number of bytes written. Implemented
 * by the native addon.
 */
export type WriteWhatFits = (file: number, bytes: Uint8Array, waitMs: number) => number;

const dayMs = 24 * 60 * 60 * 1000;
const gzipSuffix = ".gz";
/** Permissions of the first log file. Later files inherit those of the file that they replace. */
const newFileMode = 0o600;

export class RotatingFile {
  readonly #path: string;
  readonly #rotation: Rotation;
  readonly #write: WriteWhatFits;
  #file: number;
  #bytes: number;
  #isMidLine = false;
  #cleanup: Promise<void> | null = null;

  /** Throws the system error if the file cannot be opened. */
  constructor(path: string, rotation: Rotation, write: WriteWhatFits) {
    this.#path = path;
    this.#rotation = rotation;
    this.#write = write;
    mkdirSync(dirname(path), { recursive: true });
    this.#file = openSync(path, "a", newFileMode);
    this.#bytes = fstatSync(this.#file).size;
    this.#scheduleCleanup();
  }

  /** Resolves when the pending deletion and compression of rotated files has finished. */
  get cleanupDone(): Promise<void> {
    return this.#cleanup ?? Promise.resolve();
  }

  /** Writes as much of a line (or of its remainder) as possible. Returns the number of bytes written. */
  write(line: Uint8Array, waitMs: number): number {
    const isFull = this.#bytes > 0 && this.#bytes + line.length > this.#rotation.bytesMax;
    if (isFull && !this.#isMidLine) this.#rotate();
    const written = this.#write(this.#file, line, waitMs);
    this.#bytes += written;
    if (written > 0) this.#isMidLine = written < line.length;
    return written;
  }

  #rotate(): void {
    const path = this.#path;
    try {
      const { mode, uid, gid } = fstatSync(this.#file);
      // Another program may already have moved the file away.
      if (existsSync(path)) renameSync(path, this.#backupName());
      const file = openSync(path, "a", mode & 0o777);
      closeSync(this.#file);
      this.#file = file;
      this.#bytes = 0;
      this.#scheduleCleanup();
      chmodSync(path, mode & 0o777);
      chownSync(path, uid, gid);
    } catch {
      // A failure of the log output cannot be logged. The next line retries the rotation.
    }
  }

  #backupName(): string {
    const extension = extname(this.#path);
    const stem = this.#path.slice(0, this.#path.length - extension.length);
    for (let at = Date.now(); ; at++) {
      const name = `${stem}-${timeInName(at, this.#rotation.isLocalTime)}${extension}`;
      if (!existsSync(name) && !existsSync(name + gzipSuffix)) return name;
    }
  }

  #scheduleCleanup(): void {
    const previous = this.#cleanup ?? Promise.resolve();
    this.#cleanup = previous.then(() => cleanUpRotatedFiles(this.#path, this.#rotation)).catch(() => {});
  }
}

/** Deletes and compresses the rotated files of `path` according to `rotation`. */
export async function cleanUpRotatedFiles(path: string, rotation: Rotation): Promise<void> {
  const { backupsMax, daysMax, isCompressed, isLocalTime } = rotation;
  if (backupsMax === 0 && daysMax === 0 && !isCompressed) return;
  const dir = dirname(path);
  const backups = await listRotatedFiles(path);
  const oldest = daysMax === 0 ? "" : timeInName(Date.now() - daysMax * dayMs, isLocalTime);
  const kept = backupsMax === 0 ? backups : backups.slice(0, backupsMax);
  for (const { name, time } of backups) {
    const backup = join(dir, name);
    if (time < oldest || !kept.some((one) => one.name === name)) await rm(backup, { force: true });
    else if (isCompressed && !name.endsWith(gzipSuffix)) await compress(backup);
  }
}

/** Lists the rotated files of `path`, newest first. */
async function listRotatedFiles(path: string): Promise<{ readonly name: string; readonly time: string }[]> {
  const extension = extname(path);
  const prefix = `${basename(path, extension)}-`;
  const found = (await readdir(dirname(path))).flatMap((name) => {
    const plain = name.endsWith(gzipSuffix) ? name.slice(0, -gzipSuffix.length) : name;
    if (!plain.startsWith(prefix) || !plain.endsWith(extension)) return [];
    const time = plain.slice(prefix.length, plain.length - extension.length);
    return timePattern.test(time) ? [{ name, time }] : [];
  });
  return found.toSorted((a, b) => (a.time < b.time ? 1 : -1));
}

const timePattern = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}$/;

/** Formats a timestamp for a file name: "2026-12-18T23-46-07.123". The strings sort chronologically. */
function timeInName(milliseconds: number, isLocal: boolean): string {
  const offset = isLocal ? new Date(milliseconds).getTimezoneOffset() * 60_000 : 0;
  return new Date(milliseconds - offset).toISOString().slice(0, -1).replaceAll(":", "-");
}

/**
 * Compresses a file through a temporary name, so that an interrupted attempt is not mistaken for a rotated file and is
 * redone later.
 */
async function compress(path: string): Promise<void> {
  const { mode } = await stat(path);
  const tempPath = `${path}${gzipSuffix}.tmp`;
  const { createGzip } = process.getBuiltinModule("node:zlib");
  await pipeline(createReadStream(path), createGzip(), createWriteStream(tempPath, { mode: mode & 0o777 }));
  await rename(tempPath, path + gzipSuffix);
  await rm(path);
}
