/**
 * Writes the store as of one commit as a bbolt file for a peer, in chunks. The index, term and configuration in the
 * file are from the same commit, so a member that installs it is at exactly that point.
 */
import { copyOf } from "../../platform/base/index.js";
import { PageOutput, sizeBuckets, writeBuckets, type BoltLayout, type BucketSource } from "../bolt/index.js";
import { decodeTenantSettings } from "../../proto/index.js";
import {
  Bucket,
  buckets,
  clusterVersionKey,
  decodeUint64,
  metaKey,
  RevisionKeyReader,
  tenantsKey,
  type PinnedRead,
  type SmallBucket,
} from "../backend/index.js";
import { RecordTree } from "./record-tree.js";

/** Describes the contents of a snapshot file. */
export interface SnapshotState {
  readonly fileBytes: number;
  /** Index of the last applied entry. */
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** The configuration as etcd's JSON. */
  readonly confState: Uint8Array;
  /** Values of the `members` bucket. */
  readonly members: readonly Uint8Array[];
  /** Keys of the `members_removed` bucket, which are member IDs in hex. */
  readonly removedMembers: readonly Uint8Array[];
  /** Null until a cluster version has been set. */
  readonly clusterVersion: Uint8Array | null;
  /** True if the store has tenant settings, which etcd would not enforce. */
  readonly hasTenants: boolean;
}

/** Size of the chunks in which a snapshot file is produced. */
export const snapshotChunkBytes = 512 << 10;

const encoder = new TextEncoder();
const noBytes = new Uint8Array(0);

/** Returns all buckets of a pinned store as sources for the bbolt writer. */
export function bucketSources(read: PinnedRead): BucketSource[] {
  const { records } = read;
  const tree = records === null ? undefined : new RecordTree(records);
  return buckets.map((name) => ({
    name: encoder.encode(name),
    open: () => read.open(name),
    tree: name === Bucket.Key ? tree : undefined,
  }));
}

/** Returns the index of the last Raft entry that the pinned state has applied. */
export const appliedIndexOf = (read: PinnedRead): number =>
  decodeUint64(read.get(Bucket.Meta, metaKey.consistentIndex) ?? new Uint8Array(8));

export class SnapshotFileWriter {
  readonly #read: PinnedRead;
  readonly #sources: readonly BucketSource[];

  constructor(read: PinnedRead) {
    this.#read = read;
    this.#sources = bucketSources(read);
  }

  /** Runs the sizing pass, which must complete before `write`. */
  size(): Generator<undefined, BoltLayout> {
    return sizeBuckets(this.#sources);
  }

  /** Describes the pinned state, for a file of `fileBytes` bytes. */
  stateOf(fileBytes: number): SnapshotState {
    const meta = (key: Uint8Array): Uint8Array | undefined => this.#read.get(Bucket.Meta, key);
    const number = (key: Uint8Array): number => decodeUint64(meta(key) ?? new Uint8Array(8));
    return {
      fileBytes,
      index: appliedIndexOf(this.#read),
      term: number(metaKey.term),
      revision: this.#revision(),
      confState: meta(metaKey.confState) ?? noBytes,
      members: this.#rows(Bucket.Members).map(({ value }) => value),
      removedMembers: this.#rows(Bucket.MembersRemoved).map(({ key }) => key),
      clusterVersion: this.#read.get(Bucket.Cluster, clusterVersionKey) ?? null,
      hasTenants: this.#hasTenants,
    };
  }

  /** Returns the store's revision: that of the last record, or the compaction revision if that is higher. */
  #revision(): number {
    const compactions = [metaKey.scheduledCompactRevision, metaKey.finishedCompactRevision];
    const keys = [this.#read.lastKey(Bucket.Key), ...compactions.map((key) => this.#read.get(Bucket.Meta, key))];
    const reader = new RevisionKeyReader();
    return keys.reduce((revision, key) => {
      if (key === undefined) return revision;
      reader.read(key, 0, key.length);
      return Math.max(revision, reader.main);
    }, 1);
  }

  get #hasTenants(): boolean {
    const stored = this.#read.get(Bucket.Cluster, tenantsKey);
    return stored !== undefined && decodeTenantSettings(stored).settings.length > 0;
  }

  /** Returns copies of all entries of a small bucket. */
  #rows(bucket: SmallBucket): { readonly key: Uint8Array; readonly value: Uint8Array }[] {
    const cursor = this.#read.open(bucket);
    const rows: { key: Uint8Array; value: Uint8Array }[] = [];
    while (cursor.next()) rows.push({ key: copyOf(cursor.key), value: copyOf(cursor.value) });
    cursor.close();
    return rows;
  }

  /** Writes the file. Each step yields the next chunk, which the caller owns, or null if none is complete yet. */
  *write(layout: BoltLayout): Generator<Uint8Array<ArrayBuffer> | null, void> {
    const output = new PageOutput();
    for (const _ of writeBuckets(this.#sources, layout, output)) {
      if (output.length < snapshotChunkBytes) yield null;
      else yield* drainChunks(output, false);
    }
    yield* drainChunks(output, true);
  }
}

/** Drains the complete chunks from `output`. With `isEnd`, also yields the remainder. */
function* drainChunks(output: PageOutput, isEnd: boolean): Generator<Uint8Array<ArrayBuffer>, void> {
  let from = 0;
  for (; output.length - from >= snapshotChunkBytes; from += snapshotChunkBytes)
    yield copyOf(output.bytes, from, from + snapshotChunkBytes);
  if (isEnd && from < output.length) yield copyOf(output.bytes, from, output.length);
  output.drop(isEnd ? output.length : from);
}
