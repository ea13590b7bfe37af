/** Builds the KV requests for locks and elections. Their keys and conditions are shared with clientv3. */
import { prefixEnd } from "../../platform/base/index.js";
import { createdAt, deleteOp, putOp, rangeOp, rangesOf, SortOrder, SortTarget } from "../../proto/index.js";
import type { PutRequestInit, RangeRequestInit, TxnRequestInit, TxnResponse } from "../../proto/index.js";

/** Upper bound on the overhead of a range or watch request: tags, lengths and the prefix's slashes. */
const framingBytes = 128;
/** Upper bound on `readBytesMax`, unless the limit on client messages is itself higher. */
const readBytesCap = 1 << 30;

/**
 * Returns the maximum size of a range or watch request derived from a client message of `messageBytesMax` bytes. It
 * contains the election's name twice, as the key and as the range end. Requests that go through Raft are still limited
 * by --max-request-bytes.
 */
export function readBytesMax(messageBytesMax: number): number {
  return Math.max(messageBytesMax, Math.min(2 * messageBytesMax + framingBytes, readBytesCap));
}

export type KeyRange = Pick<RangeRequestInit, "key" | "rangeEnd">;
type Put = PutRequestInit & { readonly key: Uint8Array };

/** Returns the range of the keys of all contenders for a lock or election. */
export function contendersOf(name: Uint8Array): KeyRange {
  const key = Buffer.concat([name, Buffer.from("/")]);
  return { key, rangeEnd: prefixEnd(key) };
}

/** Returns a contender's key. As in Go, a negative lease ID has a minus sign. */
export function contenderKey(name: Uint8Array, lease: bigint): Uint8Array {
  return Buffer.concat([name, Buffer.from(`/${lease.toString(16)}`)]);
}

/** Builds the request for the oldest key in the range, which belongs to the lock holder or leader. */
export function oldest(contenders: KeyRange): RangeRequestInit {
  return { ...contenders, limit: 1, sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.CREATE };
}

/** Builds the request for the newest key in the range that was created at or before `maxCreateRevision`. */
export function newestUpTo(contenders: KeyRange, maxCreateRevision: number): RangeRequestInit {
  return { ...oldest(contenders), sortOrder: SortOrder.DESCEND, maxCreateRevision };
}

/** Builds the transaction that creates a contender's key, or reads it if it exists. Both branches end with `reads`. */
export function createIfAbsent(put: Put, ...reads: readonly RangeRequestInit[]): TxnRequestInit {
  const { key } = put;
  return {
    compare: [createdAt(key, 0)],
    success: [putOp(put), ...reads.map(rangeOp)],
    failure: [{ key }, ...reads].map(rangeOp),
  };
}

/** Returns the create revision of the contender's key, given the response to `createIfAbsent`. */
export function createRevisionOf(response: TxnResponse): number {
  if (response.succeeded) return response.header?.revision ?? 0;
  return rangesOf(response)[0]?.kvs[0]?.createRevision ?? 0;
}

/** Puts a value, and then runs `reads`, if the key is still the one created at `revision`. */
export function putIfCreatedAt(revision: number, put: Put, ...reads: readonly RangeRequestInit[]): TxnRequestInit {
  return { compare: [createdAt(put.key, revision)], success: [putOp(put), ...reads.map(rangeOp)] };
}

/** Deletes the key if it is still the one created at `revision`. */
export function deleteIfCreatedAt(revision: number, key: Uint8Array): TxnRequestInit {
  return { compare: [createdAt(key, revision)], success: [deleteOp({ key })] };
}
