/**
 * Helpers for iterating over a TxnRequest in place: its compares, and the operations of one branch. Nested transactions
 * use reusable cursors, one per depth.
 */
import { decodeTxnRequest, encodeTxnRequest } from "./gen/rpc.js";
import { FieldCursor } from "./field-cursor.js";

/** Tags within a TxnRequest. */
export const TxnTag = { Compare: 0x0a, Success: 0x12, Failure: 0x1a } as const;
/** The protobuf tag of each kind of operation in a RequestOp. None means that the RequestOp holds no operation. */
export const OpKind = { None: 0, Range: 0x0a, Put: 0x12, DeleteRange: 0x1a, Txn: 0x22 } as const;
export type OpKind = (typeof OpKind)[keyof typeof OpKind];

/** Reads one RequestOp. */
export class OpReader {
  readonly #cursor = new FieldCursor();
  kind: OpKind = OpKind.None;
  /** Offsets of the current operation's encoded request (range, put, delete or txn). */
  start = 0;
  end = 0;

  /**
   * Reads the RequestOp in `bytes[start, end)`. Returns false if its oneof (range, put, delete or txn) is set more than
   * once. The caller must then normalize the transaction with `mergeVariants`.
   */
  read(bytes: Uint8Array, start: number, end: number): boolean {
    this.kind = OpKind.None;
    this.start = this.end = start;
    const cursor = this.#cursor;
    cursor.reset(bytes, start, end);
    let once = true;
    while (cursor.next()) {
      const { tag } = cursor;
      if (tag !== OpKind.Range && tag !== OpKind.Put && tag !== OpKind.DeleteRange && tag !== OpKind.Txn) continue;
      once &&= this.kind === OpKind.None;
      this.kind = tag;
      this.start = cursor.start;
      this.end = cursor.end;
    }
    return once;
  }
}

/** Advances to the next field with this tag. Returns false if there is none. */
export function nextField(cursor: FieldCursor, tag: number): boolean {
  while (cursor.next()) if (cursor.tag === tag) return true;
  return false;
}

/** Provides one reusable cursor per nesting depth. */
export class CursorStack {
  readonly #cursors: FieldCursor[] = [];

  at(depth: number): FieldCursor {
    return (this.#cursors[depth] ??= new FieldCursor());
  }
}

/**
 * Re-encodes a transaction so that every RequestOp sets its oneof (range, put, delete or txn) only once. Repeated
 * occurrences are merged as Go's parser would merge them.
 */
export function mergeVariants(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return encodeTxnRequest(decodeTxnRequest(bytes, start, end));
}
