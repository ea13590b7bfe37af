/**
 * Detects that two running copies of a cluster have written to one history. Stores have no locks, so both copies can
 * pass the ownership check at the same time. Their files then differ where they overlap, or in their ancestry.
 */
import type { Ancestry } from "./ancestry.js";
import type { StoredLog, StoredSnapshot } from "./catalog.js";
import type { Head } from "./head.js";
import { digestOf, lastRequestIn, Lineage, type EntryDigest, type Segment } from "./lineage.js";
import type { TimedBatch } from "./log-file.js";
import { CorruptFileError } from "./store-errors.js";

/** Thrown if a history holds a file of another copy of the cluster. */
export class ForkError extends CorruptFileError {}

/** What an intact log file or snapshot shows of the Raft log. */
export interface DecodedFile extends StoredSnapshot {
  /** Empty for a snapshot. */
  readonly batches: readonly TimedBatch[];
  /** Summarizes the ancestry and the batches. */
  readonly lineage: Lineage;
  readonly ancestry: Ancestry;
}

export function decodedFile(
  file: StoredSnapshot,
  ancestry: Ancestry,
  batches: readonly TimedBatch[] = [],
): DecodedFile {
  const lineage = new Lineage(ancestry.segments);
  for (const { batch } of batches) lineage.add(batch);
  return { ...file, batches, lineage, ancestry };
}

/** Throws ForkError if the file contradicts the history's head file. */
export function checkBelongsTo(head: Pick<Head, "segments"> | null, { name, lineage }: DecodedFile): void {
  if (lineage.contradicts(new Lineage(head?.segments))) throw new ForkError(`${name} belongs to another history`);
}

/**
 * Returns an error message if `file` and one of `others`, which it overlaps or continues, come from different Raft logs;
 * otherwise null. `logs` lists the history's log files. `read` returns null for an unreadable one.
 */
export async function describeFork(
  file: DecodedFile,
  others: readonly DecodedFile[],
  logs: readonly StoredLog[],
  read: (log: StoredLog) => Promise<DecodedFile | null>,
): Promise<string | null> {
  for (const other of others) {
    const index = firstDifference(other.batches, file.batches);
    if (index === null && !differInAncestry(other, file)) continue;
    const where = index === null ? "in earlier entries" : `at entry ${index}`;
    return forkText([other, file], where);
  }
  return describeEarlierFork(file, others, logs, read);
}

const forkText = ([a, b]: readonly [DecodedFile, DecodedFile], where: string): string =>
  `${a.name} and ${b.name} differ ${where}: two copies of the cluster have written to this backup`;

/**
 * Checks files that name different last requests where they meet. That proves a fork, unless an earlier build wrote the
 * older request after a gap. It is then compared with the `logs` that hold it, and a missing file proves nothing.
 */
async function describeEarlierFork(
  file: DecodedFile,
  others: readonly DecodedFile[],
  logs: readonly StoredLog[],
  read: (log: StoredLog) => Promise<DecodedFile | null>,
): Promise<string | null> {
  for (const other of others) {
    const end = Math.min(file.index, other.index);
    const [ours, theirs] = [lastKnownRequest(file, end), lastKnownRequest(other, end)];
    if (ours === null || theirs === null || ours.index === theirs.index) continue;
    const [source, request] = ours.index < theirs.index ? [file, ours] : [other, theirs];
    if (source.ancestry.isRequestLast) return forkText([other, file], `at entry ${Math.max(ours.index, theirs.index)}`);
    for (const log of logs.filter(({ firstIndex, index }) => firstIndex <= request.index && request.index <= index)) {
      const holder = await read(log);
      if (holder !== null && contradictsEntry(holder, request))
        return forkText([holder, source], `at entry ${request.index}`);
    }
  }
  return null;
}

function lastKnownRequest({ batches, ancestry }: DecodedFile, indexMax: number): EntryDigest | null {
  const summarized = ancestry.segments.filter(({ kind }) => kind === "request").map(firstEntryOf);
  const known = [lastRequestIn(batches, indexMax) ?? [], ancestry.request ?? [], summarized].flat();
  return known.toSorted((a, b) => a.index - b.index).findLast(({ index }) => index <= indexMax) ?? null;
}

const firstEntryOf = ({ firstIndex, digest }: Segment): EntryDigest => ({ index: firstIndex, digest });

const recordedEntries = ({ request, entry }: Ancestry): EntryDigest[] => [request, entry].flatMap((each) => each ?? []);

const differInAncestry = (a: DecodedFile, b: DecodedFile): boolean =>
  a.lineage.contradicts(b.lineage) ||
  namedEntries(a).some((entry) => contradictsEntry(b, entry)) ||
  namedEntries(b).some((entry) => contradictsEntry(a, entry));

/** Returns the entries whose digests are known without the file's batches. */
function namedEntries({ lineage, ancestry }: DecodedFile): EntryDigest[] {
  return [...lineage.segments.filter(({ digest }) => digest !== "").map(firstEntryOf), ...recordedEntries(ancestry)];
}

function contradictsEntry({ batches, ancestry }: DecodedFile, { index, digest }: EntryDigest): boolean {
  if (recordedEntries(ancestry).some((entry) => entry.index === index && entry.digest !== digest)) return true;
  const found = batches.find(({ batch }) => batch.firstIndex <= index && index <= batch.lastIndex);
  return found !== undefined && digestOf(found.batch, index) !== digest;
}

function firstDifference(ours: readonly TimedBatch[], theirs: readonly TimedBatch[]): number | null {
  for (let i = 0, j = 0; i < ours.length && j < theirs.length;) {
    const [a, b] = [ours[i]!.batch, theirs[j]!.batch];
    const last = Math.min(a.lastIndex, b.lastIndex);
    for (let index = Math.max(a.firstIndex, b.firstIndex); index <= last; index++)
      if (a.term !== b.term || Buffer.compare(a.dataOf(index), b.dataOf(index)) !== 0) return index;
    if (a.lastIndex === last) i++;
    else j++;
  }
  return null;
}
