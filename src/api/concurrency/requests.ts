/** Builds the KV requests for locks and elections, in the same way as Go's concurrency package. */
import {
  CompareResult,
  CompareTarget,
  SortOrder,
  SortTarget,
  type CompareInit,
  type PutRequestInit,
  type RangeRequestInit,
  type RangeResponse,
  type RequestOpInit,
  type TxnRequestInit,
  type TxnResponse,
} from "../../proto/index.js";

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

/** A contender's key and the lease attached to it. */
interface Contender {
  readonly prefix: Uint8Array;
  readonly key: Uint8Array;
  readonly lease: bigint;
}

/** Returns the contender for a lock or election name and a lease. As in Go, a negative lease ID has a minus sign. */
export function contenderOf(name: Uint8Array, lease: bigint): Contender {
  const prefix = prefixOf(name);
  return { prefix, key: Buffer.concat([prefix, Buffer.from(lease.toString(16))]), lease };
}

export function prefixOf(name: Uint8Array): Uint8Array {
  return Buffer.concat([name, Buffer.from("/")]);
}

/** Returns the range end for a prefix. The prefix ends in "/", and "0" is the next byte value. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  return Buffer.concat([prefix.subarray(0, -1), Buffer.from("0")]);
}

/** Builds the request for the oldest key under the prefix, which belongs to the lock holder or leader. */
export function oldest(prefix: Uint8Array): RangeRequestInit {
  return {
    key: prefix,
    rangeEnd: prefixEnd(prefix),
    limit: 1,
    sortOrder: SortOrder.ASCEND,
    sortTarget: SortTarget.CREATE,
  };
}

/** Builds the request for the newest key under the prefix that was created at or before `maxCreateRevision`. */
export function newestUpTo(prefix: Uint8Array, maxCreateRevision: number): RangeRequestInit {
  return { ...oldest(prefix), sortOrder: SortOrder.DESCEND, maxCreateRevision };
}

/**
 * Builds the transaction that creates the contender's key if it does not exist. Both branches also read the lock
 * holder.
 */
export function acquire({ prefix, key, lease }: Contender): TxnRequestInit {
  const owner: RequestOpInit = { request: { case: "requestRange", value: oldest(prefix) } };
  return {
    compare: [createdAt(key, 0)],
    success: [put({ key, lease }), owner],
    failure: [{ request: { case: "requestRange", value: { key } } }, owner],
  };
}

/** Builds the transaction that creates the candidate's key with its value if it does not exist. */
export function campaignTxn({ key, lease }: Contender, value: Uint8Array): TxnRequestInit {
  return {
    compare: [createdAt(key, 0)],
    success: [put({ key, lease, value })],
    failure: [{ request: { case: "requestRange", value: { key } } }],
  };
}

/** Puts `value` if the key is still the one created at `revision`. */
export function putIfCreatedAt(revision: number, request: PutRequestInit & { key: Uint8Array }): TxnRequestInit {
  return { compare: [createdAt(request.key, revision)], success: [put(request)] };
}

/** Deletes the key if it is still the one created at `revision`. */
export function deleteIfCreatedAt(revision: number, key: Uint8Array): TxnRequestInit {
  return {
    compare: [createdAt(key, revision)],
    success: [{ request: { case: "requestDeleteRange", value: { key } } }],
  };
}

/** Returns the response to operation `index` of a transaction, which must have been a range. */
export function rangeResponseAt({ responses }: TxnResponse, index: number): RangeResponse {
  const response = responses[index]?.response;
  if (response?.case !== "responseRange")
    throw new Error(`transaction: operation ${index} did not return a range response`);
  return response.value;
}

/** Returns the create revision of the contender's key, given the response to `acquire` or `campaignTxn`. */
export function createRevisionOf(response: TxnResponse): number {
  if (response.succeeded) return response.header?.revision ?? 0;
  return rangeResponseAt(response, 0).kvs[0]?.createRevision ?? 0;
}

function createdAt(key: Uint8Array, revision: number): CompareInit {
  return {
    key,
    result: CompareResult.EQUAL,
    target: CompareTarget.CREATE,
    targetUnion: { case: "createRevision", value: revision },
  };
}

function put(value: PutRequestInit): RequestOpInit {
  return { request: { case: "requestPut", value } };
}
