/** The hash of the records that count: native threads hash those on the disk, then come the others, in slices. */
import type { HistoryOptions } from "./contract.js";
import type { HashRules, KeyHasher } from "./key-hasher.js";
import type { RevisionSet } from "./key-index-revision-set.js";

/** One slice: a few milliseconds. */
const slice = { records: 1_000, bytes: 1 << 20 } as const;
/** Slots of the kept set that are copied at a time. */
const slotsPerSlice = 1 << 17;
/** While a transaction writes its pages, what is on the disk cannot be told: that is over after so many turns, mostly. */
const pinTriesMax = 500;

/** Goes on with a hasher of the same rules; false: `isStale` has said that it was for nothing. */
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

/** Resolves to the first main revision that is still to be hashed. */
async function hashFile(options: HistoryOptions, rules: HashRules, hasher: KeyHasher): Promise<number> {
  const { backend, yield: yieldNow } = options;
  const { reads } = backend;
  const { compactRevision, revision, keep } = rules;
  if (reads === undefined || revision <= 0) return 0;
  const kept = reads.newKept();
  if (keep !== undefined && keep.size > 0) await copySet(keep, kept, yieldNow);
  let pin = backend.pinRecords!();
  for (let tries = 1; pin === undefined && tries < pinTriesMax; tries++) {
    await yieldNow();
    pin = backend.pinRecords!();
  }
  if (pin === undefined) return 0;
  const endRevision = Math.min(pin.endMain, revision + 1);
  return new Promise((resolve) => {
    reads.hash(pin.state, { crc: hasher.finish(), compactRevision, endRevision }, kept, (report) => {
      pin.release();
      // Whatever is damaged is met again by who reads from the start.
      if (report.corruptMain > 0) return resolve(0);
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
