/** Converts a lease ID to a bigint from the two 32-bit halves that most of the code uses. */

/** Returns the ID as an unsigned 64-bit integer. */
export function leaseIdOf(low: number, high: number): bigint {
  return (BigInt(high) << 32n) | BigInt(low);
}

/** Returns the ID as the signed int64 used in the protocol. */
export function signedLeaseIdOf(low: number, high: number): bigint {
  return BigInt.asIntN(64, leaseIdOf(low, high));
}
