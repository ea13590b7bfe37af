/**
 * Hashes the records of the `key` bucket. Native threads hash those on disk, then the rest is hashed here in time
 * slices.
 */
import { corruptionError } from "../backend/index.js";
import type { HistoryOptions } from "./contract.js";
import type { HashRules, KeyHasher } from "./key-hasher.js";
import type { RevisionSet } from "./key-index-revision-set.js";

/** Limits on the records hashed in one time slice, which takes a few milliseconds. */
const slice = { records: 1_000, bytes: 1 << 20 } as const;
/**
 * Number of hash table slots copied to native code per time slice, from the set of revisions that survive compaction.
 */
const slotsPerSlice = 1 << 17;

/** Feeds the records to `hasher`, which must use the same `rules`. Returns false if `isStale` aborted the work. */
export async function hashRecords(
  options: HistoryOptions,
  rules: HashRules,
  hasher: KeyHasher,
  isStale: () => boolean,
): Promise<boolean> {
  const { backend, yield: yieldNow } = options;
  const position = { main: await hashFile(options, rules, hasher), sub: 0 };
  if (isStale()) return false;
  while (position.main <= rules.revision && backend.scanRecords(position, slice, hasher)) {
    await yieldNow();
    if (isStale()) return false;
  }
  return true;
}

/** Hashes the records on disk using native threads. Resolves to the first main revision that remains to be hashed. */
async function hashFile(options: HistoryOptions, rules: HashRules, hasher: KeyHasher): Promise<number> {
  const { backend, yield: yieldNow } = options;
  const { reads } = backend;
  const { compactRevision, revision, keep } = rules;
  if (reads === undefined || revision <= 0) return 0;
  const kept = reads.newKept();
  if (keep !== undefined && keep.size > 0) await copySet(keep, kept, yieldNow);
  const pin = backend.pinRecords!();
  if (pin === undefined) return 0;
  const endRevision = Math.min(pin.endMain, revision + 1);
  return new Promise((resolve, reject) => {
    reads.hash(pin.state, { crc: hasher.finish(), compactRevision, endRevision }, kept, (report) => {
      pin.release();
      if (report.corruptMain > 0)
        return reject(corruptionError('a record of the bucket "key" fails its checksum or is missing'));
      hasher.resumeFrom(report.result);
      resolve(endRevision);
    });
  });
}

async function copySet(
  set: RevisionSet,
  into: { append(mains: Float64Array, subs: Uint32Array): void },
  yieldNow: () => Promise<void>,
): Promise<void> {
  const { mains, subs } = set.parts();
  for (let at = 0; at < mains.length; at += slotsPerSlice) {
    if (at > 0) await yieldNow();
    into.append(mains.subarray(at, at + slotsPerSlice), subs.subarray(at, at + slotsPerSlice));
  }
}
