/**
 * Locates and validates snapshots received from peers. As in etcd, they are stored as `member/snap/%016x.snap.db`,
 * named after the index of their last entry. Each is a bbolt file, or an LMDB file if the peer runs etcd-ts. The
 * contents are untrusted, so the whole file is checked before anything is changed.
 */
import { join } from "node:path";
import { compareBytes } from "../../platform/base/index.js";
import { BoltFile, type BoltEntry } from "../bolt/index.js";
import { readLmdbPosition, loadRecords, type RecordLoader } from "../../platform/native/index.js";
import { AlarmMemberDescriptor, LeaseDescriptor, validate } from "../../proto/index.js";
import {
  Bucket,
  buckets,
  decodeUint64,
  isEnvironmentFile,
  keyBytesMaxOf,
  metaKey,
  smallBuckets,
  TreeSizeEstimate,
  volumeShares,
  type SmallBucket,
} from "../backend/index.js";

/**
 * Highest revision of a store that is loaded from a bbolt file. Revisions must stay below 2^53, and the 2^48 that
 * remain last 89 years at 100,000 writes per second.
 */
const loadedRevisionMax = 2 ** 53 - 2 ** 48;
/** Highest revision that a bump may produce. It leaves as many again, so that later snapshots can be restored. */
export const bumpedRevisionMax = loadedRevisionMax - 2 ** 48;
const suffix = ".snap.db";

/** The snapshot file cannot be installed. The message gives the reason. */
export class SnapshotFileError extends Error {
  override readonly name = "SnapshotFileError";
}

/** The index and term of the last entry that a snapshot includes. */
export interface SnapshotPosition {
  readonly index: number;
  readonly term: number;
}

export function snapshotPath(directory: string, index: number): string {
  return join(directory, `${index.toString(16).padStart(16, "0")}${suffix}`);
}

/** Returns the index in a snapshot's file name, or −1 if it is not a snapshot's name. */
export function snapshotIndexOf(name: string): number {
  return /^[0-9a-f]{16}\.snap\.db$/.test(name) ? Number.parseInt(name.slice(0, 16), 16) : -1;
}

/**
 * Throws unless the file holds the state at `position`, and all of it can be read. Returns the additional bytes that the
 * installed database takes, as estimated by `environmentBytesOf`. An LMDB file becomes the database itself.
 */
export function checkSnapshotFile(path: string, position: SnapshotPosition, freeBytes = Infinity): number {
  if (isEnvironmentFile(path)) {
    checkPosition(readLmdbPosition(path), position);
    return 0;
  }
  const file = BoltFile.open(path);
  try {
    checkPosition(positionOf(file), position);
    checkRecords(file);
    for (const bucket of smallBuckets) for (const _ of validatedEntriesOf(file, bucket));
    return environmentBytesOf(file, freeBytes);
  } finally {
    file.close();
  }
}

/** Two entries that share a bbolt page can each need a page in LMDB, and a node that refers to it. */
const growthMax = 2.05;

/**
 * Returns an upper estimate of the size of the database that is built from a file. The database omits the file's free
 * pages, but can be twice as large because of padding. All entries are read, unless `freeBytes` is enough in any case.
 */
export function environmentBytesOf(file: BoltFile, freeBytes: number): number {
  const bytesMax = Math.ceil(growthMax * file.meta.highWater * file.meta.pageBytes);
  if (freeBytes >= bytesMax + volumeShares(Infinity).headroomBytes) return bytesMax;
  const estimate = new TreeSizeEstimate();
  for (const bucket of buckets)
    for (const { key, value } of entriesOf(file, bucket)) estimate.add(key.length + value.length);
  return Math.min(bytesMax, estimate.bytes);
}

/** Reads the position and the stored ConfState from a bbolt file's `meta` bucket. */
export function readSnapshotPosition(path: string): SnapshotPosition & { readonly confState: Uint8Array } {
  const file = BoltFile.open(path);
  try {
    const confState = Uint8Array.from(metaValue(file, metaKey.confState));
    return { ...positionOf(file), confState };
  } finally {
    file.close();
  }
}

function positionOf(file: BoltFile): SnapshotPosition {
  return { index: metaNumber(file, metaKey.consistentIndex), term: metaNumber(file, metaKey.term) };
}

function checkPosition(found: SnapshotPosition, { index, term }: SnapshotPosition): void {
  if (found.index !== index || found.term !== term) {
    throw new SnapshotFileError(
      `it holds the state at entry ${found.index} of term ${found.term}, not at entry ${index} of term ${term}`,
    );
  }
}

function metaNumber(file: BoltFile, key: Uint8Array): number {
  return decodeUint64(metaValue(file, key));
}

function metaValue(file: BoltFile, key: Uint8Array): Uint8Array {
  const value = valueOf(file, Bucket.Meta, key);
  if (value === undefined) throw new SnapshotFileError(`it has no ${Buffer.from(key).toString()}`);
  return value;
}

/** Returns the value of a key in a small bucket, which it scans. */
export function valueOf(file: BoltFile, bucket: Bucket, key: Uint8Array): Uint8Array | undefined {
  for (const entry of entriesOf(file, bucket)) if (Buffer.compare(entry.key, key) === 0) return entry.value;
  return undefined;
}

/**
 * Throws `SnapshotFileError` if the store's revisions are too high. Only a restore with `--bump-revision` can get them
 * there, and it schedules a compaction at the new revision.
 */
function checkRevisions(file: BoltFile): void {
  const compaction = valueOf(file, Bucket.Meta, metaKey.scheduledCompactRevision);
  if (compaction === undefined || compaction.length < 8) return;
  const revision = Buffer.from(compaction).readBigInt64BE();
  if (revision <= BigInt(loadedRevisionMax)) return;
  throw new SnapshotFileError(
    `its revision is at least ${revision}, but etcd-ts supports only revisions up to ${loadedRevisionMax}. ` +
      "Keep this data on etcd, or copy its keys to a new cluster",
  );
}

/** Starts loading a file's records into the LMDB file at `into`. If `into` is null, they are only verified. */
export function loadFrom(file: BoltFile, into: string | null): RecordLoader {
  checkRevisions(file);
  const { root = 0, inline = null } = file.bucket(Bucket.Key) ?? {};
  const { pageBytes, highWater: pages } = file.meta;
  return loadRecords({ path: file.path, pageBytes, pages, root, page: inline }, into);
}

/** Loads the next records and returns the bytes read, or 0 at the end. Throws `SnapshotFileError` on corruption. */
export function loadNextRecords(load: RecordLoader): number {
  try {
    return load.read();
  } catch (error) {
    const { message } = error as Error;
    // A full or failing disk says nothing about the file's contents.
    if (/\(os error \d+\)$/.test(message)) throw new Error(`cannot copy the database: ${message}`, { cause: error });
    throw new SnapshotFileError(message);
  }
}

function checkRecords(file: BoltFile): void {
  const load = loadFrom(file, null);
  try {
    while (loadNextRecords(load) > 0);
  } finally {
    load.close();
  }
}

/** Throws `SnapshotFileError` if an entry could not be stored and read back. */
function checkEntry(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): void {
  if (key.length === 0 || key.length > keyBytesMaxOf(bucket)) {
    throw new SnapshotFileError(`the bucket ${bucket} has a key of ${key.length} bytes`);
  }
  const problem = entryProblem(bucket, key, value);
  if (problem !== undefined) throw new SnapshotFileError(`an entry of the bucket ${bucket} is corrupt: ${problem}`);
}

/**
 * Returns what is wrong with an entry's encoding, if anything. Once Raft has accepted the snapshot, it must be
 * readable.
 */
function entryProblem(bucket: SmallBucket, key: Uint8Array, value: Uint8Array): string | undefined {
  switch (bucket) {
    case Bucket.Lease:
      return key.length === 8 ? validate(LeaseDescriptor, value, 0, value.length) : "the key is not a lease ID";
    case Bucket.Alarm:
      return validate(AlarmMemberDescriptor, key, 0, key.length);
    case Bucket.Members:
      return jsonProblem(value);
    case Bucket.Meta:
      return Buffer.compare(key, metaKey.confState) === 0 ? jsonProblem(value) : undefined;
    default:
      return undefined;
  }
}

function jsonProblem(value: Uint8Array): string | undefined {
  try {
    const parsed: unknown = JSON.parse(Buffer.from(value).toString());
    return typeof parsed === "object" && parsed !== null ? undefined : "not a JSON object";
  } catch (error) {
    return (error as Error).message;
  }
}

/** Yields the entries of a bucket, or nothing if the bucket does not exist. */
export function* entriesOf(file: BoltFile, bucket: Bucket): Generator<BoltEntry> {
  const header = file.bucket(bucket);
  if (header === undefined) return;
  for (const entry of file.entries(header)) {
    if (entry.isBucket) throw new SnapshotFileError(`the bucket ${bucket} contains a nested bucket`);
    yield entry;
  }
}

/** Like `entriesOf`, but throws `SnapshotFileError` for entries that are out of order or malformed. */
export function* validatedEntriesOf(file: BoltFile, bucket: Bucket): Generator<BoltEntry> {
  if (bucket === Bucket.Key) {
    checkRecords(file);
    yield* entriesOf(file, bucket);
    return;
  }
  const header = file.bucket(bucket);
  if (header === undefined) return;
  let last: Uint8Array = noKey;
  for (const entry of file.entries(header)) {
    if (compareBytes(last, entry.key) >= 0)
      throw new SnapshotFileError(
        `the bucket ${bucket} is out of order: ${keyText(entry.key)} comes after ${keyText(last)}`,
      );
    if (entry.isBucket) throw new SnapshotFileError(`the bucket ${bucket} contains a nested bucket`);
    checkEntry(bucket, entry.key, entry.value);
    last = entry.key;
    yield entry;
  }
}

const noKey = new Uint8Array(0);
const keyText = (key: Uint8Array): string => JSON.stringify(Buffer.from(key).toString("latin1"));
