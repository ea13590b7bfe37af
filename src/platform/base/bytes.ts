/** Copies, compares and converts spans of byte arrays. */

/**
 * Returns a copy of `bytes[start, end)`. `Uint8Array.slice` would copy too, but a Buffer also has that type and its
 * `slice` returns a view, which changes when the memory is reused.
 */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  const copy = new Uint8Array(Math.max(0, end - start));
  copy.set(bytes.subarray(start, end));
  return copy;
}

/**
 * Marks `slice` as deprecated on all byte arrays, so that the linter rejects it. The type does not reveal whether an
 * array is a Buffer, whose `slice` returns a view.
 */
declare global {
  interface Uint8Array<TArrayBuffer extends ArrayBufferLike> {
    /** @deprecated On a Buffer this returns a view, not a copy. Use `copyOf` for a copy or `subarray` for a view. */
    slice(this: Uint8Array<ArrayBufferLike>, start?: number, end?: number): Uint8Array<ArrayBuffer>;
  }
}

/**
 * Converts `bytes[start, end)` to a string with one character per byte. The string sorts like the bytes and can be used
 * as a Map key.
 */
export function latin1Of(bytes: Uint8Array, start = 0, end = bytes.length): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString("latin1");
}

/**
 * Compares `a[aStart, aEnd)` with `b[bStart, bEnd)` bytewise. The result is negative if `a` sorts first, and 0 if they
 * are equal. The arguments are those of `a.compare(b, …)` on a Buffer, which is slower for spans as short as keys.
 */
export function compareBytes(
  a: Uint8Array,
  b: Uint8Array,
  bStart = 0,
  bEnd = b.length,
  aStart = 0,
  aEnd = a.length,
): number {
  const length = Math.min(aEnd - aStart, bEnd - bStart);
  for (let i = 0; i < length; i++) {
    const difference = a[aStart + i]! - b[bStart + i]!;
    if (difference !== 0) return difference;
  }
  return aEnd - aStart - (bEnd - bStart);
}

/** Returns whether a range end is the single zero byte that stands for the end of the keyspace. */
export function isOpenEnd(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return end - start === 1 && bytes[start] === 0;
}
