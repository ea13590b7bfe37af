/**
 * A write segment holds the changes of whole Raft entries until they are written to LMDB. It contains the instructions
 * for the write transaction, the values they point to, and tables for looking up records while they are in memory.
 *
 * Lifecycle: filling → ended (nothing more may be added) → passed to LMDB → flushed → released.
 *
 * Invariants: records are in ascending revision order. A segment's main revisions are consecutive, and each has the sub
 * revisions 0, 1, and so on. A main revision never spans two segments.
 */
import { assert, fail } from "../../platform/base/index.js";
import type { RecordView } from "./backend.js";
import { stampEntries } from "../../platform/native/index.js";
import type { Block, BlockPool } from "./blocks.js";
import { checksumBytes, checksumsModulus } from "./checks.js";
import type { Dictionary } from "./dictionaries.js";
import { appendFlag, failedFlag, Instruction } from "./lmdb-native.js";
import { writeRevisionKey } from "./revision-key.js";

/**
 * Space reserved at the end of a block for the pointer to the next block or the end mark, and LMDB's transaction ID.
 */
const tailBytes = 32;
/** Space reserved for an instruction in addition to its key. */
const instructionBytes = 48;
const initialRecordCapacity = 1024;
/**
 * Words per put in the stamp table, which lists the values that `stamp` appends checksums to. `recordMark` is set in
 * the key length of puts that are records.
 */
const stampWords = 4;
const recordMark = 1 << 31;

/** A run of puts, starting at index `from`, whose keys and values are in the same two blocks. */
interface StampRun {
  readonly from: number;
  readonly keys: Block;
  readonly values: Block;
}

function grown<T extends Uint32Array>(table: T, copy: (length: number) => T): T {
  const larger = copy(table.length * 2);
  larger.set(table);
  return larger;
}

const newTable = (length: number): Uint32Array => new Uint32Array(length);

export class WriteSegment {
  readonly #pool: BlockPool;

  /** Number of changes so far. */
  changes = 0;
  /** Consistent index of the last entry ended in this segment. */
  consistentIndex = 0;
  /** A dictionary stored with this segment, used to compress its records and later ones. */
  dictionary: Dictionary | null = null;

  readonly #instructions: Block[] = [];
  #instructionBlock: Block;
  /** Word offset of the next instruction in the last block. */
  #word = 2;

  readonly #values: Block[] = [];
  #valueBlock: Block;
  #valueAt = 0;
  #isEnded = false;
  #memory = 0;

  /** Main revision of the first record, 0 when there is none. */
  firstMain = 0;
  lastMain = 0;
  #records = 0;
  /** Index of the first record of each main revision, indexed by main − firstMain. */
  #firstRecords = newTable(initialRecordCapacity);
  /** Value block, start offset and end offset of each record. */
  #recordBlocks = newTable(initialRecordCapacity);
  #recordStarts = newTable(initialRecordCapacity);
  #recordEnds = newTable(initialRecordCapacity);
  #recordTombstones = new Uint8Array(initialRecordCapacity);

  /** Location of the key and value of each put, for `stamp`. */
  #stampTable = newTable(stampWords * initialRecordCapacity);
  #puts = 0;
  #stampedPuts = 0;
  #stampRuns: StampRun[] = [];

  constructor(pool: BlockPool) {
    this.#pool = pool;
    this.#instructionBlock = this.#newInstructionBlock(0);
    this.#valueBlock = this.#newValueBlock(0);
  }

  /** Bytes of memory held by this segment. */
  get bytes(): number {
    return this.#memory;
  }

  get recordCount(): number {
    return this.#records;
  }

  #newInstructionBlock(bytesNeeded: number): Block {
    const block = this.#pool.acquire(bytesNeeded);
    this.#instructions.push(block);
    this.#memory += block.bytes.length;
    return block;
  }

  #newValueBlock(bytesNeeded: number): Block {
    const block = this.#pool.acquire(bytesNeeded);
    this.#values.push(block);
    this.#memory += block.bytes.length;
    return block;
  }

  /** The block that values are currently written to. */
  get valueBytes(): Uint8Array {
    return this.#valueBlock.bytes;
  }

  /** Reserves `valueBytesMax` bytes in `valueBytes` and returns their offset. */
  reserveValue(valueBytesMax: number): number {
    if (this.#valueAt + valueBytesMax + checksumBytes > this.#valueBlock.bytes.length) {
      this.#valueBlock = this.#newValueBlock(valueBytesMax + checksumBytes);
      this.#valueAt = 0;
    }
    return this.#valueAt;
  }

  /**
   * Adds a record whose value has been written to `valueBytes`, from the offset that `reserveValue` returned to `end`.
   */
  addRecord(dbi: number, main: number, sub: number, tombstone: boolean, end: number): void {
    const start = this.#valueAt;
    const word = this.#reserveInstruction(24);
    const block = this.#instructionBlock;
    const keyStart = (word + 3) << 2;
    const keyEnd = writeRevisionKey(block.view, block.bytes, keyStart, main, sub, tombstone);
    this.#finishPut(word, dbi, keyStart, keyEnd, start, end, Instruction.Put | appendFlag, recordMark);
    this.#noteRecord(main, sub, tombstone, start, end);
  }

  /**
   * Adds a put. Set `append` if the key is greater than all others in its bucket. Set `isRecord` for the `key` bucket,
   * so that `stamp` includes the checksum in its sum.
   */
  addPut(dbi: number, key: Uint8Array, value: Uint8Array, append = false, isRecord = false): void {
    const start = this.reserveValue(value.length);
    this.#valueBlock.bytes.set(value, start);
    const word = this.#reserveInstruction(key.length);
    const keyStart = (word + 3) << 2;
    this.#instructionBlock.bytes.set(key, keyStart);
    const flags = append ? Instruction.Put | appendFlag : Instruction.Put;
    this.#finishPut(
      word,
      dbi,
      keyStart,
      keyStart + key.length,
      start,
      start + value.length,
      flags,
      isRecord ? recordMark : 0,
    );
    this.changes++;
  }

  /** Adds a delete in a small bucket. */
  addDelete(dbi: number, key: Uint8Array): void {
    const word = this.#reserveInstruction(key.length);
    const keyStart = (word + 3) << 2;
    this.#instructionBlock.bytes.set(key, keyStart);
    this.#finishDelete(word, dbi, keyStart, keyStart + key.length);
  }

  #finishDelete(word: number, dbi: number, keyStart: number, keyEnd: number): void {
    const { words } = this.#instructionBlock;
    words[word] = Instruction.Delete;
    words[word + 1] = dbi;
    words[word + 2] = keyEnd - keyStart;
    this.#word = ((keyEnd + 16) >> 3) << 1;
    this.changes++;
  }

  /** Adds the removal of a record. */
  addRecordDelete(dbi: number, main: number, sub: number, tombstone: boolean): void {
    const word = this.#reserveInstruction(24);
    const { bytes, view } = this.#instructionBlock;
    const keyStart = (word + 3) << 2;
    const keyEnd = writeRevisionKey(view, bytes, keyStart, main, sub, tombstone);
    this.#finishDelete(word, dbi, keyStart, keyEnd);
  }

  #finishPut(
    word: number,
    dbi: number,
    keyStart: number,
    keyEnd: number,
    start: number,
    end: number,
    flags: number,
    mark: number,
  ): void {
    const { words, doubles } = this.#instructionBlock;
    const pointer = (keyEnd + 16) >> 3;
    words[word] = flags;
    words[word + 1] = dbi;
    words[word + 2] = keyEnd - keyStart;
    words[(pointer << 1) - 1] = end + checksumBytes - start;
    doubles[pointer] = this.#valueBlock.address + start;
    this.#word = (pointer << 1) + 2;
    this.#valueAt = end + checksumBytes;
    this.#noteStamp(keyStart, (keyEnd - keyStart) | mark, start, end);
  }

  #noteStamp(keyStart: number, keyLength: number, start: number, end: number): void {
    const run = this.#stampRuns[this.#stampRuns.length - 1];
    if (run === undefined || run.keys !== this.#instructionBlock || run.values !== this.#valueBlock) {
      this.#stampRuns.push({ from: this.#puts, keys: this.#instructionBlock, values: this.#valueBlock });
    }
    const at = stampWords * this.#puts++;
    if (at === this.#stampTable.length) this.#stampTable = grown(this.#stampTable, newTable);
    const table = this.#stampTable;
    table[at] = keyStart;
    table[at + 1] = keyLength;
    table[at + 2] = start;
    table[at + 3] = end;
  }

  /**
   * Appends a checksum to each value added since the last call. Returns the sum of the checksums of the records among
   * them, modulo `checksumsModulus`.
   */
  stamp(): number {
    let sum = 0;
    const runs = this.#stampRuns;
    for (let i = 0; i < runs.length; i++) {
      const { from, keys, values } = runs[i]!;
      const to = i + 1 < runs.length ? runs[i + 1]!.from : this.#puts;
      const first = Math.max(from, this.#stampedPuts);
      if (first >= to) continue;
      const table = this.#stampTable.subarray(stampWords * first, stampWords * to);
      // An entry that deletes millions of keys has enough checksums for their unreduced sum to exceed the safe
      // integers.
      sum = (sum + stampEntries(keys.bytes, values.bytes, table)) % checksumsModulus;
    }
    this.#stampedPuts = this.#puts;
    this.#stampRuns = runs.slice(-1);
    return sum;
  }

  /** Reserves space for an instruction with a key of `keyBytes`, in a new block if needed. Returns its word offset. */
  #reserveInstruction(keyBytes: number): number {
    const needed = instructionBytes + keyBytes + tailBytes;
    if ((this.#word << 2) + needed > this.#instructionBlock.bytes.length) {
      const full = this.#instructionBlock;
      const word = this.#word;
      this.#instructionBlock = this.#newInstructionBlock(needed);
      this.#word = 2;
      writePointer(full, word, this.#instructionBlock.address + 8);
    }
    return this.#word;
  }

  #noteRecord(main: number, sub: number, tombstone: boolean, start: number, end: number): void {
    if (this.firstMain === 0) this.firstMain = this.lastMain = main;
    const i = this.#records++;
    if (sub === 0) this.#noteMain(main, i);
    const { lastMain } = this;
    if (main !== lastMain) fail("backend: record's main revision is not consecutive", { main, sub, lastMain });
    const nextSub = i - this.#firstRecords[main - this.firstMain]!;
    if (sub !== nextSub) fail("backend: record's sub revision is not consecutive", { main, sub, nextSub });
    if (i === this.#recordEnds.length) this.#growRecords();
    this.#recordBlocks[i] = this.#values.length - 1;
    this.#recordStarts[i] = start;
    this.#recordEnds[i] = end;
    this.#recordTombstones[i] = tombstone ? 1 : 0;
    this.changes++;
  }

  #noteMain(main: number, record: number): void {
    const { lastMain } = this;
    if (record !== 0 && main !== lastMain + 1) {
      fail("backend: record's main revision is not consecutive", { main, lastMain });
    }
    const i = main - this.firstMain;
    if (i === this.#firstRecords.length) this.#firstRecords = grown(this.#firstRecords, newTable);
    this.#firstRecords[i] = record;
    this.lastMain = main;
  }

  #growRecords(): void {
    this.#recordBlocks = grown(this.#recordBlocks, newTable);
    this.#recordStarts = grown(this.#recordStarts, newTable);
    this.#recordEnds = grown(this.#recordEnds, newTable);
    const tombstones = new Uint8Array(this.#recordEnds.length);
    tombstones.set(this.#recordTombstones);
    this.#recordTombstones = tombstones;
  }

  /**
   * Returns the index of a revision's record, for `viewRecord` and `isTombstone`, or −1 if it is not in this segment.
   */
  find(main: number, sub: number): number {
    if (this.firstMain === 0 || main < this.firstMain || main > this.lastMain) return -1;
    const i = main - this.firstMain;
    const record = this.#firstRecords[i]! + sub;
    const end = main === this.lastMain ? this.#records : this.#firstRecords[i + 1]!;
    return record < end ? record : -1;
  }

  /** Returns the index of the first record at or after a revision, or `recordCount` if there is none. */
  firstFrom(main: number, sub: number): number {
    if (this.firstMain === 0 || main > this.lastMain) return this.#records;
    if (main < this.firstMain) return 0;
    const i = main - this.firstMain;
    const end = main === this.lastMain ? this.#records : this.#firstRecords[i + 1]!;
    return Math.min(this.#firstRecords[i]! + sub, end);
  }

  isTombstone(record: number): boolean {
    return this.#recordTombstones[record] === 1;
  }

  viewRecord(record: number, into: RecordView): void {
    into.bytes = this.#values[this.#recordBlocks[record]!]!.bytes;
    into.start = this.#recordStarts[record]!;
    into.end = this.#recordEnds[record]!;
  }

  /** Returns the index of the first record of a main revision. */
  firstRecordOf(main: number): number {
    return this.#firstRecords[main - this.firstMain]!;
  }

  /** Returns the main revision of a record. The search starts at `from`, which must not be greater than the result. */
  mainOf(record: number, from: number): number {
    let main = Math.max(from, this.firstMain);
    while (main < this.lastMain && this.firstRecordOf(main + 1) <= record) main++;
    return main;
  }

  /** Terminates the instructions. All puts must have been stamped. */
  end(): void {
    if (this.#stampedPuts !== this.#puts) {
      fail("backend: segment ended with a put that has no checksum", { stamped: this.#stampedPuts, puts: this.#puts });
    }
    this.#instructionBlock.words[this.#word] = Instruction.End;
    this.#isEnded = true;
  }

  /** Address of the first instruction. */
  get address(): number {
    return this.#instructions[0]!.address + 8;
  }

  /** Chains `next` to this segment, so that LMDB writes both in one transaction. Both must be ended. */
  linkTo(next: WriteSegment): void {
    assert(this.#isEnded, "backend: segment linked before it was ended");
    assert(next.#isEnded, "backend: segment linked to one that is not ended");
    writePointer(this.#instructionBlock, this.#word, next.address);
  }

  /** Returns whether every append took effect. Call after the transaction. */
  appendsSucceeded(): boolean {
    for (let i = 0; i < this.#instructions.length; i++) {
      const words = this.#instructions[i]!.words;
      for (let word = 2; ;) {
        const flags = words[word]!;
        const kind = flags & 15;
        if (kind !== Instruction.Put && kind !== Instruction.Delete) break;
        if ((flags & appendFlag) !== 0 && (flags & failedFlag) !== 0) return false;
        const next = ((((word + 3) << 2) + words[word + 2]! + 16) >> 3) << 1;
        word = kind === Instruction.Put ? next + 2 : next;
      }
    }
    return true;
  }

  /** Returns the blocks to the pool. The segment must not be used afterwards. */
  release(): void {
    for (const block of this.#instructions) this.#pool.release(block);
    for (const block of this.#values) this.#pool.release(block);
    this.#instructions.length = this.#values.length = 0;
  }
}

/** Writes a pointer instruction at `word`. */
function writePointer(block: Block, word: number, address: number): void {
  block.words[word] = Instruction.Pointer;
  block.doubles[(word >> 1) + 1] = address;
}
