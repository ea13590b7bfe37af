/**
 * Computes the cost of a write against --quota-backend-bytes and checks whether it fits. As in etcd, the check uses the
 * size of the database file, so the response may differ between members. The effects on the store never do.
 */
import { FieldCursor, OpKind, OpReader, PutFields, RequestField, TxnTag } from "../../proto/index.js";
import { defaultQuotaBytes } from "../messages/control.js";

const kvOverheadBytes = 256;
/** Bytes that a lease grant counts against the backend quota. */
export const leaseCost = 64;
/**
 * Upper bound of a transaction's cost against the backend quota, per encoded byte. The worst case is an empty put,
 * which is encoded in 4 bytes.
 */
const txnCostPerByteMax = kvOverheadBytes / 4;

export function putCost(fields: PutFields): number {
  return kvOverheadBytes + fields.keyEnd - fields.keyStart + fields.valueEnd - fields.valueStart;
}

/** Accumulates the cost of one (possibly nested) transaction while `txnCost` traverses it. */
class TxnCost {
  readonly #cursor = new FieldCursor();
  #success = 0;
  #failure = 0;

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.#cursor.reset(bytes, start, end);
  }

  /** Reads the next op of either branch into `op`. Returns false if there are no more. */
  next(bytes: Uint8Array, op: OpReader): boolean {
    const cursor = this.#cursor;
    while (cursor.next()) {
      if (cursor.tag !== TxnTag.Success && cursor.tag !== TxnTag.Failure) continue;
      op.read(bytes, cursor.start, cursor.end);
      return true;
    }
    return false;
  }

  /** Adds `cost` to the transaction branch (success or failure) that contains the op that `next` read last. */
  charge(cost: number): void {
    if (this.#cursor.tag === TxnTag.Success) this.#success += cost;
    else this.#failure += cost;
  }

  /** The cost of the more expensive branch, regardless of which one executes. */
  get total(): number {
    return Math.max(this.#success, this.#failure);
  }
}

/**
 * Returns the cost of a transaction. It is iterative because clients can nest transactions as deeply as the parser
 * allows, which could overflow the stack.
 */
export function txnCost(bytes: Uint8Array, start: number, end: number): number {
  const op = new OpReader();
  const put = new PutFields();
  const outer: TxnCost[] = [];
  let txn = new TxnCost(bytes, start, end);
  for (;;) {
    if (txn.next(bytes, op)) {
      if (op.kind === OpKind.Put) {
        put.read(bytes, op.start, op.end);
        txn.charge(putCost(put));
      } else if (op.kind === OpKind.Txn) {
        outer.push(txn);
        txn = new TxnCost(bytes, op.start, op.end);
      }
      continue;
    }
    const parent = outer.pop();
    if (parent === undefined) return txn.total;
    parent.charge(txn.total);
    txn = parent;
  }
}

/**
 * Returns the cost of a request. `field` is its field number in InternalRaftRequest. Only puts, transactions and lease
 * grants have a cost.
 */
export function requestCost(field: number, bytes: Uint8Array, start: number, end: number): number {
  if (field === RequestField.Txn) return txnCost(bytes, start, end);
  if (field === RequestField.LeaseGrant) return leaseCost;
  if (field !== RequestField.Put) return 0;
  const put = new PutFields();
  put.read(bytes, start, end);
  return putCost(put);
}

/** Returns the limit that --quota-backend-bytes sets. 0 selects the default quota, and a negative value disables it. */
export const quotaBytesOf = (given: number): number => (given < 0 ? Infinity : given || defaultQuotaBytes);

/**
 * With --contain-growth, the multiple of the quota that the file never exceeds. Deleting a prefix that fills the quota
 * can take as much space again, until the next compaction.
 */
export const containedFileFactor = 3;

/** Enforces --quota-backend-bytes. */
export class Quota {
  readonly #bytesMax: number;
  readonly #used: () => number;

  constructor(quotaBackendBytes: number, used: () => number) {
    this.#bytesMax = quotaBytesOf(quotaBackendBytes);
    this.#used = used;
  }

  /**
   * Returns whether a request of `messageBytes` fits in the backend quota regardless of its contents, in which case its
   * cost need not be computed. The extra overhead covers a put outside a transaction, whose encoding may be empty.
   */
  allowsAny(messageBytes: number): boolean {
    return this.#used() + kvOverheadBytes + messageBytes * txnCostPerByteMax < this.#bytesMax;
  }

  /** Returns whether a write of this cost fits in the quota plus `extraBytes`. A write with no cost always fits. */
  allows(cost: number, extraBytes = 0): boolean {
    return cost === 0 || this.#used() + cost < this.#bytesMax + extraBytes;
  }
}

/**
 * The limit of the key index is this much higher while the store is compacted at its current revision. Keys that were
 * deleted at that revision stay in the index until a compaction at a later one, and only a write can create that revision.
 */
const compactedIndexFactor = 1.5;

/** Returns whether a key index of `usedBytes` has no room for further writes. */
export function isKeyIndexFull(usedBytes: number, bytesMax: number, isCompacted: boolean): boolean {
  return usedBytes >= (isCompacted ? compactedIndexFactor : 1) * bytesMax;
}
