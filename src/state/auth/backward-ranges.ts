/**
 * Reproduces etcd's permission check for a range that ends before it starts. Such a range contains no keys, but a
 * transaction that names one is still allowed or rejected because of it, and all members must agree. etcd's result
 * depends on the shape of a red-black tree of the grants, and so on their order. This file builds the same tree.
 */
import type { KeyRange } from "./range-set.js";

interface Node {
  readonly range: KeyRange;
  /** The greatest end of this range and of all that sort before it. */
  endMax: Uint8Array | null;
  isRed: boolean;
  parent: Node | null;
  left: Node | null;
  right: Node | null;
}

/** Like `Buffer.compare`, but null (unbounded) sorts after everything. */
function compareEnds(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return Buffer.compare(a, b);
}

function isBefore(a: KeyRange, b: KeyRange): boolean {
  return (Buffer.compare(a.start, b.start) || compareEnds(a.end, b.end)) < 0;
}

function liesBetween(range: KeyRange, lo: Uint8Array, hi: Uint8Array): boolean {
  return Buffer.compare(range.start, lo) >= 0 && compareEnds(range.end, hi) <= 0;
}

function* inOrder(node: Node | null): Generator<Node> {
  if (node === null) return;
  yield* inOrder(node.left);
  yield node;
  yield* inOrder(node.right);
}

/** Returns whether the tree's shape can matter. */
export function dependsOnOrder(ranges: readonly KeyRange[], start: Uint8Array, end: Uint8Array): boolean {
  return ranges.some((range) => liesBetween(range, end, start));
}

export class BackwardRanges {
  #root: Node | null = null;

  /** `ranges` must be in the order in which etcd inserts them. */
  constructor(ranges: readonly KeyRange[]) {
    for (const range of ranges) this.#insert(range);
    let endMax: Uint8Array | null = new Uint8Array(0);
    for (const node of inOrder(this.#root)) {
      if (compareEnds(node.range.end, endMax) > 0) endMax = node.range.end;
      node.endMax = endMax;
    }
  }

  /**
   * Returns whether etcd would allow the backward range from `start` to `end`. It does if a grant contains `start`, and
   * no ancestor of that grant lies between `end` and `start`. One binary search for `start` decides this.
   */
  allow(start: Uint8Array, end: Uint8Array): boolean {
    let node = this.#root;
    while (node !== null) {
      if (Buffer.compare(start, node.range.start) < 0) node = node.left;
      else if (liesBetween(node.range, end, start)) return false;
      else if (compareEnds(start, node.endMax) < 0) return true;
      else node = node.right;
    }
    return false;
  }

  #insert(range: KeyRange): void {
    let parent: Node | null = null;
    for (let at = this.#root; at !== null; at = isBefore(range, at.range) ? at.left : at.right) parent = at;
    const node: Node = { range, endMax: range.end, isRed: true, parent, left: null, right: null };
    if (parent === null) this.#root = node;
    else if (isBefore(range, parent.range)) parent.left = node;
    else parent.right = node;
    this.#balance(node);
  }

  /** RB-Insert-Fixup of Cormen et al., "Introduction to Algorithms", §13.3. */
  #balance(node: Node): void {
    while (node.parent?.isRed === true) {
      let parent: Node = node.parent;
      // A red node is never the root.
      const grandparent = parent.parent!;
      const isLeft = parent === grandparent.left;
      const uncle = isLeft ? grandparent.right : grandparent.left;
      grandparent.isRed = true;
      if (uncle?.isRed === true) {
        uncle.isRed = parent.isRed = false;
        node = grandparent;
        continue;
      }
      if (node === (isLeft ? parent.right : parent.left)) {
        this.#rotate(parent, isLeft);
        [node, parent] = [parent, node];
      }
      parent.isRed = false;
      this.#rotate(grandparent, !isLeft);
    }
    this.#root!.isRed = false;
  }

  /** Rotates `node` down to the left or right. Its child on the opposite side takes its place. */
  #rotate(node: Node, toLeft: boolean): void {
    const child = (toLeft ? node.right : node.left)!;
    const moved = toLeft ? child.left : child.right;
    if (toLeft) [node.right, child.left] = [moved, node];
    else [node.left, child.right] = [moved, node];
    if (moved !== null) moved.parent = node;
    child.parent = node.parent;
    if (node.parent === null) this.#root = child;
    else if (node.parent.left === node) node.parent.left = child;
    else node.parent.right = child;
    node.parent = child;
  }
}
