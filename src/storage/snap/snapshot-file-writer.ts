/**
 * The store at one commit as a bbolt file for another member, in pieces. What the file says of itself (index, term,
 * configuration) is of the same commit, so whoever installs it stands exactly there.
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

/** What a file holds. */
export interface SnapshotState {
  readonly fileBytes: number;
  /** Of the last entry. */
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** The configuration as etcd's JSON. */
  readonly confState: Uint8Array;
  /** Rows of `members`. */
  readonly members: readonly Uint8Array[];
  /** Keys of `members_removed`: IDs in hex. */
  readonly removedMembers: readonly Uint8Array[];
  /** null before there is one. */
  readonly clusterVersion: Uint8Array | null;
  /** There are settings that no etcd follows. */
  readonly hasTenants: boolean;
}

/** Bytes of a piece. */
export const snapshotChunkBytes = 512 << 10;

const encoder = new TextEncoder();
const noBytes = new Uint8Array(0);

/** All buckets of a pinned store, for a file. */
export function bucketSources(read: PinnedRead): BucketSource[] {
  const { records } = read;
  const tree = records === null ? undefined : new RecordTree(records);
  return buckets.map((name) => ({
    name: encoder.encode(name),
    open: () => read.open(name),
    tree: name === Bucket.Key ? tree : undefined,
  }));
}

export class SnapshotFileWriter {
  readonly #read: PinnedRead;
  readonly #sources: readonly BucketSource[];

  constructor(read: PinnedRead) {
    this.#read = read;
    this.#sources = bucketSources(read);
  }

  /** The sizing pass; it must end before `write`. */
  size(): Generator<undefined, BoltLayout> {
    return sizeBuckets(this.#sources);
  }

  /** What a file of so many bytes holds. */
  stateOf(fileBytes: number): SnapshotState {
    const meta = (key: Uint8Array): Uint8Array | undefined => this.#read.get(Bucket.Meta, key);
    const number = (key: Uint8Array): number => decodeUint64(meta(key) ?? new Uint8Array(8));
    return {
      fileBytes,
      index: number(metaKey.consistentIndex),
      term: number(metaKey.term),
      revision: this.#revision(),
      confState: meta(metaKey.confState) ?? noBytes,
      members: this.#rows(Bucket.Members).map(({ value }) => value),
      removedMembers: this.#rows(Bucket.MembersRemoved).map(({ key }) => key),
      clusterVersion: this.#read.get(Bucket.Cluster, clusterVersionKey) ?? null,
      hasTenants: this.#hasTenants,
    };
  }

  /** That of the last record, unless a compaction has removed it. */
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

  /** Copies of a bucket's few entries. */
  #rows(bucket: SmallBucket): { readonly key: Uint8Array; readonly value: Uint8Array }[] {
    const cursor = this.#read.open(bucket);
    const rows: { key: Uint8Array; value: Uint8Array }[] = [];
    while (cursor.next()) rows.push({ key: copyOf(cursor.key), value: copyOf(cursor.value) });
    cursor.close();
    return rows;
  }

  /** A step yields the next piece, the receiver's own, or null: nothing is complete yet. */
  *write(layout: BoltLayout): Generator<Uint8Array<ArrayBuffer> | null, void> {
    const output = new PageOutput();
    for (const _ of writeBuckets(this.#sources, layout, output, snapshotChunkBytes)) {
      if (output.length < snapshotChunkBytes) yield null;
      else yield* drainChunks(output, false);
    }
    yield* drainChunks(output, true);
  }
}

/** Whole pieces of what was written, and at the end the rest. */
function* drainChunks(output: PageOutput, isEnd: boolean): Generator<Uint8Array<ArrayBuffer>, void> {
  let from = 0;
  for (; output.length - from >= snapshotChunkBytes; from += snapshotChunkBytes)
    yield copyOf(output.bytes, from, from + snapshotChunkBytes);
  if (isEnd && from < output.length) yield copyOf(output.bytes, from, output.length);
  output.drop(isEnd ? output.length : from);
}
