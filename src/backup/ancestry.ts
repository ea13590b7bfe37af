/**
 * The record at the end of a backup file that identifies the Raft log on which the file builds. It lets a restore tell
 * the files of two copies of a cluster apart (forks.ts). Earlier versions wrote none, and ignore it.
 */
import { decodeCheckedJson, encodeCheckedJson } from "./checked-json.js";
import { Lineage, newestSegments, type EntryDigest, type Segment } from "./lineage.js";

/** Describes the Raft entries that precede a log file, or that a snapshot has applied. */
export interface Ancestry {
  /** The end of their summary. */
  readonly segments: readonly Segment[];
  /** The last request among them. It identifies the Raft log even if the summary lacks the first request of its term. */
  readonly request?: EntryDigest | null;
  /** Absent in files of earlier builds. After a gap, their `request` may be an older one. */
  readonly isRequestLast?: true;
  /** The last entry of a snapshot, of any kind, if the writer knew it. */
  readonly entry: EntryDigest | null;
}

export const unknownAncestry: Ancestry = { segments: [], entry: null };

/** In a snapshot, the record fills one page after the last that the database uses. */
export const ancestryPageBytes = 4096;

const segmentsMax = 4;

/** Returns the ancestry of the state after entry `index`, given the summary of the member's whole log. */
export function ancestryAt(index: number, lineage: readonly Segment[], request: EntryDigest): Ancestry {
  const segments = newestSegments(new Lineage(lineage).upTo(index).segments, segmentsMax);
  return { segments, request, isRequestLast: true, entry: null };
}

export function encodeAncestryPage(ancestry: Ancestry): Uint8Array {
  const page = Buffer.alloc(ancestryPageBytes, " ");
  page.set(encodeCheckedJson(ancestry));
  return page;
}

/** Returns `unknownAncestry` unless the bytes are such a record. */
export function decodeAncestry(bytes: Uint8Array): Ancestry {
  // The checksum shows that a backup job wrote it.
  return (decodeCheckedJson(bytes) as Ancestry | null) ?? unknownAncestry;
}
