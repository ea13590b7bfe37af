/**
 * Writes the response to a Range or to a read-only transaction, with gaps for its long ranges. Such a transaction has no
 * nested transactions: all operations in both branches are ranges.
 */
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import { FieldCursor, nextField, OpKind, OpReader, RangeFields, TxnTag } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import {
  headerBytesMax,
  nestedHeaderBytesMax,
  openDelimited,
  writeNestedHeader,
  type HeaderWriter,
} from "../requests/response.js";
import type { Slice } from "../requests/slice.js";
import { checkTxnRangeRevision, RangePlan } from "./range-plan.js";
import type { ResponseWriter } from "./response-writer.js";
import type { TxnPath } from "./txn-path.js";

const succeededTag = 0x10;
const responsesTag = 0x1a;

export class ReadOutlines {
  readonly writer: ResponseWriter;
  readonly #store: MvccStore;
  readonly #header: HeaderWriter;
  readonly #plan = new RangePlan();
  readonly #cursor = new FieldCursor();
  readonly #op = new OpReader();
  readonly #fields = new RangeFields();

  /** The Raft term must be set in `header` before a response is written. */
  constructor(store: MvccStore, writer: ResponseWriter, header: HeaderWriter) {
    this.#store = store;
    this.writer = writer;
    this.#header = header;
  }

  /** Starts to find the records of a Range whose revision has been checked. */
  findRange(fields: RangeFields): void {
    this.writer.find(this.#plan.forRange(fields, this.#store.currentRevision));
  }

  /** Writes the response to that Range at offset `at`, and returns its end. */
  writeRange(at: number, slice: Slice): number {
    return this.writer.write(this.#writeHeader(this.#store.currentRevision, at), slice);
  }

  /** Checks the revisions of all ranges in the branch that a transaction takes. */
  checkTxn(path: TxnPath): EtcdErrorClass | null {
    const readable = { compactRevision: this.#store.compactRevision, currentRevision: path.revision };
    for (this.#cursor.reset(path.bytes, path.start, path.end); this.#nextOp(path);) {
      const error = this.#op.kind === OpKind.Range ? checkTxnRangeRevision(this.#fields.revision, readable) : null;
      if (error !== null) return error;
    }
    return null;
  }

  /** Writes the response to a transaction that has passed `checkTxn` at offset `at`, and returns its end. */
  writeTxn(path: TxnPath, at: number, slice: Slice): number {
    const { batch, response } = this.writer;
    at = this.#writeHeader(path.revision, at);
    if (path.taken[0] === true) {
      batch.bytes[at++] = succeededTag;
      batch.bytes[at++] = 1;
    }
    for (this.#cursor.reset(path.bytes, path.start, path.end); this.#nextOp(path); response.operations++) {
      const start = openDelimited(batch, at, responsesTag);
      const end = this.#op.kind === OpKind.Range ? this.#writeRangeOp(path.revision, start, slice) : start;
      at = response.closeField(batch, start, end);
    }
    return at;
  }

  #writeHeader(revision: number, at: number): number {
    const { batch } = this.writer;
    batch.ensure(at + headerBytesMax + 2);
    return this.#header.write(revision, batch.bytes, at);
  }

  #nextOp({ bytes, taken }: TxnPath): boolean {
    const [cursor, op] = [this.#cursor, this.#op];
    if (!nextField(cursor, taken[0] === true ? TxnTag.Success : TxnTag.Failure)) return false;
    op.read(bytes, cursor.start, cursor.end);
    if (op.kind === OpKind.Range) this.#fields.read(bytes, op.start, op.end);
    return true;
  }

  #writeRangeOp(revision: number, at: number, slice: Slice): number {
    const { writer } = this;
    const { batch } = writer;
    const start = openDelimited(batch, at, OpKind.Range);
    batch.ensure(start + nestedHeaderBytesMax);
    writer.find(this.#plan.forRange(this.#fields, revision));
    if (!slice.isUsedUp) writer.step(slice);
    const end = writer.write(writeNestedHeader(revision, batch.bytes, start), slice);
    return writer.response.closeField(batch, start, end);
  }
}
