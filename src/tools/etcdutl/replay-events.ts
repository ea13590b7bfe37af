/** Replays a continuous backup, and prints each write with its time. */
import {
  BackupError,
  checkTimeIsUnambiguous,
  coverageText,
  endOf,
  isHeadLost,
  rangesOf,
  restoreState,
  timeText,
  type BackupStore,
  type History,
  type Point,
  type RestoreTarget,
} from "../../backup/index.js";
import { BackupStateBuilder, type ReplayListener } from "../../server/index.js";
import { log } from "../cli/index.js";
import { onUnusable } from "./backup.js";
import type { Coverage, EventPrinter } from "./event-printer.js";
import { Progress } from "./progress.js";
import { withScratchDirectory } from "./scratch-directory.js";

interface Backup {
  readonly store: BackupStore;
  readonly history: History;
}

/** A part of a backup without a gap. */
type Range = ReturnType<typeof rangesOf>[number];

const isGiven = ({ revision, timeMs }: RestoreTarget): boolean => revision !== undefined || timeMs !== undefined;

/** Returns whether all writes at `moment` come after the state. Every state precedes a moment that is not given. */
const precedes = (state: Point, { revision = Infinity, timeMs = Infinity }: RestoreTarget): boolean =>
  state.revision < Math.max(2, revision) && state.timeMs < timeMs;

/** Returns the revisions after `revision` that cannot be replayed. */
export function gapsAfter(history: History, revision: number): Coverage["gaps"] {
  const ranges = rangesOf(history);
  const gaps = ranges.map(({ to }, i) => {
    const end = ranges[i + 1]?.from ?? (isHeadLost(history) ? null : endOf(history));
    return { first: to.revision + 1, last: end?.revision ?? null };
  });
  return gaps.filter(({ first, last }) => first > revision && first <= (last ?? Infinity));
}

/** Replays a range up to `target`, from its newest usable snapshot that is not later than `start`. */
async function replay(
  { store, history: whole }: Backup,
  { from, start, target }: { readonly from: Point; readonly start: Point; readonly target: RestoreTarget },
  listener: ReplayListener,
): Promise<Point> {
  log("info", "searching the backup", { "from-revision": start.revision });
  const snapshots = whole.snapshots.filter(({ index }) => from.index <= index && index <= start.index);
  const progress = new Progress("applying Raft entries", (entries) => `${entries} entries`);
  return withScratchDirectory(async (directory) => {
    const builder = new BackupStateBuilder(directory, { listener });
    const history = { ...whole, snapshots };
    const end = await restoreState({ store, history, target, builder, onUnusable, onProgress: progress.update });
    await builder.close();
    return end;
  }).finally(() => progress.end());
}

function rangesIn(history: History): Range[] {
  if (history.snapshots.length === 0) throw new BackupError("the backup has no snapshot");
  return rangesOf(history);
}

/** Prints all writes that the backup holds. Throws BackupError. */
export async function printAllWrites(backup: Backup, printer: EventPrinter): Promise<Coverage> {
  const ranges = rangesIn(backup.history);
  const listener: ReplayListener = { started: () => {}, written: (...write) => printer.add(...write) };
  for (const { from, to } of ranges)
    await replay(backup, { from, start: from, target: { revision: to.revision } }, listener);
  const [first, last] = [ranges[0]!.from, ranges.at(-1)!.to];
  return { firstRevision: first.revision + 1, lastRevision: last.revision, gaps: gapsAfter(backup.history, 0) };
}

/**
 * Prints a snapshot from before `since`, and the writes after it up to `until` or the next gap. Without `since`, it
 * starts after the last gap before `until`. Throws BackupError.
 */
export async function printWritesSince(
  backup: Backup,
  { since, until }: { readonly since: RestoreTarget; readonly until: RestoreTarget },
  printer: EventPrinter,
): Promise<Coverage> {
  const { store, history } = backup;
  const { timeMs: sinceMs = Infinity } = since;
  const uncovered = (what: string): BackupError => new BackupError(`${what}: it covers ${coverageText(history)}`);
  const range = rangesIn(history).findLast(({ from }) => precedes(from, since) && precedes(from, until));
  if (range === undefined) throw uncovered("the backup does not reach back that far");
  const { from, to } = range;
  if (since.timeMs !== undefined) {
    await checkTimeIsUnambiguous(store, history, sinceMs);
    if (sinceMs > to.timeMs) throw uncovered(`the backup does not reach ${timeText(sinceMs)}`);
  }
  const earlier = history.snapshots.filter((snapshot) => snapshot.index <= to.index && precedes(snapshot, since));
  const start = isGiven(since) ? earlier.at(-1)! : from;
  const target = until.timeMs === undefined ? { revision: Math.min(until.revision ?? Infinity, to.revision) } : until;
  let [firstRevision, sinceRevision] = [0, Infinity];
  const listener: ReplayListener = {
    started: (path) => ({ firstRevision } = printer.addDatabase(path)),
    written: (record, revision, isDelete, timeMs) => {
      if (timeMs >= sinceMs) sinceRevision = Math.min(sinceRevision, revision);
      printer.add(record, revision, isDelete, timeMs);
    },
  };
  const { revision: lastRevision } = await replay(backup, { from, start, target }, listener);
  return {
    firstRevision,
    lastRevision,
    sinceRevision: since.timeMs === undefined ? undefined : Math.min(sinceRevision, lastRevision + 1),
    gaps: gapsAfter(history, from.revision),
  };
}
