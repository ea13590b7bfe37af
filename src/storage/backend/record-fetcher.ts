/**
 * The port through which a response gets its records: it turns references into verified, framed bytes, possibly on
 * another thread. It knows no rule of the API.
 *
 *   add… (one list, within one iteration of the apply loop) → fetch, respond or rank
 *
 * The records of a list are read as they were stored when it was started, even if a compaction or a snapshot removes
 * them before the fetch completes. Fetches complete in any order.
 */
import type { FieldOrder, PartCode } from "../../platform/native/index.js";

/** Consecutive fields of a response. They must be either sent or released. */
export interface FetchedRecords {
  readonly length: number;
  /**
   * Sends them as parts of the call's next message. They stay in order with watch responses if `isBulk`, and otherwise
   * with `RecordFetcher.send`.
   */
  send(callId: number, code: PartCode, isBulk: boolean): void;
  release(): void;
}

export interface RecordFetcher {
  /** Returns whether the records of a revision can be read without copying them on this thread. */
  isOnDisk(main: number): boolean;
  /** Adds the put record of a revision to the list. Returns the number of bytes that this has copied. */
  addRecord(main: number, sub: number): number;
  /** Adds a copy of a marshaled KeyValue. */
  addCopy(bytes: Uint8Array, start: number, end: number): void;
  /** Adds fields that are already encoded. */
  addFields(bytes: Uint8Array, start: number, end: number): void;
  /** Adds the first fields of a nested message with this tag, which ends with the next record. */
  addPrefix(tag: number, bytes: Uint8Array, start: number, end: number): void;
  /** Reads the list, and frames each record as a field with this tag. `done` may be called synchronously. */
  fetch(tag: number, done: (records: FetchedRecords) => void): void;
  /**
   * Like `fetch`, but sends a whole response to each call. For each, the list has fields, records, and fields again.
   * `done` is told whether the read has waited for the disk.
   */
  respond(callIds: Uint32Array, tag: number, done: (hasWaited: boolean) => void): void;
  /**
   * Reads the list, and passes on only the positions of the records that come first in `order`, in ascending order. Among
   * equal records, the earlier ones come first.
   */
  rank(order: FieldOrder, done: (positions: readonly number[]) => void): void;
  /** Sends a batch of replies to one call, in order with the records that were fetched for it. */
  send(bytes: Uint8Array, length: number): void;
}

export interface FetcherOptions {
  /** Sends a batch of replies. A backend whose own threads pass them to the edge does not use it. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Called instead of `done` if a record is corrupt. */
  readonly fatal: (error: unknown) => void;
}
