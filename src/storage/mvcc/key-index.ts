/**
 * The in-memory key index: an ordered map from each key to its generations of revisions.
 *
 * All data is stored in chunks of typed arrays (see `key-index-*.ts`: the key arena, generation records, revision
 * histories and tree nodes). The garbage collector therefore sees a few hundred arrays instead of an object per key,
 * and growing a large index copies nothing. Keys are passed as (bytes, start, end) and copied. Results are returned in
 * fields, which are valid until the next call.
 *
 * Invariants: a key's revisions are strictly increasing, and only compaction removes a key from the index.
 */
import { fail, isOpenEnd } from "../../platform/base/index.js";
import { KeyArena } from "./key-index-arena.js";
import { GenerationTable } from "./key-index-generations.js";
import { LivenessLog } from "./key-index-liveness-log.js";
import { KeyIndexCompaction, type EarlierCompaction } from "./key-index-compaction.js";
import { RemainingCountCache } from "./key-index-count-cache.js";
import { KeyIndexScan } from "./key-index-scan.js";
import { KeyTree } from "./key-index-tree.js";

export { cursorEnd, cursorItem, cursorMore, isWithin, KeyIndexCursor } from "./key-index-cursor.js";
export { RevisionSet } from "./key-index-revision-set.js";
export { KeyIndexCompaction, KeyIndexScan };

export class KeyIndex {
  /* Public only for use by cursors and scans. */
  arena: KeyArena = new KeyArena();
  records: GenerationTable = new GenerationTable();
  tree: KeyTree = new KeyTree(this.arena, this.records);
  livenessLog: LivenessLog = new LivenessLog();
  remainingCounts: RemainingCountCache = new RemainingCountCache();

  /**
   * Takes over the contents of `other`, which must not be used afterwards. Cursors must be paused, and scans must
   * restart.
   */
  adopt(other: KeyIndex): void {
    this.arena = other.arena;
    this.records = other.records;
    this.tree = other.tree;
    this.livenessLog = other.livenessLog;
    this.remainingCounts = other.remainingCounts;
  }

  /* Results of the last get, put or tombstone. */
  get modMain(): number {
    return this.records.modMain;
  }
  get modSub(): number {
    return this.records.modSub;
  }
  get createMain(): number {
    return this.records.createMain;
  }
  get version(): number {
    return this.records.version;
  }
  /** After a put or tombstone, the key's previous revision. Both main and sub are 0 if the key did not exist. */
  get previousMain(): number {
    return this.records.previousMain;
  }
  get previousSub(): number {
    return this.records.previousSub;
  }

  /** After a put or tombstone, the length of the key's previous value, or −1 if the key did not exist. */
  replacedBytes = -1;

  /** Number of keys in the index, including deleted ones that have not been compacted. */
  get keys(): number {
    return this.tree.size;
  }

  /** Number of keys that exist at the newest revision. */
  get liveKeys(): number {
    return this.tree.live;
  }

  /**
   * Returns the number of live keys in a range. A range end of a single zero byte means no upper bound. The range end
   * must not be empty.
   */
  liveBetween(bytes: Uint8Array, keyStart: number, keyEnd: number, endStart: number, endEnd: number): number {
    const until = isOpenEnd(bytes, endStart, endEnd)
      ? this.tree.live
      : this.tree.liveBefore(bytes, endStart, endEnd, false);
    return Math.max(0, until - this.tree.liveBefore(bytes, keyStart, keyEnd, false));
  }

  /**
   * Returns the total size of the live keys in a range and of their values. The range is given as for `liveBetween`.
   */
  liveBytesBetween(bytes: Uint8Array, keyStart: number, keyEnd: number, endStart: number, endEnd: number): number {
    const until = isOpenEnd(bytes, endStart, endEnd)
      ? this.tree.liveBytes
      : this.tree.liveBytesBefore(bytes, endStart, endEnd);
    return Math.max(0, until - this.tree.liveBytesBefore(bytes, keyStart, keyEnd));
  }

  /** Bytes of memory allocated by the index. */
  get memoryBytes(): number {
    return this.arena.memoryBytes + this.records.memoryBytes + this.tree.nodes.memoryBytes;
  }

  /** The part of `memoryBytes` that is in use. Compaction frees memory for reuse, but does not return it. */
  get usedBytes(): number {
    return this.arena.usedBytes + this.records.usedBytes + this.tree.nodes.usedBytes;
  }

  /** Returns the length of the key's current value, or −1 if the key does not exist. */
  valueBytes(bytes: Uint8Array, start: number, end: number): number {
    const record = this.tree.find(bytes, start, end);
    return record === 0 || this.records.isClosed(record) ? -1 : this.records.valueBytes(record);
  }

  /** Adds a put at (main, sub), which must be greater than all revisions of the key. */
  put(bytes: Uint8Array, start: number, end: number, main: number, sub: number, valueBytes = 0): void {
    this.restorePut(bytes, start, end, main, main, sub, 1, valueBytes);
  }

  /** Adds a tombstone. Returns false, and changes nothing, if the key does not exist. */
  tombstone(bytes: Uint8Array, start: number, end: number, main: number, sub: number): boolean {
    const record = this.tree.find(bytes, start, end);
    return this.#addTombstone(this.tree.lastLeaf, record, main, sub);
  }

  /**
   * Looks up the key as of `atRevision`, and returns false if it did not exist then. Any revision at or above the
   * newest one, including Infinity, reads the current state.
   */
  get(bytes: Uint8Array, start: number, end: number, atRevision: number): boolean {
    const record = this.tree.find(bytes, start, end);
    return record !== 0 && this.records.read(record, atRevision);
  }

  /**
   * Adds a put record from the `key` bucket. Records must be added in revision order. `createMain` and `version` are
   * used only for a key's first record, whose predecessors may have been compacted.
   */
  restorePut(
    bytes: Uint8Array,
    start: number,
    end: number,
    createMain: number,
    main: number,
    sub: number,
    version: number,
    valueBytes = 0,
  ): void {
    if (main <= 0) fail("put at revision 0", { main, sub });
    const record = this.tree.find(bytes, start, end);
    const leaf = this.tree.lastLeaf;
    this.replacedBytes = -1;
    if (record === 0) {
      this.#create(leaf, bytes, start, end, main, sub, createMain, version, valueBytes);
      return;
    }
    if (this.records.put(record, main, sub)) {
      this.tree.addLive(leaf, 1, end - start + valueBytes);
      this.livenessLog.add(record, main, true);
    } else {
      this.replacedBytes = this.records.valueBytes(record);
      if (valueBytes !== this.replacedBytes) this.tree.addLive(leaf, 0, valueBytes - this.replacedBytes);
    }
    this.records.setValueBytes(record, valueBytes);
  }

  /** Adds a tombstone record from the `key` bucket. As in etcd, it is ignored if the key is already deleted. */
  restoreTombstone(bytes: Uint8Array, start: number, end: number, main: number, sub: number): void {
    const record = this.tree.find(bytes, start, end);
    const leaf = this.tree.lastLeaf;
    if (record === 0) this.#create(leaf, bytes, start, end, main, sub, 0, 1, -1);
    else this.#addTombstone(leaf, record, main, sub);
  }

  /**
   * Starts a compaction. Its steps drop the revisions that etcd drops at `atRevision`, and its `available` set
   * collects the revisions ≤ `atRevision` that the physical compaction must keep.
   */
  compaction(atRevision: number, earlier?: EarlierCompaction): KeyIndexCompaction {
    return new KeyIndexCompaction(this, atRevision, earlier);
  }

  /**
   * Starts a scan that collects, for HashKV, the revisions that a compaction at `atRevision` would keep. The index is
   * not changed.
   */
  keep(atRevision: number, isCompacted = false): KeyIndexScan {
    return new KeyIndexScan(this, atRevision, isCompacted);
  }

  /** Adds a tombstone to a key in the leaf found by the last `descend`. Returns false if the key does not exist. */
  #addTombstone(leaf: number, record: number, main: number, sub: number): boolean {
    if (record === 0 || !this.records.tombstone(record, main, sub)) return false;
    this.replacedBytes = this.records.valueBytes(record);
    this.tree.addLive(leaf, -1, -this.records.keyLength(record) - this.replacedBytes);
    this.livenessLog.add(record, main, false);
    return true;
  }

  /** Adds a new key. If `valueBytes` is −1, its first revision is a tombstone. */
  #create(
    leaf: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    main: number,
    sub: number,
    createMain: number,
    version: number,
    valueBytes: number,
  ): void {
    const closed = valueBytes < 0;
    const ref = this.arena.store(bytes, start, end);
    const record = this.records.create(ref, end - start, main, sub, createMain, version, closed);
    this.records.setValueBytes(record, closed ? 0 : valueBytes);
    this.tree.insert(leaf, record);
    if (!closed) this.livenessLog.add(record, main, true);
  }
}
