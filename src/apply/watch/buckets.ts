/**
 * A hash table of watchers. Each bucket is an intrusive list through the watchers themselves. The table grows by one
 * bucket at a time (linear hashing), so it needs 4 bytes per watcher and never pauses for a full rehash.
 */
import { fail } from "../../platform/base/index.js";
import { Column } from "./column.js";
import { none, type Watcher } from "./watcher.js";

/** A table's hash function, and accessors for the field that links a bucket's watchers. */
export interface BucketLinks {
  hash(watcher: Watcher): number;
  next(watcher: Watcher): Watcher;
  setNext(watcher: Watcher, other: Watcher): void;
}

/** Maximum average number of watchers per bucket. */
const loadMax = 2;

/** Returns a mask of all bits up to the highest set bit of `number`. */
function maskOf(number: number): number {
  return (1 << (32 - Math.clz32(number))) - 1;
}

export class Buckets {
  readonly #links: BucketLinks;
  readonly #heads = new Column();
  #size = 0;

  constructor(links: BucketLinks) {
    this.#links = links;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the first watcher in the bucket for `hash`. */
  first(hash: number): Watcher {
    return this.#size === 0 ? none : this.#heads.get(this.#bucketOf(hash));
  }

  add(watcher: Watcher): void {
    if (this.#size++ === 0) this.#heads.push(none);
    this.#push(watcher);
    if (this.#size > loadMax * this.#heads.length) this.#split();
  }

  /** Removes a watcher, which must be in the table. */
  delete(watcher: Watcher): void {
    this.#relink(watcher, this.#links.next(watcher));
    if (--this.#size === 0) this.#heads.clear();
  }

  /** Removes and returns some watcher. The table must not be empty. */
  pop(): Watcher {
    const heads = this.#heads;
    while (heads.get(heads.length - 1) === none) heads.dropLast();
    const watcher = heads.get(heads.length - 1);
    this.delete(watcher);
    return watcher;
  }

  /** Replaces `watcher` with `other`, which must have the same hash. */
  replace(watcher: Watcher, other: Watcher): void {
    if (this.#links.hash(other) !== this.#links.hash(watcher))
      fail("watch: replacement has a different hash", { watcher, other });
    this.#links.setNext(other, this.#links.next(watcher));
    this.#relink(watcher, other);
  }

  /** Returns all watchers, in no particular order. */
  all(): Watcher[] {
    const found: Watcher[] = [];
    for (let at = 0; at < this.#heads.length; at++) {
      for (let watcher = this.#heads.get(at); watcher !== none; watcher = this.#links.next(watcher))
        found.push(watcher);
    }
    return found;
  }

  #push(watcher: Watcher): void {
    const at = this.#bucketOf(this.#links.hash(watcher));
    this.#links.setNext(watcher, this.#heads.get(at));
    this.#heads.set(at, watcher);
  }

  /** Redirects the link that points to `watcher` so that it points to `to`. */
  #relink(watcher: Watcher, to: Watcher): void {
    const links = this.#links;
    const at = this.#bucketOf(links.hash(watcher));
    let before = this.#heads.get(at);
    if (before === watcher) return this.#heads.set(at, to);
    while (before !== none && links.next(before) !== watcher) before = links.next(before);
    if (before === none) fail("watch: watcher is not in the hash table", { watcher });
    links.setNext(before, to);
  }

  #bucketOf(hash: number): number {
    const { length } = this.#heads;
    const mask = maskOf(length - 1);
    const at = hash & mask;
    return at < length ? at : at & (mask >>> 1);
  }

  /** Adds a bucket and redistributes the watchers of one existing bucket. */
  #split(): void {
    const from = this.#heads.length & (maskOf(this.#heads.length) >>> 1);
    this.#heads.push(none);
    let watcher = this.#heads.get(from);
    this.#heads.set(from, none);
    while (watcher !== none) {
      const following = this.#links.next(watcher);
      this.#push(watcher);
      watcher = following;
    }
  }
}
