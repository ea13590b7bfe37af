/**
 * The rule for which records a hash covers. HashKV and compactions both apply it. Members compare these hashes, so it
 * must match etcd's, including the quirks.
 *
 * A hash at a revision covers the records that a compaction at that revision keeps, and those in `hashedRanges`.
 */
import { Bucket, type RevisionRange } from "../backend/index.js";

/** The bytes that precede the records in a hash. */
export const hashPrefix: Uint8Array = new TextEncoder().encode(Bucket.Key);

interface HashScope {
  readonly revision: number;
  /** Revision of the last compaction before the hash, or −1. */
  readonly compactRevision: number;
  /** Whether a compaction at `revision` keeps any record. */
  readonly keepsAny: boolean;
}

/** Returns the revisions whose records are hashed whether or not a compaction keeps them. */
export function hashedRanges({ revision, compactRevision, keepsAny }: HashScope): RevisionRange[] {
  if (revision < compactRevision) return [];
  const newer = { from: compactRevision + 1, end: revision + 1, putsOnly: false };
  if (keepsAny) return [newer];
  // With nothing to keep, etcd also hashes what the last compaction has yet to remove. The exception is a tombstone
  // exactly at its revision, which older versions of etcd remove and newer ones keep.
  return [
    { from: 0, end: compactRevision, putsOnly: false },
    { from: compactRevision, end: compactRevision + 1, putsOnly: true },
    newer,
  ];
}
