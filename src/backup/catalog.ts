/**
 * Names and catalogs the files in a backup location. The layout is:
 *
 *   20261220T081735.123Z-5f0c9a71d2e4b836/                             a history: its start time and a random ID
 *     0-head.json                                                      see head.ts
 *     0-superseded-12399-CLUSTER-RESTORE-MEMBER                        see superseding.ts
 *     0000000000012345-678-20261220T081735.456Z.db                     the state after entry 12345, at revision 678
 *     0000000000012346-0000000000012399-690-20261220T081740.456Z.log   entries, and the revision and time of the last
 *
 * A snapshot has the format of `etcdctl snapshot save`. Log files may overlap. Within a history an index always refers
 * to the same entry, and indexes alone order the files. Histories have no order.
 */
import type { Gap, Head, Point } from "./head.js";

export interface StoredSnapshot extends Point {
  readonly name: string;
}

/** A stored log file, which holds the entries from `firstIndex` to `index`. */
export interface StoredLog extends Point {
  readonly name: string;
  readonly firstIndex: number;
}

/** Records that a member was restored into a cluster that replaces the one that wrote a history. IDs are in hex. */
export interface RestoreMark {
  /** The history's last entry at that time. */
  readonly endIndex: number;
  readonly cluster: string;
  /** A hash of the flags that all members of the restore have in common. */
  readonly restore: string;
  /** A hash of the member's name. */
  readonly member: string;
}

export interface History {
  /** Name of the directory that receives new files. */
  readonly id: string;
  /**
   * The directories that hold this history's files: `id`, followed by those that its head file lists as part of the
   * same history.
   */
  readonly directories: readonly string[];
  /** Null if the head file is missing or corrupt. */
  readonly head: Head | null;
  readonly isHeadCorrupt: boolean;
  /** `snapshots` and `logs` are in ascending order of index. */
  readonly snapshots: readonly StoredSnapshot[];
  readonly logs: readonly StoredLog[];
  readonly marks: readonly RestoreMark[];
}

/** Matches the name of a history's directory. */
export const historyNamePattern = /^\d{8}T\d{6}\.\d{3}Z-[0-9a-f]+$/;
const fileNamePattern = /^(?:(\d{16})-)?(\d{16})-(\d+)-(\d{8}T\d{6}\.\d{3}Z)\.(db|log)$/;
/**
 * Name of the head file. It sorts first, so that an interrupted copy of a backup includes the head, which reveals the
 * missing files.
 */
const headFile = "0-head.json";

/** Formats a time for a file name, such as "20261220T081735.123Z". */
const nameTime = (ms: number): string => new Date(ms).toISOString().replace(/[-:]/g, "");
const parseNameTime = (text: string): number =>
  Date.parse(`${text.slice(0, 4)}-${text.slice(4, 6)}-${text.slice(6, 11)}:${text.slice(11, 13)}:${text.slice(13)}`);
const nameIndex = (index: number): string => String(index).padStart(16, "0");

/** Formats a time as `--to-time` accepts it. */
export const timeText = (ms: number): string => new Date(ms).toISOString();

export const pointText = ({ revision, timeMs }: Point): string => `${revision} (${timeText(timeMs)})`;

/**
 * Bytes in the random ID of a new backup history. Early versions, which wrote no head file, used a member ID of 8
 * bytes.
 */
export const historyIdBytes = 12;

/**
 * Returns whether a backup history had a head file (0-head.json) that can no longer be read. The end of its Raft log is
 * then unknown.
 */
export const isHeadLost = ({ id, head, isHeadCorrupt }: History): boolean =>
  head === null && (isHeadCorrupt || id.split("-")[1]!.length >= 2 * historyIdBytes);

export const historyName = (timeMs: number, randomHex: string): string => `${nameTime(timeMs)}-${randomHex}`;

export const headName = (history: string): string => `${history}/${headFile}`;

export const markName = (history: string, { endIndex, cluster, restore, member }: RestoreMark): string =>
  `${history}/0-superseded-${endIndex}-${cluster}-${restore}-${member}`;

function marksIn(names: readonly string[], directories: readonly string[]): RestoreMark[] {
  return names.flatMap((name) => {
    const [, index, cluster = "", restore = "", member = ""] =
      /\/0-superseded-(\d+)-(\w+)-(\w+)-(\w+)$/.exec(name) ?? [];
    if (index === undefined || !directories.includes(parentOf(name))) return [];
    return [{ endIndex: Number(index), cluster, restore, member }];
  });
}

export function snapshotName(history: string, { index, revision, timeMs }: Point): string {
  return `${history}/${nameIndex(index)}-${revision}-${nameTime(timeMs)}.db`;
}

export function logName(history: string, { firstIndex, index, revision, timeMs }: Omit<StoredLog, "name">): string {
  return `${history}/${nameIndex(firstIndex)}-${nameIndex(index)}-${revision}-${nameTime(timeMs)}.log`;
}

/** Returns the directories that hold files of a backup. */
export function directoriesOf(names: readonly string[]): string[] {
  const found = new Set<string>();
  for (const name of names) {
    const directory = parentOf(name);
    if (found.has(directory) || !historyNamePattern.test(directory)) continue;
    if (name === headName(directory) || parseFileName(name) !== null) found.add(directory);
  }
  return [...found];
}

const parentOf = (name: string): string => name.slice(0, Math.max(0, name.lastIndexOf("/")));

/**
 * Groups file names by backup history, and ignores those that are not part of a backup. `heads` holds each directory's
 * decoded head file, or null if that file is corrupt.
 */
export function historiesOf(names: readonly string[], heads: ReadonlyMap<string, Head | null>): History[] {
  const files = filesByDirectory(names);
  const headIndex = (directory: string): number => heads.get(directory)?.end.index ?? 0;
  const unassigned = new Set([...files.keys()].toSorted((a, b) => headIndex(b) - headIndex(a)));
  const histories: History[] = [];
  for (const id of unassigned) {
    const head = heads.get(id) ?? null;
    const directories = [id, ...(head?.merged ?? [])].filter((directory) => unassigned.delete(directory));
    const all = directories.flatMap((directory) => files.get(directory)!);
    histories.push({
      id,
      directories,
      head,
      isHeadCorrupt: heads.get(id) === null,
      // Snapshots with the same index hold the same state.
      snapshots: all.filter((file) => !isLog(file)).toSorted((a, b) => a.index - b.index || a.timeMs - b.timeMs),
      logs: all.filter(isLog).toSorted((a, b) => a.firstIndex - b.firstIndex || b.index - a.index),
      marks: marksIn(names, directories),
    });
  }
  return histories.toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

const isLog = (file: StoredSnapshot | StoredLog): file is StoredLog => "firstIndex" in file;

function filesByDirectory(names: readonly string[]): Map<string, (StoredSnapshot | StoredLog)[]> {
  const found = new Map<string, (StoredSnapshot | StoredLog)[]>(directoriesOf(names).map((each) => [each, []]));
  for (const name of names) {
    const stored = parseFileName(name);
    if (stored !== null) found.get(parentOf(name))?.push(stored);
  }
  return found;
}

/** Parses the last component of a name. Returns null unless it is a snapshot's or a log file's. */
export function parseFileName(name: string): StoredSnapshot | StoredLog | null {
  const [, first, last, revision, time, kind] = fileNamePattern.exec(name.slice(name.lastIndexOf("/") + 1)) ?? [];
  if (time === undefined || (kind === "db") !== (first === undefined)) return null;
  const point = { name, index: Number(last), revision: Number(revision), timeMs: parseNameTime(time) };
  return first === undefined ? point : Object.assign(point, { firstIndex: Number(first) });
}

/** Returns the directories that hold a backup's files but are ignored, because they are not named like a history. */
export function renamedDirectoriesOf(names: readonly string[]): string[] {
  const directories = names.filter((name) => parseFileName(name) !== null).map((name) => name.split("/"));
  const renamed = directories.filter((parts) => parts.length === 2 && !historyNamePattern.test(parts[0]!));
  return [...new Set(renamed.map((parts) => parts[0]!))];
}

const newer = (a: Point | null, b: Point): Point => (a !== null && a.index > b.index ? a : b);

/** Returns the newest state for which there is a file, or null if there are no files. */
function lastFile({ snapshots, logs }: History): Point | null {
  return [...logs, ...snapshots].reduce<Point | null>(newer, null);
}

/** Returns the newest state that is known to have been stored, whether or not its files still exist. */
export function endOf(history: History): Point | null {
  return isTailMissing(history) ? history.head!.end : lastFile(history);
}

export const isTailMissing = (history: History): boolean =>
  history.head !== null && history.head.end.index > (lastFile(history)?.index ?? 0);

/** Returns the log files that continue from the entry at `index` without a gap. */
function logsAfter({ logs }: Pick<History, "logs">, index: number): StoredLog[] {
  const found: StoredLog[] = [];
  let last = index;
  for (const log of logs) {
    if (log.firstIndex > last + 1) break;
    if (log.index <= last) continue;
    found.push(log);
    last = log.index;
  }
  return found;
}

/** Returns the newest state that can be restored from a snapshot and the log files after it. */
export const reachOf = (history: History, snapshot: Point): Point =>
  logsAfter(history, snapshot.index).at(-1) ?? snapshot;

/** Every state from `from` to `to` can be restored. */
interface RestorableRange {
  readonly from: Point;
  readonly to: Point;
  readonly snapshots: number;
}

export function rangesOf(history: History): RestorableRange[] {
  const ranges: RestorableRange[] = [];
  for (const snapshot of history.snapshots) {
    const last = ranges.at(-1);
    if (last === undefined || last.to.index < snapshot.index)
      ranges.push({ from: snapshot, to: reachOf(history, snapshot), snapshots: 1 });
    else ranges[ranges.length - 1] = { from: last.from, to: newer(last.to, snapshot), snapshots: last.snapshots + 1 };
  }
  return ranges;
}

/** Revisions between two restorable ranges, which cannot be restored. */
export interface RevisionGap {
  readonly firstRevision: number;
  readonly lastRevision: number;
}

export function revisionGapsOf(history: History): RevisionGap[] {
  const ranges = rangesOf(history);
  return ranges
    .slice(1)
    .map(({ from }, i) => ({ firstRevision: ranges[i]!.to.revision + 1, lastRevision: from.revision - 1 }))
    .filter(({ firstRevision, lastRevision }) => firstRevision <= lastRevision);
}

/** Describes what can be restored, for error messages. */
export function coverageText(history: History): string {
  const ranges = rangesOf(history).map(({ from, to }) => `${pointText(from)} to ${pointText(to)}`);
  return ranges.length === 0 ? "no revisions" : `revisions ${ranges.join(" and ")}`;
}

/** Returns the entries between the oldest snapshot and the end of the history that no log file holds. */
export function gapsOf(history: History): Gap[] {
  const gaps: Gap[] = [];
  const end = endOf(history)?.index ?? 0;
  for (let last = history.snapshots[0]?.index ?? end; last < end;) {
    last = logsAfter(history, last).at(-1)?.index ?? last;
    if (last === end) break;
    const from = last + 1;
    last = (history.logs.find(({ firstIndex }) => firstIndex > from)?.firstIndex ?? end + 1) - 1;
    gaps.push({ firstIndex: from, lastIndex: last });
  }
  return gaps;
}

export const isWithin = (gap: Gap, others: readonly Gap[]): boolean =>
  others.some(({ firstIndex, lastIndex }) => firstIndex <= gap.firstIndex && gap.lastIndex <= lastIndex);
