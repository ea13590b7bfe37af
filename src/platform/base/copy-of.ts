/** Copies byte arrays safely. A byte array's own `slice` method does not always copy. */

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
