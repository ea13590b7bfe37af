/**
 * A stable merge sort that yields periodically, so that a large sort does not block its thread.
 *
 *   for (const steps = sortInSlices(order, before, 10_000); ;) { const { done, value } = steps.next(); … }
 */

/**
 * Sorts the indexes in `order` by the less-than function `before`, yielding after at most `sliceMax` moves or
 * comparisons. Returns the sorted array, which is not necessarily `order` itself.
 */
export function* sortInSlices(
  order: Uint32Array,
  before: (a: number, b: number) => boolean,
  sliceMax: number,
): Generator<undefined, Uint32Array> {
  const { length } = order;
  let from: Uint32Array = order;
  let to: Uint32Array = new Uint32Array(length);
  let stepsLeft = sliceMax;
  for (let width = 1; width < length; width *= 2) {
    for (let start = 0; start < length; start += 2 * width) {
      const middle = Math.min(start + width, length);
      const end = Math.min(start + 2 * width, length);
      const isOrdered = middle === end || !before(from[middle]!, from[middle - 1]!);
      if (--stepsLeft === 0) {
        stepsLeft = sliceMax;
        yield;
      }
      let a = start;
      let b = middle;
      for (let at = start; at < end; at++) {
        const takesFirst = a < middle && (isOrdered || b === end || !before(from[b]!, from[a]!));
        to[at] = takesFirst ? from[a++]! : from[b++]!;
        if (--stepsLeft > 0) continue;
        stepsLeft = sliceMax;
        yield;
      }
    }
    [from, to] = [to, from];
  }
  return from;
}

/** Returns the indexes 0 to `count - 1`. */
export function ascending(count: number): Uint32Array {
  const order = new Uint32Array(count);
  for (let i = 0; i < count; i++) order[i] = i;
  return order;
}
