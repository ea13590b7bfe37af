/**
 * The backend encoding of a lease: the key is its int64 ID in big-endian order, and the value is a leasepb.Lease. The
 * encoders work on the ID's 32-bit halves, so that a grant allocates no bigint.
 */
import { decodeLease, highOf, lowOf, writeVarint, writeVarintHalves } from "../../proto/index.js";
import type { BackendEntry } from "../../storage/backend/index.js";

interface LeaseRecord {
  readonly low: number;
  readonly high: number;
  readonly ttl: number;
  readonly remainingTtl: number;
}

/** Returns the record's key in a shared buffer, which is valid until the next call. */
export function recordKey(low: number, high: number): Uint8Array {
  keyView.setUint32(0, high);
  keyView.setUint32(4, low);
  return key;
}

const key = new Uint8Array(8);
const keyView = new DataView(key.buffer);
const value = new Uint8Array(40);

/** Returns the record's value in a shared buffer, which is valid until the next call. */
export function recordValue(low: number, high: number, ttl: number, remainingTtl: number): Uint8Array {
  value[0] = 0x08;
  let at = writeVarintHalves(low, high, value, 1);
  if (ttl !== 0) {
    value[at++] = 0x10;
    at = writeVarint(ttl, value, at);
  }
  if (remainingTtl !== 0) {
    value[at++] = 0x18;
    at = writeVarint(remainingTtl, value, at);
  }
  return value.subarray(0, at);
}

export function readRecord(entry: BackendEntry): LeaseRecord {
  const { ID, TTL, RemainingTTL } = decodeLease(entry.value, 0, entry.value.length);
  return {
    low: lowOf(ID),
    high: highOf(ID),
    ttl: TTL,
    remainingTtl: RemainingTTL,
  };
}
