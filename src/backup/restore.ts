/**
 * Rebuilds exactly the requested state from a backup history (snapshots and the Raft log between them), or fails. It
 * may run while a leader is writing that history.
 */
import type { EntryBatch } from "../platform/base/index.js";
import { unknownAncestry } from "./ancestry.js";
import { BackupError } from "./backup-error.js";
import { readWhole, type BackupStore } from "./backup-store.js";
import {
  coverageText,
  endOf,
  headName,
  isHeadLost,
  pointText,
  reachOf,
  timeText,
  type History,
  type StoredLog,
  type StoredSnapshot,
} from "./catalog.js";
import { readHistories } from "./read-histories.js";
import { checkBelongsTo, decodedFile, describeFork, type DecodedFile } from "./forks.js";
import type { ClockStep, Point } from "./head.js";
import { decodeLog } from "./log-file.js";
import { checkedChunks } from "./snapshot-check.js";
import { readTail } from "./tail.js";

/** The state to restore. With neither field it is the newest. */
export interface RestoreTarget {
  readonly revision?: number | undefined;
  readonly timeMs?: number | undefined;
}

/** The state machine that a restore drives. */
export interface StateBuilder {
  /**
   * Replaces the state with a snapshot file. Iterating over `chunks` throws after the last chunk if the file is
   * corrupt.
   */
  load(chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /**
   * Applies entries, which were committed at `timeMs`, until the revision reaches `revisionMax`. Returns the index of the
   * last entry applied so far.
   */
  apply(batch: EntryBatch, revisionMax: number, timeMs: number): Promise<number>;
  /** Returns the revision after all entries applied so far. */
  revision(): Promise<number>;
}

interface RestoreOptions {
  readonly store: BackupStore;
  readonly history: History;
  readonly target: RestoreTarget;
  readonly builder: StateBuilder;
  /** Reports a file that could not be used. The restore continues if other files replace it. */
  readonly onUnusable: (name: string, error: Error) => void;
  readonly onProgress?: (entries: number, total: number) => void;
}

/**
 * Returns the only backup history in a location, or the one named `id`. Throws BackupError if there is no match, or
 * more than one.
 */
export function chooseHistory(histories: readonly History[], id: string | undefined): History {
  const matches = histories.filter(({ directories }) => id === undefined || directories.includes(id));
  if (matches.length === 1) return matches[0]!;
  if (histories.length === 0) throw new BackupError("the location holds no backup");
  const problem = id === undefined ? `${histories.length} histories` : `no history ${JSON.stringify(id)}`;
  throw new BackupError(`the location holds ${problem}; choose one:${choicesText(histories)}`);
}

export const choicesText = (histories: readonly History[]): string =>
  histories.map((history) => `\n  --history ${history.id} covers ${coverageText(history)}`).join("");

/** Builds the target state in `builder`, and returns which state that is. Throws BackupError. */
export async function restoreState(options: RestoreOptions): Promise<Point> {
  const { store, history, target, builder, onUnusable } = options;
  if (target.timeMs !== undefined) await checkTimeIsUnambiguous(store, history, target.timeMs);
  let failure: Error | undefined;
  for (const snapshot of usableSnapshots(history, target)) {
    let ancestry = unknownAncestry;
    try {
      await builder.load(checkedChunks(history, snapshot, store.read(snapshot.name), (found) => (ancestry = found)));
    } catch (error) {
      failure ??= error as Error;
      onUnusable(snapshot.name, error as Error);
      continue;
    }
    return checkedPoint(builder, await replayLog(options, decodedFile(snapshot, ancestry)));
  }
  throw new BackupError(`cannot restore ${targetText(target)}: no usable snapshot leads to it: ${failure!.message}`);
}

/** Returns `point` after checking its revision, which comes from a file name, against the restored database. */
async function checkedPoint(builder: StateBuilder, point: Point): Promise<Point> {
  const revision = await builder.revision();
  if (revision === point.revision) return point;
  throw new BackupError(`the restored database has revision ${revision}, but should have ${point.revision}`);
}

function targetText({ revision, timeMs }: RestoreTarget): string {
  if (revision !== undefined) return `revision ${revision}`;
  return timeMs === undefined ? "the newest state" : `the state at ${timeText(timeMs)}`;
}

/** Returns the snapshots from which the listed log files lead to the target, newest first. Throws if there are none. */
function usableSnapshots(history: History, target: RestoreTarget): StoredSnapshot[] {
  const { revision = Infinity, timeMs = Infinity } = target;
  const fail = (reason: string): BackupError => new BackupError(`cannot restore ${targetText(target)}: ${reason}`);
  const usable = history.snapshots
    .filter((snapshot) => snapshot.revision <= revision && snapshot.timeMs <= timeMs)
    .filter((snapshot) => isReached(history, target, reachOf(history, snapshot)));
  const covers = `the backup covers ${coverageText(history)}`;
  if (revision === Infinity && timeMs === Infinity && isHeadLost(history)) {
    const lost = `${headName(history.id)} is missing or corrupt, so the newest files may be missing too`;
    throw fail(`${lost}; ${covers}; choose one with --to-revision`);
  }
  if (usable.length > 0) return usable.toReversed();
  if (history.snapshots.length === 0) throw fail("the backup has no snapshot");
  if (target.revision !== undefined || target.timeMs !== undefined) throw fail(covers);
  const missing = `files up to revision ${pointText(endOf(history)!)} were stored, but some are missing`;
  throw fail(`${missing}; ${covers}; choose one with --to-revision`);
}

/** Throws BackupError if the time occurred twice, because a clock was set back. */
export async function checkTimeIsUnambiguous(store: BackupStore, history: History, timeMs: number): Promise<void> {
  const steps = [...clockStepsOf(history), ...(await readTail(store, history)).clockSteps];
  const step = steps.find(({ fromMs, toMs }) => toMs <= timeMs && timeMs < fromMs);
  if (step === undefined) return;
  const cause = `the leader's clock went back from ${timeText(step.fromMs)} to ${timeText(step.toMs)}`;
  throw new BackupError(
    `cannot restore ${targetText({ timeMs })}: that time is ambiguous, because ${cause}; use --to-revision`,
  );
}

/**
 * Returns the backward jumps of the leader's clock: those that the history's head file records, and those that only the
 * times in the log files' names reveal.
 */
function clockStepsOf({ head, logs }: History): ClockStep[] {
  const sorted = logs.toSorted((a, b) => a.index - b.index);
  const named = sorted.slice(1).map(({ index, timeMs }, i) => ({ index, fromMs: sorted[i]!.timeMs, toMs: timeMs }));
  return [...(head?.clockSteps ?? []), ...named.filter(({ fromMs, toMs }) => toMs < fromMs)];
}

/**
 * Returns whether a restore that has replayed up to `point` has applied every Raft entry that belongs to the target
 * state.
 */
function isReached(history: History, { revision, timeMs }: RestoreTarget, point: Point): boolean {
  if (revision !== undefined) return point.revision >= revision;
  const end = endOf(history)!;
  if (timeMs === undefined) return point.index >= end.index;
  const isAtEnd = point.index >= end.index && Math.max(point.timeMs, end.timeMs) >= timeMs;
  return isAtEnd || point.timeMs > timeMs;
}

async function replayLog(options: RestoreOptions, snapshot: DecodedFile): Promise<Point> {
  const { history, target, builder, onProgress } = options;
  const { revision = Infinity, timeMs = Infinity } = target;
  const reader = new LogReader(options, snapshot);
  const total = reachOf(history, snapshot).index - snapshot.index;
  let at: Point = { index: snapshot.index, revision: snapshot.revision, timeMs: snapshot.timeMs };
  while (!isReached(history, target, at)) {
    const log = await reader.after(at.index);
    for (const { batch, timeMs: committedMs } of log.batches) {
      if (batch.lastIndex <= at.index) continue;
      if (committedMs > timeMs) return { ...at, revision: await builder.revision() };
      const rest = batch.slice(Math.max(batch.firstIndex, at.index + 1), batch.lastIndex);
      const index = await builder.apply(rest, revision, committedMs);
      if (index > at.index) at = { ...at, index, timeMs: committedMs };
      if (index < batch.lastIndex) return { ...at, revision: await builder.revision() };
    }
    await checkRevision(builder, log);
    at = { ...at, revision: log.revision };
    onProgress?.(Math.min(at.index - snapshot.index, total), total);
  }
  return at;
}

async function checkRevision(builder: StateBuilder, file: DecodedFile): Promise<void> {
  const revision = await builder.revision();
  if (revision !== file.revision)
    throw new BackupError(`${file.name} leads to revision ${revision}, but the cluster was at ${file.revision}`);
}

/** Throws BackupError if the file is corrupt. */
export async function readLog(store: BackupStore, log: StoredLog): Promise<DecodedFile> {
  const { ancestry, batches } = decodeLog(log, await readWhole(store, log.name));
  return decodedFile(log, ancestry, batches);
}

/**
 * Finds log files that continue from an index. Where files overlap, an intact one replaces a corrupt one.
 *
 * A restore could combine the writes of two copies of a cluster only where it moves from one file to the next. All files
 * that hold the entry before or after that point must therefore agree.
 */
class LogReader {
  readonly #options: RestoreOptions;
  readonly #attempted = new Set<string>();
  #logs: readonly StoredLog[];
  /** The files that have been read, and do not end before the current entry. */
  #files: DecodedFile[];

  constructor(options: RestoreOptions, snapshot: DecodedFile) {
    this.#options = options;
    this.#logs = options.history.logs;
    this.#files = [snapshot];
  }

  async after(last: number): Promise<DecodedFile> {
    const { store, history } = this.#options;
    let reason = `entry ${last + 1} is missing`;
    const read = (log: StoredLog): Promise<DecodedFile | null> =>
      readLog(store, log).catch(async (error: Error) => {
        if (log.index > last) reason = error.message;
        await this.#listAgain(log, error);
        return null;
      });
    this.#files = this.#files.filter(({ index }) => index >= last);
    for (let log = this.#findUnread(last); log !== undefined; log = this.#findUnread(last)) {
      this.#attempted.add(log.name);
      const file = await read(log);
      if (file === null) continue;
      const fork = await describeFork(file, this.#files, this.#logs, read);
      if (fork !== null) throw await this.#failure(fork);
      this.#files.push(file);
    }
    const next = this.#files.find(({ index }) => index > last);
    if (next === undefined) throw await this.#failure(reason);
    for (const file of this.#files) checkBelongsTo(history.head, file);
    return next;
  }

  #findUnread(last: number): StoredLog | undefined {
    return this.#logs.find(
      ({ name, firstIndex, index }) => firstIndex <= last + 1 && index >= last && !this.#attempted.has(name),
    );
  }

  /** Reports a file that could not be read, unless the leader has merged it into another. */
  async #listAgain(failed: StoredLog, error: Error): Promise<void> {
    const { store, history, onUnusable } = this.#options;
    const listed = (await readHistories(store)).find(({ directories }) => directories.includes(history.id));
    this.#logs = listed?.logs ?? [];
    if (this.#logs.some(({ name }) => name === failed.name)) onUnusable(failed.name, error);
  }

  async #failure(reason: string): Promise<BackupError> {
    const { builder, target } = this.#options;
    const reached = `revision ${await builder.revision()}`;
    return new BackupError(`cannot restore ${targetText(target)}: the log is unusable after ${reached}: ${reason}`);
  }
}
