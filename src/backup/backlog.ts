/**
 * Holds Raft entries in temporary files while the backup job is behind, so that a burst of writes or an outage of the
 * location leaves no gap. The files have no names, so they disappear however the process ends.
 *
 * Thread: backup. I/O is synchronous, because libuv's thread pool also runs the database's commits.
 * Invariant: parts are in ascending order of index, and do not overlap.
 */
import { closeSync, openSync, readSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { batchesOf } from "./linked-entries.js";
import { batchesBetween, encodeBatches, type EntriesPart } from "./log-file.js";

/** The backlog takes at most `bytes`, and at most `freeShare` of the space that would otherwise be free. */
const backlogMax = { bytes: 4 * 2 ** 30, freeShare: 1 / 4 };
/** Size at which a new file is started, so that space is returned as the job catches up. */
const fileBytes = 16 << 20;

/** The member's buffer of committed entries. */
interface EntryBuffer {
  entries(index: number): Promise<EntriesPart | null>;
  /** Names the first entry that the job still needs; Infinity if it needs none. */
  retainFrom(index: number): void;
  /** Waits until the retained entries take too much memory, and returns the oldest. They are no longer retained. */
  overflow(): Promise<readonly EntriesPart[]>;
}

interface BacklogOptions {
  readonly member: EntryBuffer;
  readonly directory: string;
  /** Called when the backlog has been discarded. */
  readonly onDiscard: (reason: string) => void;
}

interface SpooledPart extends Omit<EntriesPart, "bytes"> {
  readonly file: number;
  readonly position: number;
  readonly length: number;
}

export class Backlog {
  readonly #options: BacklogOptions;
  #parts: SpooledPart[] = [];
  #neededIndex = Infinity;
  /** Set when the backlog is discarded, until the job makes progress. A dead location thus fills it only once. */
  #isSuspended = false;

  constructor(options: BacklogOptions) {
    this.#options = options;
  }

  /** Stores the entries that overflow the member's buffer, for as long as the member responds. */
  async run(): Promise<never> {
    for (;;) {
      const parts = await this.#options.member.overflow();
      if (!this.#isSuspended) this.#attempt(() => this.#add(parts));
    }
  }

  /** Releases the entries before `index`, and asks the member to retain the later ones. */
  retainFrom(index: number): void {
    if (index === this.#neededIndex) return;
    this.#neededIndex = index;
    this.#isSuspended = false;
    this.#release(index);
    this.#options.member.retainFrom(index);
  }

  /** Returns entries from `index` on, or from the oldest that is available; null if there are none. */
  async entries(index: number): Promise<EntriesPart | null> {
    const find = (): SpooledPart | undefined => this.#parts.find((part) => part.index >= index);
    const isSpooled = (find()?.firstIndex ?? Infinity) <= index;
    const buffered = isSpooled ? null : await this.#options.member.entries(index);
    // The entry may have overflowed in the meantime.
    const spooled = find();
    if (spooled === undefined || (buffered !== null && buffered.firstIndex <= spooled.firstIndex)) return buffered;
    return this.#attempt(() => readPart(spooled, index)) ?? this.#options.member.entries(index);
  }

  close(): void {
    this.#release(Infinity);
  }

  #add(parts: readonly EntriesPart[]): void {
    const { directory } = this.#options;
    const needed = parts.filter(({ index }) => index >= this.#neededIndex);
    if (needed.length === 0) return;
    const storedBytes = this.#parts.reduce((sum, { length }) => sum + length, 0);
    const { bavail, bsize } = statfsSync(directory);
    const spareBytes = bavail * bsize + storedBytes;
    const bytesMax = Math.floor(Math.min(backlogMax.bytes, spareBytes * backlogMax.freeShare));
    if (needed.reduce((sum, { bytes }) => sum + bytes.length, storedBytes) > bytesMax)
      throw new Error(`the backlog has reached its limit of ${bytesMax} bytes`);
    for (const { bytes, ...point } of needed) {
      const last = this.#parts.at(-1);
      const end = last === undefined ? Infinity : last.position + last.length;
      const [file, position] = end < fileBytes ? [last!.file, end] : [openAnonymousFile(directory), 0];
      this.#parts.push({ ...point, file, position, length: bytes.length });
      writeFileSync(file, bytes);
    }
  }

  #release(index: number): void {
    const released = new Set(this.#parts.map(({ file }) => file));
    this.#parts = this.#parts.filter((part) => part.index >= index);
    for (const { file } of this.#parts) released.delete(file);
    for (const file of released) closeSync(file);
  }

  /** Runs a step. If it fails, discards the backlog, which returns its space to the member, and returns null. */
  #attempt<T>(step: () => T): T | null {
    try {
      return step();
    } catch (error) {
      this.close();
      this.#isSuspended = true;
      this.#options.member.retainFrom(Infinity);
      this.#options.onDiscard((error as Error).message);
      return null;
    }
  }
}

function openAnonymousFile(directory: string): number {
  const path = join(directory, "backup-backlog");
  const file = openSync(path, "w+", 0o600);
  rmSync(path, { force: true });
  return file;
}

/** Reads the entries of a part from `index` on. Throws if they are corrupt. */
function readPart({ file, position, length, ...point }: SpooledPart, index: number): EntriesPart {
  const bytes = new Uint8Array(length);
  readSync(file, bytes, 0, length, position);
  const batches = batchesOf({ ...point, bytes });
  if (index <= point.firstIndex) return { ...point, bytes };
  return { ...point, firstIndex: index, bytes: encodeBatches(batchesBetween(batches, index, point.index)) };
}
