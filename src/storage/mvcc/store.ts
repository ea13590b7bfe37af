/**
 * The store: the state that writes, ranges, restore and hash share, and the write path.
 * See `index.ts` for how it is used.
 */
import { assert, fail, prefixEnd } from "../../platform/base/index.js";
import { Bucket, metaKey, revisionKey, type Backend, type RecordView } from "../backend/index.js";
import { Compaction, type ScheduledCompaction } from "./compaction.js";
import { CompactionHashes } from "./compaction-hashes.js";
import {
  RevisionStatus,
  type ChangeListener,
  type HashResult,
  type KeyValueHash,
  type LiveUsage,
  type RangeQuery,
  type Revisions,
  type TxnChanges,
  type ValueListener,
} from "./contract.js";
import type { MvccStoreOptions } from "./store-options.js";
import { hashKv } from "./hash-kv.js";
import { hashStore } from "./hash-store.js";
import { attachedKeyChunks } from "./index-checkpoint.js";
import { readIndexed } from "./indexed-record.js";
import { imageOf } from "./key-index-image.js";
import { cursorItem, cursorMore, KeyIndex, KeyIndexCursor } from "./key-index.js";
import { keyValueOverheadMax, writeKeyOnly, writeRevisions, writeValueAndLease } from "./key-value.js";
import { RangeScan } from "./range-scan.js";
import { readRevisions, restoreFrom, restoreIndex } from "./restore.js";

/** Keys that a cursor may look at in one call of a delete. */
const visitMax = 1024;
/** A transaction with so many changes is a long one: who is told of them may look at them as they are made. */
const changesPerNotification = 1024;

/** The changes of the transaction just ended, read from the backend's memory. */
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
  /** In order of revision; the first one may be under way. */
  readonly #compactions: ScheduledCompaction[] = [];
  #inTxn = false;
  #epoch = 0;

  /** Hashes made by compactions; HashKV answers from them first. */
  readonly compactionHashes = new CompactionHashes();
  /** The watches (`SyncedWatchers`). */
  changeListener: ChangeListener | undefined = undefined;
  /** Quotas by prefix, where there are any (`PrefixQuotas`). */
  valueListener: ValueListener | undefined = undefined;

  private constructor(options: MvccStoreOptions) {
    this.#options = options;
    this.#backend = options.backend;
    this.#changes = new Changes(options.backend);
  }

  /**
   * Builds the store from the backend's records, in slices. Throws CheckpointError when it is given a checkpoint that
   * is not of these records.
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
   * Becomes what `other` is: the same history, further on, as a snapshot of it has it. The backend has gone over to
   * it. Ranges under way go on, unless what they read is compacted there; compactions and hashes begin anew.
   */
  adopt(other: MvccStore): void {
    assert(!this.#inTxn, "mvcc: snapshot installed during a write transaction");
    this.#index.adopt(other.#index);
    this.#currentRevision = other.#currentRevision;
    this.#compactRevision = other.#compactRevision;
    this.#compactions.splice(0, Infinity, ...other.#compactions);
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
  /** The highest revision compacted away; −1 when there was no compaction. */
  get compactRevision(): number {
    return this.#compactRevision;
  }
  /** Compactions that are scheduled and not finished; after a restart, one that was interrupted. */
  get pendingCompactions(): readonly ScheduledCompaction[] {
    return this.#compactions;
  }
  get epoch(): number {
    return this.#epoch;
  }
  /** Keys that live now. */
  get liveKeys(): number {
    return this.#index.liveKeys;
  }

  /** Those of the query's range. */
  liveKeysIn({ bytes, keyStart, keyEnd, endStart, endEnd }: RangeQuery): number {
    return this.#index.liveBetween(bytes, keyStart, keyEnd, endStart, endEnd);
  }

  /** Bytes of the value that a key has now; −1: it is not there. */
  valueBytesOf(bytes: Uint8Array, keyStart: number, keyEnd: number): number {
    return this.#index.valueBytes(bytes, keyStart, keyEnd);
  }

  /** What lives under `prefix`, read off the index without a walk over its keys. */
  usageOf(prefix: Uint8Array): LiveUsage {
    const bytes = Buffer.concat([prefix, prefixEnd(prefix)]);
    const range = [bytes, 0, prefix.length, prefix.length, bytes.length] as const;
    return { keys: this.#index.liveBetween(...range), bytes: this.#index.liveBytesBetween(...range) };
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

  /** What a read inside the open transaction sees: the current revision, +1 once something changed. */
  get visibleRevision(): number {
    return this.#inTxn && this.#changes.count > 0 ? this.#changes.revision : this.#currentRevision;
  }

  /**
   * Stores `key` = `bytes[keyStart, keyEnd)` with the value `valueBytes[valueStart, valueEnd)` and the lease
   * given as the two halves of its int64 (0, 0: none). `valueBytes` may be a view's bytes.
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
    backend.endRecord(
      writeValueAndLease(block, revisionsWritten, valueBytes, valueStart, valueEnd, leaseLow, leaseHigh),
    );
    this.#options.keyLeases?.keyPut(bytes, keyStart, keyEnd, leaseLow, leaseHigh);
    this.valueListener?.valueChanged(bytes, keyStart, keyEnd, index.replacedBytes, valueEnd - valueStart);
    this.#changed(false);
  }

  /**
   * Deletes the keys of a range (range_end as in `RangeQuery`) as the transaction sees it, in order of key,
   * and returns their number. Previous records are to be read before (`RangeScan` at `visibleRevision`).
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

  /** As `deleteRange` of one key, without a cursor. */
  deleteKey(bytes: Uint8Array, start: number, end: number): void {
    assert(this.#inTxn, "mvcc: delete outside a write transaction");
    if (this.findKey(bytes, start, end, this.visibleRevision)) this.#deleteKey(bytes, start, end);
  }

  /** As `deleteRange`, in slices: `deleteNext` is called until it returns −1. Nothing else may change meanwhile. */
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
        this.#deleteKey(cursor.keyBytes, cursor.keyStart, cursor.keyEnd);
        deleted++;
      } else if (state === cursorMore) return deleted;
      else return deleted > 0 ? deleted : -1;
    }
    return deleted;
  }

  #deleteKey(bytes: Uint8Array, start: number, end: number): void {
    const backend = this.#backend;
    const revision = this.#changes.revision;
    const sub = this.#changes.count;
    const at = backend.beginRecord(revision, sub, true, end - start + keyValueOverheadMax);
    backend.endRecord(writeKeyOnly(backend.recordBlock, at, bytes, start, end));
    const deleted = this.#index.tombstone(bytes, start, end, revision, sub);
    assert(deleted, "mvcc: key to delete does not exist");
    this.#options.keyLeases?.keyDeleted(bytes, start, end);
    this.valueListener?.valueChanged(bytes, start, end, this.#index.replacedBytes, -1);
    this.#changed(true);
  }

  #changed(isDelete: boolean): void {
    this.#changes.add(isDelete);
    if (this.#changes.count % changesPerNotification === 0) this.changeListener?.keysChanging?.(this.#changes);
  }

  /** Ends the transaction; returns the header's revision (grown by one if something changed). */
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
   * Schedules a compaction, as an effect of the entry in hand: from now on nothing below `revision` can be read.
   * What is not Ok says why not: there was one at least as high, or the revision has not come yet.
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

  /** The physical part of the compaction scheduled first; undefined when there is none. */
  beginCompaction(): Compaction | undefined {
    const scheduled = this.#compactions[0];
    return scheduled === undefined ? undefined : new Compaction(this.#options, this.#index, scheduled);
  }

  /** After its last record: `finishedCompactRev` goes to the disk with the next commit, the hash is kept. */
  endCompaction(compaction: Compaction): KeyValueHash {
    const first = this.#compactions[0];
    if (compaction.scheduled !== first) {
      const { revision } = compaction.scheduled;
      fail("mvcc: compactions finished out of order", { revision, first: first?.revision });
    }
    const hash = compaction.finish();
    this.#compactions.shift();
    if (compaction.scheduled.isHashValid) this.compactionHashes.store(hash);
    return hash;
  }

  /** Whether `revision` can be read; 0 or negative always can. */
  checkRevision(revision: number): RevisionStatus {
    if (revision > this.visibleRevision) return RevisionStatus.Future;
    return revision > 0 && revision < this.#compactRevision ? RevisionStatus.Compacted : RevisionStatus.Ok;
  }

  /**
   * Looks a key up at `revision` (≤ 0: the latest visible), which must have passed `checkRevision`;
   * true when it lives there, and then `found…` tell about it. Costs the index only.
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

  /** As `findKey`, and points `into` at the marshalled mvccpb.KeyValue, until the next call of store or backend. */
  readKey(bytes: Uint8Array, keyStart: number, keyEnd: number, revision: number, into: RecordView): boolean {
    if (!this.findKey(bytes, keyStart, keyEnd, revision)) return false;
    readIndexed(this.#backend, this.#index.modMain, this.#index.modSub, into);
    return true;
  }

  /** Points `into` at the record of a put that the index names, until the next call of store or backend. */
  readRevision(main: number, sub: number, into: RecordView): void {
    readIndexed(this.#backend, main, sub, into);
  }

  /**
   * What a checkpoint of this revision has, part by part, in pieces that hold until the next one is asked for. Entries
   * may go on meanwhile, but no compaction; and once the store has become another, the rest is of no use.
   */
  checkpointParts(revision: number): readonly Iterable<Uint8Array>[] {
    const { keyLeases } = this.#options;
    return [imageOf(this.#index, revision), keyLeases === undefined ? [] : attachedKeyChunks(keyLeases)];
  }

  /** Bytes of memory that the key index takes. */
  get indexBytes(): number {
    return this.#index.memoryBytes;
  }

  /** Whether another store, built in another way, has the same keys with all revisions that can be read. */
  hasSameKeys(other: MvccStore): boolean {
    for (const store of [this, other]) {
      // Of what can be read no more, one may have dropped what the other has not.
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

  /** A scan of ranges; keep it and start it again and again. */
  newRangeScan(): RangeScan {
    return new RangeScan(this, this.#index, this.#backend);
  }

  /** etcd's HashKV: 0 = the current revision; a negative revision hashes the bucket's name alone. */
  hashKv(revision: number): Promise<HashResult> {
    const known = this.compactionHashes.find(revision);
    if (known === undefined) return hashKv(this, this.#index, this.#options, revision);
    return Promise.resolve({ status: RevisionStatus.Ok, ...known, currentRevision: this.#currentRevision });
  }

  /**
   * etcd's Hash, of all buckets as they are at the call. No compaction may remove records until it resolves, and
   * everything removed before must be flushed.
   */
  async hash(): Promise<number> {
    for (;;) {
      const epoch = this.#epoch;
      const hash = await hashStore(this.#options, this.#currentRevision);
      if (epoch === this.#epoch) return hash;
    }
  }
}
