/**
 * Detects that two running copies of a cluster have written to one history. Stores have no locks, so both copies can
 * pass the ownership check at the same time. Their files then differ where they overlap, or in their ancestry.
 */
import type { Ancestry } from "./ancestry.js";
import type { StoredSnapshot } from "./catalog.js";
import type { Head } from "./head.js";
import { digestOf, Lineage, type EntryDigest } from "./lineage.js";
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
  readonly ancestor: EntryDigest | null;
}

export function decodedFile(
  file: StoredSnapshot,
  ancestry: Ancestry,
  batches: readonly TimedBatch[] = [],
): DecodedFile {
  const lineage = new Lineage(ancestry.segments);
  for (const { batch } of batches) lineage.add(batch);
  return { ...file, batches, lineage, ancestor: ancestry.entry };
}

/** Throws ForkError if the file contradicts the history's head file. */
export function checkBelongsTo(head: Pick<Head, "segments"> | null, { name, lineage }: DecodedFile): void {
  if (lineage.contradicts(new Lineage(head?.segments))) throw new ForkError(`${name} belongs to another history`);
}

/** Returns an error message if `file` and one of `others` come from different Raft logs; otherwise null. */
export function describeFork(file: DecodedFile, others: readonly DecodedFile[]): string | null {
  for (const other of others) {
    const index = firstDifference(other.batches, file.batches);
    if (index === null && !differInAncestry(other, file)) continue;
    const where = index === null ? "in earlier entries" : `at entry ${index}`;
    return `${other.name} and ${file.name} differ ${where}: two copies of the cluster have written to this backup`;
  }
  return null;
}

const differInAncestry = (a: DecodedFile, b: DecodedFile): boolean =>
  a.lineage.contradicts(b.lineage) ||
  namedEntries(a).some((entry) => contradictsEntry(b, entry)) ||
  namedEntries(b).some((entry) => contradictsEntry(a, entry));

/** Returns the entries whose digests are known without the file's batches. */
function namedEntries({ lineage, ancestor }: DecodedFile): EntryDigest[] {
  const named = lineage.segments.flatMap(({ firstIndex, digest }) =>
    digest === "" ? [] : { index: firstIndex, digest },
  );
  return ancestor === null ? named : [...named, ancestor];
}

function contradictsEntry({ batches, ancestor }: DecodedFile, { index, digest }: EntryDigest): boolean {
  if (ancestor?.index === index) return ancestor.digest !== digest;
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
