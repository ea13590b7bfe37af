/**
 * The checks that etcd applies to a Txn request before proposing it. The
 * functions are pure. The first problem found determines the error, so the order of the loops must match etcd's.
 */
import { latin1Of } from "../../platform/base/index.js";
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
  const hasNoConflicts = writeSetOf(txn.success) !== undefined && writeSetOf(txn.failure) !== undefined;
  if (!hasNoConflicts) return new ErrDuplicateKey();
  for (const ops of [txn.success, txn.failure]) {
    if (openDeletionAfter(ops, aboveAllKeys) === undefined) return new ErrDuplicateKey();
  }
  return undefined;
}

/** A sentinel that sorts after every key. */
const aboveAllKeys = "\u{10ffff}";

/**
 * Tracks open-ended deletions through `ops` in execution order. `before` is the key from which everything is deleted
 * beforehand, and the result is that key afterwards. Returns undefined if a put would reuse the value or lease of a
 * deleted key. etcd's duplicate key check misses this case because it treats open-ended deletions as empty, and every
 * etcd member that applies such an entry panics.
 */
function openDeletionAfter(ops: readonly RequestOp[], before: string): string | undefined {
  let from = before;
  for (const { request } of ops) {
    if (request?.case === "requestDeleteRange" && isOpenEnd(request.value.rangeEnd)) {
      const begin = latin1Of(request.value.key);
      if (begin < from) from = begin;
    } else if (request?.case === "requestPut") {
      const { key, ignoreValue, ignoreLease } = request.value;
      if ((ignoreValue || ignoreLease) && latin1Of(key) >= from) return undefined;
    } else if (request?.case === "requestTxn") {
      const success = openDeletionAfter(request.value.success, from);
      const failure = openDeletionAfter(request.value.failure, from);
      if (success === undefined || failure === undefined) return undefined;
      from = success < failure ? success : failure;
    }
  }
  return from;
}

function isOpenEnd(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}

/**
 * A deleted range. Keys are Latin-1 strings, which JavaScript compares in byte order. `since` is the 1-based position
 * of the nested txn that contains the delete, or 0 for a delete directly in the op list. Puts with a greater `order`
 * must not fall in the range.
 */
export interface Deletion {
  readonly begin: string;
  readonly end: string;
  readonly since: number;
}

/** A put's key, to be checked against the deletions whose `since` is less than `order`. */
export interface OrderedPut {
  readonly key: string;
  readonly order: number;
}

/** The keys that a list of ops puts and the ranges that it deletes, including those of nested txns. */
interface WriteSet {
  readonly puts: Set<string>;
  readonly deletions: Deletion[];
}

/** As in etcd, a range end of "\0" yields an empty interval, so a put never conflicts with an open-ended deletion. */
function deletionOf({ key, rangeEnd }: DeleteRangeRequest, since: number): Deletion {
  const begin = latin1Of(key);
  return { begin, end: rangeEnd.length === 0 ? `${begin}\0` : latin1Of(rangeEnd), since };
}

/**
 * Returns the write set of `ops`, or undefined if one execution path puts a key twice or puts a key that it deletes. As
 * in etcd, nested txns are checked in order: a put may overlap the delete of a later sibling, but not that of an
 * earlier one. The two branches of a txn are mutually exclusive, so they may put the same key.
 */
function writeSetOf(ops: readonly RequestOp[]): WriteSet | undefined {
  const puts = new Set<string>();
  const deletions: Deletion[] = [];
  const orderedPuts: OrderedPut[] = [];
  for (const { request } of ops)
    if (request?.case === "requestDeleteRange") deletions.push(deletionOf(request.value, 0));
  let sibling = 0;
  for (const { request } of ops) {
    if (request?.case !== "requestTxn") continue;
    sibling++;
    const success = writeSetOf(request.value.success);
    const failure = success && writeSetOf(request.value.failure);
    if (!failure || !addPuts(puts, success, failure)) return undefined;
    for (const { puts: keys, deletions: ranges } of [success, failure]) {
      for (const key of keys) orderedPuts.push({ key, order: sibling });
      for (const { begin, end } of ranges) deletions.push({ begin, end, since: sibling });
    }
  }
  for (const { request } of ops) {
    if (request?.case !== "requestPut") continue;
    const key = latin1Of(request.value.key);
    if (puts.has(key)) return undefined;
    puts.add(key);
    orderedPuts.push({ key, order: sibling + 1 });
  }
  return isAnyDeleted(orderedPuts, deletions) ? undefined : { puts, deletions };
}

/** Adds a nested txn's puts to `puts`. Returns false if another op on the same path puts one of those keys. */
function addPuts(puts: Set<string>, success: WriteSet, failure: WriteSet): boolean {
  for (const key of failure.puts) if (puts.has(key)) return false;
  for (const key of success.puts) {
    if (puts.has(key)) return false;
    puts.add(key);
  }
  for (const key of failure.puts) puts.add(key);
  return true;
}

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
/** Up to this number of comparisons, the nested loop is faster than `sweep`. */
const plainComparisonsMax = 4096;

/** Returns true if any put's key is covered by a deletion that precedes it. */
export function isAnyDeleted(puts: OrderedPut[], deletions: Deletion[]): boolean {
  if (puts.length * deletions.length > plainComparisonsMax) return sweep(puts, deletions);
  return puts.some(({ key, order }) =>
    deletions.some(({ begin, end, since }) => since < order && begin <= key && key < end),
  );
}

/**
 * An O(n log n) version of `isAnyDeleted`, since a request may have 200,000 ops. It visits keys and range starts in
 * ascending order, keeps the ranges started so far in a min-heap by `since`, and pops those that have ended.
 */
function sweep(puts: OrderedPut[], deletions: readonly Deletion[]): boolean {
  const active = new DeletionHeap();
  const byBegin = deletions.filter(({ begin, end }) => begin < end).toSorted((a, b) => compareText(a.begin, b.begin));
  puts.sort((a, b) => compareText(a.key, b.key));
  let next = 0;
  for (const { key, order } of puts) {
    while (next < byBegin.length && byBegin[next]!.begin <= key) active.push(byBegin[next++]!);
    while (active.top !== undefined && active.top.end <= key) active.pop();
    if (active.top !== undefined && active.top.since < order) return true;
  }
  return false;
}

/** A binary heap with the smallest `since` on top. */
class DeletionHeap {
  readonly #items: Deletion[] = [];

  get top(): Deletion | undefined {
    return this.#items[0];
  }

  push(item: Deletion): void {
    const items = this.#items;
    let at = items.push(item) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (items[parent]!.since <= item.since) break;
      items[at] = items[parent]!;
      at = parent;
    }
    items[at] = item;
  }

  pop(): void {
    const items = this.#items;
    const last = items.pop()!;
    if (items.length === 0) return;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= items.length) break;
      if (child + 1 < items.length && items[child + 1]!.since < items[child]!.since) child++;
      if (items[child]!.since >= last.since) break;
      items[at] = items[child]!;
      at = child;
    }
    items[at] = last;
  }
}

/** Returns true if a txn contains only ranges, and no nested txn, so that it need not be proposed. */
export function isTxnReadonly(txn: TxnRequest): boolean {
  const isRange = ({ request }: RequestOp): boolean => request?.case === "requestRange";
  return txn.success.every(isRange) && txn.failure.every(isRange);
}

/** Returns true if a read-only txn can be served from local state. This includes a txn without ops. */
export function isTxnSerializable(txn: TxnRequest): boolean {
  const isLocal = ({ request }: RequestOp): boolean => request?.case === "requestRange" && request.value.serializable;
  return txn.success.every(isLocal) && txn.failure.every(isLocal);
}
