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
 * Once the first time slice is used up, a range is found after the entry if some revision will hold the state that it
 * sees. That is so unless it is between two changes, of which the later may affect it.
 *
 *   begin → stepPath until true → check → beginExecute → stepExecute until true
 *
 * The last two steps run inside a write transaction that the caller has opened.
 */
import { ErrLeaseNotFound, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { putPreviousTag, type KvWriter } from "./kv-writer.js";
import { RemainingWrites } from "./remaining-writes.js";
import { RangeDeleter } from "./range-deleter.js";
import { checkTxnRangeRevision, RangePlan } from "../read/range-plan.js";
import type { ResponseWriter } from "../read/response-writer.js";
import { nestedHeaderBytesMax, noResponse, openDelimited, writeNestedHeader } from "../requests/response.js";
import type { Slice } from "../requests/slice.js";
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

const headerTag = 0x0a;
const responsesTag = 0x1a;
const succeededTag = 0x10;

export class TxnWriter {
  readonly #store: MvccStore;
  readonly #kv: KvWriter;
  readonly #writer: ResponseWriter;
  readonly #path: TxnPath;
  readonly #plan = new RangePlan();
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
  readonly #writes = new RemainingWrites();
  #isFirstSlice = true;

  constructor(store: MvccStore, kv: KvWriter, writer: ResponseWriter) {
    this.#store = store;
    this.#kv = kv;
    this.#writer = writer;
    this.#path = new TxnPath(store);
    this.#deleter = new RangeDeleter(store, writer);
  }

  /** End offset of the response; `noResponse` if there is none. */
  get at(): number {
    return this.#at;
  }

  /** Starts on the TxnRequest in `bytes[start, end)`, which must remain valid until the transaction is done. */
  begin(bytes: Uint8Array, start: number, end: number): void {
    this.#path.begin(bytes, start, end, this.#store.currentRevision);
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
   * Starts execution. The response (without its header) is written at offset `at`. With `noResponse`, only the ops that
   * modify the store are executed.
   */
  beginExecute(at: number): void {
    this.#pathAt = 0;
    this.#at = at;
    this.#isFirstSlice = true;
    this.#running = OpKind.None;
    this.#depth = -1;
    this.#enter(this.#path.start, this.#path.end);
  }

  /** Executes ops for one time slice. Returns true when all ops have been executed. */
  stepExecute(slice: Slice): boolean {
    while (this.#depth >= 0 && !slice.isUsedUp) {
      if (this.#running === OpKind.Range) this.#stepRange(slice);
      else if (this.#running === OpKind.DeleteRange) this.#stepDelete(slice);
      else this.#nextOp(slice);
    }
    this.#isFirstSlice = false;
    return this.#depth < 0;
  }

  /** Stops building the response. Read-only ops are skipped from here on. */
  dropResponse(): void {
    this.#at = noResponse;
    this.#deleter.dropResponse();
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
    if (this.#descend(start, end) && this.#at !== noResponse) this.#writeShortField(succeededTag, 1);
  }

  #nextOp(slice: Slice): void {
    const cursor = this.#cursors.at(this.#depth);
    if (!nextField(cursor, this.#branches[this.#depth]!)) {
      this.#depth--;
      if (this.#depth >= 0) this.#closeOp();
      return;
    }
    slice.keys--;
    this.#op.read(this.#path.bytes, cursor.start, cursor.end);
    if (this.#at !== noResponse) this.#openOp(this.#op.kind);
    this.#beginOp(slice);
  }

  /** Starts the op that was just read. Puts and empty ops complete immediately. */
  #beginOp(slice: Slice): void {
    const { kind, start, end } = this.#op;
    switch (kind) {
      case OpKind.Range:
        if (this.#at !== noResponse) this.#beginRange(start, end, slice);
        return;
      case OpKind.DeleteRange:
        this.#writes.dropFirst();
        this.#beginDelete(start, end);
        return;
      case OpKind.Txn:
        if (this.#at !== noResponse) this.#writeShortField(headerTag, 0);
        this.#enter(start, end);
        return;
      case OpKind.Put:
        this.#writes.dropFirst();
        this.#put.read(this.#path.bytes, start, end);
        this.#executePut(slice);
        break;
      case OpKind.None:
        break;
    }
    this.#closeOp();
  }

  /** Starts encoding the op's ResponseOp message. `#closeOp` fills in its length. */
  #openOp(kind: OpKind): void {
    const depth = this.#depth;
    const { batch, response } = this.#writer;
    if (depth === 0) response.operations++;
    this.#at = this.#opStarts[depth] = openDelimited(batch, this.#at, responsesTag);
    this.#variantStarts[depth] = noResponse;
    // The fields of ResponseOp's oneof have the same tags as RequestOp's. An op with none of them set gets an empty
    // response.
    if (kind === OpKind.None) return;
    this.#at = this.#variantStarts[depth] = openDelimited(batch, this.#at, kind);
  }

  /** Completes the current op and closes its ResponseOp. */
  #closeOp(): void {
    this.#running = OpKind.None;
    if (this.#at === noResponse) return;
    const variantStart = this.#variantStarts[this.#depth]!;
    const { batch, response } = this.#writer;
    if (variantStart !== noResponse) this.#at = response.closeField(batch, variantStart, this.#at);
    this.#at = response.closeField(batch, this.#opStarts[this.#depth]!, this.#at);
  }

  #beginRange(start: number, end: number, slice: Slice): void {
    this.#rangeFields.read(this.#path.bytes, start, end);
    this.#writeHeader(this.#store.visibleRevision);
    this.#kv.counts.ranges++;
    this.#writer.find(this.#plan.forRange(this.#rangeFields, this.#store.visibleRevision));
    this.#running = OpKind.Range;
    if (!this.#isFirstSlice && this.#mayFindLater) this.#endRange(slice);
  }

  #stepRange(slice: Slice): void {
    if (this.#writer.step(slice) || this.#mayFindLater) this.#endRange(slice);
  }

  /** Whether a revision will hold the state that the current range sees. */
  get #mayFindLater(): boolean {
    const fields = this.#rangeFields;
    const seesOwnRevision = fields.revision <= 0 && this.#store.changeCount > 0;
    return !seesOwnRevision || !this.#writes.mayChange(fields.bytes, fields);
  }

  #endRange(slice: Slice): void {
    this.#at = this.#writer.write(this.#at, slice);
    this.#closeOp();
  }

  #beginDelete(start: number, end: number): void {
    this.#delete.read(this.#path.bytes, start, end);
    this.#kv.counts.deletes++;
    if (this.#delete.prevKv) this.#kv.counts.ranges++;
    this.#deleter.start(this.#delete, this.#at !== noResponse);
    this.#running = OpKind.DeleteRange;
  }

  #stepDelete(slice: Slice): void {
    if (!this.#deleter.step(slice)) return;
    if (this.#at !== noResponse) {
      this.#writeHeader(this.#store.visibleRevision);
      this.#at = this.#deleter.write(this.#at, slice);
    }
    this.#closeOp();
  }

  #executePut(slice: Slice): void {
    const [store, writer] = [this.#store, this.#writer];
    const returnsPrevious = this.#at !== noResponse && this.#put.prevKv;
    if (returnsPrevious) {
      writer.find(this.#plan.forKey(this.#put, store.visibleRevision, putPreviousTag));
      // A single key is found in one step.
      writer.step(slice);
    }
    this.#kv.put(this.#put, noResponse);
    if (this.#at !== noResponse) this.#writeHeader(store.visibleRevision);
    if (returnsPrevious) this.#at = writer.write(this.#at, slice);
  }

  #writeHeader(revision: number): void {
    const { batch } = this.#writer;
    batch.ensure(this.#at + nestedHeaderBytesMax);
    this.#at = writeNestedHeader(revision, batch.bytes, this.#at);
  }

  /** Writes a field whose value, or length, takes one byte. */
  #writeShortField(tag: number, value: number): void {
    const { batch } = this.#writer;
    batch.ensure(this.#at + 2);
    batch.bytes[this.#at++] = tag;
    batch.bytes[this.#at++] = value;
  }
}
