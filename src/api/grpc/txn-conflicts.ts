/**
 * Finds the conflicting writes for which a Txn is rejected with "duplicate key given in txn request". The ops of one
 * branch, including those of nested txns, conflict if:
 *
 * 1. Two puts have the same key, unless they are in opposite branches of a nested txn.
 * 2. A put's key is in a range that is deleted at a lower rank. etcd visits the branch's own deletes first (rank 0),
 *    then each nested txn in order (ranks 1 to n), then its own puts (rank n + 1). It treats an open-ended range as
 *    empty.
 * 3. A put keeps the value or lease of a key that an earlier open-ended delete removes. etcd lacks this rule, and every
 *    etcd member that applies such an entry panics.
 *
 * Keys are Latin-1 strings here, which JavaScript compares in byte order.
 */
import { latin1Of } from "../../platform/base/index.js";
import type { DeleteRangeRequest, RequestOp } from "../../proto/index.js";

export interface RankedPut {
  readonly key: string;
  readonly rank: number;
}

export interface RankedDeletion {
  readonly begin: string;
  readonly end: string;
  readonly rank: number;
}

/** The keys that a branch may put and the ranges that it may delete. */
interface WriteSet {
  readonly keys: ReadonlySet<string>;
  readonly deletions: readonly RankedDeletion[];
}

/** Result of examining a branch whose ops conflict. */
const conflict = null;
const aboveAllKeys = "\u{10ffff}";
/** Up to this number of comparisons, a nested loop is faster than `sweep`. */
const plainComparisonsMax = 4096;

/** Returns true if the ops of a branch conflict. */
export function hasConflict(ops: readonly RequestOp[]): boolean {
  // The common case, which includes all writes of a kube-apiserver.
  if (ops.length <= 1 && ops[0]?.request?.case !== "requestTxn") return false;
  return writeSetOf(ops) === conflict || followOpenDeletes(ops, aboveAllKeys) === conflict;
}

/** Collects the writes of a branch, and applies rules 1 and 2. */
function writeSetOf(ops: readonly RequestOp[]): WriteSet | typeof conflict {
  const puts: RankedPut[] = [];
  const deletions: RankedDeletion[] = [];
  let rank = 1;
  for (const { request } of ops) {
    if (request?.case === "requestDeleteRange") deletions.push(ownDeletion(request.value));
    if (request?.case !== "requestTxn") continue;
    const success = writeSetOf(request.value.success);
    const failure = writeSetOf(request.value.failure);
    if (success === conflict || failure === conflict) return conflict;
    for (const key of success.keys) puts.push({ key, rank });
    for (const key of failure.keys) if (!success.keys.has(key)) puts.push({ key, rank });
    for (const { begin, end } of success.deletions) deletions.push({ begin, end, rank });
    for (const { begin, end } of failure.deletions) deletions.push({ begin, end, rank });
    rank++;
  }
  for (const { request } of ops)
    if (request?.case === "requestPut") puts.push({ key: latin1Of(request.value.key), rank });
  const keys = new Set<string>();
  for (const { key } of puts) keys.add(key);
  return keys.size < puts.length || isAnyDeleted(puts, deletions) ? conflict : { keys, deletions };
}

function ownDeletion({ key, rangeEnd }: DeleteRangeRequest): RankedDeletion {
  const begin = latin1Of(key);
  return { begin, end: rangeEnd.length === 0 ? `${begin}\0` : latin1Of(rangeEnd), rank: 0 };
}

/** Returns true if any put's key is in a range that is deleted at a lower rank. May reorder both arrays. */
export function isAnyDeleted(puts: RankedPut[], deletions: RankedDeletion[]): boolean {
  if (puts.length * deletions.length > plainComparisonsMax) return sweep(puts, deletions);
  return puts.some(({ key, rank }) =>
    deletions.some((range) => range.rank < rank && range.begin <= key && key < range.end),
  );
}

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/**
 * An O(n log n) version of `isAnyDeleted`, since a request may have 200,000 ops. It visits the keys in ascending order.
 * A key is deleted if a range that has begun by then, and has a lower rank, ends after it.
 */
function sweep(puts: RankedPut[], deletions: RankedDeletion[]): boolean {
  puts.sort((a, b) => compareText(a.key, b.key));
  deletions.sort((a, b) => compareText(a.begin, b.begin));
  const begun = new RangeEnds(puts.reduce((highest, { rank }) => Math.max(highest, rank), 0));
  let next = 0;
  for (const { key, rank } of puts) {
    while (next < deletions.length && deletions[next]!.begin <= key) begun.add(deletions[next++]!);
    if (key < begun.greatestBelow(rank)) return true;
  }
  return false;
}

/** A Fenwick tree that finds the greatest end among the ranges below a rank. */
class RangeEnds {
  readonly #ends: string[];

  constructor(rankMax: number) {
    this.#ends = Array.from({ length: rankMax + 1 }, () => "");
  }

  add({ end, rank }: RankedDeletion): void {
    for (let i = rank + 1; i < this.#ends.length; i += i & -i) if (end > this.#ends[i]!) this.#ends[i] = end;
  }

  greatestBelow(rank: number): string {
    let greatest = "";
    for (let i = rank; i > 0; i -= i & -i) if (this.#ends[i]! > greatest) greatest = this.#ends[i]!;
    return greatest;
  }
}

/**
 * Applies rule 3 to the ops in execution order. All keys from `deletedFrom` on may have been deleted before the ops.
 * Returns that bound as of after them.
 */
function followOpenDeletes(ops: readonly RequestOp[], deletedFrom: string): string | typeof conflict {
  for (const { request } of ops) {
    if (request?.case === "requestDeleteRange") {
      const { key, rangeEnd } = request.value;
      const isOpenEnded = rangeEnd.length === 1 && rangeEnd[0] === 0;
      if (isOpenEnded && latin1Of(key) < deletedFrom) deletedFrom = latin1Of(key);
    } else if (request?.case === "requestPut") {
      const { key, ignoreValue, ignoreLease } = request.value;
      if ((ignoreValue || ignoreLease) && latin1Of(key) >= deletedFrom) return conflict;
    } else if (request?.case === "requestTxn") {
      const success = followOpenDeletes(request.value.success, deletedFrom);
      const failure = followOpenDeletes(request.value.failure, deletedFrom);
      if (success === conflict || failure === conflict) return conflict;
      deletedFrom = success < failure ? success : failure;
    }
  }
  return deletedFrom;
}
