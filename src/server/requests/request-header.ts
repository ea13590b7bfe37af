/**
 * Extracts the request ID from a committed entry, so that the call waiting for it can be found. Runs once per committed
 * entry, so it reads in place and does not allocate.
 */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import type { RequestIdGenerator } from "./request-id.js";
import { RequestField, RequestHeaderTag } from "../../proto/index.js";

/** Protobuf tag of the header field (wire type 2, length-delimited). */
const headerTag = RequestField.Header * 8 + 2;

let cursor = 0;

/** Reads a varint of up to 32 significant bits and advances `cursor` past it. */
function readVarint(bytes: Uint8Array, end: number): number {
  let value = 0;
  let shift = 1;
  while (cursor < end) {
    const byte = bytes[cursor++]!;
    value += (byte & 0x7f) * shift;
    if (byte < 0x80) return value;
    shift *= 128;
  }
  return value;
}

/**
 * Returns the sequence number (low 48 bits) of the request ID in the InternalRaftRequest `bytes[start, end)`. Returns
 * -1 if the ID does not have this member's prefix or the bytes are not such a request.
 */
export function ownSequenceOf(bytes: Uint8Array, start: number, end: number, ids: RequestIdGenerator): number {
  cursor = start;
  while (cursor < end) {
    const tag = readVarint(bytes, end);
    if ((tag & 7) !== 2) {
      if ((tag & 7) !== 0) return -1;
      readVarint(bytes, end);
      continue;
    }
    const length = readVarint(bytes, end);
    if (tag === headerTag)
      return bytes[cursor] === RequestHeaderTag.Id ? readId(bytes, cursor + 1, end, ids.prefix) : -1;
    cursor += length;
  }
  return -1;
}

/** Reads a 64-bit varint. Returns its low 48 bits if the high 16 equal `prefix`, and otherwise -1. */
function readId(bytes: Uint8Array, at: number, end: number, prefix: number): number {
  let low = 0;
  let high = 0;
  let lowScale = 1;
  let highScale = 1;
  for (let i = 0; i < 10 && at < end; i++) {
    const byte = bytes[at++]!;
    const bits = byte & 0x7f;
    // The varint's bytes 0..3 hold bits 0..27 of the ID, and its bytes 4..9 hold bits 28..63.
    if (i < 4) {
      low += bits * lowScale;
      lowScale *= 128;
    } else {
      high += bits * highScale;
      highScale *= 128;
    }
    if (byte < 0x80) break;
  }
  const highOfSequence = 2 ** 20;
  if (Math.floor(high / highOfSequence) !== prefix) return -1;
  return (high % highOfSequence) * 2 ** 28 + low;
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
