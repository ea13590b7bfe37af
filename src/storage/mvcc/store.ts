/**
 * The MVCC store: the write path, and the state shared by writes, ranges, restore and hashing. See `index.ts` for
 * usage.
 */
import { assert, fail, prefixEnd } from "../../platform/base/index.js";
import type { UsageRequest } from "../../proto/index.js";
import {
  Bucket,
  metaKey,
  readIndexed,
  revisionKey,
  storedBytesOf,
  type Backend,
  type RecordView,
} from "../backend/index.js";
import { Compaction, type ScheduledCompaction } from "./compaction.js";
import { CompactionHashes } from "./compaction-hashes.js";
import {
  RevisionStatus,
  type ChangeListener,
  type DeleteSizes,
  type HashResult,
  type KeyRange,
  type KeyValueHash,
  type LiveUsage,
  type KeySpan,
  type Revisions,
  type TxnChanges,
  type ValueListener,
  type RecordListener,
} from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import { hashKv } from "./hash-kv.js";
import { hashStore } from "./hash-store.js";
import { attachedKeyChunks } from "./index-checkpoint.js";
import type { FoundRecords } from "./found-records.js";
import { arenaChunkShift, arenaUnitMask } from "./key-index-arena.js";
import { KeptRuns } from "./kept-runs.js";
import { imageOf } from "./key-index-image.js";
import { cursorEnd, cursorItem, cursorMore, KeyIndex, KeyIndexCursor } from "./key-index.js";
import {
  keyValueBytes,
  keyValueOverheadMax,
  leaseBytesMax,
  writeKeyOnly,
  writeRevisions,
  writeValueAndLease,
} from "./key-value.js";
import { RangeScan } from "./range-scan.js";
import { listChildren, type ChildrenPage, type KeyInterval } from "./prefix-children.js";
import { readRevisions, restoreFrom, restoreIndex } from "./restore.js";

/** Maximum number of keys visited per cursor call during a delete. */
const visitMax = 1024;
/** Upper estimate of the bytes that a tombstone's encoding adds to its key. */
const tombstoneFramingBytes = 4;

/** Returns the space that the tombstone of a key of this length takes in the database. */
export const tombstoneBytesOf = (keyBytes: number): number => storedBytesOf(keyBytes + tombstoneFramingBytes);
/** In a large transaction, `keysChanging` is called each time this many more changes have been made. */
const changesPerNotification = 1024;

/**
 * The changes of the current or just ended transaction, read from the backend's in-memory buffer of writes that are not
 * yet on disk.
 */
class Changes implements TxnChanges {
  readonly #backend: Backend;
  #deletes = new Uint8Array(64);
  revision = 0;
  count = 0;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  add(isDelete: boolean): void {
    if (this.count === this.#deletes.length) {
      const larger = new Uint8Array(this.count * 2);
      larger.set(this.#deletes);
      this.#deletes = larger;
    }
    this.#deletes[this.count++] = isDelete ? 1 : 0;
  }

  isDelete(i: number): boolean {
    return this.#deletes[i] === 1;
  }

  read(i: number, into: RecordView): void {
    const found = this.#backend.readRecord(this.revision, i, this.isDelete(i), into);
    assert(found, "mvcc: a change of this transaction is not in the backend");
  }
}

export class MvccStore implements Revisions {
  readonly #options: MvccStoreOptions;
  readonly #backend: Backend;
  readonly #index = new KeyIndex();
  readonly #deleteCursor = new KeyIndexCursor(this.#index);
  readonly #changes: Changes;
  #currentRevision = 1;
  #compactRevision = -1;
  /** Scheduled compactions in revision order. The first may be in progress. */
  readonly #compactions: ScheduledCompaction[] = [];
  #runningCompaction: Compaction | undefined;
  /** The records that the last compaction of this key index kept. */
  #kept = new KeptRuns(-1);
  #inTxn = false;
  #epoch = 0;
  /** Holds the record that `readFoundKey` has built. */
  #keyRecord = new Uint8Array(1024);

  /** Hashes computed by compactions. HashKV looks here first. */
  readonly compactionHashes = new CompactionHashes();
  /** Notified of changes on behalf of watches (`SyncedWatchers`). */
  changeListener: ChangeListener | undefined = undefined;
  /** Notified of value sizes if prefix quotas are configured (`PrefixQuotas`). */
  valueListener: ValueListener | undefined = undefined;
  /** Set only while a tool replays a backup. */
  recordListener: RecordListener | undefined = undefined;

  private constructor(options: MvccStoreOptions) {
    this.#options = options;
    this.#backend = options.backend;
    this.#changes = new Changes(options.backend);
  }

  /**
   * Builds the store from the backend's records, in time slices. Throws `CheckpointError` if the given key index
   * checkpoint does not match them.
   */
  static async open(options: MvccStoreOptions): Promise<MvccStore> {
    const store = new MvccStore(options);
    const { checkpoint } = options;
    const lastMain =
      checkpoint === undefined
        ? await restoreIndex(store.#index, options)
        : await restoreFrom(checkpoint, store.#index, options);
    store.#restoreRevisions(lastMain);
    return store;
  }

  /**
   * Takes over the state of `other`, which was built from a snapshot of a later point in the same history. The backend
   * must already have switched to that snapshot. Ranges, compactions and hashes in progress must restart.
   */
  adopt(other: MvccStore): void {
    assert(!this.#inTxn, "mvcc: snapshot installed during a write transaction");
    this.#index.adopt(other.#index);
    this.#currentRevision = other.#currentRevision;
    this.#compactRevision = other.#compactRevision;
    this.#compactions.splice(0, Infinity, ...other.#compactions);
    this.#runningCompaction = undefined;
    this.#kept = other.#kept;
    this.#epoch++;
  }

  #restoreRevisions(lastMain: number): void {
    const { currentRevision, compactRevision, finishedCompaction } = readRevisions(this.#backend, lastMain);
    this.#currentRevision = currentRevision;
    this.#compactRevision = compactRevision;
    if (compactRevision === finishedCompaction) return;
    this.#compactions.push({ revision: compactRevision, previousRevision: finishedCompaction, isHashValid: false });
  }

  /** The revision of the last ended write transaction that changed something; 1 in an empty store. */
  get currentRevision(): number {
    return this.#currentRevision;
  }
  /** The compaction revision, below which nothing can be read, or −1 if the store was never compacted. */
  get compactRevision(): number {
    return this.#compactRevision;
  }
  /** Compactions that are scheduled but not finished, including one that a restart interrupted. */
  get pendingCompactions(): readonly ScheduledCompaction[] {
    return this.#compactions;
  }
  get epoch(): number {
    return this.#epoch;
  }
  /** Number of keys that currently exist. */
  get liveKeys(): number {
    return this.#index.liveKeys;
  }

  /** Total size of the keys that currently exist, and of their values. */
  get liveBytes(): number {
    return this.#index.tree.liveBytes;
  }

  /** Returns the number of keys that currently exist in a range. */
  liveKeysIn({ bytes, keyStart, keyEnd, endStart, endEnd }: KeySpan): number {
    return this.#index.liveBetween(bytes, keyStart, keyEnd, endStart, endEnd);
  }

  /** Returns the length of a key's current value, or −1 if the key does not exist. */
  valueBytesOf(bytes: Uint8Array, keyStart: number, keyEnd: number): number {
    return this.#index.valueBytes(bytes, keyStart, keyEnd);
  }

  /** Returns the number and size of the live keys under `prefix`, without visiting them. */
  usageOf(prefix: Uint8Array): LiveUsage {
    const bytes = Buffer.concat([prefix, prefixEnd(prefix)]);
    const range = [bytes, 0, prefix.length, prefix.length, bytes.length] as const;
    return { keys: this.#index.liveBetween(...range), bytes: this.#index.liveBytesBetween(...range) };
  }

  /** Measures what deleting `ranges` now would take. `pause` is awaited between time slices. */
  async measureDelete(ranges: readonly KeyRange[], pause: () => Promise<void>): Promise<DeleteSizes> {
    const cursor = new KeyIndexCursor(this.#index);
    const sizes = { tombstoneBytes: 0, previousBytes: 0 };
    let steps = 0;
    for (const { key, rangeEnd } of ranges) {
      cursor.seek(key, 0, key.length, rangeEnd, 0, rangeEnd.length, Infinity);
      for (let state = cursor.next(1); state !== cursorEnd; state = cursor.next(1)) {
        if (state === cursorItem) {
          sizes.tombstoneBytes += tombstoneBytesOf(cursor.keyEnd - cursor.keyStart);
          sizes.previousBytes += this.foundBytesMax(cursor.keyEnd - cursor.keyStart);
        }
        if (++steps % visitMax !== 0) continue;
        cursor.pause();
        await pause();
      }
    }
    return sizes;
  }

  /** See `KeyTree.keyAtLiveByte`. */
  keyAtLiveByte(offset: number): Uint8Array {
    return this.#index.tree.keyAtLiveByte(offset);
  }

  /** Returns some of the children of a prefix, with their sizes. See `listChildren`. */
  childrenOf(request: UsageRequest, intervals: readonly KeyInterval[]): ChildrenPage {
    return listChildren(this.#index, request, intervals);
  }

  /** Begins a write transaction; only one is open at a time. */
  begin(): void {
    assert(!this.#inTxn, "mvcc: a write transaction is already open");
    this.#inTxn = true;
    this.#changes.revision = this.#currentRevision + 1;
    this.#changes.count = 0;
  }

  /** Changes made so far in the open transaction. */
  get changeCount(): number {
    return this.#inTxn ? this.#changes.count : 0;
  }

  /** The revision that reads see: the current revision, plus one if the open transaction has changed something. */
  get visibleRevision(): number {
    return this.#inTxn && this.#changes.count > 0 ? this.#changes.revision : this.#currentRevision;
  }

  /**
   * Stores the key `bytes[keyStart, keyEnd)` with the value `valueBytes[valueStart, valueEnd)`. The int64 lease ID is
   * given as two halves; 0, 0 means no lease. `valueBytes` may be the bytes of a `RecordView`.
   */
  put(
    bytes: Uint8Array,
    keyStart: number,
    keyEnd: number,
    valueBytes: Uint8Array,
    valueStart: number,
    valueEnd: number,
    leaseLow: number,
    leaseHigh: number,
  ): void {
    assert(this.#inTxn, "mvcc: put outside a write transaction");
    const backend = this.#backend;
    const index = this.#index;
    const revision = this.#changes.revision;
    const sub = this.#changes.count;
    index.put(bytes, keyStart, keyEnd, revision, sub, valueEnd - valueStart);
    const bytesMax = keyEnd - keyStart + (valueEnd - valueStart) + keyValueOverheadMax;
    const start = backend.beginRecord(revision, sub, false, bytesMax);
    const block = backend.recordBlock;
    const keyWritten = writeKeyOnly(block, start, bytes, keyStart, keyEnd);
    const revisionsWritten = writeRevisions(block, keyWritten, index.createMain, revision, index.version);
    const end = writeValueAndLease(block, revisionsWritten, valueBytes, valueStart, valueEnd, leaseLow, leaseHigh);
    this.recordListener?.(block.subarray(start, end), revision, false);
    backend.endRecord(end);
    this.#options.keyLeases?.keyPut(bytes, keyStart, keyEnd, leaseLow, leaseHigh);
    this.valueListener?.valueChanged(bytes, keyStart, keyEnd, index.replacedBytes, valueEnd - valueStart);
    this.#changed(false);
  }

  /**
   * Deletes the keys that the transaction sees in a range, in key order, and returns how many. The range end is as in
   * `RangeQuery`. If the previous values are needed, find them first with a `RangeScan` at `visibleRevision`.
   */
  deleteRange(bytes: Uint8Array, keyStart: number, keyEnd: number, endStart: number, endEnd: number): number {
    this.beginDeleteRange(bytes, keyStart, keyEnd, endStart, endEnd);
    let deleted = 0;
    let found: number;
    do {
      found = this.deleteNext(visitMax);
      if (found !== -1) deleted += found;
    } while (found !== -1);
    return deleted;
  }

  /** Deletes a single key, if it exists, without using a cursor. */
  deleteKey(bytes: Uint8Array, start: number, end: number): void {
    assert(this.#inTxn, "mvcc: delete outside a write transaction");
    this.#deleteKey(bytes, start, end);
  }

  /**
   * Starts a range delete that runs in time slices. Call `deleteNext` until it returns −1, and make no other changes
   * until then.
   */
  beginDeleteRange(bytes: Uint8Array, keyStart: number, keyEnd: number, endStart: number, endEnd: number): void {
    assert(this.#inTxn, "mvcc: delete outside a write transaction");
    this.#deleteCursor.seek(bytes, keyStart, keyEnd, bytes, endStart, endEnd, this.visibleRevision);
  }

  /** Deletes up to `keysMax` keys of the range; returns how many, or −1 when the range is done. */
  deleteNext(keysMax: number): number {
    const cursor = this.#deleteCursor;
    let deleted = 0;
    while (deleted < keysMax) {
      const state = cursor.next(visitMax);
      if (state === cursorItem) {
        const existed = this.#deleteKey(cursor.keyBytes, cursor.keyStart, cursor.keyEnd);
        assert(existed, "mvcc: key to delete does not exist");
        deleted++;
      } else if (state === cursorMore) return deleted;
      else return deleted > 0 ? deleted : -1;
    }
    return deleted;
  }

  /** Returns false, and changes nothing, if the key does not exist. */
  #deleteKey(bytes: Uint8Array, start: number, end: number): boolean {
    const backend = this.#backend;
    const revision = this.#changes.revision;
    const sub = this.#changes.count;
    if (!this.#index.tombstone(bytes, start, end, revision, sub)) return false;
    const at = backend.beginRecord(revision, sub, true, end - start + keyValueOverheadMax);
    const recordEnd = writeKeyOnly(backend.recordBlock, at, bytes, start, end);
    this.recordListener?.(backend.recordBlock.subarray(at, recordEnd), revision, true);
    backend.endRecord(recordEnd);
    this.#options.keyLeases?.keyDeleted(bytes, start, end);
    this.valueListener?.valueChanged(bytes, start, end, this.#index.replacedBytes, -1);
    this.#changed(true);
    return true;
  }

  #changed(isDelete: boolean): void {
    this.#changes.add(isDelete);
    if (this.#changes.count % changesPerNotification === 0) this.changeListener?.keysChanging?.(this.#changes);
  }

  /** Ends the transaction and returns the revision for the response header, which is one higher if anything changed. */
  end(): number {
    assert(this.#inTxn, "mvcc: no write transaction to end");
    this.#inTxn = false;
    if (this.#changes.count > 0) {
      this.#currentRevision = this.#changes.revision;
      this.changeListener?.keysChanged(this.#changes);
    }
    return this.#currentRevision;
  }

  /**
   * Schedules a compaction as an effect of the current entry. From now on, nothing below `revision` can be read.
   * Returns Compacted if a compaction at or above `revision` already exists, and Future if the revision does not exist
   * yet.
   */
  compact(revision: number): RevisionStatus {
    assert(!this.#inTxn, "mvcc: a compaction within a write transaction");
    if (revision <= this.#compactRevision) return RevisionStatus.Compacted;
    if (revision > this.#currentRevision) return RevisionStatus.Future;
    const isHashValid = this.#compactions.length === 0;
    this.#compactions.push({ revision, previousRevision: this.#compactRevision, isHashValid });
    this.#compactRevision = revision;
    this.#backend.put(Bucket.Meta, metaKey.scheduledCompactRevision, revisionKey(revision, 0));
    return RevisionStatus.Ok;
  }

  /** Starts or continues the physical work of the oldest scheduled compaction. Returns undefined if there is none. */
  beginCompaction(): Compaction | undefined {
    const scheduled = this.#compactions[0];
    if (scheduled === undefined) return undefined;
    return (this.#runningCompaction ??= new Compaction(this.#options, this.#index, scheduled, this.#kept));
  }

  /**
   * Completes a compaction after its last step, and stores its hash. `finishedCompactRev` is written with the next
   * commit.
   */
  endCompaction(compaction: Compaction): KeyValueHash {
    const first = this.#compactions[0];
    if (compaction.scheduled !== first) {
      const { revision } = compaction.scheduled;
      fail("mvcc: compactions finished out of order", { revision, first: first?.revision });
    }
    const hash = compaction.finish();
    this.#compactions.shift();
    this.#runningCompaction = undefined;
    this.#kept = compaction.kept;
    if (compaction.scheduled.isHashValid) this.compactionHashes.store(hash);
    return hash;
  }

  /** Returns whether `revision` can be read. Zero and negative revisions always can. */
  checkRevision(revision: number): RevisionStatus {
    if (revision > this.visibleRevision) return RevisionStatus.Future;
    return revision > 0 && revision < this.#compactRevision ? RevisionStatus.Compacted : RevisionStatus.Ok;
  }

  /**
   * Looks up a key in the index only. `revision` must have passed `checkRevision`; ≤ 0 means the latest visible one.
   * Returns true if the key exists at that revision, and the `found…` getters then describe it.
   */
  findKey(bytes: Uint8Array, keyStart: number, keyEnd: number, revision: number): boolean {
    return this.#index.get(bytes, keyStart, keyEnd, revision > 0 ? revision : this.visibleRevision);
  }

  get foundModRevision(): number {
    return this.#index.modMain;
  }
  get foundModSub(): number {
    return this.#index.modSub;
  }
  get foundCreateRevision(): number {
    return this.#index.createMain;
  }
  get foundVersion(): number {
    return this.#index.version;
  }

  /** Returns the maximum size of the record that `findKey` has found, as a field of a response. */
  foundBytesMax(keyBytes: number): number {
    const { readValueBytes, createMain, modMain, version } = this.#index.records;
    return keyValueBytes(keyBytes, readValueBytes, createMain, modMain, version) + leaseBytesMax;
  }

  /**
   * Looks up a key at `revision` (≤ 0 for the latest visible one) and returns whether it exists. If so, sets the
   * `found…` getters and points `into` at the marshaled mvccpb.KeyValue, until the next store or backend call.
   */
  readKey(bytes: Uint8Array, keyStart: number, keyEnd: number, revision: number, into: RecordView): boolean {
    if (!this.findKey(bytes, keyStart, keyEnd, revision)) return false;
    readIndexed(this.#backend, this.#index.modMain, this.#index.modSub, into);
    return true;
  }

  /** Points `into` at the put record of a revision obtained from the index, until the next store or backend call. */
  readRevision(main: number, sub: number, into: RecordView): void {
    readIndexed(this.#backend, main, sub, into);
  }

  /** Has another thread load the record at this revision into the page cache. */
  prefetchRevision(main: number, sub: number): void {
    this.#backend.prefetchRecords?.([main, sub], () => {});
  }

  /** Like `readRevision`, but builds the record from the index alone, without its value and, as in etcd, its lease. */
  readFoundKey(found: FoundRecords, row: number, into: RecordView): void {
    const { arena, records } = this.#index;
    const [ref, length] = [records.keyRef(found.key(row)), records.keyLength(found.key(row))];
    const start = (ref & arenaUnitMask) << 2;
    if (length + keyValueOverheadMax > this.#keyRecord.length) this.#keyRecord = new Uint8Array(2 * length);
    into.bytes = this.#keyRecord;
    into.start = 0;
    const at = writeKeyOnly(into.bytes, 0, arena.chunks[ref >>> arenaChunkShift]!, start, start + length);
    into.end = writeRevisions(into.bytes, at, found.createMain(row), found.modMain(row), found.version(row));
  }

  /**
   * Returns the two parts of a key index checkpoint at this revision (the index, and the keys with leases), each as a
   * sequence of chunks. A chunk is valid until the next one is requested. Entries may be applied between chunks, but no
   * compaction may run. If a snapshot is installed, the remaining chunks are invalid.
   */
  checkpointParts(revision: number): readonly Iterable<Uint8Array>[] {
    const { keyLeases } = this.#options;
    return [imageOf(this.#index, revision), keyLeases === undefined ? [] : attachedKeyChunks(keyLeases)];
  }

  /** Bytes of memory used by the key index. */
  get indexBytes(): number {
    return this.#index.memoryBytes;
  }

  /** The part of `indexBytes` that is in use. It decreases with compaction. */
  get indexUsedBytes(): number {
    return this.#index.usedBytes;
  }

  /** Returns whether another store, built in a different way, has the same keys and the same readable revisions. */
  hasSameKeys(other: MvccStore): boolean {
    for (const store of [this, other]) {
      // Compact both indexes first, because only one of them may have dropped its unreadable revisions.
      const compaction = store.#index.compaction(this.#compactRevision);
      while (compaction.step(Infinity));
    }
    const others = imageOf(other.#index, Infinity);
    for (const chunk of imageOf(this.#index, Infinity)) {
      const theirs = others.next();
      if (theirs.done === true || Buffer.compare(chunk, theirs.value) !== 0) return false;
    }
    return others.next().done === true;
  }

  /** Creates a range scan. It can be reused for many ranges. */
  newRangeScan(): RangeScan {
    return new RangeScan(this, this.#index);
  }

  /**
   * Computes etcd's HashKV. Revision 0 means the current one, and a negative revision hashes only the bucket's name.
   */
  hashKv(revision: number): Promise<HashResult> {
    const known = this.compactionHashes.find(revision);
    if (known === undefined) return hashKv(this, this.#index, this.#options, revision);
    return Promise.resolve({ status: RevisionStatus.Ok, ...known, currentRevision: this.#currentRevision });
  }

  /**
   * Computes etcd's Hash over all buckets as of the call. Earlier deletions must be flushed, and no compaction may
   * delete records until the promise resolves.
   */
  async hash(): Promise<number> {
    for (;;) {
      const epoch = this.#epoch;
      const hash = await hashStore(this.#options, this.#currentRevision);
      if (epoch === this.#epoch) return hash;
    }
  }
}
