/**
 * The generations of all keys. A generation is one lifetime of a key, from the put that creates it to the tombstone
 * that ends it.
 *
 * Each key has one record for its newest generation, which also references the key's bytes. Older generations are
 * linked from it, newest first, in records of the same layout. A record holds its generation's newest revision inline,
 * so reading the current state touches nothing else. Earlier revisions are in the `RevisionHistory`.
 *
 * A compaction at revision R keeps every revision after R, and the newest one at or before R unless that is a tombstone
 * before R.
 *
 * Invariants: a key's revisions are strictly increasing. Every generation except a key's newest is closed, meaning that
 * it ends with a tombstone.
 */
import { fail } from "../../platform/base/index.js";
import { BitSet } from "./bit-set.js";
import { addRevision, RevisionHistory } from "./key-index-history.js";
import type { RevisionSet } from "./key-index-revision-set.js";
import type { WordList } from "./word-list.js";

const chunkShift = 14;
const chunkRecords = 1 << chunkShift;
/** Initial capacity of the first chunk. It doubles as needed, so that a small index uses little memory. */
const firstChunkRecords = 1 << 6;
const chunkMask = chunkRecords - 1;

/* A record is 48 bytes: three doubles (mod revision, create revision, version), followed by six words. */
const recordDoubles = 6;
const recordWords = 12;
const modMainAt = 0;
const createMainAt = 1;
const versionAt = 2;
/** Sub revision of the newest revision. The top bit is set if it is a tombstone. */
const modSubAt = 6;
const historyAt = 7;
const historyCountAt = 8;
/** The next older generation. In a free record, the next record of the free list. */
const olderAt = 9;
const keyRefAt = 10;
const keyLengthAt = 11;

/** Set in a sub revision to mark a tombstone. */
export const closedBit = 0x80000000;
export const subMask = 0x7fffffff;

export class GenerationTable {
  readonly #history = new RevisionHistory();
  readonly #doubles: Float64Array[] = [];
  readonly #words: Uint32Array[] = [];
  /** For each record, the length of its key's current value. */
  readonly #valueBytes: Uint32Array[] = [];
  #used = 1;
  /** Total capacity of all chunks, in records. */
  #capacity = 0;
  #freeHead = 0;
  #freeRecords = 0;
  /** First record of each linked list of key generations that compaction dropped, waiting to be freed by `sweep`. */
  readonly #dropped: number[] = [];
  /** The keys that a compaction must visit. Every put and tombstone adds its key. */
  readonly changed = new BitSet();

  /* The revision that the last `compact` kept at or below its revision. Main is 0 if there is none. */
  keptMain = 0;
  keptSub = 0;

  /* Results of the last read, put or tombstone. */
  modMain = 0;
  modSub = 0;
  createMain = 0;
  version = 0;
  previousMain = 0;
  previousSub = 0;
  /** The highest revision at which a key has been compacted. Reads below it may be wrong. */
  compactedRevision = 0;
  /** The key that the last `read` found, if it found the key's newest revision. Otherwise 0. */
  #newestRead = 0;

  /** Length of the value that the last `read` found. */
  get readValueBytes(): number {
    return this.#newestRead === 0 ? this.#history.foundValueBytes : this.valueBytes(this.#newestRead);
  }

  get memoryBytes(): number {
    return this.#capacity * (recordWords + 1) * 4 + this.#history.memoryBytes;
  }
  get usedBytes(): number {
    return (this.#used - 1 - this.#freeRecords) * (recordWords + 1) * 4 + this.#history.usedBytes;
  }

  valueBytes(id: number): number {
    return this.#valueBytes[id >>> chunkShift]![id & chunkMask]!;
  }

  setValueBytes(id: number, bytes: number): void {
    this.#valueBytes[id >>> chunkShift]![id & chunkMask] = bytes;
  }

  /** Returns the combined size of the key and its current value, or 0 if the key is deleted. */
  liveBytes(id: number): number {
    return this.isClosed(id) ? 0 : this.keyLength(id) + this.valueBytes(id);
  }

  /** Counts the stored revisions of a key in all its generations, and the bytes of its old values. */
  countRevisions(id: number): { revisions: number; oldValueBytes: number } {
    const counts = { revisions: 0, oldValueBytes: 0 };
    for (let record = id; record !== 0; record = this.#older(record)) {
      counts.revisions += 1 + this.#word(record, historyCountAt);
      counts.oldValueBytes += this.#history.sumValueBytes(
        this.#word(record, historyAt),
        this.#word(record, historyCountAt),
      );
    }
    return counts;
  }

  /** Reads each cache line of a record, and returns a meaningless number. See `KeyNodes.preload`. */
  preload(id: number): number {
    return this.#word(id, 0) ^ this.#word(id, recordWords - 1) ^ this.valueBytes(id);
  }

  keyRef(id: number): number {
    return this.#word(id, keyRefAt);
  }

  keyLength(id: number): number {
    return this.#word(id, keyLengthAt);
  }

  /** Whether the generation ends with a tombstone. For a key's own record, this means that the key is deleted. */
  isClosed(id: number): boolean {
    return this.#word(id, modSubAt) >= closedBit;
  }

  /** Whether the key exists, and has no revision after `atMain`. */
  isUnchangedAfter(id: number, atMain: number): boolean {
    return !this.isClosed(id) && this.#newestMain(id) <= atMain;
  }

  /** Creates the record for a new key with a single revision. */
  create(
    keyRef: number,
    keyLength: number,
    main: number,
    sub: number,
    createMain: number,
    version: number,
    closed: boolean,
  ): number {
    const id = this.#allocate();
    this.#begin(id, main, sub, createMain, version);
    if (closed) this.#close(id, sub);
    this.#setWord(id, olderAt, 0);
    this.#setWord(id, keyRefAt, keyRef);
    this.#setWord(id, keyLengthAt, keyLength);
    return id;
  }

  /** Adds a put, whose value's length must be set next. Returns true if it recreated a deleted key. */
  put(id: number, main: number, sub: number): boolean {
    if (!this.isClosed(id)) {
      this.#advance(id, main, sub);
      return false;
    }
    this.#assertNewer(id, main, sub);
    // The tree refers to the key by `id`, so the closed generation moves to a new record.
    const older = this.#allocate();
    for (let at = 0; at < recordWords; at++) this.#setWord(older, at, this.#word(id, at));
    this.#setWord(id, olderAt, older);
    this.#begin(id, main, sub, main, 1);
    return true;
  }

  /** Adds a tombstone. Returns false if the key is already deleted. */
  tombstone(id: number, main: number, sub: number): boolean {
    if (this.isClosed(id)) return false;
    this.#advance(id, main, sub);
    this.#close(id, sub);
    return true;
  }

  /**
   * Reads the key as of `atMain`, and sets `modMain`, `modSub`, `createMain` and `version`. Returns false if the key
   * did not exist then.
   */
  read(id: number, atMain: number): boolean {
    for (let record = id; record !== 0; record = this.#older(record)) {
      const newestMain = this.#newestMain(record);
      let laterRevisions = 0;
      if (newestMain <= atMain) {
        if (this.isClosed(record)) return false;
        this.modMain = newestMain;
        this.modSub = this.#word(record, modSubAt);
        this.#newestRead = record;
      } else {
        const newer = this.#findInHistory(record, atMain);
        if (newer < 0) continue;
        this.modMain = this.#history.foundMain;
        this.modSub = this.#history.foundSub;
        this.#newestRead = 0;
        laterRevisions = newer + 1;
      }
      this.createMain = this.#double(record, createMainAt);
      this.version = this.#double(record, versionAt) - laterRevisions;
      return true;
    }
    return false;
  }

  /**
   * Appends the key's revisions up to `atMain` to `into`, newest first, and returns how many there are. Each is written
   * as in `addRevision`, with `closedBit` in the sub revision. Sets `createMain` and `version` to those of the oldest one.
   */
  list(id: number, atMain: number, into: WordList): number {
    let listed = 0;
    for (let record = id; record !== 0; record = this.#older(record)) {
      const includesNewest = this.#newestMain(record) <= atMain;
      const newer = includesNewest ? 0 : this.#findInHistory(record, atMain);
      if (newer < 0) continue;
      const count = this.#word(record, historyCountAt);
      const valueBytes = this.isClosed(record) ? 0 : this.valueBytes(record);
      if (includesNewest) addRevision(into, this.#newestMain(record), this.#word(record, modSubAt), valueBytes);
      this.#history.list(this.#word(record, historyAt), count, newer, into);
      listed += (includesNewest ? 1 : 0) + count - newer;
      // For a tombstone whose preceding puts were compacted, only the revision matters, so normalize the other fields.
      const isBare = count === 0 && this.isClosed(record);
      this.createMain = isBare ? 0 : this.#double(record, createMainAt);
      this.version = isBare ? 1 : this.#double(record, versionAt) - count;
    }
    return listed;
  }

  /**
   * Drops the key's revisions that a compaction at `atMain` removes, and sets `keptMain` and `keptSub`.
   * Returns true if nothing is left of the key, in which case the caller must call
   * `release`.
   */
  compact(id: number, atMain: number): boolean {
    this.keptMain = 0;
    this.compactedRevision = atMain;
    const record = this.#oldestKept(id, atMain);
    if (record === 0) return true;
    if (this.#older(record) !== 0) this.#dropped.push(this.#older(record));
    this.#setWord(record, olderAt, 0);
    if (this.#newestMain(record) <= atMain) {
      this.keptMain = this.#newestMain(record);
      this.keptSub = this.#newestSub(record);
      this.#trimHistory(record, 0);
      return false;
    }
    const newer = this.#findInHistory(record, atMain);
    // If the generation began after `atMain`, all of it stays.
    if (newer < 0) return false;
    this.keptMain = this.#history.foundMain;
    this.keptSub = this.#history.foundSub;
    this.#trimHistory(record, newer + 1);
    return false;
  }

  /**
   * Adds the revision that etcd's compaction at `atMain` would keep to `available`, unless it is a tombstone. Changes
   * nothing. With `isCompacted`, the result is as if that compaction had already run on this index.
   */
  keep(id: number, atMain: number, available: RevisionSet, isCompacted: boolean): void {
    const record = this.#oldestKept(id, atMain);
    if (record === 0) return;
    const older = this.#older(record);
    // If a transaction at `atMain` deleted the key and put it again, etcd keeps only the tombstone.
    if (!isCompacted && older !== 0 && this.#newestMain(older) === atMain) return;
    if (this.#newestMain(record) <= atMain) {
      if (!this.isClosed(record)) available.add(this.#newestMain(record), this.#newestSub(record));
    } else if (this.#findInHistory(record, atMain) >= 0) {
      available.add(this.#history.foundMain, this.#history.foundSub);
    }
  }

  /**
   * Queues a key's record and all its older generations to be freed by `sweep`. The caller must release the key's
   * bytes.
   */
  release(id: number): void {
    this.changed.delete(id);
    this.#dropped.push(id);
  }

  /** Frees up to `max` generation records and revision history blocks that compaction dropped, and returns how many. */
  sweep(max: number): number {
    let swept = 0;
    while (swept < max && this.#dropped.length > 0) {
      const record = this.#dropped.pop()!;
      const older = this.#older(record);
      this.#history.release(this.#word(record, historyAt), this.#word(record, historyCountAt));
      this.#setWord(record, olderAt, this.#freeHead);
      this.#freeHead = record;
      this.#freeRecords++;
      if (older !== 0) this.#dropped.push(older);
      swept++;
    }
    return swept + this.#history.sweep(max - swept);
  }

  /** Returns the oldest generation that a compaction at `atMain` keeps, or 0 if it keeps none. */
  #oldestKept(id: number, atMain: number): number {
    let kept = 0;
    for (let record = id; record !== 0; record = this.#older(record)) {
      if (this.isClosed(record)) {
        const deletedAt = this.#newestMain(record);
        if (deletedAt < atMain) break;
        // A tombstone exactly at `atMain` stays, unless the same transaction put the key again. That put is then the
        // newest revision ≤ `atMain`.
        if (deletedAt === atMain && kept !== 0 && this.#hasRevisionUpTo(kept, atMain)) break;
      }
      kept = record;
    }
    return kept;
  }

  #hasRevisionUpTo(record: number, atMain: number): boolean {
    return this.#newestMain(record) <= atMain || this.#findInHistory(record, atMain) >= 0;
  }

  /** Searches the generation's earlier revisions. See `RevisionHistory.find`. */
  #findInHistory(record: number, atMain: number): number {
    return this.#history.find(this.#word(record, historyAt), this.#word(record, historyCountAt), atMain);
  }

  /** Drops all but the last `keep` of the generation's earlier revisions. */
  #trimHistory(record: number, keep: number): void {
    const history = this.#history.trim(this.#word(record, historyAt), this.#word(record, historyCountAt), keep);
    this.#setWord(record, historyAt, history);
    this.#setWord(record, historyCountAt, keep);
  }

  /** Makes (main, sub) the newest revision of the key's newest generation. */
  #advance(id: number, main: number, sub: number): void {
    this.#assertNewer(id, main, sub);
    this.previousMain = this.#newestMain(id);
    this.previousSub = this.#newestSub(id);
    const count = this.#word(id, historyCountAt);
    const history = this.#history.append(
      this.#word(id, historyAt),
      count,
      this.previousMain,
      this.previousSub,
      this.valueBytes(id),
    );
    this.#setWord(id, historyAt, history);
    this.#setWord(id, historyCountAt, count + 1);
    this.#setNewest(id, main, sub, this.#double(id, createMainAt), this.#double(id, versionAt) + 1);
  }

  /** Fills a record with the first revision of a generation. */
  #begin(id: number, main: number, sub: number, createMain: number, version: number): void {
    this.previousMain = 0;
    this.previousSub = 0;
    this.#setWord(id, historyAt, 0);
    this.#setWord(id, historyCountAt, 0);
    this.#setNewest(id, main, sub, createMain, version);
  }

  /** Marks the generation's newest revision, whose sub revision is `sub`, as a tombstone. */
  #close(id: number, sub: number): void {
    this.#setWord(id, modSubAt, sub | closedBit);
  }

  #assertNewer(id: number, main: number, sub: number): void {
    const newest = this.#newestMain(id);
    if (main > newest) return;
    const newestSub = this.#newestSub(id);
    if (main !== newest || sub <= newestSub) {
      fail("a key's revision did not increase", { main, sub, newest, newestSub });
    }
  }

  // Record storage. The methods above deal only in revisions and generations.

  #newestMain(record: number): number {
    return this.#double(record, modMainAt);
  }

  #newestSub(record: number): number {
    return this.#word(record, modSubAt) & subMask;
  }

  #older(record: number): number {
    return this.#word(record, olderAt);
  }

  #double(record: number, at: number): number {
    return this.#doubles[record >>> chunkShift]![(record & chunkMask) * recordDoubles + at]!;
  }

  #word(record: number, at: number): number {
    return this.#words[record >>> chunkShift]![(record & chunkMask) * recordWords + at]!;
  }

  #setWord(record: number, at: number, value: number): void {
    this.#words[record >>> chunkShift]![(record & chunkMask) * recordWords + at] = value;
  }

  /** Stores a generation's newest revision, and makes it the result of the current operation. */
  #setNewest(record: number, main: number, sub: number, createMain: number, version: number): void {
    const doubles = this.#doubles[record >>> chunkShift]!;
    const start = (record & chunkMask) * recordDoubles;
    doubles[start + modMainAt] = this.modMain = main;
    doubles[start + createMainAt] = this.createMain = createMain;
    doubles[start + versionAt] = this.version = version;
    this.modSub = sub;
    this.#setWord(record, modSubAt, sub);
    this.changed.add(record);
  }

  #allocate(): number {
    const free = this.#freeHead;
    if (free !== 0) {
      this.#freeRecords--;
      this.#freeHead = this.#older(free);
      return free;
    }
    if (this.#used >= this.#capacity) this.#grow();
    return this.#used++;
  }

  #grow(): void {
    const first = this.#words[0];
    const chunkIndex = this.#capacity < chunkRecords ? 0 : this.#words.length;
    const records = first === undefined ? firstChunkRecords : chunkIndex === 0 ? 2 * this.#capacity : chunkRecords;
    const words = new Uint32Array(records * recordWords);
    const valueBytes = new Uint32Array(records);
    if (first !== undefined && chunkIndex === 0) {
      words.set(first);
      valueBytes.set(this.#valueBytes[0]!);
    }
    this.#valueBytes[chunkIndex] = valueBytes;
    this.#words[chunkIndex] = words;
    this.#doubles[chunkIndex] = new Float64Array(words.buffer);
    this.#capacity = chunkIndex * chunkRecords + records;
  }
}
