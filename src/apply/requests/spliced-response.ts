/**
 * Assembles a large TxnResponse or DeleteRangeResponse without ever copying all of it at once. Each range in it is
 * preceded by its length or its number of keys, so nothing can be sent before the range has been read.
 *
 * The response is written into a reply batch as usual, but with gaps. The bytes of a gap are kept in separate chunks,
 * and may be added later. The lengths of the fields around it are computed last.
 *
 *   gapAt, fill and closeField → detach → fill → writePart until true
 */
import { copyOf } from "../../platform/base/index.js";
import { PartCode, ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { sizeVarint, writeVarint } from "../../proto/index.js";
import { closeDelimited } from "./response.js";

/** The tag of `TxnResponse.succeeded` and of `DeleteRangeResponse.deleted`. */
const outcomeTag = 0x10;
const responsesTag = 0x1a;
const keysTag = 0x20;
const noBytes = new Uint8Array(0);

/** Bytes to insert at offset `at` of the reply batch. */
export interface Gap {
  readonly at: number;
  readonly chunks: Uint8Array[];
  bytes: number;
  /** Set if the gap is for the length of a field, which ends here. The first byte of the length precedes the gap. */
  readonly fieldEnd?: number;
}

export class SplicedResponse {
  /** The gap for the length of a field follows the gaps within that field. */
  readonly #gaps: Gap[] = [];
  /** The response without its gaps, and the offset that it had in the reply batch. */
  #outline = noBytes;
  #start = 0;
  /** What remains to be sent, in reverse order. Null before the first part. */
  #unsent: Uint8Array[] | null = null;
  /** Total size of the gaps. */
  gapBytes = 0;
  /** For the summary: the number of top-level operations, and of the keys that all operations counted or deleted. */
  operations = 0;
  keys = 0;

  get hasGaps(): boolean {
    return this.#gaps.length > 0;
  }
  /** Size of the response so far. Valid after `detach`. */
  get size(): number {
    return this.#outline.length + this.gapBytes;
  }

  /** Returns an empty response. It is this one, unless this one has gaps and so may still be in use. */
  renewed(): SplicedResponse {
    if (this.hasGaps) return new SplicedResponse();
    this.operations = this.keys = 0;
    return this;
  }

  /** Adds a gap at offset `at`, which must be the current end of the response. */
  gapAt(at: number): Gap {
    if (this.#gaps.at(-1)?.at !== at) this.#gaps.push({ at, chunks: [], bytes: 0 });
    return this.#gaps.at(-1)!;
  }

  /** Appends a copy of `bytes[start, end)` to the gap. */
  fill(gap: Gap, bytes: Uint8Array, start: number, end: number): void {
    if (start < end) this.#append(gap, copyOf(bytes, start, end));
  }

  /** Takes over `chunks` as a gap at offset `at`, which must be the current end of the response. */
  insert(at: number, chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.#append(this.gapAt(at), chunk);
  }

  #append(gap: Gap, chunk: Uint8Array): void {
    gap.chunks.push(chunk);
    gap.bytes += chunk.length;
    this.gapBytes += chunk.length;
  }

  /** Like `closeDelimited`, but a field that contains a gap is not moved. */
  closeField(writer: ReplyBatchWriter, start: number, end: number): number {
    if (!this.hasGaps || this.#gaps.at(-1)!.at < start) return closeDelimited(writer, start, end);
    this.#gaps.push({ at: start, chunks: [], bytes: 0, fieldEnd: end });
    return end;
  }

  /** Takes the response at `[start, end)` out of the writer's open record, and abandons that record. */
  detach(writer: ReplyBatchWriter, start: number, end: number): void {
    this.#outline = copyOf(writer.bytes, start, end);
    this.#start = start;
    writer.abandon();
  }

  /** Writes up to `bytesMax` more bytes of the complete response. Returns true if that has ended the call. */
  writePart(writer: ReplyBatchWriter, callId: number, bytesMax: number): boolean {
    if (this.#unsent === null) {
      this.#fillLengths();
      this.#writeSummary(writer, callId);
      this.#unsent = this.#pieces().reverse();
    }
    const unsent = this.#unsent;
    let at = writer.begin(callId, ReplyKind.Part, bytesMax);
    for (const end = at + bytesMax; at < end && unsent.length > 0;) {
      const piece = unsent.pop()!;
      const count = Math.min(piece.length, end - at);
      writer.bytes.set(piece.subarray(0, count), at);
      if (count < piece.length) unsent.push(piece.subarray(count));
      at += count;
    }
    writer.finishPart(at, PartCode.Opaque);
    if (unsent.length > 0) return false;
    writer.message(callId, ReplyKind.LastPart, noBytes);
    writer.status(callId, 0, "");
    return true;
  }

  #fillLengths(): void {
    const gaps = this.#gaps;
    for (const [index, gap] of gaps.entries()) {
      if (gap.fieldEnd === undefined) continue;
      let length = gap.fieldEnd - gap.at;
      for (let inner = index - 1; inner >= 0 && gaps[inner]!.at > gap.at; inner--) length += gaps[inner]!.bytes;
      const varint = new Uint8Array(sizeVarint(length));
      writeVarint(length, varint, 0);
      this.#outline[gap.at - 1 - this.#start] = varint[0]!;
      this.fill(gap, varint, 1, varint.length);
    }
  }

  /** Returns the whole response in order. The gaps give up their chunks, so that each is freed once it is sent. */
  #pieces(): Uint8Array[] {
    const pieces: Uint8Array[] = [];
    let from = 0;
    for (const { at, chunks } of this.#gaps.toSorted((a, b) => a.at - b.at)) {
      pieces.push(this.#outline.subarray(from, at - this.#start));
      for (const chunk of chunks.splice(0)) pieces.push(chunk);
      from = at - this.#start;
    }
    pieces.push(this.#outline.subarray(from));
    return pieces;
  }

  /** Writes the header, the outcome, an empty response for each operation, and the number of keys. */
  #writeSummary(writer: ReplyBatchWriter, callId: number): void {
    const outline = this.#outline;
    const headerEnd = 2 + outline[1]!;
    const hasOutcome = outline[headerEnd] === outcomeTag;
    const outcomeBytes = hasOutcome ? 2 + outline.subarray(headerEnd + 1).findIndex((byte) => byte < 0x80) : 0;
    const head = outline.subarray(0, headerEnd + outcomeBytes);
    let at = writer.begin(callId, ReplyKind.Part, head.length + 2 * this.operations + 1 + sizeVarint(this.keys));
    const { bytes } = writer;
    bytes.set(head, at);
    at += head.length;
    for (let i = 0; i < this.operations; i++) {
      bytes[at++] = responsesTag;
      bytes[at++] = 0;
    }
    bytes[at++] = keysTag;
    writer.finishPart(writeVarint(this.keys, bytes, at), PartCode.Summary);
  }
}
