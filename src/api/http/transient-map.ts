/**
 * A map for short-lived values that refer to large buffers.
 *
 * A `Map` with frequent deletions replaces its hash table every few entries. V8 leaves the values in the old table, and
 * frees that only in a full collection. Until then they survive every minor collection, together with their buffers.
 * Here, an old table retains only empty cells.
 */

/** A class, because V8 would learn to allocate an object literal in the old generation, and its value with it. */
class Cell<Value> {
  value: Value | undefined;

  constructor(value: Value) {
    this.value = value;
  }
}

export class TransientMap<Key, Value> {
  readonly #cells = new Map<Key, Cell<Value>>();

  get size(): number {
    return this.#cells.size;
  }

  has(key: Key): boolean {
    return this.#cells.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#cells.get(key)?.value;
  }

  keys(): Iterable<Key> {
    return this.#cells.keys();
  }

  set(key: Key, value: Value): void {
    this.#cells.set(key, new Cell(value));
  }

  delete(key: Key): void {
    const cell = this.#cells.get(key);
    if (cell !== undefined) cell.value = undefined;
    this.#cells.delete(key);
  }
}
