/** Encodes and decodes big-endian uint64 values, the format of the consistent index and the term in `meta`. */

export function encodeUint64(value: number): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(value));
  return bytes;
}

/** Decodes a value read from disk. Throws unless it is 8 bytes long and a safe integer. */
export function decodeUint64(bytes: Uint8Array): number {
  if (bytes.length !== 8) throw new Error(`backend: a number in meta has ${bytes.length} bytes instead of 8`);
  const value = new DataView(bytes.buffer, bytes.byteOffset, 8).getBigUint64(0);
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw new Error(`backend: unsafe number ${value} in meta`);
  return Number(value);
}
