/**
 * Validates KV requests from clients: first that they parse, then etcd's rules in etcd's order. Range, Put and
 * DeleteRange are read in place, and a Txn is decoded. One instance is reused for all requests, so the fields of a
 * request are valid only until the next check of the same kind.
 * Thread: main.
 */
import {
  ErrEmptyKey,
  ErrInvalidSortOption,
  ErrLeaseProvided,
  ErrRangeStreamRevisionFilters,
  ErrRangeStreamSortOrder,
  type EtcdError,
  ErrTooManyOps,
  ErrValueProvided,
  unmarshalMessageError,
  unmarshalRequestError,
} from "../../proto/errors/index.js";
import {
  DeleteRangeFields,
  invalidWireFormat,
  mergeTxnRequest,
  MessageValidator,
  newTxnRequest,
  ProtoError,
  PutFields,
  RangeFields,
  type TxnRequest,
  TxnRequestDescriptor,
  WireReader,
} from "../../proto/index.js";
import { checkTxn, isSortOptionKnown } from "./validate-txn.js";

/**
 * Maximum nesting depth of a txn, even if --max-txn-ops allows more. Decoding a deeper one could overflow the stack.
 */
const txnLevelsMax = 1000;
const malformedText = `proto: ${invalidWireFormat}`;

/** Reads `bytes[start, end)` into `fields`. Returns false if Go's parser would reject it. */
function parses(
  fields: PutFields | RangeFields | DeleteRangeFields,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  try {
    fields.read(bytes, start, end);
    return true;
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

/** Validates KV requests. Each check returns an error, or undefined if the request is valid. */
export class KvValidator {
  readonly range = new RangeFields();
  readonly put = new PutFields();
  readonly deleteRange = new DeleteRangeFields();
  /** The last Txn that passed `checkTxn`. Its bytes fields are views into the request's buffer. */
  txn: TxnRequest = newTxnRequest();
  readonly #validator = new MessageValidator();
  readonly #txnOpsMax: number;

  constructor(options: { txnOpsMax: number }) {
    this.#txnOpsMax = options.txnOpsMax;
  }

  checkRange(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    if (!parses(this.range, bytes, start, end)) return unmarshalRequestError(malformedText);
    return this.#checkRangeFields();
  }

  /** Validates a KV.RangeStream request. */
  checkRangeStream(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    const range = this.range;
    if (!parses(range, bytes, start, end)) return unmarshalMessageError(malformedText);
    const error = this.#checkRangeFields();
    if (error) return error;
    if (!range.defaultOrder) return new ErrRangeStreamSortOrder();
    return range.hasRevisionFilters ? new ErrRangeStreamRevisionFilters() : undefined;
  }

  checkPut(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    const put = this.put;
    if (!parses(put, bytes, start, end)) return unmarshalRequestError(malformedText);
    if (put.keyStart === put.keyEnd) return new ErrEmptyKey();
    if (put.ignoreValue && put.valueStart !== put.valueEnd) return new ErrValueProvided();
    return put.ignoreLease && put.hasLease ? new ErrLeaseProvided() : undefined;
  }

  checkDeleteRange(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    if (!parses(this.deleteRange, bytes, start, end)) return unmarshalRequestError(malformedText);
    return this.deleteRange.keyStart === this.deleteRange.keyEnd ? new ErrEmptyKey() : undefined;
  }

  checkTxn(bytes: Uint8Array, start: number, end: number): EtcdError | undefined {
    const text = this.#validator.check(TxnRequestDescriptor, bytes, start, end);
    if (text !== undefined) return unmarshalRequestError(text);
    // Each nesting level uses at least one op of the budget and two levels of message depth (TxnRequest, RequestOp).
    // Anything deeper than this need not be decoded, because some level above it already exceeds its budget.
    const depth = 2 * (Math.min(this.#txnOpsMax, txnLevelsMax) + 2);
    const txn = newTxnRequest();
    mergeTxnRequest(txn, new WireReader(bytes, start, depth, true), end);
    const error = checkTxn(txn, this.#txnOpsMax);
    if (error) return error;
    if (this.#validator.depth > depth) return new ErrTooManyOps();
    this.txn = txn;
    return undefined;
  }

  #checkRangeFields(): EtcdError | undefined {
    if (this.range.keyStart === this.range.keyEnd) return new ErrEmptyKey();
    return isSortOptionKnown(this.range) ? undefined : new ErrInvalidSortOption();
  }
}
