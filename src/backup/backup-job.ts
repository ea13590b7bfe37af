/**
 * Keeps a backup up to date for as long as its member leads: every few seconds the new entries, now and then a snapshot.
 *
 * A member that begins to lead goes on with the newest series if the entries at its end are the member's own, too.
 * Otherwise, and wherever entries were missed, a new series begins. Whatever fails is tried again; what is to be stored
 * waits meanwhile, here up to `logBytesMax`, and with the member as long as that has room.
 */
import { createHash } from "node:crypto";
import { crc32c } from "../native/index.js";
import { BackupError } from "./backup-error.js";
import { readWhole, type BackupStore } from "./backup-store.js";
import {
  logName,
  logsBehind,
  obsoleteFiles,
  readCatalog,
  seriesName,
  snapshotName,
  type Point,
  type StoredLog,
} from "./catalog.js";
import { readBatches, type EntriesPart } from "./log-file.js";

/** Between two looks for new entries, and at what else is due: far less than it takes to write what the member keeps. */
const turnMs = 200;
/** A file that has filled sooner is written without rests. */
const hurryMs = 2000;
/** Entries are stored when the first of them has waited for so long, or when there are so many bytes. */
const logMsMax = 5000;
const logBytesMax = 16 << 20;
/** So many small files of the log become one. */
const filesMergedMax = 60;
/** Between two looks whether the files are still there. */
const checkMs = 5 * 60_000;
const retryMs = 5000;
const snapshotRetryMs = 60_000;
/** Of a file that is written with rests: a flush of the member's log waits for no more than one, about 0.2 ms. */
const pieceBytes = 128 << 10;
/** Between two pieces at most, however long the first has taken. */
const restMsMax = 1000;

/** A snapshot's file on its way. */
export interface SnapshotStream extends Point {
  readonly pieces: AsyncIterable<Uint8Array>;
}

/** The member, as a backup needs it. */
export interface BackupSource {
  /** Committed entries from `index` on, or from the oldest that are still there; null: there are none yet. */
  entries(index: number): Promise<EntriesPart | null>;
  /** The state as it is now. */
  snapshot(): Promise<SnapshotStream>;
}

/** What a backup has come to. */
export interface BackupState {
  /** All that was committed until then can be restored; null: nothing can be yet. */
  readonly restorableMs: number | null;
  /** Of the newest snapshot. */
  readonly snapshotMs: number | null;
  /** Why the last attempt has failed. */
  readonly failure: string | null;
}

export interface BackupOptions {
  readonly store: BackupStore;
  readonly source: BackupSource;
  /** The member's ID in hex. */
  readonly member: string;
  /** Between two snapshots. */
  readonly intervalMs: number;
  /** How far back states can be restored. */
  readonly retentionMs: number;
  readonly onState: (state: BackupState) => void;
  readonly wallMs: () => number;
  /** Resolves after so long. */
  readonly sleep: (milliseconds: number) => Promise<void>;
}

type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Consecutive parts in one file. */
interface RecentLog {
  readonly name: string;
  readonly parts: readonly EntriesPart[];
}

export class BackupJob {
  readonly #options: BackupOptions;
  /** null: to be found, or begun. */
  #series: string | null = null;
  /** The entry to be asked for next. */
  #next = 0;
  #pending: EntriesPart[] = [];
  #pendingSinceMs = 0;
  /** Small files at the end of the log. */
  #recent: RecentLog[] = [];
  #checkedMs = 0;
  #restorableMs: number | null = null;
  /** The newest snapshot of the series. */
  #snapshot: Point | null = null;
  #snapshotUnderWay: Promise<void> | null = null;
  #snapshotAfterMs = 0;
  #stopping = false;
  #wake: () => void = () => {};

  constructor(options: BackupOptions) {
    this.#options = options;
  }

  /** Resolves after `stop`, once the last entries are stored or have failed to be. */
  async run(): Promise<void> {
    while (!this.#stopping) {
      const isDone = await this.#tried(() => this.turn());
      if (!this.#stopping) await this.#pause(isDone ? turnMs : retryMs);
    }
    await this.#tried(() => this.turn());
    await this.#snapshotUnderWay;
  }

  async #pause(milliseconds: number): Promise<void> {
    const stopped = new Promise<void>((resolve) => (this.#wake = resolve));
    await Promise.race([this.#options.sleep(milliseconds), stopped]);
  }

  /** No snapshot goes on; entries up to now are still stored. */
  stop(): void {
    this.#stopping = true;
    this.#wake();
  }

  /** Does what is due. */
  async turn(): Promise<void> {
    const { source, wallMs, onState } = this.#options;
    const nowMs = wallMs();
    if (this.#series === null) {
      const oldest = await source.entries(0);
      if (oldest === null) return;
      await this.#goOn(oldest);
    }
    for (let hasAll = false; !hasAll;) {
      hasAll = await this.#pull();
      if (this.#isLogDue()) await this.#storeLog();
    }
    if (nowMs - this.#checkedMs >= checkMs) await this.#checkSeries(nowMs);
    if (this.#pending.length === 0) this.#restorableMs = nowMs;
    if (this.#isSnapshotDue()) this.#snapshotUnderWay = this.#storeSnapshot(this.#series!);
    onState(this.#state(null));
  }

  #state(failure: string | null): BackupState {
    const snapshotMs = this.#snapshot?.timeMs ?? null;
    return { restorableMs: snapshotMs === null ? null : this.#restorableMs, snapshotMs, failure };
  }

  /** False: it has failed, and the member was told. */
  async #tried(step: () => Promise<void>): Promise<boolean> {
    try {
      await step();
      return true;
    } catch (error) {
      this.#options.onState(this.#state((error as Error).message));
      return false;
    }
  }

  /** Takes up the newest series, or begins one with the oldest entry that is there. */
  async #goOn(oldest: EntriesPart): Promise<void> {
    const series = readCatalog(await this.#options.store.list()).findLast(({ snapshots }) => snapshots.length > 0);
    const snapshot = series?.snapshots.at(-1);
    const last = series && logsBehind(series, snapshot!.index).at(-1);
    if (last === undefined || !(await this.#isOurs(last))) return this.#begin(oldest.firstIndex);
    this.#series = series!.name;
    this.#snapshot = snapshot!;
    this.#next = last.index + 1;
  }

  #begin(firstIndex: number): void {
    const { wallMs, member } = this.#options;
    this.#series = seriesName(wallMs(), member);
    this.#next = firstIndex;
    this.#recent = [];
    this.#snapshot = null;
    this.#snapshotAfterMs = 0;
  }

  /**
   * Whether the member's log has led to the end of this file. The same index, and even the same term, may stand for
   * another entry in a cluster that was restored; but requests have IDs that are never used again.
   */
  async #isOurs(log: StoredLog): Promise<boolean> {
    const stored = new Map<number, { readonly term: number; readonly data: Uint8Array }>();
    for (const entry of entriesOf(log.name, await readWhole(this.#options.store, log.name)))
      stored.set(entry.index, entry);
    let isProven = false;
    for (let next = log.firstIndex; next <= log.index;) {
      const part = await this.#options.source.entries(next);
      if (part === null) return false;
      for (const { index, term, data } of entriesOf("the member's log", part.bytes)) {
        const other = stored.get(index);
        if (other === undefined) continue;
        if (other.term !== term || Buffer.compare(other.data, data) !== 0) return false;
        isProven ||= data.length > 0;
      }
      next = part.index + 1;
    }
    return isProven;
  }

  /** Takes what the member has committed since; false: there is more than may wait here. */
  async #pull(): Promise<boolean> {
    const { source, wallMs } = this.#options;
    while (bytesOf(this.#pending) < logBytesMax) {
      const part = await source.entries(this.#next);
      if (part === null) return true;
      if (part.firstIndex !== this.#next) {
        // The member could not keep them for so long.
        if (this.#pending.length > 0) await this.#storeLog();
        this.#begin(part.firstIndex);
      }
      if (this.#pending.length === 0) this.#pendingSinceMs = wallMs();
      this.#pending.push(part);
      this.#next = part.index + 1;
    }
    return false;
  }

  #isLogDue(): boolean {
    if (this.#pending.length === 0) return false;
    const hasWaited = this.#options.wallMs() - this.#pendingSinceMs >= logMsMax;
    return hasWaited || this.#stopping || bytesOf(this.#pending) >= logBytesMax;
  }

  async #storeLog(): Promise<void> {
    const rests = this.#options.wallMs() - this.#pendingSinceMs >= hurryMs;
    this.#recent.push(await this.#writeLog(this.#pending, rests));
    this.#pending = [];
    const bytes = bytesOf(this.#recent.flatMap(({ parts }) => parts));
    if (this.#recent.length >= filesMergedMax || bytes >= logBytesMax) await this.#mergeRecent(rests);
  }

  async #writeLog(parts: readonly EntriesPart[], rests: boolean): Promise<RecentLog> {
    const name = logName(this.#series!, { ...parts.at(-1)!, firstIndex: parts[0]!.firstIndex });
    await this.#write(
      name,
      parts.map(({ bytes }) => bytes),
      rests,
    );
    return { name, parts };
  }

  /** Makes one file of the small ones, lest a week's are a hundred thousand. */
  async #mergeRecent(rests: boolean): Promise<void> {
    const recent = this.#recent;
    if (recent.length > 1) {
      await this.#writeLog(
        recent.flatMap(({ parts }) => parts),
        rests,
      );
      for (const { name } of recent) await this.#options.store.remove(name);
    }
    this.#recent = [];
  }

  /** Somebody may have removed files. */
  async #checkSeries(nowMs: number): Promise<void> {
    this.#checkedMs = nowMs;
    if (this.#snapshot === null) return;
    const catalog = readCatalog(await this.#options.store.list());
    const series = catalog.find(({ name }) => name === this.#series);
    const snapshot = series?.snapshots.at(-1);
    const end = snapshot && (logsBehind(series!, snapshot.index).at(-1) ?? snapshot);
    const firstPending = this.#pending[0]?.firstIndex ?? this.#next;
    if (end !== undefined && end.index >= firstPending - 1) return;
    this.#pending = [];
    this.#begin(firstPending);
    throw new BackupError("files of the backup are gone; it begins anew");
  }

  #isSnapshotDue(): boolean {
    if (this.#snapshotUnderWay !== null || this.#stopping) return false;
    const nowMs = this.#options.wallMs();
    const isOld = this.#snapshot === null || nowMs - this.#snapshot.timeMs >= this.#options.intervalMs;
    return isOld && nowMs >= this.#snapshotAfterMs;
  }

  /** Never rejects. */
  async #storeSnapshot(series: string): Promise<void> {
    const { source, store, wallMs, retentionMs } = this.#options;
    this.#snapshotAfterMs = wallMs() + snapshotRetryMs;
    await this.#tried(async () => {
      const { pieces, ...point } = await source.snapshot();
      await this.#write(snapshotName(series, point), this.#withDigest(pieces), true);
      if (series !== this.#series) return;
      this.#snapshot = point;
      const names = obsoleteFiles(readCatalog(await store.list()), wallMs() - retentionMs);
      for (const name of names) await store.remove(name);
    });
    this.#snapshotUnderWay = null;
  }

  /** Writes a file and reads it back. */
  async #write(name: string, pieces: Pieces, rests: boolean): Promise<void> {
    const { store } = this.#options;
    const written = new Sum();
    await store.write(name, this.#summed(pieces, written, rests));
    const read = new Sum();
    for await (const _ of this.#summed(store.read(name), read, rests));
    if (read.bytes === written.bytes && read.crc === written.crc) return;
    await store.remove(name);
    throw new BackupError(`${name} was not read back as it was written`);
  }

  /** It may rest after each piece for as long as that has taken: others want the disk, the network and the processor. */
  async *#summed(pieces: Pieces, sum: Sum, rests: boolean): AsyncGenerator<Uint8Array, void> {
    let [restAt, tookMs] = [pieceBytes, 0];
    for await (const whole of pieces) {
      const step = rests ? pieceBytes : whole.length;
      for (let at = 0; at < whole.length; at += step) {
        const began = performance.now();
        const piece = whole.subarray(at, at + step);
        sum.add(piece);
        yield piece;
        tookMs += performance.now() - began;
        // What comes from a network comes in smaller pieces.
        if (!rests || sum.bytes < restAt || this.#stopping) continue;
        await this.#options.sleep(Math.min(tookMs, restMsMax));
        [restAt, tookMs] = [sum.bytes + pieceBytes, 0];
      }
    }
  }

  /** A snapshot's file with the SHA-256 behind it, as clients save it. */
  async *#withDigest(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
    const hash = createHash("sha256");
    for await (const piece of pieces) {
      if (this.#stopping) throw new BackupError("the member leads no more, or is stopping");
      hash.update(piece);
      yield piece;
    }
    yield hash.digest();
  }
}

/** Tells whether two files are equal. */
class Sum {
  bytes = 0;
  crc = 0;

  add(piece: Uint8Array): void {
    this.bytes += piece.length;
    this.crc = crc32c(this.crc, piece);
  }
}

const bytesOf = (parts: readonly EntriesPart[]): number => parts.reduce((sum, { bytes }) => sum + bytes.length, 0);

function* entriesOf(
  name: string,
  bytes: Uint8Array,
): Generator<{ readonly index: number; readonly term: number; readonly data: Uint8Array }> {
  for (const { batch } of readBatches(name, bytes))
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++)
      yield { index, term: batch.term, data: batch.dataOf(index) };
}
