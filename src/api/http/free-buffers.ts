/**
 * Frees large buffers without waiting for a garbage collection. A JSON response exists in three forms, and those of
 * consecutive responses would together exceed a small memory limit.
 */

/** Smaller buffers are left to the garbage collector. They may be part of Node.js's pool. */
const bytesMin = 128 << 10;

/** Each of `buffers` must be the only user of its `ArrayBuffer`. Large ones are empty afterward. */
export function freeBuffers(buffers: readonly Uint8Array[]): void {
  const large = buffers.filter(({ length }) => length >= bytesMin).map(({ buffer }) => buffer as ArrayBuffer);
  if (large.length === 0) return;
  // A closed port takes over the buffers in a message's transfer list, and discards them.
  const { port1 } = new MessageChannel();
  port1.close();
  port1.postMessage(null, large);
}
