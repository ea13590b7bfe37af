/**
 * How many keys were left behind the last pages of lists. The next page of a list asks for that very range at the same
 * revision, and its count is known however much has changed meanwhile.
 * Invariant: the revisions are whole, so the counts hold for ever.
 */

/** A page finds its count unless so many others were asked for since the one before it. */
const restsMax = 1024;
/** Fewer keys are soon counted. */
const keysMin = 256;

export class RestCounts {
  /** By `KeyIndexCursor.nameOfRest`; the oldest first. */
  readonly #counts = new Map<string, number>();

  /** NaN: not known. */
  of(name: string | null): number {
    return name === null ? Number.NaN : (this.#counts.get(name) ?? Number.NaN);
  }

  keep(name: string | null, keys: number): void {
    if (name === null || keys < keysMin) return;
    this.#counts.delete(name);
    this.#counts.set(name, keys);
    if (this.#counts.size > restsMax) this.#counts.delete(this.#counts.keys().next().value!);
  }
}
