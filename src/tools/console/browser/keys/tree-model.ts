/** The loaded part of the key tree. Each expanded prefix holds the pages of its children that were scrolled into view. */
import type { Child } from "../../protocol.js";
import { call, callErrorOf, type CallError } from "../api.js";

/** Maximum number of loaded children of one prefix. Search reaches the others. */
const childrenMax = 20_000;

interface Branch {
  children: readonly Child[];
  /** Where the next page starts: undefined for the first page, and null after the last. */
  next: string | null | undefined;
  isLoading: boolean;
  error: CallError | undefined;
}

/** A child, or the row that stands for the children that are not loaded. */
export type Row = { readonly parent: string; readonly level: number } & (
  | { readonly kind: "child"; readonly child: Child; readonly isExpanded: boolean }
  | { readonly kind: "more" | "empty" | "limit" }
  | { readonly kind: "error"; readonly error: CallError }
);

export class TreeModel {
  rows: readonly Row[] = [];
  /** When the top level was last read. Deeper levels are read with it, or later. */
  timeMs: number | undefined;
  readonly #branches = new Map<string, Branch>();
  readonly #onChange: () => void;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  expand(prefixes: readonly string[]): void {
    for (const prefix of prefixes) {
      if (this.#branches.has(prefix)) continue;
      this.#branches.set(prefix, { children: [], next: undefined, isLoading: false, error: undefined });
      void this.loadMore(prefix);
    }
    this.#update();
  }

  collapse(prefix: string): void {
    for (const each of this.#branches.keys()) if (each.startsWith(prefix)) this.#branches.delete(each);
    this.#update();
  }

  /** Loads the first page of every expanded prefix again. The old rows stay until it arrives. */
  reload(): void {
    for (const [prefix, { children }] of this.#branches) {
      this.#branches.set(prefix, { children, next: undefined, isLoading: false, error: undefined });
      void this.loadMore(prefix);
    }
  }

  async loadMore(prefix: string): Promise<void> {
    const branch = this.#branches.get(prefix);
    if (branch === undefined || branch.isLoading || branch.next === null) return;
    Object.assign(branch, { isLoading: true, error: undefined });
    try {
      const page = await call("children", { prefix, start: branch.next });
      if (prefix === "" && branch.next === undefined) this.timeMs = Date.now();
      const wasEmpty = branch.children.length === 0;
      const kept = branch.next === undefined ? [] : branch.children;
      // A group that a time limit cut short continues on the next page.
      const [last, first] = [kept.at(-1), page.children[0]];
      const merged = last &&
        first?.name === last.name && { ...last, keys: last.keys + first.keys, bytes: last.bytes + first.bytes };
      branch.children = merged
        ? [...kept.slice(0, -1), merged, ...page.children.slice(1)]
        : [...kept, ...page.children];
      // A store with one top-level prefix, such as that of Kubernetes, opens with it expanded.
      const groups = page.children.filter(({ isGroup }) => isGroup);
      if (prefix === "" && wasEmpty && groups.length === 1) this.expand([groups[0]!.name]);
      branch.next = page.next;
    } catch (error) {
      branch.error = callErrorOf(error);
    }
    branch.isLoading = false;
    this.#update();
  }

  #update(): void {
    const rows: Row[] = [];
    const add = (parent: string, level: number): void => {
      const { children, next, error } = this.#branches.get(parent)!;
      for (const child of children) {
        const isExpanded = child.isGroup && this.#branches.has(child.name);
        rows.push({ kind: "child", parent, level, child, isExpanded });
        if (isExpanded) add(child.name, level + 1);
      }
      if (error !== undefined) rows.push({ kind: "error", parent, level, error });
      else if (next !== null) rows.push({ kind: children.length < childrenMax ? "more" : "limit", parent, level });
      else if (children.length === 0) rows.push({ kind: "empty", parent, level });
    };
    add("", 1);
    this.rows = rows;
    this.#onChange();
  }
}
