/**
 * What etcd says of a range that ends before it begins. It holds no key, but a transaction that names one is allowed or
 * refused by it, and that must be alike on all members. etcd looks for a granted range around its begin in a red-black
 * tree (pkg/adt/interval_tree.go) with bounds that are right for other ranges: whether it finds one depends on the
 * tree's shape, and so on the order of the grants. Hence the same tree here.
 */
import type { KeyRange } from "./range-set.js";

interface Node {
  readonly range: KeyRange;
  isRed: boolean;
  parent: Node | null;
  left: Node | null;
  right: Node | null;
  /** The furthest end below this node; null: none. */
  end: Uint8Array | null;
}

/** As `Buffer.compare`; null is behind everything. */
function compareEnds(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return Buffer.compare(a, b);
}

function isBefore(a: KeyRange, b: KeyRange): boolean {
  return (Buffer.compare(a.start, b.start) || compareEnds(a.end, b.end)) < 0;
}

export class BackwardRanges {
  #root: Node | null = null;

  /** `ranges` in the order in which etcd takes them. */
  constructor(ranges: readonly KeyRange[]) {
    for (const range of ranges) this.#insert(range);
    computeMaxEnds(this.#root);
  }

  /** Whether the range from `start` back to `end` is allowed. */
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

  /** The child on the other side takes the node's place, and the node goes down to the left or right. */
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
