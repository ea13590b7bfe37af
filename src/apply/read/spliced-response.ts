/**
 * A response whose long ranges are fetched separately, and are never copied on this thread.
 *
 * Its outline is written into a reply batch as usual, but with a gap for each such range. A field's length precedes its
 * content, so the lengths of the fields around the gaps are computed last, and nothing is sent before that.
 *
 *   addGap and closeField → detach → the owner fills each gap → pieces → sendMessage
 */
import { copyOf } from "../../platform/base/index.js";
import { PartCode, ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { sizeVarint, writeVarint } from "../../proto/index.js";
import type { FetchedRecords, RecordFetcher } from "../../storage/backend/index.js";
import { closeDelimited } from "../requests/response.js";
import { countBytesMax, type RangeFinder } from "./range-finder.js";

/** The tag of `TxnResponse.succeeded`. */
const succeededTag = 0x10;
const responsesTag = 0x1a;
const keysTag = 0x20;
const noBytes = new Uint8Array(0);

type Piece = Uint8Array | FetchedRecords;

/** A range that belongs at offset `at` of the reply batch. */
export interface Gap {
  readonly at: number;
  readonly finder: RangeFinder;
  /** The range's records, in order. An element is missing while its fetch is in progress. */
  readonly fetched: (FetchedRecords | undefined)[];
}

/** A field that contains a gap. One byte for its length precedes `start`. */
interface OpenField {
  readonly start: number;
  readonly end: number;
  /** Number of gaps that had been added when the field was closed. */
  readonly gaps: number;
}

/** Bytes that are inserted into the outline at offset `at`. */
interface Insertion {
  readonly at: number;
  readonly pieces: readonly Piece[];
}

const lengthOf = (pieces: readonly Piece[]): number => pieces.reduce((sum, { length }) => sum + length, 0);

export class SplicedResponse {
  readonly gaps: Gap[] = [];
  /** For the summary: the number of top-level operations, and of the keys that they counted or deleted outside gaps. */
  operations = 0;
  keys = 0;
  /** A lower bound of the size of the gaps: that of the records that had been found when each was added. */
  gapBytes = 0;
  /** Inner fields precede outer ones. */
  readonly #fields: OpenField[] = [];
  /** The response without its gaps, and the offset that it had in the reply batch. */
  #outline = noBytes;
  #start = 0;

  get hasGaps(): boolean {
    return this.gaps.length > 0;
  }
  /** Like `gapBytes`, for the whole response. Valid after `detach`. */
  get bytes(): number {
    return this.#outline.length + this.gapBytes;
  }
  /** The memory that the response takes until its records are fetched. Valid after `detach`. */
  get memoryBytes(): number {
    return this.gaps.reduce((sum, { finder }) => sum + finder.memoryBytes, this.#outline.length);
  }
  /** The lowest revision at which a gap is read. */
  get revision(): number {
    return this.gaps.reduce((lowest, { finder }) => Math.min(lowest, finder.revision), Infinity);
  }

  /** Returns an empty response. It is this one, unless this one has gaps and so may still be in use. */
  renewed(): SplicedResponse {
    if (this.hasGaps) return new SplicedResponse();
    this.operations = this.keys = 0;
    return this;
  }

  /** Adds a gap at offset `at`, which must be the current end of the response. */
  addGap(at: number, finder: RangeFinder): void {
    this.gaps.push({ at, finder, fetched: [] });
    this.gapBytes += finder.bytes;
  }

  /** Like `closeDelimited`, but a field that contains a gap is not moved. */
  closeField(batch: ReplyBatchWriter, start: number, end: number): number {
    if (!this.hasGaps || this.gaps.at(-1)!.at < start) return closeDelimited(batch, start, end);
    this.#fields.push({ start, end, gaps: this.gaps.length });
    return end;
  }

  /** Takes the response at `[start, end)` out of the batch's open record, and abandons that record. */
  detach(batch: ReplyBatchWriter, start: number, end: number): void {
    this.#outline = copyOf(batch.bytes, start, end);
    this.#start = start;
    batch.abandon();
  }

  /** Frees the records that have been fetched. */
  release(): void {
    for (const { fetched } of this.gaps) for (const records of fetched.splice(0)) records?.release();
  }

  /** Returns the whole response in order, once its gaps have been filled. */
  pieces(): Piece[] {
    const insertions: Insertion[] = this.gaps.map(({ at, finder, fetched }) => {
      const count = new Uint8Array(countBytesMax);
      return { at, pieces: [...fetched.map((records) => records!), count.subarray(0, finder.writeCount(count, 0))] };
    });
    const lengths = this.#insertLengths(insertions);
    const pieces: Piece[] = [];
    let from = 0;
    // The sort is stable, so the rest of a field's length precedes a gap at the start of that field.
    for (const { at, pieces: inserted } of [...lengths, ...insertions].sort((a, b) => a.at - b.at)) {
      pieces.push(this.#outline.subarray(from, at - this.#start));
      for (const piece of inserted) pieces.push(piece);
      from = at - this.#start;
    }
    pieces.push(this.#outline.subarray(from));
    return pieces;
  }

  /** Writes the first byte of each open field's length into the outline, and returns the other bytes. */
  #insertLengths(gaps: readonly Insertion[]): Insertion[] {
    const lengths: Insertion[] = [];
    for (const { start, end, gaps: gapCount } of this.#fields) {
      let length = end - start;
      for (let i = gapCount - 1; i >= 0 && gaps[i]!.at >= start; i--) length += lengthOf(gaps[i]!.pieces);
      for (let i = lengths.length - 1; i >= 0 && lengths[i]!.at > start; i--) length += lengthOf(lengths[i]!.pieces);
      const varint = new Uint8Array(sizeVarint(length));
      writeVarint(length, varint, 0);
      this.#outline[start - 1 - this.#start] = varint[0]!;
      lengths.push({ at: start, pieces: [varint.subarray(1)] });
    }
    return lengths;
  }

  /**
   * Returns what the edge logs of a TxnResponse: the header, the outcome, an empty response for each operation, and the
   * number of keys. Returns null if the gaps are not nested, so that the edge can read the response's own fields.
   */
  summary(): Uint8Array | null {
    if (this.#fields.length === 0) return null;
    const outline = this.#outline;
    const headerEnd = 2 + outline[1]!;
    const head = outline.subarray(0, headerEnd + (outline[headerEnd] === succeededTag ? 2 : 0));
    const keys = this.gaps.reduce((sum, { finder }) => sum + (finder.hasCount ? finder.count : 0), this.keys);
    const operations = Buffer.alloc(2 * this.operations, Uint8Array.of(responsesTag, 0));
    return Buffer.concat([head, operations, keysField(keys)]);
  }
}

/** Returns the field of a summary that has the number of keys. */
export function keysField(keys: number): Uint8Array {
  const field = new Uint8Array(1 + sizeVarint(keys));
  field[0] = keysTag;
  writeVarint(keys, field, 1);
  return field;
}

/** One message, in the pieces in which it is passed to the edge. */
export interface SplicedMessage {
  readonly pieces: readonly Piece[];
  /** Fields that the edge reads in place of the pieces, or null if those consist of whole top-level fields. */
  readonly summary: Uint8Array | null;
  /** If false, the edge reports when the client has read the message. */
  readonly endsCall: boolean;
}

export const messageBytes = ({ pieces }: Pick<SplicedMessage, "pieces">): number => lengthOf(pieces);

/** Sends a message. `batch` is empty before and after. */
export function sendMessage(
  { pieces, summary, endsCall }: SplicedMessage,
  callId: number,
  batch: ReplyBatchWriter,
  fetcher: RecordFetcher,
): void {
  const flush = (): void => {
    if (batch.length > 0) fetcher.send(batch.bytes, batch.length);
    batch.clear();
  };
  const code = summary === null ? PartCode.Fields : PartCode.Opaque;
  if (summary !== null) batch.part(callId, summary, PartCode.Summary);
  for (const piece of pieces) {
    if (!(piece instanceof Uint8Array)) {
      flush();
      piece.send(callId, code, false);
    } else if (piece.length > 0) batch.part(callId, piece, code);
  }
  batch.message(callId, ReplyKind.LastPart, noBytes, !endsCall);
  if (endsCall) batch.status(callId, 0, "");
  flush();
}
