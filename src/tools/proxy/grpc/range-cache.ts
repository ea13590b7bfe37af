/**
 * Answers to ranges, for those who do not mind that they are old (serializable). What is written through the proxy
 * drops the answers that it changes; what others write does not, as with etcd's proxy.
 *
 * Invariant: an answer is only kept if nothing was dropped since it was asked for.
 */
import { latin1Of } from "../../../platform/base/index.js";
import type { Value } from "../../../platform/metrics/index.js";
import type { RangeRequest } from "../../../proto/index.js";

const entriesMax = 2048;
const bytesMax = 64 << 20;

export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

interface Entry {
  readonly key: string;
  /** "" for one key alone. */
  readonly end: string;
  readonly revision: number;
  readonly response: Uint8Array;
}

const openEnd = "\0";

function overlaps(entry: Entry, key: string, end: string): boolean {
  const startsBefore = (from: string, until: string, first: string): boolean =>
    until === "" ? from === first : from <= first && (until === openEnd || first < until);
  return startsBefore(entry.key, entry.end, key) || startsBefore(key, end, entry.key);
}

export class RangeCache {
  /** The one used last stands last. */
  readonly #entries = new Map<string, Entry>();
  /** Names of answers about one key, by the key: most are, and most writes are of one key. */
  readonly #singleKeyEntries = new Map<string, Set<string>>();
  /** Names of all others. */
  readonly #rangeEntries = new Set<string>();
  readonly #size: Value;
  #bytes = 0;
  #generation = 0;

  /** `size` shows how many answers there are. */
  constructor(size: Value) {
    this.#size = size;
  }

  /** To be handed to `add`. */
  get generation(): number {
    return this.#generation;
  }

  get(cacheKey: string): Uint8Array | undefined {
    const entry = this.#entries.get(cacheKey);
    if (entry === undefined) return undefined;
    this.#entries.delete(cacheKey);
    this.#entries.set(cacheKey, entry);
    return entry.response;
  }

  /** `name` is all that the answer depends on; `moment` is when it was asked for. */
  add(cacheKey: string, { key, rangeEnd, revision }: RangeRequest, response: Uint8Array, generation: number): void {
    if (generation !== this.#generation) return;
    this.#delete(cacheKey);
    const entry = { key: latin1Of(key), end: latin1Of(rangeEnd), revision, response };
    this.#entries.set(cacheKey, entry);
    this.#indexFor(entry).add(cacheKey);
    this.#bytes += response.length;
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= entriesMax && this.#bytes <= bytesMax) break;
      this.#delete(oldest);
    }
    this.#size.set(this.#entries.size);
  }

  /** Drops answers that keys of the span are in; those of a given revision stay as they are. */
  invalidate(span: KeySpan): void {
    const [key, end] = [latin1Of(span.key), latin1Of(span.rangeEnd)];
    const isStale = (entry: Entry): boolean => entry.revision === 0 && overlaps(entry, key, end);
    if (end !== "") return this.#invalidateWhere(isStale);
    this.#invalidateWhere(isStale, this.#singleKeyEntries.get(key) ?? []);
    this.#invalidateWhere(isStale, this.#rangeEntries);
  }

  /** The cluster has forgotten what was before `revision`. */
  compact(revision: number): void {
    this.#invalidateWhere((entry) => entry.revision > 0 && entry.revision < revision);
  }

  clear(): void {
    this.#invalidateWhere(() => true);
  }

  #invalidateWhere(isStale: (entry: Entry) => boolean, cacheKeys: Iterable<string> = this.#entries.keys()): void {
    this.#generation++;
    for (const cacheKey of cacheKeys) if (isStale(this.#entries.get(cacheKey)!)) this.#delete(cacheKey);
    this.#size.set(this.#entries.size);
  }

  #delete(cacheKey: string): void {
    const entry = this.#entries.get(cacheKey);
    if (entry === undefined) return;
    this.#bytes -= entry.response.length;
    this.#entries.delete(cacheKey);
    const cacheKeys = this.#indexFor(entry);
    cacheKeys.delete(cacheKey);
    if (cacheKeys.size === 0) this.#singleKeyEntries.delete(entry.key);
  }

  #indexFor({ key, end }: Entry): Set<string> {
    if (end !== "") return this.#rangeEntries;
    const cacheKeys = this.#singleKeyEntries.get(key) ?? new Set();
    this.#singleKeyEntries.set(key, cacheKeys);
    return cacheKeys;
  }
}
