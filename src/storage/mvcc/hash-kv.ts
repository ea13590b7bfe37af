/**
 * Computes HashKV exactly as etcd does: a CRC-32C over the bucket's name, then over the key and value of each record
 * that `hashed-records.ts` selects.
 */
import { RevisionStatus, type HashResult, type HistoryOptions, type Revisions } from "./contract.js";
import type { KeyIndex, RevisionSet } from "./key-index.js";
import { hashedRanges, hashPrefix } from "./hashed-records.js";

/** Index keys visited per time slice, which takes a few milliseconds. */
const keysPerSlice = 4_000;

/**
 * Hashes the store at `revision` (0 for the current one), in time slices. Writes may continue concurrently. If a
 * compaction is scheduled or a snapshot is installed, the hash restarts as if it had been requested afterwards.
 */
export async function hashKv(
  revisions: Revisions,
  index: KeyIndex,
  options: HistoryOptions,
  revision: number,
): Promise<HashResult> {
  for (;;) {
    const { compactRevision, epoch } = revisions;
    const isStale = (): boolean => revisions.compactRevision !== compactRevision || revisions.epoch !== epoch;
    const result = await tryHash(revisions, index, options, revision, isStale);
    if (result !== undefined) return result;
  }
}

async function tryHash(
  revisions: Revisions,
  index: KeyIndex,
  options: HistoryOptions,
  revision: number,
  isStale: () => boolean,
): Promise<HashResult | undefined> {
  const { currentRevision, compactRevision } = revisions;
  const failed = { hash: 0, compactRevision, revision, currentRevision };
  if (revision > 0 && revision < compactRevision) return { status: RevisionStatus.Compacted, ...failed };
  if (revision > currentRevision) return { status: RevisionStatus.Future, ...failed };
  const upTo = revision === 0 ? currentRevision : revision;
  // If `upTo` keeps nothing, etcd hashes all older records that it still has, so its result changes while a compaction
  // runs. Listing those that the compaction leaves gives the final result at any time.
  let listed: RevisionSet | undefined;
  for (const at of compactRevision > 0 && upTo >= compactRevision ? [upTo, compactRevision] : []) {
    // An index that was loaded from a checkpoint may still hold what the last compaction has dropped.
    const scan = index.keep(at, at === compactRevision);
    while (scan.step(keysPerSlice)) {
      await options.yield();
      if (isStale()) return undefined;
    }
    if (scan.available.size === 0) continue;
    listed = scan.available;
    break;
  }
  const ranges = hashedRanges({ revision: upTo, compactRevision, keepsAny: true });
  const selection = { ranges, listed, end: upTo + 1 };
  const crc = options.crc32c(0, hashPrefix);
  const hash = await options.backend.checksumRecords({ selection, crc, yield: options.yield, isStale });
  if (hash === undefined) return undefined;
  return { status: RevisionStatus.Ok, hash, compactRevision, revision: upTo, currentRevision };
}
