/** `bytes[start, end)` as a string of one character a byte: it compares as they do, and can be a Map's key. */
export function latin1Of(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString("latin1");
}
