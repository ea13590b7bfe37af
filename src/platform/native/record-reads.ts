/**
 * Bindings for reading records directly from the LMDB file in native code. Large reads run on the addon's reader
 * threads (`native/core/src/lmdb/reads/` describes the layout). Pages of bbolt snapshot files are generated on the
 * calling thread.
 *
 *   const state = file.newest();                      // while an LMDB read transaction pins that state
 *   const response = newLargeRangeResponse(callId, order, bytesMax);
 *   list.addRef(main, sub); list.addRecord(bytes, …); // RecordList: one slice of the response, in order
 *   reads.slice(response, state, list, isLast, onRead); // RecordReads: reads the slice and sends it to the edge
 *
 * Thread: the apply thread. Generating bbolt files is for threads other than the apply and main threads.
 */
import { addon } from "./addon.js";
import type { BboltTreeSize } from "./bbolt-tree.js";
import { InboxBuffer } from "./inbox-buffer.js";
import { Mailbox, mailboxPrefixBytes } from "./mailbox.js";

/** The initial CRC of a hash, and the revisions that it covers. */
interface HashBounds {
  readonly crc: number;
  readonly compactRevision: number;
  readonly endRevision: number;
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
  respond(calls: Uint32Array, table: Uint32Array, bytes: Uint8Array, number: number, mailbox: number): void;
  /** See `RecordReads.hash`. */
  hash(bounds: HashBounds, kept: KeptRevisions, number: number, mailbox: number): void;
}

/** The LMDB file, opened separately from LMDB itself. */
export interface RecordFile {
  /** Returns the records as of the last transaction, or null if they cannot be read. No commit may be in flight. */
  newest(): RecordSnapshot | null;
  /** See `RecordReads.fetch`. */
  fetch(main: number, sub: number, number: number, mailbox: number): void;
  close(): void;
}

/**
 * The revisions that survive compaction, as a copy of a revision set's arrays. If there are none, a hash includes all
 * records.
 */
interface KeptRevisions {
  /** Appends a copy of the set's next slots. */
  append(mains: Float64Array, subs: Uint32Array): void;
}

/** The sort order of a range response. `field` is a field number of KeyValue. Ties stay in key order. */
export interface ListOrder {
  readonly field: number;
  readonly isDescending: boolean;
  /** Maximum number of records to return. */
  readonly limit: number;
}

/** The response to a large range request, which the reader threads send in parts. */
export interface LargeRangeResponse {
  /** See `RecordReads.slice`. */
  read(
    state: RecordSnapshot,
    table: Uint32Array,
    bytes: Uint8Array,
    isLast: boolean,
    number: number,
    mailbox: number,
  ): void;
  /** Sends the replies `bytes[0, length)` to the call, after the parts that have already been sent. */
  reply(bytes: Uint8Array, length: number): void;
  /** Cancels the response because the client is gone. Slices in flight still report their completion. */
  cancel(): void;
}

/** A buffer of records that a reader thread has encoded as fields of a RangeResponse. */
export interface FramedRecords {
  /** See `RecordReads.frame`. */
  read(
    state: RecordSnapshot,
    table: Uint32Array,
    bytes: Uint8Array,
    bytesMax: number,
    number: number,
    mailbox: number,
  ): void;
  length(): number;
  /** Moves the bytes to the start of `into`, and returns the offset of the last record. */
  copyInto(into: Uint8Array): number;
  clear(): void;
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
  KeptRevisions: new () => KeptRevisions;
  LargeRangeResponse: new (callId: number, order: ListOrder | null, bytesMax: number) => LargeRangeResponse;
  FramedRecords: new () => FramedRecords;
  RecordVerifier: new () => RecordVerifier;
  majorPageFaults(): number;
};

/** A page fault also loads the neighboring pages, unless the file may outgrow `cacheBytes`. */
export const openRecordFile = (path: string, cacheBytes = Infinity): RecordFile =>
  native.RecordFile.open(path, cacheBytes);
/**
 * Creates a range response of at most `bytesMax` bytes. If `order` is null, records are sent in the order in which they
 * are listed.
 */
export const newLargeRangeResponse = (callId: number, order: ListOrder | null, bytesMax: number): LargeRangeResponse =>
  new native.LargeRangeResponse(callId, order, bytesMax);
export const newFramedRecords = (): FramedRecords => new native.FramedRecords();
/** Returns the number of major page faults on this thread. */
export const majorPageFaults = (): number => native.majorPageFaults();
/** A placeholder state for slices that read no records from the file. */
export const noRecords: RecordSnapshot = new native.RecordSnapshot();

const wordsPerItem = 3;
/**
 * Markers that replace the high word of a revision. They match `RECORD` and `FIELDS` in
 * native/core/src/lmdb/reads/record_refs.rs.
 */
const recordMark = 0xffff_ffff;
const fieldsMark = 0xffff_fffe;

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
  get isEmpty(): boolean {
    return this.#words === 0;
  }

  clear(): void {
    this.#words = this.#length = 0;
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

  #copy(mark: number, bytes: Uint8Array, start: number, end: number): void {
    const from = this.#length;
    this.#length += end - start;
    if (this.#length > this.#bytes.length) {
      const larger = new Uint8Array(2 * this.#length);
      larger.set(this.#bytes.subarray(0, from));
      this.#bytes = larger;
    }
    if (mark === recordMark) this.#bytes.set(bytes.subarray(start, end), from);
    else for (let i = start, at = from; i < end; i++) this.#bytes[at++] = bytes[i]!;
    this.#add(end - start, mark, 0);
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

  /**
   * Reads and sends the next slice of a response. The result is the slice's length in bytes, or Infinity if the
   * response has become too large.
   */
  slice(
    response: LargeRangeResponse,
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    isLast: boolean,
    onRead: (report: ReadReport) => void,
  ): void {
    const mailbox = this.#openMailbox().handle;
    response.read(state, table, bytes, isLast, this.#registerCallback(onRead), mailbox);
  }

  /**
   * Reads records into `framed`, and starts no new record after `bytesMax` bytes. The result is the number of records
   * read.
   */
  frame(
    framed: FramedRecords,
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    bytesMax: number,
    onRead: (report: ReadReport) => void,
  ): void {
    const mailbox = this.#openMailbox().handle;
    framed.read(state, table, bytes, bytesMax, this.#registerCallback(onRead), mailbox);
  }

  /**
   * Sends a whole response to each of `calls`. For each, the list has fields, records, and fields again. The result is
   * the number of major page faults.
   */
  respond(
    calls: Uint32Array,
    state: RecordSnapshot,
    { table, bytes }: RecordList,
    onRead: (report: ReadReport) => void,
  ): void {
    const mailbox = this.#openMailbox().handle;
    state.respond(calls, table, bytes, this.#registerCallback(onRead), mailbox);
  }

  /** Prefetches the pages of a put's record into the page cache. The result is 1 if any of them was not cached. */
  fetch(file: RecordFile, main: number, sub: number, onRead: (report: ReadReport) => void): void {
    const mailbox = this.#openMailbox().handle;
    file.fetch(main, sub, this.#registerCallback(onRead), mailbox);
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

  /** Creates an empty set of kept revisions for `hash`, which consumes its contents. */
  newKept(): KeptRevisions {
    return new native.KeptRevisions();
  }

  /**
   * Extends `bounds.crc` with the keys and values of the records below `endRevision`. Records at or below the compact
   * revision are included only if they are in `kept`, and tombstones at exactly that revision are excluded. The result
   * is the CRC.
   */
  hash(state: RecordSnapshot, bounds: HashBounds, kept: KeptRevisions, onRead: (report: ReadReport) => void): void {
    const mailbox = this.#openMailbox().handle;
    state.hash(bounds, kept, this.#registerCallback(onRead), mailbox);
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
