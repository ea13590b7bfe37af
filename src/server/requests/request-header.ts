/**
 * Extracts the request ID from a committed entry, so that the call waiting for it can be found. Runs once per committed
 * entry, so it reads in place and does not allocate.
 */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import type { RequestIdGenerator } from "./request-id.js";
import { FieldCursor, ProtoError, RequestField, RequestHeaderTag } from "../../proto/index.js";

/** Protobuf tag of the header field (wire type 2, length-delimited). */
const headerTag = RequestField.Header * 8 + 2;

const fields = new FieldCursor();

/**
 * Returns the sequence number (low 48 bits) of the request ID in the InternalRaftRequest `bytes[start, end)`. Returns
 * -1 if the ID does not have this member's prefix or the bytes are not such a request.
 */
export function ownSequenceOf(bytes: Uint8Array, start: number, end: number, ids: RequestIdGenerator): number {
  try {
    fields.reset(bytes, start, end);
    do {
      if (!fields.next()) return -1;
    } while (fields.tag !== headerTag);
    fields.reset(bytes, fields.start, fields.end);
    if (!fields.next() || fields.tag !== RequestHeaderTag.Id) return -1;
  } catch (error) {
    if (error instanceof ProtoError) return -1;
    throw error;
  }
  if (fields.high >>> 16 !== ids.prefix) return -1;
  return (fields.high & 0xffff) * 2 ** 32 + (fields.low >>> 0);
}

/**
 * Returns the highest request ID sequence number among the entries in `batches` that this member proposed, or -1 if
 * there are none.
 */
export function highestOwnSequence(batches: readonly EntryBatch[], ids: RequestIdGenerator): number {
  let highest = -1;
  for (const batch of batches) {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      if (batch.typeOf(index) !== EntryType.Normal) continue;
      highest = Math.max(highest, ownSequenceOf(batch.bytes, batch.startOf(index), batch.endOf(index), ids));
    }
  }
  return highest;
}
