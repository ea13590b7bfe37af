/**
 * A stable radix sort of slots by time. For 100,000 slots it takes a few milliseconds, where a comparison sort takes
 * about a hundred.
 */
const digitBits = 16;
const digits = 4;
const bucketCount = 1 << digitBits;

/** Returns `slots[0, count)` sorted by `times[slot]`, which must not be negative. */
export function sortByTime(slots: Uint32Array, count: number, times: Float64Array): Uint32Array {
  // Non-negative float64 values sort in the same order as their bit patterns.
  const words = new Uint16Array(times.buffer, times.byteOffset, times.length * digits);
  let from: Uint32Array = slots;
  let to: Uint32Array = new Uint32Array(count);
  const ends = new Uint32Array(bucketCount + 1);
  for (let digit = 0; digit < digits; digit++) {
    ends.fill(0);
    for (let i = 0; i < count; i++) ends[words[from[i]! * digits + digit]! + 1]!++;
    for (let i = 0; i < bucketCount; i++) ends[i + 1]! += ends[i]!;
    for (let i = 0; i < count; i++) to[ends[words[from[i]! * digits + digit]!]!++] = from[i]!;
    [from, to] = [to, from];
  }
  return from.subarray(0, count);
}
