/**
 * Applies a transaction in three phases. First, all compares of the nested transaction tree are evaluated against the
 * initial state, which determines the path of branches. Then all ops on that path are checked. Finally they are
 * executed, and reads see the transaction's own writes. Nothing is written unless every check has passed, so execution
 * cannot fail.
 *
 * Compares and execution run in time slices, because a small request can cover any number of keys. Between slices the
 * store may be read at its current revision, which does not advance until the write transaction ends. It must not be
 * written.
 *
 * Once the first time slice is used up, a range is left to `LateResponses` if some revision will hold the state that it sees.
 * That is so unless it is between two changes, of which the later may affect it.
 *
 *   begin → stepPath until true → check → beginExecute → stepExecute until true
 *
 * The last two steps run inside a write transaction that the caller has opened.
 */
import { copyOf, fail } from "../../platform/base/index.js";
import { ErrLeaseNotFound, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";
import type { KvWriter } from "./kv-writer.js";
import type { LateRange } from "./late-responses.js";
import { RemainingWrites } from "./remaining-writes.js";
import { RangeDeleter } from "./range-deleter.js";
import { RangeReader } from "../read/range-reader.js";
import { nestedHeaderBytesMax, noResponse, openDelimited, writeNestedHeader } from "../requests/response.js";
import type { Slice } from "../requests/slice.js";
import { SplicedResponse } from "../requests/spliced-response.js";
import { TxnPath } from "../read/txn-path.js";
import {
  CursorStack,
  DeleteRangeFields,
  nextField,
  OpKind,
  OpReader,
  PutFields,
  RangeFields,
  TxnTag,
} from "../../proto/index.js";
import { checkTxnRangeRevision } from "../requests/errors.js";

const responsesTag = 0x1a;
const succeededTag = 0x10;

export class TxnWriter {
  readonly #store: MvccStore;
  readonly #kv: KvWriter;
  readonly #writer: ReplyBatchWriter;
  readonly #path: TxnPath;
  readonly #range: RangeReader;
  readonly #deleter: RangeDeleter;
  readonly #cursors = new CursorStack();
  readonly #op = new OpReader();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  readonly #rangeFields = new RangeFields();
  /**
   * Position in `#path.taken`, the list of success-or-failure outcomes of the compares, for the next (nested)
   * transaction.
   */
  #pathAt = 0;
  // Indexed by transaction nesting depth: the branch taken, and the offsets in the response of the current op's
  // unfinished ResponseOp and of the range, put, delete or txn response inside it.
  readonly #branches: number[] = [];
  readonly #opStarts: number[] = [];
  readonly #variantStarts: number[] = [];
  #depth = -1;
  /** The kind of the Range or DeleteRange op in progress, or `None`. */
  #running: OpKind = OpKind.None;
  #at = noResponse;
  #endMax = 0;
  #overflowed = false;
  readonly #writes = new RemainingWrites();
  #isFirstSlice = true;
  /** The gaps in the response, and the ranges that have yet to be read into them. */
  response = new SplicedResponse();
  readonly lateRanges: LateRange[] = [];

  /** `kv` must write its responses to the same `writer`. */
  constructor(store: MvccStore, kv: KvWriter, writer: ReplyBatchWriter) {
    this.#store = store;
    this.#kv = kv;
    this.#writer = writer;
    this.#path = new TxnPath(store);
    this.#range = new RangeReader(store, writer);
    this.#deleter = new RangeDeleter(store, writer);
  }

  /** Whether the response exceeded the maximum size. */
  get overflowed(): boolean {
    return this.#overflowed;
  }
  /** End offset of the response; `noResponse` if there is none. */
  get at(): number {
    return this.#at;
  }

  /** Starts on the TxnRequest in `bytes[start, end)`, which must remain valid until the transaction is done. */
  begin(bytes: Uint8Array, start: number, end: number): void {
    this.#path.begin(bytes, start, end);
  }

  /** Evaluates compares for one time slice. Returns true when the branch taken by every nested transaction is known. */
  stepPath(slice: Slice): boolean {
    return this.#path.step(slice);
  }

  /** Checks all ops in the branches that the compares selected. Returns the error, or null if they may be executed. */
  check(): EtcdErrorClass | null {
    this.#pathAt = 0;
    this.#writes.clear();
    const { counts } = this.#kv;
    const before = counts.ranges;
    counts.ranges += this.#path.compares;
    const opError = this.#checkTxn();
    const quotaError = this.#kv.checkPrefixQuotas();
    // etcd's metrics count the compares and checks as a separate read-only transaction.
    if (counts.ranges - before > 1) counts.txns++;
    return opError ?? quotaError;
  }

  /**
   * Starts execution. The response (without its header) is written at offset `at`, and may extend only slightly past
   * `endMax`. With `noResponse`, only the ops that modify the store are executed.
   */
  beginExecute(at: number, endMax: number): void {
    this.#pathAt = 0;
    this.#at = at;
    this.#endMax = endMax;
    this.#overflowed = false;
    this.#isFirstSlice = true;
    this.#running = OpKind.None;
    this.#depth = -1;
    this.#enter(this.#path.start, this.#path.end);
  }

  /** Executes ops for one time slice. Returns true when all ops have been executed. */
  stepExecute(slice: Slice): boolean {
    while (this.#depth >= 0) {
      const before = this.#size;
      if (slice.isUsedUp || !this.#advance(slice)) {
        this.#isFirstSlice = false;
        return false;
      }
      slice.bytes -= Math.max(0, this.#size - before);
    }
    return true;
  }

  /** The offset at which the response would end if it had no gaps. */
  get #size(): number {
    return this.#at + this.response.gapBytes + this.#deleter.chunkBytes;
  }

  /** Stops building the response. Read-only ops are skipped from here on. Must be called after each transaction. */
  dropResponse(): void {
    this.#at = noResponse;
    if (this.response.hasGaps) this.lateRanges.length = 0;
    this.response = this.response.renewed();
    if (this.#running === OpKind.Range) this.#running = OpKind.None;
  }

  /** Uses no recursion, because an etcd member can propose thousands of nested transactions. */
  #checkTxn(): EtcdErrorClass | null {
    const op = this.#op;
    const { bytes } = this.#path;
    this.#depth = -1;
    this.#descend(this.#path.start, this.#path.end);
    while (this.#depth >= 0) {
      const cursor = this.#cursors.at(this.#depth);
      if (!nextField(cursor, this.#branches[this.#depth]!)) {
        this.#depth--;
        continue;
      }
      op.read(bytes, cursor.start, cursor.end);
      if (op.kind === OpKind.Txn) this.#descend(op.start, op.end);
      const error = this.#checkOp(bytes);
      if (error !== null) return error;
    }
    return null;
  }

  #checkOp(bytes: Uint8Array): EtcdErrorClass | null {
    const { kind, start, end } = this.#op;
    switch (kind) {
      case OpKind.Range:
        this.#rangeFields.read(bytes, start, end);
        return checkTxnRangeRevision(this.#rangeFields.revision, this.#store);
      case OpKind.Put:
        this.#put.read(bytes, start, end);
        this.#writes.add(this.#put.keyStart, this.#put.keyEnd);
        return this.#checkPut();
      case OpKind.DeleteRange:
        this.#delete.read(bytes, start, end);
        this.#writes.add(this.#delete.keyStart, this.#delete.keyEnd, this.#delete.endStart, this.#delete.endEnd);
        return null;
      default:
        return null;
    }
  }

  #checkPut(): EtcdErrorClass | null {
    const error = this.#kv.checkPut(this.#put, this.#path.end - this.#path.start);
    if (this.#put.needsPrevious && error !== ErrLeaseNotFound) this.#kv.counts.ranges++;
    return error;
  }

  /** Moves to the first op of the branch that the next transaction takes. Returns true if that is its success branch. */
  #descend(start: number, end: number): boolean {
    const depth = ++this.#depth;
    const succeeded = this.#path.taken[this.#pathAt++] === true;
    this.#branches[depth] = succeeded ? TxnTag.Success : TxnTag.Failure;
    this.#cursors.at(depth).reset(this.#path.bytes, start, end);
    return succeeded;
  }

  #enter(start: number, end: number): void {
    if (!this.#descend(start, end) || this.#at === noResponse) return;
    this.#writer.ensure(this.#at + 2);
    this.#writer.bytes[this.#at++] = succeededTag;
    this.#writer.bytes[this.#at++] = 1;
  }

  /** Advances the op in progress, or starts the next one. Returns false if the time slice is used up. */
  #advance(slice: Slice): boolean {
    if (this.#running === OpKind.Range) return this.#stepRange(slice);
    if (this.#running === OpKind.DeleteRange) this.#stepDelete(slice);
    else this.#nextOp(slice);
    return true;
  }

  #nextOp(slice: Slice): void {
    const cursor = this.#cursors.at(this.#depth);
    if (!nextField(cursor, this.#branches[this.#depth]!)) {
      this.#depth--;
      if (this.#depth >= 0) this.#closeOp();
      return;
    }
    slice.keys--;
    this.#isFirstSlice &&= !slice.isUsedUp;
    this.#op.read(this.#path.bytes, cursor.start, cursor.end);
    if (this.#at !== noResponse) this.#openOp(this.#op.kind);
    this.#beginOp();
  }

  /** Starts the op that was just read. Puts and empty ops complete immediately. */
  #beginOp(): void {
    const { kind, start, end } = this.#op;
    switch (kind) {
      case OpKind.Range:
        if (this.#at !== noResponse) this.#beginRange(start, end);
        return;
      case OpKind.DeleteRange:
        this.#writes.dropFirst();
        this.#beginDelete(start, end);
        return;
      case OpKind.Txn:
        if (this.#at !== noResponse) this.#writeEmptyHeader();
        this.#enter(start, end);
        return;
      case OpKind.Put:
        this.#writes.dropFirst();
        this.#put.read(this.#path.bytes, start, end);
        this.#executePut();
        break;
      case OpKind.None:
        break;
    }
    this.#closeOp();
  }

  /** Starts encoding the op's ResponseOp message. `#closeOp` fills in its length. */
  #openOp(kind: OpKind): void {
    const depth = this.#depth;
    if (depth === 0) this.response.operations++;
    this.#at = this.#opStarts[depth] = openDelimited(this.#writer, this.#at, responsesTag);
    this.#variantStarts[depth] = noResponse;
    // The fields of ResponseOp's oneof have the same tags as RequestOp's. An op with none of them set gets an empty
    // response.
    if (kind === OpKind.None) return;
    this.#at = this.#variantStarts[depth] = openDelimited(this.#writer, this.#at, kind);
  }

  /** Completes the current op and closes its ResponseOp. */
  #closeOp(): void {
    this.#running = OpKind.None;
    if (this.#at === noResponse) return;
    const variantStart = this.#variantStarts[this.#depth]!;
    if (variantStart !== noResponse) this.#at = this.response.closeField(this.#writer, variantStart, this.#at);
    this.#at = this.response.closeField(this.#writer, this.#opStarts[this.#depth]!, this.#at);
    if (this.#size > this.#endMax) this.#overflow();
  }

  /** Marks the response as too large. The remaining ops are executed without a response. */
  #overflow(): void {
    this.#overflowed = true;
    this.dropResponse();
  }

  #beginRange(start: number, end: number): void {
    this.#rangeFields.read(this.#path.bytes, start, end);
    this.#writer.ensure(this.#at + nestedHeaderBytesMax);
    this.#at = writeNestedHeader(this.#store.visibleRevision, this.#writer.bytes, this.#at);
    this.#kv.counts.ranges++;
    if (!this.#isFirstSlice && this.#postponeRange()) return;
    const status = this.#range.start(this.#rangeFields, 0, this.#at, this.#endMax - this.response.gapBytes);
    if (status !== RevisionStatus.Ok)
      fail("a range failed after the transaction's checks", { status, visible: this.#store.visibleRevision });
    this.#running = OpKind.Range;
  }

  #stepRange(slice: Slice): boolean {
    const isDone = this.#range.step(slice);
    slice.keys -= this.#range.workDone;
    if (this.#range.overflowed) {
      this.#overflow();
      return true;
    }
    if (!isDone) {
      if (!this.#isFirstSlice || !this.#postponeRange()) this.#range.moveTo(this.response);
      return false;
    }
    this.#at = this.#range.at;
    this.response.keys += this.#range.count;
    this.#closeOp();
    return true;
  }

  /** Completes the current op with a gap for its range. Returns false if the range must be read now. */
  #postponeRange(): boolean {
    const fields = this.#rangeFields;
    const seesOwnRevision = fields.revision <= 0 && this.#store.changeCount > 0;
    if (seesOwnRevision && this.#writes.mayChange(fields.bytes, fields)) return false;
    const request = copyOf(fields.bytes, this.#op.start, this.#op.end);
    const revision = fields.revision > 0 ? fields.revision : this.#store.visibleRevision;
    this.lateRanges.push({ request, revision, gap: this.response.gapAt(this.#at) });
    this.#closeOp();
    return true;
  }

  #beginDelete(start: number, end: number): void {
    this.#delete.read(this.#path.bytes, start, end);
    this.#kv.counts.deletes++;
    if (this.#delete.prevKv) this.#kv.counts.ranges++;
    this.#deleter.start(this.#delete, this.#at, this.#endMax - this.response.gapBytes, writeNestedHeader);
    this.#running = OpKind.DeleteRange;
  }

  #stepDelete(slice: Slice): void {
    const isDone = this.#deleter.step(slice);
    slice.keys -= this.#deleter.worked;
    // The response may have been dropped since the deletion started.
    if (this.#at !== noResponse && this.#deleter.overflowed) this.#overflow();
    if (this.#at !== noResponse) this.#at = this.#deleter.at;
    if (!isDone) return;
    const chunks = this.#deleter.takeChunks();
    if (this.#at !== noResponse) this.response.insert(this.#at, chunks);
    this.response.keys += this.#deleter.deleted;
    this.#closeOp();
  }

  #executePut(): void {
    if (this.#at === noResponse) {
      this.#kv.put(this.#put, noResponse);
      return;
    }
    // A put always changes the store, so the transaction gets the next revision even if nothing has changed yet.
    const revision = this.#store.changeCount > 0 ? this.#store.visibleRevision : this.#store.visibleRevision + 1;
    this.#writer.ensure(this.#at + nestedHeaderBytesMax);
    this.#at = this.#kv.put(this.#put, writeNestedHeader(revision, this.#writer.bytes, this.#at));
  }

  #writeEmptyHeader(): void {
    this.#writer.ensure(this.#at + 2);
    this.#writer.bytes[this.#at++] = 0x0a;
    this.#writer.bytes[this.#at++] = 0;
  }
}
