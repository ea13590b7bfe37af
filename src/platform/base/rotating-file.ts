/**
 * A log file that is rotated as etcd's is: a line that would make it too long goes into a new one, and the former one
 * takes the time into its name: `etcd.log`, `etcd-2026-12-18T23-46-07.123.log`. Former ones are compressed and removed
 * in the background.
 * Invariant: no line is cut in two. Whatever fails, lines go on into the file that is open. Thread: main.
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
import { createGzip } from "node:zlib";

/** When a file is long enough, and which former ones are kept. */
export interface Rotation {
  readonly bytesMax: number;
  /** 0: however old they are. */
  readonly daysMax: number;
  /** 0: all. */
  readonly backupsMax: number;
  /** Names have local time, not UTC. */
  readonly isLocalTime: boolean;
  readonly isCompressed: boolean;
}

/** Writes what an open file takes within `waitMs`; returns how many bytes that were. `native/` has it. */
export type WriteWhatFits = (file: number, bytes: Uint8Array, waitMs: number) => number;

const dayMs = 24 * 60 * 60 * 1000;
const gzipSuffix = ".gz";
/** Of a file that is there for the first time. */
const newFileMode = 0o600;

export class RotatingFile {
  readonly #path: string;
  readonly #rotation: Rotation;
  readonly #write: WriteWhatFits;
  #file: number;
  #bytes: number;
  #isMidLine = false;
  #cleanup: Promise<void> | null = null;

  /** Throws the system's error when the file cannot be opened. */
  constructor(path: string, rotation: Rotation, write: WriteWhatFits) {
    this.#path = path;
    this.#rotation = rotation;
    this.#write = write;
    mkdirSync(dirname(path), { recursive: true });
    this.#file = openSync(path, "a", newFileMode);
    this.#bytes = fstatSync(this.#file).size;
    this.#scheduleCleanup();
  }

  /** Resolves when former files are as they should be. */
  get cleanupDone(): Promise<void> {
    return this.#cleanup ?? Promise.resolve();
  }

  /** Writes what fits of a line, or of its rest. */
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
      // Others may have moved it away already.
      if (existsSync(path)) renameSync(path, this.#backupName());
      const file = openSync(path, "a", mode & 0o777);
      closeSync(this.#file);
      this.#file = file;
      this.#bytes = 0;
      this.#scheduleCleanup();
      chmodSync(path, mode & 0o777);
      chownSync(path, uid, gid);
    } catch {
      // A log has nobody to tell of its own troubles; the next line tries again.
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

/** Removes and compresses former files of `path` as the rotation wants it. */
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

/** The newest first. */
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

/** "2026-12-18T23-46-07.123"; such texts sort as their times do. */
function timeInName(milliseconds: number, isLocal: boolean): string {
  const offset = isLocal ? new Date(milliseconds).getTimezoneOffset() * 60_000 : 0;
  return new Date(milliseconds - offset).toISOString().slice(0, -1).replaceAll(":", "-");
}

/** What is cut short has a name that no backup has, and is made anew. */
async function compress(path: string): Promise<void> {
  const { mode } = await stat(path);
  const tempPath = `${path}${gzipSuffix}.tmp`;
  await pipeline(createReadStream(path), createGzip(), createWriteStream(tempPath, { mode: mode & 0o777 }));
  await rename(tempPath, path + gzipSuffix);
  await rm(path);
}
