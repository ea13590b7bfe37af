/**
 * A cursor that reads a range of the key index at one revision, in time slices.
 *
 * The index may change arbitrarily between time slices if `pause()` is called first. It copies the current key, and the
 * next call seeks to it again. Without a pause, only changes that move no B+tree slots are allowed: tombstones, and
 * puts of keys that are already in the index. A key first put after `seek` is newer than the range's revision, so it
 * does not matter whether the cursor visits it. A compaction above the range's revision removes revisions that the
 * cursor needs, so the owner must check for that before resuming.
 */
import { fail, latin1Of } from "../../platform/base/index.js";
import { arenaChunkShift, arenaUnitMask } from "./key-index-arena.js";
import { leafKind } from "./key-index-nodes.js";
import type { RevisionBounds } from "./contract.js";
import type { FoundRecords } from "./found-records.js";
import type { KeyIndexParts } from "./key-index-tree.js";

/** Results of `next` and `countRemaining`. */
export const cursorEnd = 0;
export const cursorItem = 1;
export const cursorMore = 2;

const noBytes = new Uint8Array(0);
const bufferBytesMin = 256;
/** Maximum combined length of the start and end keys for which `remainingRangeKey` returns a cache key. */
const cacheKeyBytesMax = 1024;

/** Copies `bytes[start, end)` to the start of `buffer`, or of a new one if it is too small. Returns the buffer used. */
export function copyInto(buffer: Uint8Array, bytes: Uint8Array, start: number, end: number): Uint8Array {
  const length = end - start;
  const target = length <= buffer.length ? buffer : new Uint8Array(Math.max(bufferBytesMin, length * 2));
  for (let i = 0; i < length; i++) target[i] = bytes[start + i]!;
  return target;
}

/** Returns whether a record with these mod and create revisions is within the bounds. */
export function isWithin(
  { minMod, maxMod, minCreate, maxCreate }: RevisionBounds,
  mod: number,
  create: number,
): boolean {
  if (mod < minMod || create < minCreate) return false;
  return (maxMod === 0 || mod <= maxMod) && (maxCreate === 0 || create <= maxCreate);
}

export class KeyIndexCursor {
  /*
   * The current key and its revisions, set by `next`. The key bytes are read-only, and valid only until a key is
   * inserted into or removed from the index's B+tree.
   */
  keyBytes: Uint8Array = noBytes;
  keyStart = 0;
  keyEnd = 0;
  modMain = 0;
  modSub = 0;
  createMain = 0;
  version = 0;
  /** Number of keys found since `seek` that exist at the revision being read. */
  count = 0;
  /** Number of keys visited since `seek`, including those that do not exist at the revision. */
  visited = 0;

  readonly #parts: KeyIndexParts;
  #atRevision = 0;
  #single = false;
  /** True if counting this range requires visiting every key. */
  #mustWalk = false;
  #openEnd = false;
  #done = true;
  /** The range's end. */
  #end: Uint8Array = noBytes;
  #endLength = 0;
  /** The key at which a paused cursor resumes, or after which if `#afterPosition` is set. */
  #position: Uint8Array = noBytes;
  #positionLength = 0;
  #afterPosition = false;
  #paused = true;
  /* The B+tree leaf and slot to visit next, and the slot at which the range ends in this leaf. */
  #leaf = 0;
  #slot = 0;
  #limit = 0;
  /** True if a slot of a B+tree leaf was visited since the cursor resumed. The last one visited is then `#slot` − 1. */
  #moved = false;
  #moves = 0;

  constructor(parts: KeyIndexParts) {
    this.#parts = parts;
  }

  /**
   * Starts a range. `end` follows etcd's protocol: empty selects a single key, and a single zero byte means no upper
   * bound. Both keys are copied. Any `atRevision` at or above the newest revision, including Infinity, reads the
   * current state.
   */
  seek(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    end: Uint8Array,
    endStart: number,
    endEnd: number,
    atRevision: number,
  ): void {
    this.#position = copyInto(this.#position, key, keyStart, keyEnd);
    this.#positionLength = keyEnd - keyStart;
    this.#end = copyInto(this.#end, end, endStart, endEnd);
    this.#endLength = endEnd - endStart;
    this.#single = this.#endLength === 0;
    this.#openEnd = this.#endLength === 1 && this.#end[0] === 0;
    this.#atRevision = atRevision;
    this.#afterPosition = false;
    this.#paused = true;
    this.#done = this.#mustWalk = false;
    this.count = this.visited = 0;
  }

  /**
   * Advances to the next key that exists at the revision. Returns `cursorItem` with the fields set, or `cursorEnd` at
   * the end of the range. Returns `cursorMore` after visiting `visitMax` keys without a match; then call again, or
   * pause.
   */
  next(visitMax: number): number {
    let visited = 0;
    while (visited < visitMax) {
      const record = this.#step();
      if (record === 0) return cursorEnd;
      visited++;
      if (!this.#parts.records.read(record, this.#atRevision)) continue;
      this.count++;
      this.#setItem(record);
      return cursorItem;
    }
    return cursorMore;
  }

  /** True once the range is exhausted. */
  get isDone(): boolean {
    return this.#done;
  }

  /**
   * Returns the next key's index record, whether or not the key exists at the revision. Returns 0 at the end. Set
   * `preloads` if the caller reads many records and their keys.
   */
  nextRecord(preloads = false): number {
    const leaf = this.#leaf;
    const record = this.#step();
    if (preloads && this.#leaf !== leaf) this.#parts.tree.nodes.preload(this.#leaf);
    return record;
  }

  /**
   * Visits up to `visitMax` keys. Adds those that exist at the revision and are within `bounds` to `found`, but no more
   * than `foundMax`.
   */
  findRecords(found: FoundRecords, foundMax: number, visitMax: number, bounds: RevisionBounds | null): void {
    const { records, tree } = this.#parts;
    const atRevision = this.#atRevision;
    const lengthMax = found.length + foundMax;
    for (let visited = 0; visited < visitMax && found.length < lengthMax && !this.#done; visited++) {
      const inLeaf = !this.#paused && this.#slot < this.#limit;
      const record = inLeaf ? tree.nodes.value(this.#leaf, this.#slot++) : this.#step();
      if (inLeaf) this.visited++;
      if (record === 0 || !records.read(record, atRevision)) continue;
      this.count++;
      if (bounds === null || isWithin(bounds, records.modMain, records.createMain))
        found.add(record, records.keyLength(record), records);
    }
  }

  /**
   * Adds the remaining keys to `count`, visiting at most `visitMax` per call. Returns `cursorEnd` when done, otherwise
   * `cursorMore`.
   */
  countRemaining(visitMax: number): number {
    const count = this.#mustWalk ? Number.NaN : this.#countFromTree();
    this.#mustWalk = Number.isNaN(count);
    if (!this.#mustWalk) {
      this.count += count;
      this.visited += 1 + this.#parts.livenessLog.visited;
      this.#done = true;
      return cursorEnd;
    }
    const records = this.#parts.records;
    for (let visited = 0; visited < visitMax; visited++) {
      const record = this.#step();
      if (record === 0) return cursorEnd;
      if (records.read(record, this.#atRevision)) this.count++;
    }
    return cursorMore;
  }

  /**
   * Returns a cache key that identifies the remaining range and the revision. Returns null if at most one key remains,
   * or if the range's keys are too long.
   */
  remainingRangeKey(): string | null {
    if (this.#done || this.#single) return null;
    this.pause();
    if (this.#positionLength + this.#endLength > cacheKeyBytesMax) return null;
    const from = latin1Of(this.#position, 0, this.#positionLength) + (this.#afterPosition ? "\0" : "");
    return `${this.#atRevision} ${from.length} ${from}${latin1Of(this.#end, 0, this.#endLength)}`;
  }

  /**
   * Saves the cursor's position as a key. If the cursor is to continue, this must be called before any change that may
   * move keys within the index's B+tree.
   */
  pause(): void {
    if (this.#paused || this.#done) return;
    this.#paused = true;
    if (!this.#moved) return;
    const { tree, records, arena } = this.#parts;
    const record = tree.nodes.value(this.#leaf, this.#slot - 1);
    const ref = records.keyRef(record);
    const start = (ref & arenaUnitMask) << 2;
    this.#positionLength = records.keyLength(record);
    const chunk = arena.chunks[ref >>> arenaChunkShift]!;
    this.#position = copyInto(this.#position, chunk, start, start + this.#positionLength);
    this.#afterPosition = true;
  }

  /**
   * Counts the remaining keys from the tree's subtree counts, without visiting them. Returns NaN if too much has
   * changed since the range's revision.
   */
  #countFromTree(): number {
    if (this.#done || this.#single) return Number.NaN;
    const { arena, livenessLog, records, tree } = this.#parts;
    this.pause();
    const growth = livenessLog.growthSince(this.#atRevision, (record) => {
      const [ref, length] = [records.keyRef(record), records.keyLength(record)];
      const order = arena.compare(ref, length, this.#position, 0, this.#positionLength, 0);
      if (this.#afterPosition ? order >= 0 : order > 0) return false;
      return this.#openEnd || arena.compare(ref, length, this.#end, 0, this.#endLength, 0) > 0;
    });
    if (Number.isNaN(growth)) return growth;
    const before = tree.liveBefore(this.#position, 0, this.#positionLength, this.#afterPosition);
    const until = this.#openEnd ? tree.live : tree.liveBefore(this.#end, 0, this.#endLength, false);
    return Math.max(0, until - before) - growth;
  }

  /** Returns the next index record in the range, live or not, or 0 at the end. */
  #step(): number {
    if (this.#done) return 0;
    this.visited++;
    if (this.#single) {
      this.#done = true;
      return this.#parts.tree.find(this.#position, 0, this.#positionLength);
    }
    if (this.#paused) this.#resume();
    const { nodes, moves } = this.#parts.tree;
    if (this.#moves !== moves) {
      fail("the key index moved under a cursor that was not paused", { moves, cursorMoves: this.#moves });
    }
    while (this.#slot >= this.#limit) {
      const next = this.#limit < nodes.count(this.#leaf) ? 0 : nodes.next(this.#leaf);
      if (next === 0) {
        this.#done = true;
        return 0;
      }
      this.#enter(next, 0);
    }
    this.#moved = true;
    return nodes.value(this.#leaf, this.#slot++);
  }

  #resume(): void {
    const tree = this.#parts.tree;
    const leaf = tree.descend(this.#position, 0, this.#positionLength);
    const slot = tree.nodes.lowerBound(leaf, leafKind, this.#position, 0, this.#positionLength);
    this.#enter(leaf, tree.nodes.matched && this.#afterPosition ? slot + 1 : slot);
    this.#moved = false;
    this.#paused = false;
    this.#moves = tree.moves;
  }

  /** Moves to a slot of a B+tree leaf, and determines where the range ends within that leaf. */
  #enter(leaf: number, slot: number): void {
    const { tree, records, arena } = this.#parts;
    const count = tree.nodes.count(leaf);
    this.#leaf = leaf;
    this.#slot = slot;
    this.#limit = count;
    if (this.#openEnd || count === 0) return;
    const last = tree.nodes.value(leaf, count - 1);
    const order = arena.compare(records.keyRef(last), records.keyLength(last), this.#end, 0, this.#endLength, 0);
    if (order <= 0) this.#limit = tree.nodes.lowerBound(leaf, leafKind, this.#end, 0, this.#endLength);
  }

  #setItem(record: number): void {
    const { records, arena } = this.#parts;
    const ref = records.keyRef(record);
    this.keyBytes = arena.chunks[ref >>> arenaChunkShift]!;
    this.keyStart = (ref & arenaUnitMask) << 2;
    this.keyEnd = this.keyStart + records.keyLength(record);
    this.modMain = records.modMain;
    this.modSub = records.modSub;
    this.createMain = records.createMain;
    this.version = records.version;
  }
}
