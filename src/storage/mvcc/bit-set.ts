/** A set of small integers, with one bit for each. */
export class BitSet {
  #words = new Int32Array(2);
  size = 0;

  /** A number that is greater than all elements. */
  get end(): number {
    return 32 * this.#words.length;
  }

  has(element: number): boolean {
    return element < this.end && (this.#words[element >>> 5]! & (1 << element)) !== 0;
  }

  add(element: number): void {
    if (this.has(element)) return;
    if (element >= this.end) {
      const larger = new Int32Array(2 * (element >>> 5));
      larger.set(this.#words);
      this.#words = larger;
    }
    this.#words[element >>> 5]! |= 1 << element;
    this.size++;
  }

  delete(element: number): void {
    if (!this.has(element)) return;
    this.#words[element >>> 5]! &= ~(1 << element);
    this.size--;
  }

  /** Returns the least element in `[from, end)`, or −1 if there is none. */
  next(from: number, end: number): number {
    const limit = Math.min(end, this.end);
    for (let at = from; at < limit; at = (at | 31) + 1) {
      const bits = this.#words[at >>> 5]! >>> at;
      if (bits === 0) continue;
      const element = at + 31 - Math.clz32(bits & -bits);
      return element < limit ? element : -1;
    }
    return -1;
  }
}
