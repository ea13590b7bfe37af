/** Reads the Raft position and the revision from a snapshot's database. Reads only a few pages. Throws BoltError. */
import { BoltError, type BoltFile } from "../storage/bolt/index.js";
import { Bucket, decodeUint64, metaKey, RevisionKeyReader } from "../storage/backend/index.js";
import { valueOf, type SnapshotPosition } from "../storage/snap/index.js";

const levelsMax = 64;

export function positionOf(file: BoltFile): SnapshotPosition {
  const number = (key: Uint8Array): number => decodeUint64(valueOf(file, Bucket.Meta, key) ?? new Uint8Array(8));
  return { index: number(metaKey.consistentIndex), term: number(metaKey.term) };
}

/** Returns the revision of the last record, or of a later compaction that has removed it. */
export function revisionOf(file: BoltFile): number {
  const compactions = [metaKey.scheduledCompactRevision, metaKey.finishedCompactRevision];
  const reader = new RevisionKeyReader();
  let revision = 1;
  for (const key of [lastRecordKey(file), ...compactions.map((name) => valueOf(file, Bucket.Meta, name))]) {
    if (key === undefined) continue;
    reader.read(key, 0, key.length);
    revision = Math.max(revision, reader.main);
  }
  return revision;
}

function lastRecordKey(file: BoltFile): Uint8Array | undefined {
  const header = file.bucket(Bucket.Key);
  if (header === undefined) return undefined;
  if (header.inline !== undefined) return [...file.entries(header)].at(-1)?.key;
  for (let [id, level] = [header.root, 0]; level < levelsMax; level++) {
    const { page } = file.page(id);
    if (page.count === 0) return undefined;
    if (page.isLeaf) return page.key(page.count - 1);
    id = page.child(page.count - 1);
  }
  throw new BoltError("pointer", "the pages of the key bucket form a cycle");
}
