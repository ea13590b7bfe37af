/**
 * Bindings for reading records directly from the LMDB file in native code. Large reads run on the addon's reader
 * threads (`native/core/src/lmdb/reads/` describes the layout). Pages of bbolt snapshot files are generated on the
 * calling thread.
 *
 *   const state = file.newest();                       // while an LMDB read transaction pins that state
 *   list.addRef(main, sub); list.addRecord(bytes, …);  // RecordList: one slice of a response, in order
 *   const parts = reads.fetchParts(state, list, tag, onRead);
 *   parts.send(callId, code, false);                   // after onRead
 *
 * Thread: the apply thread. Generating bbolt files is for threads other than the apply and main threads.
 */
import { addon } from "./addon.js";
import type { BboltTreeSize } from "./bbolt-tree.js";
import { InboxBuffer } from "./inbox-buffer.js";
import { Mailbox, mailboxPrefixBytes } from "./mailbox.js";
import type { PartCode } from "./reply-batch.js";

/** The records with main revisions in `[from, end)`. */
export interface RevisionRange {
  readonly from: number;
  readonly end: number;
  /** Whether tombstones are left out. */
  readonly putsOnly: boolean;
}

/** See `RecordReads.checksum`. */
interface ChecksumBounds {
  readonly crc: number;
  readonly ranges: readonly RevisionRange[];
  readonly end: number;
}

/**
 * Counts or generates the pages of the records' B+tree in a bbolt file. Its methods throw if the stored data is
 * corrupt.
 */
interface BboltTree {
  /** Counts for about a millisecond. Returns the size when finished, and otherwise null. */
  count(): BboltTreeSize | null;
  /** Fills `into` with the next pages and returns the number of bytes written. A short or empty read means the end. */
  read(into: Uint8Array): number;
  /** Closes the LMDB file. */
  close(): void;
}

/** A snapshot of all records as of one committed transaction. */
export interface RecordSnapshot {
  /** Returns the digests of all buckets as stored by the transaction, or null if they cannot be read. */
  digests(): Uint8Array | null;
  /** Starts disk read-ahead after the given record, for a scan that has reached it. */
  readAhead(main: number, sub: number): void;
  /** Verifies the pages that hold a range of revisions, but not the values. Describes the corruption, if any. */
  findPageError(main: number, sub: number, toMain: number, toSub: number): string | null;
  /** Starts a pass that generates bbolt pages numbered from `firstPage`, or only counts them if it is null. */
  bboltTree(firstPage: number | null): BboltTree;
  /** Releases the snapshot. Reads that are already in flight continue. */
  release(): void;
  /** See `RecordReads.respond`. */
  respond(
    calls: Uint32Array,
    table: Uint32Array,
    bytes: Uint8Array,
    tag: number,
    number: number,
    mailbox: number,
  ): void;
  /** See `RecordReads.checksum`. */
  checksum(bounds: ChecksumBounds, listed: RevisionTable, number: number, mailbox: number): void;
}

/** The LMDB file, opened separately from LMDB itself. */
export interface RecordFile {
  /** Returns the records as of the last transaction, or null if they cannot be read. No commit may be in flight. */
  newest(): RecordSnapshot | null;
  /** See `RecordReads.fetch`. */
  fetch(revisions: Float64Array, number: number, mailbox: number): void;
  close(): void;
}

/** A native copy of a revision set's arrays. */
interface RevisionTable {
  /** Appends a copy of the set's next slots. */
  append(mains: Float64Array, subs: Uint32Array): void;
}

/** Records that a reader thread has verified and framed. They stay in native memory until they are sent. */
/** An order of records by the bytes of the field with the tag `field`, and the number of records that are wanted. */
export interface FieldOrder {
  readonly field: number;
  readonly isDescending: boolean;
  readonly count: number;
}

interface FirstRecords {
  /** See `RecordReads.rank`. */
  read(
    state: RecordSnapshot,
    table: Uint32Array,
    bytes: Uint8Array,
    order: FieldOrder,
    number: number,
    mailbox: number,
  ): void;
  take(): number[];
}

interface FetchedParts {
  /** See `RecordReads.fetchParts`. */
  read(
    state: RecordSnapshot,
    table: Uint32Array,
    bytes: Uint8Array,
    tag: number,
    number: number,
    mailbox: number,
  ): void;
  /** Passes the records to the edge. They stay in order with `bulkReplyBatch` if `isBulk`, or else with `replyInOrder`. */
  send(callId: number, code: PartCode, isBulk: boolean): void;
  release(): void;
}

/** What remains of a record once its value has been verified. The checksum and length are of the uncompressed value. */
export interface RecordSummary {
  readonly main: number;
  readonly sub: number;
  readonly tombstone: boolean;
  readonly checksum: number;
  readonly valueBytes: number;
}

/** The first revision that a verification reads, and its limits. */
interface VerificationBounds {
  readonly main: number;
  readonly sub: number;
  readonly records: number;
  readonly bytes: number;
  readonly isBackground?: boolean;
}

/** See `RecordReads.verify`. It keeps its buffers for the next read. */
interface RecordVerifier {
  read(state: RecordSnapshot, bounds: VerificationBounds, number: number, mailbox: number): void;
  /** Copies the fields of each `RecordSummary`, and returns the count of numbers. Throws if a record was corrupt. */
  copyInto(into: Float64Array): number;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  RecordFile: { open(path: string, cacheBytes: number): RecordFile };
  RecordSnapshot: new () => RecordSnapshot;
  RevisionTable: new () => RevisionTable;
  FetchedParts: new () => FetchedParts;
  FirstRecords: new () => FirstRecords;
  replyInOrder(bytes: Uint8Array, length: number): void;
  RecordVerifier: new () => RecordVerifier;
  majorPageFaults(): number;
};

/** A page fault also loads the neighboring pages, unless the file may outgrow `cacheBytes`. */
export const openRecordFile = (path: string, cacheBytes = Infinity): RecordFile =>
  native.RecordFile.open(path, cacheBytes);
/** Sends replies to one call, in order with the parts that were fetched for it. */
export const replyInOrder = (bytes: Uint8Array, length: number): void => native.replyInOrder(bytes, length);
/** Returns the number of major page faults on this thread. */
export const majorPageFaults = (): number => native.majorPageFaults();
/** A placeholder state for slices that read no records from the file. */
export const noRecords: RecordSnapshot = new native.RecordSnapshot();

const wordsPerItem = 3;
/** Size to which the buffer for copies shrinks after a larger list. */
const keptBytesMax = 2 << 20;
/**
 * Markers that replace the high word of a revision. They match `RECORD`, `FIELDS` and `PREFIX` in
 * native/core/src/lmdb/reads/record_refs.rs.
 */
const recordMark = 0xffff_ffff;
const fieldsMark = 0xffff_fffe;
const prefixMark = 0xffff_fffd;
/** Up to this length, a loop copies faster than `set(subarray)`. */
const loopBytesMax = 48;

/** The items of one slice of a response: references to records in the file, and inline bytes. */
export class RecordList {
  #table = new Uint32Array(wordsPerItem * 256);
  #bytes = new Uint8Array(1024);
  #words = 0;
  #length = 0;

  get table(): Uint32Array {
    return this.#table.subarray(0, this.#words);
  }
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  clear(): void {
    this.#words = this.#length = 0;
    if (this.#bytes.length > keptBytesMax) this.#bytes = new Uint8Array(keptBytesMax);
  }

  /** Adds a reference to the record in the file that was put at this revision. */
  addRef(main: number, sub: number): void {
    // The Uint32Array truncates each value to its low 32 bits.
    this.#add(main, main / 0x1_0000_0000, sub);
  }

  /** Adds a copy of a marshaled KeyValue. */
  addRecord(bytes: Uint8Array, start: number, end: number): void {
    this.#copy(recordMark, bytes, start, end);
  }

  /** Adds a copy of already encoded response fields. */
  addFields(bytes: Uint8Array, start: number, end: number): void {
    this.#copy(fieldsMark, bytes, start, end);
  }

  /** Adds the first fields of a nested message with this tag, which ends with the next record. */
  addPrefix(tag: number, bytes: Uint8Array, start: number, end: number): void {
    this.#copy(prefixMark, bytes, start, end, tag);
  }

  #copy(mark: number, bytes: Uint8Array, start: number, end: number, tag = 0): void {
    const from = this.#length;
    this.#length += end - start;
    if (this.#length > this.#bytes.length) {
      const larger = new Uint8Array(2 * this.#length);
      larger.set(this.#bytes.subarray(0, from));
      this.#bytes = larger;
    }
    if (end - start > loopBytesMax) this.#bytes.set(bytes.subarray(start, end), from);
    else for (let i = start, at = from; i < end; i++) this.#bytes[at++] = bytes[i]!;
    this.#add(end - start, mark, tag);
  }

  #add(low: number, high: number, sub: number): void {
    if (this.#words === this.#table.length) {
      const larger = new Uint32Array(2 * this.#words);
      larger.set(this.#table);
      this.#table = larger;
    }
    const at = this.#words;
    this.#table[at] = low;
    this.#table[at + 1] = high;
    this.#table[at + 2] = sub;
    this.#words = at + wordsPerItem;
  }
}

/** A reader thread's report of a finished read. */
export interface ReadReport {
  readonly result: number;
  /** Revision of a corrupt or missing record, or 0 if there was none. */
  readonly corruptMain: number;
  readonly corruptSub: number;
}

const mailboxBytes = 1 << 16;
const reportBytes = 32;
const numbersPerSummary = 5;

/**
 * Starts reads on the reader threads and dispatches their completions. It keeps the calling thread alive only while
 * reads are in flight.
 */
export class RecordReads {
  readonly #waiting = new Map<number, (report: ReadReport) => void>();
  readonly #inbox = new InboxBuffer();
  #next = 1;
  /** Created on the first read. */
  #mailbox: Mailbox | null = null;
  /** A verifier that is not in use. */
  #verifier: RecordVerifier | undefined;

  /** Reads a list, and frames each record with `tag`. The result is the length of the parts, which are then complete. */
  fetchParts(
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    tag: number,
    onRead: (report: ReadReport) => void,
  ): FetchedParts {
    const mailbox = this.#openMailbox().handle;
    const parts = new native.FetchedParts();
    parts.read(state, table, bytes, tag, this.#registerCallback(onRead), mailbox);
    return parts;
  }

  /** Finds the records of a list that come first in an order. Their positions can be taken after `onRead`. */
  rank(
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    order: FieldOrder,
    onRead: (report: ReadReport) => void,
  ): FirstRecords {
    const mailbox = this.#openMailbox().handle;
    const first = new native.FirstRecords();
    first.read(state, table, bytes, order, this.#registerCallback(onRead), mailbox);
    return first;
  }

  /**
   * Sends a whole response to each of `calls`. For each, the list has fields, records, and fields again. The result is
   * the number of major page faults.
   */
  respond(
    calls: Uint32Array,
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    tag: number,
    onRead: (report: ReadReport) => void,
  ): void {
    const mailbox = this.#openMailbox().handle;
    state.respond(calls, table, bytes, tag, this.#registerCallback(onRead), mailbox);
  }

  /** Prefetches records, as in `Backend.prefetchRecords`, into the page cache. The result is 1 if a page was not cached. */
  fetch(file: RecordFile, revisions: readonly number[], onRead: (report: ReadReport) => void): void {
    const mailbox = this.#openMailbox().handle;
    file.fetch(new Float64Array(revisions), this.#registerCallback(onRead), mailbox);
  }

  /** Verifies consecutive records. Resolves to none only at the end of the store. Rejects if one is corrupt or unreadable. */
  async verify(state: RecordSnapshot, bounds: VerificationBounds): Promise<RecordSummary[]> {
    const verifier = this.#verifier ?? new native.RecordVerifier();
    this.#verifier = undefined;
    const mailbox = this.#openMailbox().handle;
    await new Promise((resolve) => verifier.read(state, bounds, this.#registerCallback(resolve), mailbox));
    this.#verifier = verifier;
    const numbers = new Float64Array(numbersPerSummary * bounds.records);
    const records: RecordSummary[] = [];
    for (let at = 0, end = verifier.copyInto(numbers); at < end; at += numbersPerSummary) {
      records.push({
        main: numbers[at]!,
        sub: numbers[at + 1]!,
        tombstone: numbers[at + 2] === 1,
        checksum: numbers[at + 3]!,
        valueBytes: numbers[at + 4]!,
      });
    }
    return records;
  }

  /** Creates an empty table for `checksum`, which consumes its contents. */
  newRevisionTable(): RevisionTable {
    return new native.RevisionTable();
  }

  /**
   * Extends `bounds.crc` with the keys and values of the records below `bounds.end` that are listed or in one of the
   * ranges. The result is the CRC. All records are verified.
   */
  checksum(state: RecordSnapshot, bounds: ChecksumBounds, listed: RevisionTable): Promise<ReadReport> {
    const mailbox = this.#openMailbox().handle;
    return new Promise((resolve) => state.checksum(bounds, listed, this.#registerCallback(resolve), mailbox));
  }

  /** Stops delivering completions. */
  close(): void {
    this.#mailbox?.close();
  }

  #registerCallback(onRead: (report: ReadReport) => void): number {
    const number = this.#next;
    this.#next = number === 0xffff_ffff ? 1 : number + 1;
    if (this.#waiting.size === 0) this.#mailbox!.onWake(this.#receive);
    this.#waiting.set(number, onRead);
    return number;
  }

  #openMailbox(): Mailbox {
    return (this.#mailbox ??= new Mailbox(mailboxBytes));
  }

  readonly #receive = (): void => {
    const inbox = this.#inbox;
    for (;;) {
      const length = inbox.receive((into) => this.#mailbox!.receive(into));
      if (length === 0) return;
      for (let at = mailboxPrefixBytes; at < length; at += mailboxPrefixBytes + reportBytes) this.#report(at);
    }
  };

  /** Passes the report at offset `at` in the inbox to its callback. */
  #report(at: number): void {
    const { view } = this.#inbox;
    const number = view.getFloat64(at, true);
    const onRead = this.#waiting.get(number)!;
    this.#waiting.delete(number);
    if (this.#waiting.size === 0) this.#mailbox!.clearWake();
    onRead({
      result: view.getFloat64(at + 8, true),
      corruptMain: view.getFloat64(at + 16, true),
      corruptSub: view.getFloat64(at + 24, true),
    });
  }
}
