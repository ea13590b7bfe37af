/**
 * Serves a read-only transaction in time slices, at the revision that is current when it starts. Such a transaction has
 * no nested transactions: all operations in both branches are ranges.
 *
 *   start → step until true; then either `rejection` is set, or the response ends at `at`, and may have gaps
 */
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import { CompareEvaluator } from "./compare.js";
import { RangeReader } from "./range-reader.js";
import { SplicedResponse } from "../requests/spliced-response.js";
import { Slice } from "../requests/slice.js";
import {
  closeDelimited,
  nestedHeaderBytesMax,
  openDelimited,
  writeNestedHeader,
  type HeaderWriter,
} from "../requests/response.js";
import { FieldCursor, mergeVariants, OpKind, OpReader, RangeFields, TxnTag } from "../../proto/index.js";
import { revisionError, checkTxnRangeRevision } from "../requests/errors.js";

const Phase = { Compares: 0, Ops: 1, Done: 2 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class TxnReader {
  readonly #store: MvccStore;
  readonly #writer: ReplyBatchWriter;
  readonly #header: HeaderWriter;
  readonly #compare: CompareEvaluator;
  readonly #range: RangeReader;
  readonly #cursor = new FieldCursor();
  readonly #op = new OpReader();
  readonly #fields = new RangeFields();
  /** Remaining work budget (keys and bytes) of the current time slice, shared by all compares and operations. */
  readonly #slice = new Slice();
  #bytes: Uint8Array = new Uint8Array(0);
  #start = 0;
  #end = 0;
  #revision = 0;
  #phase: Phase = Phase.Done;
  #succeeded = true;
  /** True while a compare or a range is in progress. */
  #busy = false;
  #opStart = 0;
  #variantStart = 0;
  #at = 0;
  #endMax = 0;
  #rejection: EtcdErrorClass | null = null;
  #overflowed = false;
  /** Number of ranges read, including compares. */
  ranges = 0;
  /** Takes the range that is being read whenever a time slice ends. */
  response = new SplicedResponse();

  constructor(store: MvccStore, writer: ReplyBatchWriter, header: HeaderWriter) {
    this.#store = store;
    this.#writer = writer;
    this.#header = header;
    this.#compare = new CompareEvaluator(store);
    this.#range = new RangeReader(store, writer);
  }

  get at(): number {
    return this.#at;
  }
  get rejection(): EtcdErrorClass | null {
    return this.#rejection;
  }
  /** Whether the response exceeded the maximum size. */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  /**
   * Starts the transaction. `bytes` must stay valid until it is done. The response is written at offset `at` of the
   * writer's bytes.
   */
  start(bytes: Uint8Array, start: number, end: number, at: number, endMax: number): void {
    if (this.#needsMerge(bytes, start, end)) {
      bytes = mergeVariants(bytes, start, end);
      start = 0;
      end = bytes.length;
    }
    this.#bytes = bytes;
    this.#start = start;
    this.#end = end;
    this.#at = at;
    this.#endMax = endMax;
    this.#revision = this.#store.currentRevision;
    this.#phase = Phase.Compares;
    this.#succeeded = true;
    this.#busy = false;
    this.#rejection = null;
    this.#overflowed = false;
    this.ranges = 0;
    this.response = this.response.renewed();
    this.#cursor.reset(bytes, start, end);
  }

  /**
   * Runs the transaction for one time slice. Returns true when the response is complete or the transaction is rejected.
   */
  step(limits: SliceLimits): boolean {
    const slice = this.#slice;
    slice.reset(limits);
    while (this.#phase === Phase.Compares) {
      if (slice.isUsedUp || !this.#stepCompare(slice)) return false;
    }
    while (this.#phase === Phase.Ops) {
      if (slice.isUsedUp || !this.#stepOp(slice)) return false;
    }
    return true;
  }

  #needsMerge(bytes: Uint8Array, start: number, end: number): boolean {
    this.#cursor.reset(bytes, start, end);
    while (this.#cursor.next()) {
      const { tag } = this.#cursor;
      if (tag !== TxnTag.Success && tag !== TxnTag.Failure) continue;
      if (!this.#op.read(bytes, this.#cursor.start, this.#cursor.end)) return true;
    }
    return false;
  }

  /** Continues evaluating the transaction's compares. Returns false when the time slice's work budget is used up. */
  #stepCompare(slice: Slice): boolean {
    if (!this.#busy) {
      if (!this.#succeeded || !this.#nextField(TxnTag.Compare)) {
        this.#beginOps();
        return true;
      }
      this.#compare.start(this.#bytes, this.#cursor.start, this.#cursor.end, this.#revision);
      this.ranges++;
      this.#busy = true;
    }
    const isKnown = this.#compare.step(slice);
    slice.keys -= this.#compare.workDone;
    if (!isKnown) return false;
    this.#busy = false;
    this.#succeeded = this.#compare.result;
    return true;
  }

  #nextField(tag: number): boolean {
    while (this.#cursor.next()) if (this.#cursor.tag === tag) return true;
    return false;
  }

  get #branch(): number {
    return this.#succeeded ? TxnTag.Success : TxnTag.Failure;
  }

  /** Checks the revisions of all ranges in the branch before any is read, then writes the start of the response. */
  #beginOps(): void {
    this.#phase = Phase.Ops;
    this.#cursor.reset(this.#bytes, this.#start, this.#end);
    while (this.#nextField(this.#branch)) {
      this.#readOp();
      if (this.#op.kind !== OpKind.Range) continue;
      const rejection = checkTxnRangeRevision(this.#fields.revision, this.#store);
      if (rejection !== null) return this.#reject(rejection);
    }
    this.#cursor.reset(this.#bytes, this.#start, this.#end);
    this.#writer.ensure(this.#at + this.#header.size(this.#revision) + 2);
    const { bytes } = this.#writer;
    this.#at = this.#header.write(this.#revision, bytes, this.#at);
    if (!this.#succeeded) return;
    bytes[this.#at++] = 0x10;
    bytes[this.#at++] = 1;
  }

  #readOp(): void {
    this.#op.read(this.#bytes, this.#cursor.start, this.#cursor.end);
    if (this.#op.kind === OpKind.Range) this.#fields.read(this.#bytes, this.#op.start, this.#op.end);
  }

  #reject(rejection: EtcdErrorClass): void {
    this.#rejection = rejection;
    this.#phase = Phase.Done;
  }

  /** Continues executing the chosen branch's operations. Returns false when the time slice's work budget is used up. */
  #stepOp(slice: Slice): boolean {
    if (!this.#busy) {
      if (!this.#nextField(this.#branch)) {
        this.#phase = Phase.Done;
        return true;
      }
      this.#beginOp();
      if (!this.#busy) return true;
    }
    const done = this.#range.step(slice);
    slice.keys -= this.#range.workDone;
    slice.bytes -= this.#range.at - this.#at;
    if (!done || slice.isUsedUp) this.#range.moveTo(this.response);
    this.#at = this.#range.at;
    this.#overflowed = this.#range.overflowed;
    if (!done) return false;
    this.response.keys += this.#range.count;
    this.#at = this.response.closeField(this.#writer, this.#variantStart, this.#at);
    this.#at = this.response.closeField(this.#writer, this.#opStart, this.#at);
    this.#busy = false;
    if (this.#overflowed) this.#phase = Phase.Done;
    return true;
  }

  #beginOp(): void {
    this.#readOp();
    this.response.operations++;
    this.#opStart = openDelimited(this.#writer, this.#at, TxnTag.Failure);
    if (this.#op.kind !== OpKind.Range) {
      this.#at = closeDelimited(this.#writer, this.#opStart, this.#opStart);
      return;
    }
    this.#variantStart = openDelimited(this.#writer, this.#opStart, OpKind.Range);
    this.ranges++;
    this.#writer.ensure(this.#variantStart + nestedHeaderBytesMax);
    const at = writeNestedHeader(this.#revision, this.#writer.bytes, this.#variantStart);
    const endMax = this.#endMax - this.response.gapBytes;
    const rejection = revisionError(this.#range.start(this.#fields, this.#revision, at, endMax));
    if (rejection !== null) return this.#reject(rejection);
    this.#busy = true;
  }
}
