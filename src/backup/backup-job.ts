/**
 * Keeps a backup up to date while its member is the leader: new entries every few seconds, and a snapshot per interval.
 *
 * The job writes only to a history that it has proven to be the member's own, or to a new one (ownership.ts). It checks
 * before each write that nothing else has changed that history. Failed writes are retried with the same bytes. Entries
 * wait here, up to `logBytesMax`, then in the member's buffer, and then on its disk (backlog.ts). If that overflows
 * too, a new snapshot ends the gap.
 */
import { createHash, type Hash } from "node:crypto";
import { ancestryAt, encodeAncestryPage, type Ancestry } from "./ancestry.js";
import { BackupError } from "./backup-error.js";
import type { BackupStore } from "./backup-store.js";
import {
  coverageText,
  historyName,
  logName,
  reachOf,
  revisionGapsOf,
  snapshotName,
  type History,
  type RevisionGap,
  type StoredSnapshot,
} from "./catalog.js";
import { readHistories } from "./read-histories.js";
import type { Point } from "./head.js";
import { HistoryHead } from "./history-head.js";
import { noRequest, type EntryDigest } from "./lineage.js";
import { batchesOf, linkedPart, partAfterRequest, type EntrySource, type LinkedPart } from "./linked-entries.js";
import { encodeAncestryBatch, type EntriesPart } from "./log-file.js";
import { bufferedEntry, OwnershipCheck, type Ownership } from "./ownership.js";
import { expiredFiles, SnapshotAges } from "./retention.js";
import { checkSnapshot } from "./snapshot-check.js";
import { CorruptFileError } from "./store-errors.js";
import { TrackedStore, type Survey } from "./tracked-store.js";
import { VerifiedWriter } from "./verified-writer.js";

/** Interval at which the member is polled for new entries. */
const pollMs = 200;
/**
 * A Raft log file is uploaded without throttling if its entries accumulated in less than this time, because the backup
 * would otherwise fall behind.
 */
const unthrottledBelowMs = 2000;
/** Pending entries are stored when the oldest has waited `logMsMax`, or when they reach `logBytesMax`. */
const logMsMax = 5000;
const logBytesMax = 16 << 20;
/** Number of small log files that are merged into one. */
const filesMergedMax = 60;
/**
 * Time between listings of the backup location, which reveal missing files and backup histories that this cluster did
 * not write.
 */
const surveyMs = { writing: 45_000, blocked: 10_000, max: 5 * 60_000 };
/** A slow listing is repeated less often, so that listings take at most this share of the time. */
const surveyShareMax = 1 / 20;
const retryMs = 5000;
/** The delay after a failed snapshot doubles from `min` to `max`, because each attempt may upload the whole database. */
const snapshotRetryMs = { min: 10_000, max: 30 * 60_000 };
/** A snapshot is abandoned if the stored Raft log has not caught up with it after this many polls. */
const catchUpPollsMax = 100;
/** Deletion of obsolete backup files is abandoned after this many failures in one pass. */
const failedDeletesMax = 100;
/**
 * Maximum number of times that a failed write of the head file is retried before expired files are deleted anyway. A
 * store that forbids overwriting that file would otherwise fill up.
 */
const headRetriesMax = 10;

/** A snapshot file that is being produced. */
export interface SnapshotStream extends Point {
  /** The last request that the snapshot has applied. */
  readonly lastRequest: EntryDigest;
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** The backup job's view of the member. */
export interface BackupSource extends EntrySource {
  /** Opens a snapshot of the current state. */
  snapshot(): Promise<SnapshotStream>;
  /** Names the first entry that the job has yet to fetch; Infinity if it needs none. */
  retainFrom(index: number): void;
}

/** Describes histories in the backup location that do not belong to this member. */
export interface BackupConflict {
  /** If true, the member stores nothing. If false, it keeps its own history next to the others. */
  readonly isBlocked: boolean;
  readonly histories: readonly { readonly id: string; readonly covers: string }[];
}

/** Stored files that the leader has found missing or corrupt. */
export interface BackupFileProblem {
  readonly kind: "missing" | "corrupt";
  readonly details: readonly string[];
}

export interface BackupState {
  /** Everything committed before this time can be restored; null if nothing can be restored yet. */
  readonly restorableMs: number | null;
  /** Time of the newest snapshot. */
  readonly snapshotMs: number | null;
  /** Error message of the last attempt, or null if it succeeded. */
  readonly failure: string | null;
  readonly conflict: BackupConflict | null;
  /** The gaps that the last listing showed. */
  readonly gaps: readonly RevisionGap[];
}

interface BackupOptions {
  readonly store: BackupStore;
  readonly source: BackupSource;
  /** Cluster ID in hex. */
  readonly cluster: string;
  /** Time between snapshots. */
  readonly intervalMs: number;
  /** How far back states can be restored. */
  readonly retentionMs: number;
  readonly onState: (state: BackupState) => void;
  readonly onFileProblem: (problem: BackupFileProblem) => void;
  /**
   * If set, the job verifies the newest stored snapshot when it resumes a history. Called once that snapshot has passed
   * the check or a new one has been stored.
   */
  readonly onSnapshotChecked?: (() => void) | undefined;
  /** Returns a random ID in hex for a new history or job. */
  readonly randomId: () => string;
  /** The wall clock. It provides timestamps and never determines order. */
  readonly wallMs: () => number;
  /** The monotonic clock, used for all scheduling and ages. */
  readonly monotonicMs: () => number;
  readonly sleep: (milliseconds: number) => Promise<void>;
}

/**
 * The backup history (a directory of snapshots and Raft log files) that this job writes, with its head file and
 * snapshot ages.
 */
interface Claim {
  readonly id: string;
  readonly head: HistoryHead;
  readonly ages: SnapshotAges;
}

/** A recently stored Raft log file and the consecutive runs of encoded entries that it contains. */
interface RecentLog {
  readonly name: string;
  readonly parts: readonly EntriesPart[];
  readonly ancestry: Ancestry;
}

export class BackupJob {
  readonly #options: BackupOptions;
  readonly #id: string;
  readonly #store: TrackedStore;
  readonly #ownership: OwnershipCheck;
  readonly #writer: VerifiedWriter;
  /**
   * The backup history that this job writes. Null if the backup location has not been read yet, or belongs to a history
   * that is not this cluster's.
   */
  #claim: Claim | null = null;
  #conflict: BackupConflict | null = null;
  #gaps: readonly RevisionGap[] = [];
  #surveyAtMs = -Infinity;
  /** Consecutive entries for the next log file. */
  #pending: LinkedPart[] = [];
  #pendingSinceMs = 0;
  /** The last entry that this job has stored, and the last request up to it. */
  #storedEnd = { index: 0, request: noRequest };
  /**
   * Whether `#pending` accepts no more Raft entries, because it is full, the next available entry does not follow its
   * last one, or its upload is being retried.
   */
  #isSealed = false;
  #isHeadDue = false;
  /** Whether the last write of the head file succeeded. */
  #isHeadStored = false;
  /** The small log files at the end of the history, which are candidates for merging. */
  #recent: RecentLog[] = [];
  #restorableMs: number | null = null;
  /** The newest snapshot, and when it was taken by the monotonic clock. */
  #snapshot: (StoredSnapshot & { readonly takenMs: number }) | null = null;
  /**
   * Because Raft entries are missing from the backup, the newest state can be restored only from a snapshot at this
   * index or later.
   */
  #snapshotIndexMin = 0;
  /** The newest snapshot is corrupt or has disappeared. */
  #isSnapshotLost = false;
  #isSnapshotChecked = false;
  #snapshotTask: Promise<void> | null = null;
  #snapshotRetry = { atMs: -Infinity, delayMs: snapshotRetryMs.min };
  /** Set while the snapshot task waits for a poll that stores all pending entries. */
  #flushWaiter: { readonly resolve: () => void; readonly reject: (error: unknown) => void } | null = null;
  #stopping = false;
  #wake: () => void = () => {};

  constructor(options: BackupOptions) {
    this.#options = options;
    this.#id = options.randomId();
    this.#store = new TrackedStore(options.store);
    this.#ownership = new OwnershipCheck(options.store, options.source, options.cluster);
    this.#writer = new VerifiedWriter(this.#store, async (ms) => (this.#stopping ? undefined : options.sleep(ms)));
  }

  /** Resolves after `stop`, once the last entries are stored or have failed to be. */
  async run(): Promise<void> {
    while (!this.#stopping) {
      const succeeded = await this.#attempt(() => this.poll());
      if (!this.#stopping) await this.#pause(succeeded ? pollMs : retryMs);
    }
    await this.#attempt(() => this.poll());
    await this.#snapshotTask;
  }

  async #pause(milliseconds: number): Promise<void> {
    const stopped = new Promise<void>((resolve) => (this.#wake = resolve));
    await Promise.race([this.#options.sleep(milliseconds), stopped]);
  }

  /** Abandons a snapshot in progress. Entries committed so far are still stored. */
  stop(): void {
    this.#stopping = true;
    this.#wake();
  }

  /**
   * Runs one iteration of the job: lists the backup location and starts a snapshot if their intervals have elapsed, and
   * fetches and stores new Raft entries.
   */
  async poll(): Promise<void> {
    const { wallMs, monotonicMs, onState } = this.#options;
    const startMs = wallMs();
    const waiter = this.#flushWaiter;
    this.#flushWaiter = null;
    this.#isHeadDue ||= waiter !== null;
    try {
      if (monotonicMs() >= this.#surveyAtMs) await this.#survey();
      await this.#storeEntries(waiter !== null || this.#stopping);
      waiter?.resolve();
    } catch (error) {
      waiter?.reject(error);
      throw error;
    }
    if (this.#pending.length === 0 && !this.#needsSnapshot) this.#restorableMs = startMs;
    if (this.#claim !== null && this.#isSnapshotDue()) this.#snapshotTask = this.#runSnapshotTask(this.#claim.id);
    onState(this.#state(null));
  }

  #state(failure: string | null): BackupState {
    const snapshotMs = this.#snapshot?.timeMs ?? null;
    const restorableMs = snapshotMs === null ? null : this.#restorableMs;
    return { restorableMs, snapshotMs, failure, conflict: this.#conflict, gaps: this.#gaps };
  }

  /** Runs a step, reports its failure to the member, and returns whether it succeeded. */
  async #attempt(step: () => Promise<void>): Promise<boolean> {
    try {
      await step();
      return true;
    } catch (error) {
      this.#options.onState(this.#state((error as Error).message));
      return false;
    }
  }

  /**
   * Lists the backup location, and decides whether this member may write to it and which backup history it continues.
   */
  async #survey(): Promise<void> {
    const { monotonicMs, onFileProblem } = this.#options;
    const startMs = monotonicMs();
    const survey = await this.#store.survey();
    const { vanished } = survey;
    if (vanished.length > 0) onFileProblem({ kind: "missing", details: vanished });
    this.#isSnapshotLost ||= vanished.includes(this.#snapshot?.name ?? "");
    const ownership = await this.#ownership.run(survey.histories, this.#claim?.id ?? null);
    const writingMs = Math.min(Math.max(surveyMs.writing, (monotonicMs() - startMs) / surveyShareMax), surveyMs.max);
    const { others, isBlocked } = ownership;
    const histories = others.map((history) => ({ id: history.id, covers: coverageText(history) }));
    this.#conflict = others.length === 0 ? null : { isBlocked, histories };
    this.#surveyAtMs = monotonicMs() + (isBlocked ? surveyMs.blocked : writingMs);
    if (survey.isConsistent) this.#gaps = ownership.own.flatMap(revisionGapsOf);
    if (!isBlocked) return this.#resume(ownership, survey);
    this.#options.source.retainFrom(Infinity);
    this.#claim = this.#snapshot = null;
    this.#pending = [];
    this.#recent = [];
  }

  /**
   * Resumes the most advanced backup history that this cluster wrote (the first of `own`), or starts a new one if there
   * is none.
   */
  #resume({ own, clockSteps, lastRequest, others }: Ownership, { vanished, isConsistent }: Survey): void {
    const { cluster, retentionMs, wallMs, monotonicMs, randomId } = this.#options;
    const [history] = own;
    const previous = others.some(({ directories }) => directories.includes(this.#claim?.id ?? "")) ? null : this.#claim;
    const id = history?.id ?? previous?.id ?? historyName(wallMs(), randomId());
    const isSame = previous?.id === id && history !== undefined;
    const ages = isSame ? previous.ages : new SnapshotAges(history, retentionMs, monotonicMs);
    const head = new HistoryHead({
      store: this.#store,
      id,
      cluster,
      writer: this.#id,
      own,
      clockSteps,
      lastRequest,
      ages,
    });
    if (isSame) head.inherit(previous.head);
    else this.#recent = [];
    this.#claim = { id, head, ages };
    this.#pending = this.#pending.filter(({ index }) => index > head.endIndex);
    this.#isHeadDue ||= own.length > 1 || (history !== undefined && history.head === null);
    this.#resumeSnapshots(history, head.endIndex);
    if (this.#needsSnapshot) this.#restorableMs = null;
    if (history === undefined) return;
    this.#store.track(history);
    if (isConsistent) this.#recordLosses(head, vanished);
    this.#startSnapshotCheck(history);
  }

  /**
   * Reports snapshots and Raft entries that are missing although the history's head file records them as stored.
   * Reports nothing if the caller has just `reported` missing files by name.
   */
  #recordLosses(head: HistoryHead, reported: readonly string[]): void {
    const { snapshots, entries } = head.recordLosses();
    const details = [...snapshots, ...entries.map((gap) => `entries ${gap.firstIndex} to ${gap.lastIndex}`)];
    this.#isHeadDue ||= details.length > 0;
    if (details.length > 0 && reported.length === 0) this.#options.onFileProblem({ kind: "missing", details });
  }

  #startSnapshotCheck(history: History): void {
    if (this.#isSnapshotChecked || this.#options.onSnapshotChecked === undefined) return;
    if (this.#snapshotTask !== null || this.#needsSnapshot || this.#isSnapshotDue()) return;
    const check = this.#attempt(() => this.#checkSnapshot(history, this.#snapshot!));
    this.#snapshotTask = check.then(() => void (this.#snapshotTask = null));
  }

  async #checkSnapshot(history: History, snapshot: StoredSnapshot): Promise<void> {
    try {
      await checkSnapshot(history, snapshot, this.#untilStopped(this.#writer.read(snapshot.name)));
      this.#snapshotChecked();
    } catch (error) {
      if (this.#stopping) return;
      if (!(error instanceof CorruptFileError)) throw error;
      this.#isSnapshotLost = true;
      this.#restorableMs = null;
      this.#options.onFileProblem({ kind: "corrupt", details: [error.message] });
    }
  }

  #snapshotChecked(): void {
    this.#isSnapshotChecked = true;
    this.#options.onSnapshotChecked?.();
  }

  #resumeSnapshots(history: History | undefined, endIndex: number): void {
    const { wallMs, monotonicMs } = this.#options;
    const newest = history?.snapshots.at(-1);
    this.#snapshotIndexMin = newest !== undefined && reachOf(history!, newest).index < endIndex ? endIndex : 0;
    if (newest === undefined) this.#snapshot = null;
    else if (newest.index !== this.#snapshot?.index) {
      // The age of another leader's snapshot can only be taken from the wall clock. A snapshot dated in the future is
      // replaced immediately.
      const ageMs = wallMs() - newest.timeMs;
      this.#snapshot = { ...newest, takenMs: ageMs < -logMsMax ? -Infinity : monotonicMs() - ageMs };
    }
  }

  /**
   * Fetches new Raft entries from the member. Stores them once they fill a log file, precede a gap, or have waited
   * `logMsMax`; with `storesAll`, stores them immediately.
   */
  async #storeEntries(storesAll: boolean): Promise<void> {
    const { source, monotonicMs } = this.#options;
    for (let hasMore = true; hasMore && this.#claim !== null;) {
      await this.#fetch(this.#claim);
      hasMore = this.#isSealed;
      const hasWaited = monotonicMs() - this.#pendingSinceMs >= logMsMax;
      const isLogDue = this.#pending.length > 0 && (hasMore || hasWaited || storesAll);
      if (!isLogDue && !this.#isHeadDue) return;
      const claim = await this.#confirmedClaim();
      if (claim === null) return;
      if (isLogDue && this.#pending.length > 0) await this.#storeLog(claim);
      this.#isHeadDue = false;
      // The log files are usable without the history's head file, so a store that forbids overwriting that file must
      // not stop the backup.
      this.#isHeadStored = await this.#attempt(async () => claim.head.write(await source.lineage()));
      await this.#mergeRecent(claim, !hasMore);
    }
  }

  /**
   * Lists the location again if the head file has changed, or if another job stored the last entries. That job may have
   * stored a further log file without recording it yet.
   */
  async #confirmedClaim(): Promise<Claim | null> {
    const { head } = this.#claim!;
    if (head.endIndex !== this.#storedEnd.index || !(await head.isUnchanged())) await this.#survey();
    return this.#claim;
  }

  async #fetch({ head }: Claim): Promise<void> {
    const { source, monotonicMs } = this.#options;
    this.#isSealed &&= this.#pending.length > 0;
    while (!this.#isSealed) {
      const last = this.#pending.at(-1);
      const next = (last?.index ?? head.endIndex) + 1;
      source.retainFrom(next);
      const part = await source.entries(next);
      if (part === null) return;
      const fits = last === undefined || part.firstIndex === next;
      if (last === undefined) {
        this.#pending.push(await this.#firstPart(part));
        this.#pendingSinceMs = monotonicMs();
      } else if (fits) this.#pending.push(linkedPart(part, last.lastRequest));
      this.#isSealed = !fits || bytesOf(this.#pending) >= logBytesMax;
    }
  }

  async #firstPart(part: EntriesPart): Promise<LinkedPart> {
    const { source } = this.#options;
    const index = part.firstIndex - 1;
    const request = index === this.#storedEnd.index ? this.#storedEnd.request : await source.lastRequestAt(index);
    return request === null ? partAfterRequest(source, part) : linkedPart(part, request);
  }

  async #storeLog({ id, head }: Claim): Promise<void> {
    const { source, monotonicMs } = this.#options;
    const parts = this.#pending;
    const { firstIndex, previousRequest } = parts[0]!;
    const end = parts.at(-1)!;
    this.#isSealed = true;
    const isThrottled = monotonicMs() - this.#pendingSinceMs >= unthrottledBelowMs;
    await head.takeOver(source);
    const ancestry = ancestryAt(firstIndex - 1, await source.lineage(), previousRequest);
    const name = await this.#writeLog(id, parts, ancestry, isThrottled);
    if (firstIndex > head.endIndex + 1) this.#snapshotIndexMin = firstIndex - 1;
    if (firstIndex - 1 !== this.#recent.at(-1)?.parts.at(-1)!.index) this.#recent = [];
    this.#recent.push({ name, parts, ancestry });
    head.addLog(parts.flatMap(batchesOf), end);
    this.#storedEnd = { index: end.index, request: end.lastRequest };
    this.#pending = [];
  }

  async #writeLog(
    history: string,
    parts: readonly EntriesPart[],
    ancestry: Ancestry,
    isThrottled: boolean,
  ): Promise<string> {
    const name = logName(history, { ...parts.at(-1)!, firstIndex: parts[0]!.firstIndex });
    const chunks = [...parts.map(({ bytes }) => bytes), encodeAncestryBatch(ancestry, parts.at(-1)!)];
    await this.#writer.write(name, chunks, isThrottled);
    return name;
  }

  /**
   * Merges small log files, which would otherwise number about 100,000 per week. A merge is attempted only once, so
   * that no entry is uploaded more than twice. Files that it fails to delete expire like any others.
   */
  async #mergeRecent({ id }: Claim, isThrottled: boolean): Promise<void> {
    const recent = this.#recent;
    const parts = recent.flatMap((log) => log.parts);
    if (recent.length < filesMergedMax && bytesOf(parts) < logBytesMax) return;
    this.#recent = [];
    if (recent.length === 1) return;
    await this.#attempt(async () => {
      await this.#writeLog(id, parts, recent[0]!.ancestry, isThrottled);
      await this.#delete(recent.map(({ name }) => name));
    });
  }

  /** Deletes as many of the files as possible, then throws if any remain. */
  async #delete(names: readonly string[]): Promise<void> {
    const errors: Error[] = [];
    for (const name of names) {
      if (errors.length >= failedDeletesMax || this.#stopping) break;
      await this.#store.remove(name).catch((error: Error) => errors.push(error));
    }
    if (errors.length > 0) throw new BackupError(`failed to delete obsolete backup files: ${errors[0]!.message}`);
  }

  get #needsSnapshot(): boolean {
    return this.#snapshot === null || this.#isSnapshotLost || this.#snapshot.index < this.#snapshotIndexMin;
  }

  #isSnapshotDue(): boolean {
    const nowMs = this.#options.monotonicMs();
    if (this.#snapshotTask !== null || this.#stopping || nowMs < this.#snapshotRetry.atMs) return false;
    return this.#needsSnapshot || nowMs - this.#snapshot!.takenMs >= this.#options.intervalMs;
  }

  /** Stores a snapshot and then deletes expired files, concurrently with `poll`. Never rejects. */
  async #runSnapshotTask(history: string): Promise<void> {
    if (await this.#attempt(() => this.#storeSnapshot(history))) {
      this.#snapshotRetry = { atMs: -Infinity, delayMs: snapshotRetryMs.min };
      if (!this.#stopping) await this.#attempt(() => this.#prune(history));
    } else {
      const { delayMs } = this.#snapshotRetry;
      const atMs = this.#options.monotonicMs() + delayMs;
      this.#snapshotRetry = { atMs, delayMs: Math.min(2 * delayMs, snapshotRetryMs.max) };
    }
    this.#snapshotTask = null;
  }

  async #storeSnapshot(history: string): Promise<void> {
    const { source, monotonicMs } = this.#options;
    const { endIndex, endTimeMs } = this.#claim!.head;
    const { index: lastIndex, timeMs: lastEntryMs } = this.#pending.at(-1) ?? { index: endIndex, timeMs: endTimeMs };
    // A snapshot must name its last request. The member may have applied none, if its predecessor stored all entries.
    if ((await source.lastRequestAt(lastIndex)) === null) await source.proposeNoOp();
    const snapshot = await source.snapshot();
    const { index, revision, timeMs } = snapshot;
    // Even if the clock has gone back, a snapshot must not look older than the entries in it.
    const point = { index, revision, timeMs: Math.max(timeMs, lastEntryMs) };
    const takenMs = monotonicMs();
    const name = snapshotName(history, point);
    const hash = createHash("sha256");
    await this.#writer.write(name, this.#snapshotFile(history, snapshot, hash), true);
    if (this.#claim?.id !== history) return;
    // This snapshot may end a gap, which the next listing reports.
    if (this.#snapshot !== null && this.#needsSnapshot) this.#surveyAtMs = -Infinity;
    this.#snapshot = { ...point, name, takenMs };
    this.#isSnapshotLost = false;
    this.#claim.head.addSnapshot(name, point, hash.digest("hex"));
    this.#snapshotChecked();
  }

  /**
   * Yields a snapshot, its ancestry and their SHA-256. The file is completed only after the backed-up Raft log has reached
   * the snapshot's index, because the Raft log is what proves which cluster a backup history belongs to.
   */
  async *#snapshotFile(
    history: string,
    { index, lastRequest, chunks }: SnapshotStream,
    hash: Hash,
  ): AsyncGenerator<Uint8Array> {
    const { source } = this.#options;
    // The member may drop this entry from its buffer during the upload.
    const entry = await bufferedEntry(source, index);
    for await (const chunk of this.#untilStopped(chunks)) {
      hash.update(chunk);
      yield chunk;
    }
    await this.#storeUpTo(history, index);
    const page = encodeAncestryPage({ ...ancestryAt(index, await source.lineage(), lastRequest), entry });
    yield Buffer.concat([page, hash.update(page).copy().digest()]);
  }

  async #storeUpTo(history: string, index: number): Promise<void> {
    for (let polls = 0; polls <= catchUpPollsMax; polls++) {
      const { head } = await this.#flush(history);
      if (head.endIndex >= index) return;
    }
    throw new BackupError(`the stored Raft log did not reach the snapshot at entry ${index}`);
  }

  async *#untilStopped(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      this.#throwIfStopping();
      yield chunk;
    }
  }

  /**
   * Waits for a `poll` that stores all pending Raft entries and the head file. Throws if this job no longer writes the
   * backup history named `history`.
   */
  async #flush(history: string): Promise<Claim> {
    this.#throwIfStopping();
    await new Promise<void>((resolve, reject) => (this.#flushWaiter = { resolve, reject }));
    if (this.#claim?.id !== history) throw new BackupError("the backup location changed during a snapshot");
    return this.#claim;
  }

  #throwIfStopping(): void {
    if (this.#stopping) throw new BackupError("snapshot abandoned: the member is stopping or no longer the leader");
  }

  /** Deletes the files of the job's own history that have expired. */
  async #prune(id: string): Promise<void> {
    const { ages } = await this.#flush(id);
    const history = (await readHistories(this.#options.store)).find((each) => each.id === id);
    const baseName = ages.base;
    const base = history?.snapshots.find(({ name }) => name === baseName);
    if (base === undefined) return;
    const expired = expiredFiles(history!, base);
    if (expired.length === 0) return;
    // The history's stored head file must not name a deleted snapshot, which would then count as missing.
    if (ages.forget(expired)) await this.#flush(id);
    for (let retries = 0; !this.#isHeadStored && retries < headRetriesMax; retries++) await this.#flush(id);
    // If this snapshot is corrupt or missing, restores within the retention period depend on the older files. The check
    // comes last, because its result could become outdated during any wait.
    await checkSnapshot(history!, base, this.#writer.read(base.name));
    await this.#delete(expired);
    this.#claim?.head.forgetUpTo(base.index);
    if (this.#gaps.length > 0) this.#surveyAtMs = -Infinity;
  }
}

const bytesOf = (parts: readonly EntriesPart[]): number => parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
