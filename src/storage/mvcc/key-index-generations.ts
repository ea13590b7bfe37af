/**
 * The generations of all keys. A generation is one lifetime of a key, from the put that creates it to the tombstone
 * that ends it.
 *
 * Each key has one record for its newest generation, which also references the key's bytes. Older generations are
 * linked from it, newest first, in records of the same layout. A record holds its generation's newest revision inline,
 * so reading the current state touches nothing else. Earlier revisions are in the `RevisionHistory`.
 *
 * Invariants: a key's revisions are strictly increasing. Every generation except a key's newest is closed, meaning that
 * it ends with a tombstone.
 */
import { fail } from "../../platform/base/index.js";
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

  /* Results of the last read, put or tombstone. */
  modMain = 0;
  modSub = 0;
  createMain = 0;
  version = 0;
  previousMain = 0;
  previousSub = 0;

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

  /** Counts the stored revisions of a key in all its generations, and the tombstones among them. */
  countRevisions(id: number): { revisions: number; tombstones: number } {
    const counts = { revisions: 0, tombstones: 0 };
    for (let record = id; record !== 0;) {
      const words = this.#words[record >>> chunkShift]!;
      const w = (record & chunkMask) * recordWords;
      counts.revisions += 1 + words[w + historyCountAt]!;
      if (words[w + modSubAt]! >= closedBit) counts.tombstones++;
      record = words[w + olderAt]!;
    }
    return counts;
  }

  keyRef(id: number): number {
    return this.#words[id >>> chunkShift]![(id & chunkMask) * recordWords + keyRefAt]!;
  }

  keyLength(id: number): number {
    return this.#words[id >>> chunkShift]![(id & chunkMask) * recordWords + keyLengthAt]!;
  }

  /** Whether the key's newest revision is a tombstone. */
  isClosed(id: number): boolean {
    return this.#words[id >>> chunkShift]![(id & chunkMask) * recordWords + modSubAt]! >= closedBit;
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
    const words = this.#words[id >>> chunkShift]!;
    const w = (id & chunkMask) * recordWords;
    if (closed) words[w + modSubAt] = (sub | closedBit) >>> 0;
    words[w + olderAt] = 0;
    words[w + keyRefAt] = keyRef;
    words[w + keyLengthAt] = keyLength;
    return id;
  }

  /** Adds a put. Returns true if it recreated a deleted key. */
  put(id: number, main: number, sub: number): boolean {
    const words = this.#words[id >>> chunkShift]!;
    const w = (id & chunkMask) * recordWords;
    if (words[w + modSubAt]! < closedBit) {
      this.#advance(id, main, sub);
      return false;
    }
    this.#assertNewer(id, main, sub);
    const older = this.#allocate();
    this.#copy(id, older);
    // Do not use `words` here, because the allocation may have replaced the chunk.
    this.#words[id >>> chunkShift]![w + olderAt] = older;
    this.#begin(id, main, sub, main, 1);
    return true;
  }

  /** Adds a tombstone. Returns false if the key is already deleted. */
  tombstone(id: number, main: number, sub: number): boolean {
    if (this.isClosed(id)) return false;
    this.#advance(id, main, sub);
    const words = this.#words[id >>> chunkShift]!;
    words[(id & chunkMask) * recordWords + modSubAt] = (sub | closedBit) >>> 0;
    return true;
  }

  /**
   * Reads the key as of `atMain`, and sets `modMain`, `modSub`, `createMain` and `version`. Returns false if the key
   * did not exist then.
   */
  read(id: number, atMain: number): boolean {
    let record = id;
    while (record !== 0) {
      const doubles = this.#doubles[record >>> chunkShift]!;
      const words = this.#words[record >>> chunkShift]!;
      const d = (record & chunkMask) * recordDoubles;
      const w = (record & chunkMask) * recordWords;
      const modMain = doubles[d + modMainAt]!;
      if (modMain <= atMain) {
        const sub = words[w + modSubAt]!;
        if (sub >= closedBit) return false;
        this.modMain = modMain;
        this.modSub = sub;
        this.createMain = doubles[d + createMainAt]!;
        this.version = doubles[d + versionAt]!;
        return true;
      }
      const newer = this.#history.find(words[w + historyAt]!, words[w + historyCountAt]!, atMain);
      if (newer >= 0) {
        this.modMain = this.#history.foundMain;
        this.modSub = this.#history.foundSub;
        this.createMain = doubles[d + createMainAt]!;
        this.version = doubles[d + versionAt]! - newer - 1;
        return true;
      }
      record = words[w + olderAt]!;
    }
    return false;
  }

  /**
   * Appends the key's revisions up to `atMain` to `into`, newest first, and returns how many there are. Each is written
   * as main (two words) and sub (with `closedBit`). Sets `createMain` and `version` to those of the oldest one.
   */
  list(id: number, atMain: number, into: WordList): number {
    let listed = 0;
    for (let record = id; record !== 0;) {
      const doubles = this.#doubles[record >>> chunkShift]!;
      const words = this.#words[record >>> chunkShift]!;
      const d = (record & chunkMask) * recordDoubles;
      const w = (record & chunkMask) * recordWords;
      record = words[w + olderAt]!;
      const history = words[w + historyAt]!;
      const count = words[w + historyCountAt]!;
      const modMain = doubles[d + modMainAt]!;
      const includesNewest = modMain <= atMain;
      const newer = includesNewest ? 0 : this.#history.find(history, count, atMain);
      if (newer < 0) continue;
      if (includesNewest) addRevision(into, modMain, words[w + modSubAt]!);
      this.#history.list(history, count, newer, into);
      listed += (includesNewest ? 1 : 0) + count - newer;
      // For a tombstone whose preceding puts were compacted, only the revision matters, so normalize the other fields.
      const isBare = count === 0 && words[w + modSubAt]! >= closedBit;
      this.createMain = isBare ? 0 : doubles[d + createMainAt]!;
      this.version = isBare ? 1 : doubles[d + versionAt]! - count;
    }
    return listed;
  }

  /**
   * Drops the key's revisions that a compaction at `atMain` removes, and adds the one that it keeps (the newest ≤
   * `atMain`, if any) to `available`. Returns true if nothing is left of the key, in which case the caller must call
   * `release`.
   */
  compact(id: number, atMain: number, available: RevisionSet): boolean {
    const record = this.#oldestKept(id, atMain);
    if (record === 0) return true;
    const doubles = this.#doubles[record >>> chunkShift]!;
    const words = this.#words[record >>> chunkShift]!;
    const w = (record & chunkMask) * recordWords;
    this.#dropOlder(words[w + olderAt]!);
    words[w + olderAt] = 0;
    const modMain = doubles[(record & chunkMask) * recordDoubles + modMainAt]!;
    const count = words[w + historyCountAt]!;
    let keep = 0;
    if (modMain <= atMain) {
      available.add(modMain, words[w + modSubAt]! & subMask);
    } else {
      const newer = this.#history.find(words[w + historyAt]!, count, atMain);
      keep = newer < 0 ? count : newer + 1;
      if (newer >= 0) available.add(this.#history.foundMain, this.#history.foundSub);
    }
    words[w + historyAt] = this.#history.trim(words[w + historyAt]!, count, keep);
    words[w + historyCountAt] = keep;
    return false;
  }

  /**
   * Adds the revision that etcd's compaction at `atMain` would keep to `available`, unless it is a tombstone. Changes
   * nothing. If a transaction at `atMain` deleted the key and put it again, etcd would keep only the tombstone, so
   * nothing is added.
   */
  keep(id: number, atMain: number, available: RevisionSet): void {
    const record = this.#oldestKept(id, atMain);
    if (record === 0) return;
    const words = this.#words[record >>> chunkShift]!;
    const w = (record & chunkMask) * recordWords;
    const older = words[w + olderAt]!;
    if (older !== 0 && this.#doubles[older >>> chunkShift]![(older & chunkMask) * recordDoubles + modMainAt] === atMain)
      return;
    const modMain = this.#doubles[record >>> chunkShift]![(record & chunkMask) * recordDoubles + modMainAt]!;
    if (modMain <= atMain) {
      if (words[w + modSubAt]! < closedBit) available.add(modMain, words[w + modSubAt]!);
    } else if (this.#history.find(words[w + historyAt]!, words[w + historyCountAt]!, atMain) >= 0) {
      available.add(this.#history.foundMain, this.#history.foundSub);
    }
  }

  /**
   * Queues a key's record and all its older generations to be freed by `sweep`. The caller must release the key's
   * bytes.
   */
  release(id: number): void {
    this.#dropped.push(id);
  }

  /** Frees up to `max` generation records and revision history blocks that compaction dropped, and returns how many. */
  sweep(max: number): number {
    let swept = 0;
    while (swept < max && this.#dropped.length > 0) {
      const record = this.#dropped.pop()!;
      const words = this.#words[record >>> chunkShift]!;
      const w = (record & chunkMask) * recordWords;
      const older = words[w + olderAt]!;
      this.#history.release(words[w + historyAt]!, words[w + historyCountAt]!);
      words[w + olderAt] = this.#freeHead;
      this.#freeHead = record;
      this.#freeRecords++;
      if (older !== 0) this.#dropped.push(older);
      swept++;
    }
    return swept + this.#history.sweep(max - swept);
  }

  /**
   * Returns the oldest generation that a compaction at `atMain` keeps, or 0 if it keeps none. A generation is dropped
   * if its tombstone is below `atMain`. A tombstone exactly at `atMain` is kept, unless the same transaction put the
   * key again, because that put is then the newest revision ≤ `atMain`.
   */
  #oldestKept(id: number, atMain: number): number {
    let kept = 0;
    let record = id;
    while (record !== 0) {
      const words = this.#words[record >>> chunkShift]!;
      const w = (record & chunkMask) * recordWords;
      if (words[w + modSubAt]! >= closedBit) {
        const modMain = this.#doubles[record >>> chunkShift]![(record & chunkMask) * recordDoubles + modMainAt]!;
        if (modMain < atMain) break;
        if (modMain === atMain && kept !== 0 && this.#reaches(kept, atMain)) break;
      }
      kept = record;
      record = words[w + olderAt]!;
    }
    return kept;
  }

  /** Whether the generation has a revision ≤ `atMain`. */
  #reaches(record: number, atMain: number): boolean {
    const words = this.#words[record >>> chunkShift]!;
    const w = (record & chunkMask) * recordWords;
    if (this.#doubles[record >>> chunkShift]![(record & chunkMask) * recordDoubles + modMainAt]! <= atMain) return true;
    return this.#history.find(words[w + historyAt]!, words[w + historyCountAt]!, atMain) >= 0;
  }

  /** Makes (main, sub) the newest revision of the key's newest generation. */
  #advance(id: number, main: number, sub: number): void {
    this.#assertNewer(id, main, sub);
    const doubles = this.#doubles[id >>> chunkShift]!;
    const words = this.#words[id >>> chunkShift]!;
    const d = (id & chunkMask) * recordDoubles;
    const w = (id & chunkMask) * recordWords;
    const count = words[w + historyCountAt]!;
    this.previousMain = doubles[d + modMainAt]!;
    this.previousSub = words[w + modSubAt]!;
    words[w + historyAt] = this.#history.append(words[w + historyAt]!, count, this.previousMain, this.previousSub);
    words[w + historyCountAt] = count + 1;
    doubles[d + modMainAt] = main;
    words[w + modSubAt] = sub;
    this.modMain = main;
    this.modSub = sub;
    this.createMain = doubles[d + createMainAt]!;
    this.version = doubles[d + versionAt] = doubles[d + versionAt]! + 1;
  }

  /** Fills a record with the first revision of a generation. */
  #begin(id: number, main: number, sub: number, createMain: number, version: number): void {
    const doubles = this.#doubles[id >>> chunkShift]!;
    const words = this.#words[id >>> chunkShift]!;
    const d = (id & chunkMask) * recordDoubles;
    const w = (id & chunkMask) * recordWords;
    doubles[d + modMainAt] = this.modMain = main;
    doubles[d + createMainAt] = this.createMain = createMain;
    doubles[d + versionAt] = this.version = version;
    words[w + modSubAt] = this.modSub = sub;
    words[w + historyAt] = 0;
    words[w + historyCountAt] = 0;
    this.previousMain = 0;
    this.previousSub = 0;
  }

  #assertNewer(id: number, main: number, sub: number): void {
    const newest = this.#doubles[id >>> chunkShift]![(id & chunkMask) * recordDoubles + modMainAt]!;
    if (main > newest) return;
    const newestSub = this.#words[id >>> chunkShift]![(id & chunkMask) * recordWords + modSubAt]! & subMask;
    if (main !== newest || sub <= newestSub) {
      fail("a key's revision did not increase", { main, sub, newest, newestSub });
    }
  }

  #dropOlder(record: number): void {
    if (record !== 0) this.#dropped.push(record);
  }

  #copy(from: number, to: number): void {
    const source = this.#words[from >>> chunkShift]!;
    const target = this.#words[to >>> chunkShift]!;
    const sourceAt = (from & chunkMask) * recordWords;
    const targetAt = (to & chunkMask) * recordWords;
    for (let i = 0; i < recordWords; i++) target[targetAt + i] = source[sourceAt + i]!;
  }

  #allocate(): number {
    const free = this.#freeHead;
    if (free !== 0) {
      this.#freeRecords--;
      this.#freeHead = this.#words[free >>> chunkShift]![(free & chunkMask) * recordWords + olderAt]!;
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
