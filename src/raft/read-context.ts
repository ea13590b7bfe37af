/**
 * Encodes a number as the context of a read or a heartbeat: eight little-endian bytes.
 *
 * Neither function uses a DataView, because V8 would move each small array off its heap to create one.
 */

const contextLength = 8;

export function encodeReadContext(value: number): Uint8Array {
  const context = new Uint8Array(contextLength);
  for (let i = 0, rest = value; i < contextLength; i++, rest = Math.floor(rest / 256)) context[i] = rest & 0xff;
  return context;
}

/** Returns -1 if the context is malformed. */
export function decodeReadContext(context: Uint8Array): number {
  if (context.length !== contextLength) return -1;
  let value = 0;
  for (let i = contextLength - 1; i >= 0; i--) value = value * 256 + context[i]!;
  return Number.isSafeInteger(value) ? value : -1;
}
