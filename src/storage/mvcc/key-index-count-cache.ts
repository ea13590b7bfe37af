/**
 * Caches the number of keys that remain after each recent page of a paginated list. The request for the next page asks
 * for exactly that range at the same revision, so its count is known no matter how much has changed since.
 *
 * Invariant: only counts at completed revisions are cached, so they never become stale.
 */

/** Capacity of the cache. A count is evicted once this many others have been stored after it. */
const entriesMax = 1024;
/** Key counts below this are cheap to recompute, and are not cached. */
const keysMin = 256;

export class RemainingCountCache {
  /** Keyed by `KeyIndexCursor.remainingRangeKey`, oldest first. */
  readonly #counts = new Map<string, number>();

  /** Returns the cached count, or NaN if there is none. */
  get(rangeKey: string | null): number {
    return rangeKey === null ? Number.NaN : (this.#counts.get(rangeKey) ?? Number.NaN);
  }

  set(rangeKey: string | null, keys: number): void {
    if (rangeKey === null || keys < keysMin) return;
    this.#counts.delete(rangeKey);
    this.#counts.set(rangeKey, keys);
    if (this.#counts.size > entriesMax) this.#counts.delete(this.#counts.keys().next().value!);
  }
}
