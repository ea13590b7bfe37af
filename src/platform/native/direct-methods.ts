/**
 * Completes an object of the addon with the methods that run for every request. The addon creates them separately, as
 * functions that are cheaper to call. See `native/addon/src/direct.rs`.
 */

/** An object of the addon that lacks some of the methods of `T` until it is passed to `withDirectMethods`. */
export interface Incomplete<T> {
  directMethods(): Partial<T>;
}

export function withDirectMethods<T>(handle: Incomplete<T>): T {
  // The cast is safe because the object's own methods and the direct ones together make up `T`.
  return Object.assign(handle, handle.directMethods()) as T;
}
