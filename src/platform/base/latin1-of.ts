/**
 * Converts `bytes[start, end)` to a string with one character per byte. The string sorts like the bytes and can be used
 * as a Map key.
 */
export function latin1Of(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString("latin1");
}
