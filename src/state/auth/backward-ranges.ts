/**
 * Reproduces etcd's permission check for a range that ends before it starts. Such a range contains no keys, but a
 * transaction that names one is still allowed or rejected because of it, and all members must agree. etcd searches a
 * red-black interval tree (pkg/adt/interval_tree.go) for a granted range around the start key, with pruning that is
 * correct only for forward ranges. The result therefore depends on the tree's shape, and so on the order of the grants.
 * This file builds the same tree.
 */
import type { KeyRange } from "./range-set.js";

interface Node {
  readonly range: KeyRange;
  isRed: boolean;
  parent: Node | null;
  left: Node | null;
  right: Node | null;
  /** The greatest range end in this subtree; null if it is unbounded. */
  end: Uint8Array | null;
}

/** Like `Buffer.compare`, but null (unbounded) sorts after everything. */
function compareEnds(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return Buffer.compare(a, b);
}

function isBefore(a: KeyRange, b: KeyRange): boolean {
  return (Buffer.compare(a.start, b.start) || compareEnds(a.end, b.end)) < 0;
}

/** Returns whether the tree's shape can matter. The search is pruned wrongly only at a range between the two bounds. */
export function dependsOnOrder(ranges: readonly KeyRange[], start: Uint8Array, end: Uint8Array): boolean {
  return ranges.some((range) => Buffer.compare(range.start, end) >= 0 && compareEnds(range.end, start) <= 0);
}

export class BackwardRanges {
  #root: Node | null = null;

  /** `ranges` must be in the order in which etcd inserts them. */
  constructor(ranges: readonly KeyRange[]) {
    for (const range of ranges) this.#insert(range);
    computeMaxEnds(this.#root);
  }

  /** Returns whether etcd would allow the backward range from `start` to `end`. */
  allow(start: Uint8Array, end: Uint8Array): boolean {
    return searchTree(this.#root, start, end);
  }

  #insert(range: KeyRange): void {
    let parent: Node | null = null;
    for (let at = this.#root; at !== null; at = isBefore(range, at.range) ? at.left : at.right) parent = at;
    const node: Node = { range, isRed: true, parent, left: null, right: null, end: range.end };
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

function computeMaxEnds(node: Node | null): void {
  if (node === null) return;
  for (const child of [node.left, node.right]) {
    computeMaxEnds(child);
    if (child !== null && compareEnds(child.end, node.end) > 0) node.end = child.end;
  }
}

function searchTree(node: Node | null, start: Uint8Array, end: Uint8Array): boolean {
  if (node === null) return false;
  const { range, left, right } = node;
  if (Buffer.compare(start, range.start) < 0) return searchTree(left, start, end);
  if (compareEnds(range.end, start) > 0) return true;
  const mayBeBelow = compareEnds(node.end, start) > 0 && Buffer.compare(range.start, end) < 0;
  return mayBeBelow && (searchTree(left, start, end) || searchTree(right, start, end));
}
