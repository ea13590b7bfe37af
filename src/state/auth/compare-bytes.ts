/**
 * Compares `a` with `bytes[start, end)` lexicographically. Returns a negative number if `a` sorts first, 0 if equal,
 * and otherwise a positive number.
 */
export function compareBytes(a: Uint8Array, bytes: Uint8Array, start: number, end: number): number {
  const length = Math.min(a.length, end - start);
  for (let i = 0; i < length; i++) {
    const difference = a[i]! - bytes[start + i]!;
    if (difference !== 0) return difference;
  }
  return a.length - (end - start);
}
