/**
 * Unflushed changes to the small buckets: for each bucket and key, the latest value or its deletion. Each change
 * carries the number of its write segment, and is dropped when that segment is flushed.
 */
import { copyOf, latin1Of } from "../../platform/base/index.js";
import type { BackendEntry } from "./backend.js";
import { smallBuckets, type SmallBucket } from "./bucket.js";

interface Change {
  readonly key: Uint8Array;
  /** Undefined if the key was deleted. */
  readonly value: Uint8Array | undefined;
  readonly segment: number;
}

export class SmallOverlay {
  readonly #buckets = new Map<SmallBucket, Map<string, Change>>(smallBuckets.map((bucket) => [bucket, new Map()]));
  #size = 0;

  /** Records a change. The arrays are retained and must not be modified. */
  set(bucket: SmallBucket, key: Uint8Array, value: Uint8Array | undefined, segment: number): void {
    const changes = this.#buckets.get(bucket)!;
    changes.set(latin1Of(key), { key, value, segment });
    this.#size++;
  }

  /** Returns the key's unflushed change, or undefined if it has none. */
  get(bucket: SmallBucket, key: Uint8Array): Change | undefined {
    return this.#size === 0 ? undefined : this.#buckets.get(bucket)!.get(latin1Of(key));
  }

  /** Drops the changes made by segments up to and including `segment`. */
  drop(segment: number): void {
    if (this.#size === 0) return;
    this.#size = 0;
    for (const changes of this.#buckets.values()) {
      for (const [text, change] of changes) if (change.segment <= segment) changes.delete(text);
      this.#size += changes.size;
    }
  }

  /** Applies the changes to the bucket's sorted entries on disk, and returns the result in key order. */
  merge(bucket: SmallBucket, onDisk: readonly BackendEntry[]): BackendEntry[] {
    const changes = this.#buckets.get(bucket)!;
    if (changes.size === 0) return [...onDisk];
    const merged = new Map(onDisk.map((entry) => [latin1Of(entry.key), entry]));
    for (const [text, change] of changes) {
      if (change.value === undefined) merged.delete(text);
      else merged.set(text, { key: copyOf(change.key), value: copyOf(change.value) });
    }
    return [...merged].toSorted((a, b) => (a[0] < b[0] ? -1 : 1)).map((pair) => pair[1]);
  }
}
