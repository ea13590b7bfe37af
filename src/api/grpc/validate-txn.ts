/**
 * The checks that etcd applies to a Txn request before proposing it. The first problem found determines the error, so
 * the order of the checks must match etcd's.
 */
import {
  ErrDuplicateKey,
  ErrEmptyKey,
  ErrInvalidSortOption,
  ErrKeyNotFound,
  ErrLeaseProvided,
  type EtcdError,
  ErrTooManyOps,
  ErrValueProvided,
} from "../../proto/errors/index.js";
import {
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
} from "../../proto/index.js";
import { hasConflict } from "./txn-conflicts.js";

/** Returns true if a RangeRequest, decoded or read in place, has a valid sort order and sort target. */
export function isSortOptionKnown(range: { sortOrder: number; sortTarget: number }): boolean {
  const { sortOrder, sortTarget } = range;
  return sortOrder >= 0 && sortOrder <= SortOrder.DESCEND && sortTarget >= 0 && sortTarget <= SortTarget.VALUE;
}

function checkRange(range: RangeRequest): EtcdError | undefined {
  if (range.key.length === 0) return new ErrEmptyKey();
  return isSortOptionKnown(range) ? undefined : new ErrInvalidSortOption();
}

function checkPut(put: PutRequest): EtcdError | undefined {
  if (put.key.length === 0) return new ErrEmptyKey();
  if (put.ignoreValue && put.value.length > 0) return new ErrValueProvided();
  return put.ignoreLease && put.lease !== 0n ? new ErrLeaseProvided() : undefined;
}

function checkOp({ request }: RequestOp, budget: number): EtcdError | undefined {
  switch (request?.case) {
    case "requestRange":
      return checkRange(request.value);
    case "requestPut":
      return checkPut(request.value);
    case "requestDeleteRange":
      return request.value.key.length === 0 ? new ErrEmptyKey() : undefined;
    case "requestTxn":
      return checkShape(request.value, budget);
    case undefined:
      return new ErrKeyNotFound();
  }
}

/** Checks the op counts and each individual op. `budget` is what remains of --max-txn-ops at this depth. */
function checkShape(txn: TxnRequest, budget: number): EtcdError | undefined {
  const ops = Math.max(txn.compare.length, txn.success.length, txn.failure.length);
  if (ops > budget) return new ErrTooManyOps();
  for (const compare of txn.compare) if (compare.key.length === 0) return new ErrEmptyKey();
  for (const list of [txn.success, txn.failure]) {
    for (const op of list) {
      const error = checkOp(op, budget - ops);
      if (error) return error;
    }
  }
  return undefined;
}

/** Runs all checks on a Txn request. Returns undefined if it is valid. */
export function checkTxn(txn: TxnRequest, opsMax: number): EtcdError | undefined {
  const error = checkShape(txn, opsMax);
  if (error) return error;
  return hasConflict(txn.success) || hasConflict(txn.failure) ? new ErrDuplicateKey() : undefined;
}

/** Returns true if a txn contains only ranges, and no nested txn, so that it need not be proposed. */
export function isTxnReadonly(txn: TxnRequest): boolean {
  const isRange = ({ request }: RequestOp): boolean => request?.case === "requestRange";
  return txn.success.every(isRange) && txn.failure.every(isRange);
}

/** Returns true if a txn contains a put, in either branch and at any depth. */
export function hasPut(txn: TxnRequest): boolean {
  return txn.success.some(isOrHasPut) || txn.failure.some(isOrHasPut);
}

/** Returns the deletes in both branches, including those of nested transactions. */
export function deletesOf({ success, failure }: TxnRequest): DeleteRangeRequest[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request?.case === "requestTxn") return deletesOf(request.value);
    return request?.case === "requestDeleteRange" ? [request.value] : [];
  });
}

function isOrHasPut({ request }: RequestOp): boolean {
  return request?.case === "requestPut" || (request?.case === "requestTxn" && hasPut(request.value));
}

/** Returns true if a read-only txn can be served from local state. This includes a txn without ops. */
export function isTxnSerializable(txn: TxnRequest): boolean {
  const isLocal = ({ request }: RequestOp): boolean => request?.case === "requestRange" && request.value.serializable;
  return txn.success.every(isLocal) && txn.failure.every(isLocal);
}
