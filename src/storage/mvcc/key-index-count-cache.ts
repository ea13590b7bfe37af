/**
 * How many keys were left behind the last pages of lists. The next page of a list asks for that very range at the same
 * revision, and its count is known however much has changed meanwhile.
 * Invariant: the revisions are whole, so the counts hold for ever.
 */

/** A page finds its count unless so many others were asked for since the one before it. */
const entriesMax = 1024;
/** Fewer keys are soon counted. */
const keysMin = 256;

export class RemainingCountCache {
  /** By `KeyIndexCursor.nameOfRest`; the oldest first. */
  readonly #counts = new Map<string, number>();

  /** NaN: not known. */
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
