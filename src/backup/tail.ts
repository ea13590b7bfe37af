/**
 * Reads the end of a backup history's Raft log from its log files, because the head file that summarizes them can be
 * missing, or can lag after a crash or a lost response.
 */
import { readWhole, type BackupStore } from "./backup-store.js";
import type { History, StoredLog, StoredSnapshot } from "./catalog.js";
import type { ClockStep, Point } from "./head.js";
import { lastRequestIn, Lineage, type EntryDigest } from "./lineage.js";
import { decodeLog, type TimedBatch } from "./log-file.js";
import { checkSnapshot } from "./snapshot-check.js";
import { CorruptFileError } from "./store-errors.js";

export interface Tail {
  readonly lineage: Lineage;
  readonly lastRequest: EntryDigest | null;
  /** Backward jumps of the leader's clock in the entries after the last one that the head file records. */
  readonly clockSteps: readonly ClockStep[];
}

/** Maximum number of log files that are read. */
const tailFilesMax = 8;

/**
 * Reads the log files that are newer than the history's head file. Without a head file, reads backward until it finds a
 * Raft entry that holds a request.
 */
export async function readTail(store: BackupStore, { head, logs, snapshots }: History): Promise<Tail> {
  const lineage = new Lineage(head?.segments);
  const unrecorded = logs.filter(({ index }) => index > lineage.lastIndex).toSorted((a, b) => b.index - a.index);
  let batches: TimedBatch[] = [];
  for (const log of unrecorded.slice(0, tailFilesMax)) {
    batches = [...(await intactBatches(store, log)), ...batches];
    if (head === null && lastRequestIn(batches) !== null) break;
  }
  for (const { batch } of batches) lineage.add(batch);
  const lastRequest = lastRequestIn(batches) ?? head?.lastRequest ?? null;
  return {
    lineage: head === null ? await extendedTo(store, lineage, snapshots.at(-1)) : lineage,
    lastRequest,
    clockSteps: clockStepsIn(batches, head?.end ?? null),
  };
}

/**
 * Extends the Raft log summary `lineage` to a newer snapshot, because early versions could store a snapshot before the
 * log that leads to it. If the snapshot has the term of the last stored request, the same leader wrote the entries in
 * between.
 */
async function extendedTo(
  store: BackupStore,
  lineage: Lineage,
  snapshot: StoredSnapshot | undefined,
): Promise<Lineage> {
  const last = lineage.segments.at(-1);
  if (snapshot === undefined || last?.kind !== "request" || snapshot.index <= last.lastIndex) return lineage;
  const segments = lineage.segments.with(-1, { ...last, lastIndex: snapshot.index });
  try {
    await checkSnapshot({ head: { segments } }, snapshot, store.read(snapshot.name));
    return new Lineage(segments);
  } catch (error) {
    if (error instanceof CorruptFileError) return lineage;
    throw error;
  }
}

/**
 * Returns the entry batches of a log file, or none if it is corrupt. A corrupt file neither proves nor disproves that
 * the backup was written by this cluster.
 */
async function intactBatches(store: BackupStore, log: StoredLog): Promise<TimedBatch[]> {
  try {
    return decodeLog(log, await readWhole(store, log.name)).batches;
  } catch (error) {
    if (error instanceof CorruptFileError) return [];
    throw error;
  }
}

/** Returns where the clock went back in the entries that follow `after`. */
export function clockStepsIn(batches: readonly TimedBatch[], after: Point | null): ClockStep[] {
  const steps: ClockStep[] = [];
  let [lastIndex, fromMs] = [after?.index ?? 0, after?.timeMs ?? 0];
  for (const { batch, timeMs } of batches) {
    if (batch.lastIndex <= lastIndex) continue;
    if (timeMs < fromMs) steps.push({ index: batch.firstIndex, fromMs, toMs: timeMs });
    [lastIndex, fromMs] = [batch.lastIndex, timeMs];
  }
  return steps;
}
