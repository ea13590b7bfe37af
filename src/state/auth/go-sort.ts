/**
 * A port of Go's sort.Sort (pattern-defeating quicksort, src/sort/zsortinterface.go in Go 1.19 and later). The sort is
 * unstable, and the order in which it leaves equal items ends up in etcd's stored data. etcd and etcd-ts members must
 * produce the same order.
 */
const insertionMax = 12;
const ninetherMin = 50;
const shiftMin = 50;
const shiftsMax = 5;
const swapsOfDecreasing = 12;

/** Sorts `items` in place and returns it. */
export function sortAsGo<T>(items: T[], isLess: (a: T, b: T) => boolean): T[] {
  new Sorter(items, isLess).sort(0, items.length, 32 - Math.clz32(items.length));
  return items;
}

class Sorter<T> {
  readonly #items: T[];
  readonly #isLess: (a: T, b: T) => boolean;
  #swaps = 0;

  constructor(items: T[], isLess: (a: T, b: T) => boolean) {
    this.#items = items;
    this.#isLess = isLess;
  }

  /** Sorts the range `[a, b)`. Falls back to heapsort after `limit` bad pivots. */
  sort(a: number, b: number, limit: number): void {
    let isBalanced = true;
    let wasPartitioned = true;
    for (;;) {
      const length = b - a;
      if (length <= insertionMax) return this.#insertionSort(a, b);
      if (limit === 0) return this.#heapSort(a, b);
      if (!isBalanced) {
        this.#breakPatterns(a, b);
        limit--;
      }
      let pivot = this.#choosePivot(a, b);
      let seemsSorted = this.#swaps === 0;
      if (this.#swaps === swapsOfDecreasing) {
        this.#reverse(a, b);
        pivot = b - 1 - (pivot - a);
        seemsSorted = true;
      }
      if (isBalanced && wasPartitioned && seemsSorted && this.#partialInsertionSort(a, b)) return;
      if (a > 0 && !this.#less(a - 1, pivot)) {
        a = this.#partitionEqual(a, b, pivot);
        continue;
      }
      const { middle, isPartitioned } = this.#partition(a, b, pivot);
      wasPartitioned = isPartitioned;
      const [left, right] = [middle - a, b - middle];
      isBalanced = Math.min(left, right) >= Math.floor(length / 8);
      if (left < right) {
        this.sort(a, middle, limit);
        a = middle + 1;
      } else {
        this.sort(middle + 1, b, limit);
        b = middle;
      }
    }
  }

  #less(a: number, b: number): boolean {
    return this.#isLess(this.#items[a]!, this.#items[b]!);
  }

  #swap(a: number, b: number): void {
    const item = this.#items[a]!;
    this.#items[a] = this.#items[b]!;
    this.#items[b] = item;
  }

  #insertionSort(a: number, b: number): void {
    for (let i = a + 1; i < b; i++) for (let j = i; j > a && this.#less(j, j - 1); j--) this.#swap(j, j - 1);
  }

  #heapSort(a: number, b: number): void {
    const length = b - a;
    for (let i = Math.floor((length - 1) / 2); i >= 0; i--) this.#siftDown(i, length, a);
    for (let i = length - 1; i >= 0; i--) {
      this.#swap(a, a + i);
      this.#siftDown(0, i, a);
    }
  }

  #siftDown(root: number, end: number, first: number): void {
    for (let child = 2 * root + 1; child < end; child = 2 * root + 1) {
      if (child + 1 < end && this.#less(first + child, first + child + 1)) child++;
      if (!this.#less(first + root, first + child)) return;
      this.#swap(first + root, first + child);
      root = child;
    }
  }

  /** Swaps a few items pseudo-randomly, using Go's xorshift seeded with the length. */
  #breakPatterns(a: number, b: number): void {
    const length = b - a;
    let random = BigInt(length);
    const mask = 2n ** BigInt(32 - Math.clz32(length)) - 1n;
    const middle = a + Math.floor(length / 4) * 2;
    for (let at = middle - 1; at <= middle + 1; at++) {
      random = BigInt.asUintN(64, random ^ (random << 13n));
      random ^= random >> 7n;
      random = BigInt.asUintN(64, random ^ (random << 17n));
      const other = Number(random & mask);
      this.#swap(at, a + (other >= length ? other - length : other));
    }
  }

  /** Returns the pivot's index. Afterwards, `#swaps` indicates how sorted the range appears to be. */
  #choosePivot(a: number, b: number): number {
    const length = b - a;
    const quarter = Math.floor(length / 4);
    this.#swaps = 0;
    const samples = [a + quarter, a + quarter * 2, a + quarter * 3] as const;
    if (length < ninetherMin) return this.#median(...samples);
    const [low, middle, high] = samples;
    return this.#median(this.#medianAround(low), this.#medianAround(middle), this.#medianAround(high));
  }

  #medianAround(at: number): number {
    return this.#median(at - 1, at, at + 1);
  }

  #median(a: number, b: number, c: number): number {
    [a, b] = this.#ordered(a, b);
    [b, c] = this.#ordered(b, c);
    [a, b] = this.#ordered(a, b);
    return b;
  }

  #ordered(a: number, b: number): [number, number] {
    if (!this.#less(b, a)) return [a, b];
    this.#swaps++;
    return [b, a];
  }

  #reverse(a: number, b: number): void {
    for (let [i, j] = [a, b - 1]; i < j; i++, j--) this.#swap(i, j);
  }

  /**
   * Tries to finish a nearly sorted range. Returns false if it is too unsorted, or unsorted and too short to be worth
   * trying.
   */
  #partialInsertionSort(a: number, b: number): boolean {
    let i = a + 1;
    for (let shift = 0; shift < shiftsMax; shift++) {
      while (i < b && !this.#less(i, i - 1)) i++;
      if (i === b) return true;
      if (b - a < shiftMin) return false;
      this.#swap(i, i - 1);
      if (i - a >= 2) for (let j = i - 1; j >= 1 && this.#less(j, j - 1); j--) this.#swap(j, j - 1);
      if (b - i >= 2) for (let j = i + 1; j < b && this.#less(j, j - 1); j++) this.#swap(j, j - 1);
    }
    return false;
  }

  /**
   * Moves items equal to the pivot to the front and returns where the greater ones start. Assumes that no item is less.
   */
  #partitionEqual(a: number, b: number, pivot: number): number {
    this.#swap(a, pivot);
    let [i, j] = [a + 1, b - 1];
    for (;;) {
      while (i <= j && !this.#less(a, i)) i++;
      while (i <= j && this.#less(a, j)) j--;
      if (i > j) return i;
      this.#swap(i++, j--);
    }
  }

  /** Moves items less than the pivot before it, and returns the pivot's new index. */
  #partition(a: number, b: number, pivot: number): { readonly middle: number; readonly isPartitioned: boolean } {
    this.#swap(a, pivot);
    let [i, j] = [a + 1, b - 1];
    for (let isPartitioned = true; ; isPartitioned = false) {
      while (i <= j && this.#less(i, a)) i++;
      while (i <= j && !this.#less(j, a)) j--;
      if (i > j) {
        this.#swap(j, a);
        return { middle: j, isPartitioned };
      }
      this.#swap(i++, j--);
    }
  }
}
