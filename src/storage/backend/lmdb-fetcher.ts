/**
 * Fetches records on the native reader threads. A list pins the current state of the database file until it has been
 * read. It refers to the records in that state by their revision, and holds a copy of any other record.
 */
import {
  noRecords,
  RecordList,
  replyInOrder,
  type FieldOrder,
  type ReadReport,
  type RecordReads,
} from "../../platform/native/index.js";
import { emptyRecordView, type Backend, type RecordPin } from "./backend.js";
import { StoreCorruptError } from "./checks.js";
import { readIndexed } from "./indexed-record.js";
import type { FetchedRecords, FetcherOptions, RecordFetcher } from "./record-fetcher.js";

interface Source extends Pick<Backend, "readRecord"> {
  readonly reads: RecordReads;
  readonly firstUnflushedMain: number;
  pinRecords(): RecordPin | undefined;
}

export class LmdbFetcher implements RecordFetcher {
  readonly send = replyInOrder;
  readonly #source: Source;
  readonly #fatal: FetcherOptions["fatal"];
  readonly #list = new RecordList();
  readonly #view = emptyRecordView();
  /** The list's state of the file. Null before its first record, and undefined if no state could be pinned. */
  #pin: RecordPin | undefined | null = null;

  constructor(source: Source, { fatal }: FetcherOptions) {
    this.#source = source;
    this.#fatal = fatal;
  }

  isOnDisk(main: number): boolean {
    return main < this.#source.firstUnflushedMain;
  }

  addRecord(main: number, sub: number): number {
    if (this.#pin === null) this.#pin = this.#source.pinRecords();
    if (this.#pin !== undefined && main < this.#pin.endMain) {
      this.#list.addRef(main, sub);
      return 0;
    }
    const view = this.#view;
    readIndexed(this.#source, main, sub, view);
    this.#list.addRecord(view.bytes, view.start, view.end);
    return view.end - view.start;
  }

  addCopy(bytes: Uint8Array, start: number, end: number): void {
    this.#list.addRecord(bytes, start, end);
  }

  addFields(bytes: Uint8Array, start: number, end: number): void {
    this.#list.addFields(bytes, start, end);
  }

  addPrefix(tag: number, bytes: Uint8Array, start: number, end: number): void {
    this.#list.addPrefix(tag, bytes, start, end);
  }

  fetch(tag: number, done: (records: FetchedRecords) => void): void {
    const onRead = this.#whenRead((length) =>
      done({
        length,
        send: (callId, code, isBulk) => parts.send(callId, code, isBulk),
        release: () => parts.release(),
      }),
    );
    const parts = this.#source.reads.fetchParts(this.#pin?.state ?? noRecords, this.#list, tag, onRead);
    this.#clear();
  }

  respond(callIds: Uint32Array, tag: number, done: (hasWaited: boolean) => void): void {
    const onRead = this.#whenRead((pageFaults) => done(pageFaults > 0));
    this.#source.reads.respond(callIds, this.#pin?.state ?? noRecords, this.#list, tag, onRead);
    this.#clear();
  }

  rank(order: FieldOrder, done: (positions: readonly number[]) => void): void {
    const onRead = this.#whenRead(() => done(first.take()));
    const first = this.#source.reads.rank(this.#pin?.state ?? noRecords, this.#list, order, onRead);
    this.#clear();
  }

  #clear(): void {
    this.#list.clear();
    this.#pin = null;
  }

  /** Returns the callback for a read of the current list, which releases its pin. */
  #whenRead(done: (result: number) => void): (report: ReadReport) => void {
    const pin = this.#pin;
    return ({ result, corruptMain, corruptSub }) => {
      pin?.release();
      if (corruptMain > 0) this.#fatal(this.#corruptionError(corruptMain, corruptSub));
      else done(result);
    };
  }

  /** Reads a record that a reader thread has rejected again on this thread, whose error has more detail. */
  #corruptionError(main: number, sub: number): unknown {
    try {
      readIndexed(this.#source, main, sub, this.#view);
      return new StoreCorruptError(`backend: revision ${main}.${sub} was corrupt when it was read from the file`);
    } catch (error) {
      return error;
    }
  }
}
