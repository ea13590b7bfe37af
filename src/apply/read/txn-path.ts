/**
 * Determines which branches a transaction takes, by evaluating the compares of its whole tree against the state before
 * it. A range compare can cover any number of keys, so this runs in slices, during which that revision must stay readable.
 *
 *   begin → step until true
 *
 * Afterwards `taken` holds the path, and `bytes[start, end)` holds the request with repeated oneof variants merged.
 */
import type { MvccStore } from "../../storage/mvcc/index.js";
import { CompareEvaluator } from "./compare.js";
import type { Slice } from "../requests/slice.js";
import {
  CursorStack,
  type FieldCursor,
  mergeVariants,
  nextField,
  OpKind,
  OpReader,
  TxnTag,
} from "../../proto/index.js";

/** Branch value of a transaction whose compares are still being evaluated. */
const undecided = 0;

export class TxnPath {
  readonly #compare: CompareEvaluator;
  readonly #cursors = new CursorStack();
  readonly #op = new OpReader();
  /** Whether each transaction (the outermost and those nested in it) takes its success branch, in pre-order. */
  readonly taken: boolean[] = [];
  bytes: Uint8Array = new Uint8Array(0);
  start = 0;
  end = 0;
  /** The revision at which the compares are evaluated. */
  revision = 0;
  // Byte range and branch of the transaction at each nesting depth.
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];
  readonly #branches: number[] = [];
  #depth = -1;
  #comparing = false;
  /** True if all compares of the current transaction have succeeded so far. */
  #succeeded = true;
  #merge = false;
  /** Number of compares evaluated. */
  compares = 0;

  constructor(store: MvccStore) {
    this.#compare = new CompareEvaluator(store);
  }

  /** Starts on the TxnRequest in `bytes[start, end)`, which must stay valid. */
  begin(bytes: Uint8Array, start: number, end: number, revision: number): void {
    this.revision = revision;
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.taken.length = 0;
    this.compares = 0;
    this.#merge = false;
    this.#comparing = false;
    this.#depth = -1;
    this.#enter(start, end);
  }

  /** Evaluates compares for one time slice. Returns true when the branch of every transaction reached is known. */
  step(slice: Slice): boolean {
    for (;;) {
      while (this.#depth >= 0) {
        if (slice.isUsedUp) return false;
        const cursor = this.#cursors.at(this.#depth);
        if (this.#branches[this.#depth] !== undecided) this.#nextOp(cursor, slice);
        else if (!this.#stepCompare(cursor, slice)) return false;
      }
      if (!this.#merge) return true;
      const merged = mergeVariants(this.bytes, this.start, this.end);
      this.begin(merged, 0, merged.length, this.revision);
    }
  }

  #enter(start: number, end: number): void {
    const depth = ++this.#depth;
    this.#starts[depth] = start;
    this.#ends[depth] = end;
    this.#branches[depth] = undecided;
    this.#succeeded = true;
    this.#cursors.at(depth).reset(this.bytes, start, end);
  }

  /** Continues evaluating the transaction's compares. Returns false when the time slice's work budget is used up. */
  #stepCompare(cursor: FieldCursor, slice: Slice): boolean {
    if (!this.#comparing) {
      if (!this.#succeeded || !nextField(cursor, TxnTag.Compare)) {
        this.#choose(cursor);
        return true;
      }
      this.#compare.start(this.bytes, cursor.start, cursor.end, this.revision);
      this.#comparing = true;
      this.compares++;
    }
    if (!this.#compare.step(slice)) return false;
    this.#comparing = false;
    this.#succeeded = this.#compare.result;
    return true;
  }

  #choose(cursor: FieldCursor): void {
    const depth = this.#depth;
    this.taken.push(this.#succeeded);
    this.#branches[depth] = this.#succeeded ? TxnTag.Success : TxnTag.Failure;
    cursor.reset(this.bytes, this.#starts[depth]!, this.#ends[depth]!);
  }

  /** Moves to the next operation of the chosen branch, and descends into it if it is a transaction. */
  #nextOp(cursor: FieldCursor, slice: Slice): void {
    if (!nextField(cursor, this.#branches[this.#depth]!)) {
      this.#depth--;
      return;
    }
    slice.keys--;
    if (!this.#op.read(this.bytes, cursor.start, cursor.end)) this.#merge = true;
    if (this.#op.kind === OpKind.Txn) this.#enter(this.#op.start, this.#op.end);
  }
}
