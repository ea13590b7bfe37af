/**
 * Writes one tree from entries in key order. Pages are emitted as they are completed, children before parents, so only
 * one page per level is held in memory. See `TreeSizer` for the splitting rules.
 */
import { PageFlag, pagesFor } from "./format.js";
import { PageBuilder } from "./page-builder.js";
import type { PageOutput } from "./page-output.js";
import { isBranchFull, isLeafFull } from "./tree-sizer.js";
import { elementBytes } from "./format.js";

export class TreeWriter {
  readonly #output: PageOutput;
  readonly #leaf = new PageBuilder(PageFlag.Leaf);
  readonly #branches: PageBuilder[] = [];
  /** Number of the last page written. After `finish`, that is the root. */
  rootPage = 0;

  constructor(output: PageOutput) {
    this.#output = output;
  }

  /** Adds an entry with a leaf element's flags; both arrays are copied. */
  add(flags: number, key: Uint8Array, value: Uint8Array): void {
    const added = elementBytes + key.length + value.length;
    if (isLeafFull(this.#leaf.count, this.#leaf.bytes, added)) this.#closeLeaf();
    this.#leaf.add(flags, key, value);
  }

  /** Writes the remaining pages. Afterwards `rootPage` is the root. */
  finish(): void {
    this.#closeLeaf();
    for (let level = 0; this.#branches[level]!.count > 1; level++) this.#closeBranch(level);
  }

  #closeLeaf(): void {
    const key = this.#leaf.firstKey();
    this.#addChild(0, this.#write(this.#leaf), key);
  }

  #closeBranch(level: number): void {
    const branch = this.#branches[level]!;
    const key = branch.firstKey();
    this.#addChild(level + 1, this.#write(branch), key);
  }

  #addChild(level: number, child: number, key: Uint8Array): void {
    const branch = (this.#branches[level] ??= new PageBuilder(PageFlag.Branch));
    if (isBranchFull(branch.count, branch.bytes)) {
      const last = branch.popLast();
      this.#closeBranch(level);
      branch.add(last.child, last.key);
    }
    branch.add(child, key);
  }

  #write(page: PageBuilder): number {
    const output = this.#output;
    const id = output.nextPage;
    const pages = pagesFor(page.bytes);
    const at = output.allocate(pages);
    page.write(output.bytes, at, id, pages - 1);
    this.rootPage = id;
    return id;
  }
}
