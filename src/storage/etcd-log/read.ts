/** Reads an etcd WAL with the semantics of etcd's ReadAll and ValidSnapshotEntries. */
import { EntryBatch } from "../../platform/base/index.js";
import {
  decodeMetadata,
  decodeRaftEntry,
  decodeRaftHardState,
  decodeWalSnapshot,
  emptyConfState,
  type HardState,
  type SnapshotMark,
} from "../../proto/index.js";
import { EtcdLogError, RecordType, SegmentReader, type TornEnd } from "./segments.js";

/** Size at which a batch of entries read from the WAL is closed. A batch can exceed it by one entry. */
const batchBytesMax = 1 << 20;

/** Everything in a WAL except the entries. */
export interface EtcdLogHead {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly hardState: HardState;
  /** Snapshot records in WAL order, excluding any beyond the commit index, which a crash can leave behind. */
  readonly snapshots: readonly SnapshotMark[];
  /** Index of the last entry, or of the last snapshot if that is higher. */
  readonly lastIndex: number;
  readonly torn: TornEnd | null;
}

/** Reads the whole WAL once. Throws `EtcdLogError` if it is corrupt. */
export function readEtcdLog(dir: string): EtcdLogHead {
  const reader = new SegmentReader(dir);
  let metadata: Uint8Array | null = null;
  let hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  const snapshots: SnapshotMark[] = [];
  let lastEntry = 0;
  for (const { type, data } of reader.records()) {
    if (type === RecordType.Metadata) {
      if (metadata !== null && Buffer.compare(metadata, data) !== 0)
        throw new EtcdLogError(`${dir}: the segments belong to different members`);
      metadata = data;
    } else if (type === RecordType.State) hardState = hardStateOf(data);
    else if (type === RecordType.Snapshot) snapshots.push(markOf(data));
    else if (type === RecordType.Entry) lastEntry = decodeRaftEntry(data).Index ?? 0;
    else throw new EtcdLogError(`${dir}: unknown record type ${type}`);
  }
  if (metadata === null) throw new EtcdLogError(`${dir}: no segment contains a metadata record`);
  const { NodeID: memberId, ClusterID: clusterId } = decodeMetadata(metadata);
  const committed = snapshots.filter(({ index }) => index <= hardState.commit);
  const lastIndex = Math.max(lastEntry, committed.at(-1)?.index ?? 0);
  return { memberId, clusterId, hardState, snapshots: committed, lastIndex, torn: reader.torn };
}

function hardStateOf(data: Uint8Array): HardState {
  const { term = 0, vote = 0n, commit = 0 } = decodeRaftHardState(data);
  return { term, vote, commit };
}

function markOf(data: Uint8Array): SnapshotMark {
  const { index = 0, term = 0, confState } = decodeWalSnapshot(data);
  if (confState === undefined) return { index, term, confState: emptyConfState };
  return { index, term, confState: { ...confState, autoLeave: confState.autoLeave ?? false } };
}

/**
 * Yields the entries after `index` in the order in which they were written. If an index appears again, it replaces all
 * earlier entries from that index on. Throws `EtcdLogError` if the WAL is corrupt or entries are missing.
 */
export function* entriesAfter(dir: string, index: number): Generator<EntryBatch> {
  const builder = new BatchBuilder();
  let last = index;
  // An entry at or below `index` supersedes all higher entries written before it, so skip up to the last such entry.
  let replaced = 0;
  let position = 0;
  for (const data of entryRecords(dir)) {
    position++;
    if ((decodeRaftEntry(data).Index ?? 0) <= index) replaced = position;
  }
  position = 0;
  for (const data of entryRecords(dir)) {
    if (position++ < replaced) continue;
    const { Type: kind = 0, Term: term = 0, Index: at = 0, Data: bytes = noBytes } = decodeRaftEntry(data);
    if (at > last + 1) throw new EtcdLogError(`${dir}: entries ${last + 1} to ${at - 1} are missing`);
    if (!builder.canAppend(term, at)) yield builder.batch();
    builder.add({ term, index: at, kind, bytes });
    last = at;
  }
  if (!builder.isEmpty) yield builder.batch();
}

/** Yields all entries and snapshot records in the order in which they were written, including superseded entries. */
export function* entriesAndSnapshots(dir: string): Generator<EntryBatch | SnapshotMark> {
  const builder = new BatchBuilder();
  for (const { type, data } of new SegmentReader(dir).records()) {
    if (type === RecordType.Snapshot) {
      if (!builder.isEmpty) yield builder.batch();
      yield markOf(data);
    } else if (type === RecordType.Entry) {
      const { Type: kind = 0, Term: term = 0, Index: index = 0, Data: bytes = noBytes } = decodeRaftEntry(data);
      if (!builder.canAppend(term, index)) yield builder.batch();
      builder.add({ term, index, kind, bytes });
    }
  }
  if (!builder.isEmpty) yield builder.batch();
}

function* entryRecords(dir: string): Generator<Uint8Array> {
  for (const { type, data } of new SegmentReader(dir).records()) if (type === RecordType.Entry) yield data;
}

const noBytes = new Uint8Array(0);

/** Collects consecutive entries of one term into a batch. */
class BatchBuilder {
  #term = 0;
  #first = 0;
  #kinds: number[] = [];
  #ends: number[] = [];
  #parts: Uint8Array[] = [];

  get isEmpty(): boolean {
    return this.#ends.length === 0;
  }

  get #bytes(): number {
    return this.#ends.at(-1) ?? 0;
  }

  canAppend(term: number, index: number): boolean {
    if (this.isEmpty) return true;
    return term === this.#term && index === this.#first + this.#ends.length && this.#bytes < batchBytesMax;
  }

  add({ term, index, kind, bytes }: { term: number; index: number; kind: number; bytes: Uint8Array }): void {
    if (this.isEmpty) [this.#term, this.#first] = [term, index];
    this.#ends.push(this.#bytes + bytes.length);
    this.#kinds.push(kind);
    this.#parts.push(bytes);
  }

  batch(): EntryBatch {
    const batch = new EntryBatch({
      term: this.#term,
      firstIndex: this.#first,
      types: Uint8Array.from(this.#kinds),
      ends: Uint32Array.from(this.#ends),
      bytes: Buffer.concat(this.#parts),
    });
    this.#kinds = [];
    this.#ends = [];
    this.#parts = [];
    return batch;
  }
}
