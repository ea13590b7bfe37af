/** Copies of bytes, and why a byte array's own `slice` is none. */

/**
 * `bytes[start, end)` in memory of their own. `bytes.slice` would do that for a Uint8Array, but a Buffer is one, too, by
 * its type, and its `slice` is a view: the "copy" then changes when the memory is used again.
 */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  const copy = new Uint8Array(Math.max(0, end - start));
  copy.set(bytes.subarray(start, end));
  return copy;
}

/**
 * Marks the `slice` of every byte array as deprecated, so that the linter refuses it: whether the array is a Buffer, whose
 * `slice` is a view, its type does not tell.
 */
declare global {
  interface Uint8Array<TArrayBuffer extends ArrayBufferLike> {
    /** @deprecated A Buffer's is a view, no copy: `copyOf` copies, `subarray` does not. */
    slice(this: Uint8Array<ArrayBufferLike>, start?: number, end?: number): Uint8Array<ArrayBuffer>;
  }
}
