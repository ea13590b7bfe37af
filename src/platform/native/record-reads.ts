/**
 * Records as native code reads them from LMDB's file: long reads by threads of its own (`native/core/src/lmdb/reads/`
 * has the layout), and files of etcd's, made on the caller's.
 *
 *   const state = file.newest();                      // while LMDB holds a read transaction of that state
 *   const answer = newListAnswer(callId, order);
 *   list.named(main, sub); list.record(bytes, …); …   // RecordList: a slice of the answer, in order
 *   reads.slice(answer, state, list, isLast, onRead); // RecordReads: the slice goes to the edge
 *
 * Thread: apply; of files any but that and main.
 */
import { addon } from "./addon.js";
import { InboxBuffer } from "./inbox-buffer.js";
import { Mailbox, mailboxPrefixBytes } from "./mailbox.js";

/** Where a hash goes on from, and which records it is of. */
interface HashBounds {
  readonly crc: number;
  readonly compactRevision: number;
  readonly endRevision: number;
}

/** What the records' tree takes in a file of etcd's. */
interface BboltTreeSize {
  readonly entries: number;
  readonly pages: number;
  /** Of the root, which comes last. */
  readonly rootPages: number;
  /** Infinity: there is more than one leaf. */
  readonly leafBytes: number;
}

/** The pages of that tree, counted or made. Throws when something stored is damaged. */
interface BboltTree {
  /** Goes on counting for about a millisecond; null: there is more. */
  count(): BboltTreeSize | null;
  /** Fills `into` with the next pages; with less, or nothing, only at the end. Returns the bytes written. */
  read(into: Uint8Array): number;
  /** Lets go of the LMDB file. */
  close(): void;
}

/** All records as one transaction left them. */
export interface RecordSnapshot {
  /** The digests of all buckets as the transaction has stored them; null: they cannot be read. */
  digests(): Uint8Array | null;
  /** Has the disk begin to read what follows that record, for a scan that has come to it. */
  readAhead(main: number, sub: number): void;
  /** The tree of a pass that makes its pages, the first with this number, or only counts them. */
  bboltTree(firstPage: number | null): BboltTree;
  /** Reads that have begun go on. */
  release(): void;
  /** See `RecordReads.hash`. */
  hash(bounds: HashBounds, kept: KeptRevisions, number: number, mailbox: number): void;
}

/** LMDB's file, open beside LMDB. */
export interface RecordFile {
  /** The records as of the last transaction; none may be on its way to the file. Null: they cannot be read. */
  newest(): RecordSnapshot | null;
  /** See `RecordReads.fetch`. */
  fetch(main: number, sub: number, number: number, mailbox: number): void;
  close(): void;
}

/** Which records a hash keeps: the arrays of a set of revisions; without any, all. */
interface KeptRevisions {
  /** Copies the next slots. */
  append(mains: Float64Array, subs: Uint32Array): void;
}

/** By what an answer's records are sorted: a field of KeyValue. Equal ones stay in order of key. */
export interface ListOrder {
  readonly field: number;
  readonly isDescending: boolean;
  /** So many of them are wanted. */
  readonly limit: number;
}

/** The answer to a range of many keys. */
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
  /** Sends replies to its call, `bytes[0, length)`, behind the parts that have left. */
  reply(bytes: Uint8Array, length: number): void;
  /** Nobody waits for it any more. Its slices end all the same. */
  cancel(): void;
}

/** Records as fields of a RangeResponse, which a thread has read for the caller. */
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
  /** Moves the bytes to the beginning of `into`; returns where the last record begins. */
  take(into: Uint8Array): number;
  clear(): void;
}

// The addon is built from this tree, or published with this version.
const native = addon as {
  RecordFile: { open(path: string): RecordFile };
  RecordSnapshot: new () => RecordSnapshot;
  KeptRevisions: new () => KeptRevisions;
  LargeRangeResponse: new (callId: number, order: ListOrder | null) => LargeRangeResponse;
  FramedRecords: new () => FramedRecords;
  majorPageFaults(): number;
};

export const openRecordFile = (path: string): RecordFile => native.RecordFile.open(path);
/** Without an order records leave as they are named. */
export const newListAnswer = (callId: number, order: ListOrder | null): LargeRangeResponse =>
  new native.LargeRangeResponse(callId, order);
export const newFramedRecords = (): FramedRecords => new native.FramedRecords();
/** How often this thread has waited for a page of a mapped file. */
export const majorPageFaults = (): number => native.majorPageFaults();
/** For slices of which no record is read from the file. */
export const noRecords: RecordSnapshot = new native.RecordSnapshot();

const wordsPerItem = 3;
/** In place of a revision's upper half: `RECORD` and `FIELDS` of native/core/src/lmdb/reads/record_refs.rs. */
const recordMark = 0xffff_ffff;
const fieldsMark = 0xffff_fffe;

/** What a slice of an answer is made of. */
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

  /** The record of a put that is in the file. */
  addRef(main: number, sub: number): void {
    // The table keeps the lower 32 bits of each.
    this.#add(main, main / 0x1_0000_0000, sub);
  }

  /** A marshalled KeyValue, copied. */
  addRecord(bytes: Uint8Array, start: number, end: number): void {
    this.#copy(recordMark, bytes, start, end);
  }

  /** Fields of the response as they are, copied. */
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
    this.#bytes.set(bytes.subarray(start, end), from);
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

/** What a thread says of a read that has ended. */
export interface ReadReport {
  readonly result: number;
  /** Of a record that is damaged, or not there; 0: none is. */
  readonly corruptMain: number;
  readonly corruptSub: number;
}

const mailboxBytes = 1 << 16;
const reportBytes = 32;

/** Begins reads, and hears of their end. Keeps its thread alive only while some are under way. */
export class RecordReads {
  readonly #waiting = new Map<number, (report: ReadReport) => void>();
  readonly #inbox = new InboxBuffer();
  #next = 1;
  /** Made for the first read. */
  #mailbox: Mailbox | null = null;

  /** Has the next slice read. The result is its length in bytes, Infinity when the answer has become too long. */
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

  /** Has the records read into `framed`, none begun beyond `bytesMax`. The result is how many were. */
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

  /** Has the pages of a put's record brought into the system's cache. The result is 1 if they were not all there. */
  fetch(file: RecordFile, main: number, sub: number, onRead: (report: ReadReport) => void): void {
    const mailbox = this.#openMailbox().handle;
    file.fetch(main, sub, this.#registerCallback(onRead), mailbox);
  }

  /** For a hash, which takes what is in it. */
  newKept(): KeptRevisions {
    return new native.KeptRevisions();
  }

  /**
   * Goes on from `crc` over key and value of the records below `endRevision`. Up to the compact revision they count only
   * if they are kept, and not as tombstones exactly there. The result is the CRC.
   */
  hash(state: RecordSnapshot, bounds: HashBounds, kept: KeptRevisions, onRead: (report: ReadReport) => void): void {
    const mailbox = this.#openMailbox().handle;
    state.hash(bounds, kept, this.#registerCallback(onRead), mailbox);
  }

  /** Nobody hears of reads any more. */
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

  /** Hands on the report at `at` of the inbox. */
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
