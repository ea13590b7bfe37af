/**
 * Indexes watchers by the keys that they watch: a hash table for single keys, and an interval tree for ranges. A change
 * finds its watchers without visiting those of other keys.
 *
 * The watchers of one key or one range form a list through the watcher table. The list's head is stored in the hash
 * table or in the range's node. The tree is a treap ordered by (start, end). Its keys are Latin-1 strings, which
 * compare like the bytes, and each node stores the greatest end in its subtree.
 *
 * Invariants: a watcher is in at most one index. Nothing is added or removed while `match` runs.
 */
import { fail, type Prng } from "../../platform/base/index.js";
import { Buckets } from "./buckets.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/** Called for each watcher whose range contains the key. */
export interface MatchVisitor {
  matched(watcher: Watcher): void;
}

class Node {
  readonly start: string;
  readonly end: string | null;
  readonly priority: number;
  /** The greatest end in this subtree, or null if some range is unbounded. */
  maxEnd: string | null;
  left: Node | null = null;
  right: Node | null = null;
  head: Watcher = none;

  constructor(start: string, end: string | null, priority: number) {
    this.start = start;
    this.end = end;
    this.maxEnd = end;
    this.priority = priority;
  }
}

function maxEndOf(a: string | null, b: string | null): string | null {
  return a === null || b === null ? null : a > b ? a : b;
}

function compare(start: string, end: string | null, node: { start: string; end: string | null }): number {
  if (start !== node.start) return start < node.start ? -1 : 1;
  if (end === node.end) return 0;
  if (end === null || node.end === null) return end === null ? 1 : -1;
  return end < node.end ? -1 : 1;
}

function update(node: Node): Node {
  let { end } = node;
  if (node.left !== null) end = maxEndOf(end, node.left.maxEnd);
  if (node.right !== null) end = maxEndOf(end, node.right.maxEnd);
  node.maxEnd = end;
  return node;
}

/** Joins two trees. All ranges of `a` must sort before those of `b`. */
function join(a: Node | null, b: Node | null): Node | null {
  if (a === null) return b;
  if (b === null) return a;
  if (a.priority > b.priority) {
    a.right = join(a.right, b);
    return update(a);
  }
  b.left = join(a, b.left);
  return update(b);
}

function insert(root: Node | null, node: Node): Node {
  if (root === null) return node;
  if (compare(node.start, node.end, root) < 0) {
    root.left = insert(root.left, node);
    return root.left.priority > root.priority ? rotateRight(root, root.left) : update(root);
  }
  root.right = insert(root.right, node);
  return root.right.priority > root.priority ? rotateLeft(root, root.right) : update(root);
}

function rotateRight(root: Node, left: Node): Node {
  root.left = left.right;
  left.right = update(root);
  return update(left);
}

function rotateLeft(root: Node, right: Node): Node {
  root.right = right.left;
  right.left = update(root);
  return update(right);
}

function remove(root: Node | null, node: Node): Node | null {
  if (root === null) return null;
  if (root === node) return join(root.left, root.right);
  if (compare(node.start, node.end, root) < 0) root.left = remove(root.left, node);
  else root.right = remove(root.right, node);
  return update(root);
}

/**
 * Registry of the watcher indexes (`RangeIndex`) in use. Each gets a fresh number, which its watchers store in their
 * `group` field.
 */
export class RangeIndices {
  readonly #table: WatcherTable;
  readonly #prng: Prng;
  readonly #open = new Map<number, RangeIndex>();
  #last = 0;

  constructor(table: WatcherTable, prng: Prng) {
    this.#table = table;
    this.#prng = prng;
  }

  open(): RangeIndex {
    this.#last = (this.#last + 1) & 0x7fff_ffff;
    const index = new RangeIndex(this.#last, this.#table, this.#prng);
    this.#open.set(this.#last, index);
    return index;
  }

  /** Unregisters an index. Its watchers must have been moved to another index or removed. */
  close(index: RangeIndex): void {
    this.#open.delete(index.number);
  }

  /** Returns the index that contains the watcher. */
  of(watcher: Watcher): RangeIndex | undefined {
    return this.#open.get(this.#table.group(watcher));
  }
}

export class RangeIndex {
  readonly number: number;
  readonly #table: WatcherTable;
  readonly #prng: Prng;
  /** Hash table of single-key watchers. It holds the first in the list of watchers of each key. */
  readonly #singles: Buckets;
  #root: Node | null = null;
  #size = 0;

  constructor(number: number, table: WatcherTable, prng: Prng) {
    this.number = number;
    this.#table = table;
    this.#prng = prng;
    this.#singles = new Buckets(table.byKey);
  }

  get size(): number {
    return this.#size;
  }

  /** Adds a watcher, which must not be in a list or in another index that is still in use. */
  add(watcher: Watcher): void {
    const table = this.#table;
    this.#size++;
    table.setGroup(watcher, this.number);
    if (table.isSingle(watcher)) return this.#addSingle(watcher);
    const [start, end] = [table.startText(watcher), table.endText(watcher)];
    let node = this.#find(start, end);
    if (node === null) {
      node = new Node(start, end, this.#prng.uint32());
      this.#root = insert(this.#root, node);
    }
    this.#putFirst(watcher, node.head);
    node.head = watcher;
  }

  /** Removes a watcher, which must be in this index. */
  delete(watcher: Watcher): void {
    const table = this.#table;
    const group = table.group(watcher);
    if (group !== this.number) fail("watch: watcher is not in this index", { watcher, group, index: this.number });
    this.#size--;
    table.setGroup(watcher, none);
    const [before, after] = [table.previous(watcher), table.next(watcher)];
    table.link(before, after);
    if (before !== none) return;
    if (table.isSingle(watcher)) this.#replaceFirst(watcher, after);
    else this.#setHead(watcher, after);
  }

  /** Calls `visitor` for each watcher whose range contains the key `bytes[start, end)`. */
  match(bytes: Uint8Array, start: number, end: number, visitor: MatchVisitor): void {
    const table = this.#table;
    if (this.#singles.size > 0) {
      let watcher = this.#singles.first(table.hashOf(bytes, start, end));
      while (watcher !== none && !table.startsAt(watcher, bytes, start, end)) watcher = table.byKey.next(watcher);
      for (; watcher !== none; watcher = table.next(watcher)) visitor.matched(watcher);
    }
    this.#stab(this.#root, bytes, start, end, visitor);
  }

  /** Returns all watchers, in no particular order. */
  all(): Watcher[] {
    const table = this.#table;
    const found: Watcher[] = [];
    const list = (head: Watcher): void => {
      for (let watcher = head; watcher !== none; watcher = table.next(watcher)) found.push(watcher);
    };
    const walk = (node: Node | null): void => {
      if (node === null) return;
      walk(node.left);
      list(node.head);
      walk(node.right);
    };
    for (const first of this.#singles.all()) list(first);
    walk(this.#root);
    return found;
  }

  #putFirst(watcher: Watcher, head: Watcher): void {
    this.#table.link(none, watcher);
    this.#table.link(watcher, head);
  }

  #addSingle(watcher: Watcher): void {
    const table = this.#table;
    let first = this.#singles.first(table.byKey.hash(watcher));
    while (first !== none && !table.haveSameStart(first, watcher)) first = table.byKey.next(first);
    this.#putFirst(watcher, first);
    if (first === none) this.#singles.add(watcher);
    else this.#singles.replace(first, watcher);
  }

  /** Updates the hash table after the first watcher of a key was removed. `after` is the new head of its list. */
  #replaceFirst(watcher: Watcher, after: Watcher): void {
    if (after === none) this.#singles.delete(watcher);
    else this.#singles.replace(watcher, after);
  }

  /** Updates the tree after the first watcher of a range was removed. */
  #setHead(watcher: Watcher, head: Watcher): void {
    const node = this.#find(this.#table.startText(watcher), this.#table.endText(watcher))!;
    node.head = head;
    if (head === none) this.#root = remove(this.#root, node);
  }

  #find(start: string, end: string | null): Node | null {
    let node = this.#root;
    while (node !== null) {
      const order = compare(start, end, node);
      if (order === 0) return node;
      node = order < 0 ? node.left : node.right;
    }
    return null;
  }

  #stab(node: Node | null, bytes: Uint8Array, start: number, end: number, visitor: MatchVisitor): void {
    if (node === null || !isBelow(bytes, start, end, node.maxEnd)) return;
    this.#stab(node.left, bytes, start, end, visitor);
    if (isBelow(bytes, start, end, node.start)) return;
    if (isBelow(bytes, start, end, node.end)) {
      for (let watcher = node.head; watcher !== none; watcher = this.#table.next(watcher)) visitor.matched(watcher);
    }
    this.#stab(node.right, bytes, start, end, visitor);
  }
}

/** Returns whether the key `bytes[start, end)` sorts before a bound. Null is above all keys. */
function isBelow(bytes: Uint8Array, start: number, end: number, bound: string | null): boolean {
  if (bound === null) return true;
  const common = Math.min(end - start, bound.length);
  for (let i = 0; i < common; i++) {
    const difference = bytes[start + i]! - bound.charCodeAt(i);
    if (difference !== 0) return difference < 0;
  }
  return common < bound.length;
}
