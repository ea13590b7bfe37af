/**
 * Cache of range responses for serializable reads, which tolerate stale data. Writes through this proxy invalidate the
 * responses that they affect. Other writes take effect when a response expires.
 *
 * Invariant: a response is cached only if no invalidation has happened since it was requested.
 */
import { latin1Of } from "../../../platform/base/index.js";
import type { Value } from "../../../platform/metrics/index.js";
import type { RangeRequest } from "../../../proto/index.js";

const entriesMax = 2048;
const bytesMax = 64 << 20;
/** Time from a request until its response expires. */
const ageMsMax = 1000;

export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

interface Entry {
  readonly key: string;
  /** Range end, or "" for a single key. */
  readonly end: string;
  readonly revision: number;
  readonly response: Uint8Array;
  readonly expiresMs: number;
}

/** The state of the cache at the time of a request. */
interface Ticket {
  /** Counter of invalidations. */
  readonly generation: number;
  readonly expiresMs: number;
}

const openEnd = "\0";

function overlaps(entry: Entry, key: string, end: string): boolean {
  const startsBefore = (from: string, until: string, first: string): boolean =>
    until === "" ? from === first : from <= first && (until === openEnd || first < until);
  return startsBefore(entry.key, entry.end, key) || startsBefore(key, end, entry.key);
}

export class RangeCache {
  /** Ordered from least to most recently used. */
  readonly #entries = new Map<string, Entry>();
  /** Cache keys of single-key responses, by key. Most responses and most writes concern a single key. */
  readonly #singleKeyEntries = new Map<string, Set<string>>();
  /** Cache keys of all other responses. */
  readonly #rangeEntries = new Set<string>();
  readonly #size: Value;
  #bytes = 0;
  #generation = 0;

  /** `size` is the gauge for the number of cached responses. */
  constructor(size: Value) {
    this.#size = size;
  }

  /** Must be called before sending a request. Pass the result to `add`. */
  ticket(): Ticket {
    return { generation: this.#generation, expiresMs: performance.now() + ageMsMax };
  }

  get(cacheKey: string): Uint8Array | undefined {
    const entry = this.#entries.get(cacheKey);
    if (entry === undefined || performance.now() >= entry.expiresMs) return undefined;
    this.#entries.delete(cacheKey);
    this.#entries.set(cacheKey, entry);
    return entry.response;
  }

  /** Caches a response. `cacheKey` must cover everything that the response depends on. */
  add(
    cacheKey: string,
    { key, rangeEnd, revision }: RangeRequest,
    response: Uint8Array,
    { generation, expiresMs }: Ticket,
  ): void {
    if (generation !== this.#generation) return;
    this.#delete(cacheKey);
    const entry = { key: latin1Of(key), end: latin1Of(rangeEnd), revision, response, expiresMs };
    this.#entries.set(cacheKey, entry);
    this.#indexFor(entry).add(cacheKey);
    this.#bytes += response.length;
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= entriesMax && this.#bytes <= bytesMax) break;
      this.#delete(oldest);
    }
    this.#size.set(this.#entries.size);
  }

  /**
   * Invalidates the responses that overlap the span. Responses for an explicit revision cannot change, and are kept.
   */
  invalidate(span: KeySpan): void {
    const [key, end] = [latin1Of(span.key), latin1Of(span.rangeEnd)];
    const isStale = (entry: Entry): boolean => entry.revision === 0 && overlaps(entry, key, end);
    if (end !== "") return this.#invalidateWhere(isStale);
    this.#invalidateWhere(isStale, this.#singleKeyEntries.get(key) ?? []);
    this.#invalidateWhere(isStale, this.#rangeEntries);
  }

  /** Invalidates the responses for explicit revisions before `revision`, which the cluster has compacted. */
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
