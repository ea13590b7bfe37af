/**
 * Computes HashKV exactly as etcd does: a CRC-32C over the bucket's name, then over the key and value of every record
 * up to the revision. Records that a compaction at the current compaction revision drops, or may have dropped, are
 * excluded. Members compare these hashes, so every rule here must match etcd's, including its quirks.
 */
import { RevisionStatus, type HashResult, type HistoryOptions, type Revisions } from "./contract.js";
import type { KeyIndex } from "./key-index.js";
import { hashRecords } from "./hash-records.js";
import { KeyHasher } from "./key-hasher.js";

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
  // If the store was never compacted, no record is filtered out, so skip collecting the revisions that survive
  // compaction.
  // An index that was loaded from a checkpoint may still hold what the last compaction has dropped.
  const scan = compactRevision > 0 ? index.keep(upTo, upTo === compactRevision) : undefined;
  while (scan?.step(keysPerSlice) === true) {
    await options.yield();
    if (isStale()) return undefined;
  }
  const keep = scan?.available;
  const rules = { compactRevision, revision: upTo, keep };
  const hasher = new KeyHasher(options.crc32c, rules);
  if (!(await hashRecords(options, rules, hasher, isStale))) return undefined;
  return { status: RevisionStatus.Ok, hash: hasher.finish(), compactRevision, revision: upTo, currentRevision };
}
