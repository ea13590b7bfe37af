/**
 * The keys that this proxy has leased, with their cached values. While a key is leased, other writers must request its
 * release before they change it.
 */
import type { KeyValue, RangeRequestInit, RangeResponse } from "../../../proto/index.js";

/** Maximum number of leased keys, and maximum size of a cached value. */
const keysMax = 4096;
const valueBytesMax = 1 << 16;
/** After another writer has requested a key's release, it is not leased again for this long. */
const cooldownMs = 2000;
/** How long a release is remembered. The response that grants a lease can arrive after the request to release it. */
const releaseRetentionMs = 60_000;

export class LeasedKey {
  /** Create revision of the leasing key. */
  readonly revision: number;
  /** The cluster's latest response for this key, or undefined if it must be read again. */
  response: RangeResponse | undefined;
  /**
   * Number of writes that this proxy has started on the key, and how many of them are in flight. A read uses both to
   * detect a concurrent write.
   */
  writes = 0;
  writesInFlight = 0;

  constructor(revision: number) {
    this.revision = revision;
  }

  /**
   * Caches the response, unless the value is too large or the key is attached to a lease, which could expire without
   * notice.
   */
  cache(response: RangeResponse): void {
    const { value, lease = 0n } = response.kvs[0] ?? {};
    this.response = (value?.length ?? 0) <= valueBytesMax && lease === 0n ? response : undefined;
  }
}

interface Release {
  readonly atMs: number;
  readonly revision: number;
}

export class LeasedKeys {
  readonly #keys = new Map<string, LeasedKey>();
  readonly #releases = new Map<string, Release>();

  get(key: string): LeasedKey | undefined {
    return this.#keys.get(key);
  }

  mayLease(key: string): boolean {
    const release = this.#releases.get(key);
    return this.#keys.size < keysMax && (release === undefined || performance.now() - release.atMs > cooldownMs);
  }

  /** Records a key as leased. Returns undefined if its release was requested before the grant arrived. */
  add(key: string, revision: number): LeasedKey | undefined {
    if ((this.#releases.get(key)?.revision ?? 0) > revision) return undefined;
    const known = this.#keys.get(key) ?? new LeasedKey(revision);
    this.#keys.set(key, known);
    return known;
  }

  /**
   * Records that the key's release was requested at `revision`. Returns false if the request concerns a previous lease.
   */
  release(key: string, revision: number): boolean {
    if ((this.#keys.get(key)?.revision ?? 0) > revision) return false;
    this.#keys.delete(key);
    const atMs = performance.now();
    for (const [old, release] of this.#releases) {
      if (atMs - release.atMs < releaseRetentionMs) break;
      this.#releases.delete(old);
    }
    // Reinsert the key to keep the map ordered from oldest to newest.
    this.#releases.delete(key);
    this.#releases.set(key, { atMs, revision });
    return true;
  }

  forget(key: string): void {
    this.#keys.delete(key);
  }

  clear(): void {
    this.#keys.clear();
  }

  *within(isInside: (key: string) => boolean): Generator<LeasedKey> {
    for (const [key, leased] of this.#keys) if (isInside(key)) yield leased;
  }
}

/** Applies a request's filters and options to the full response for its key. */
export function filterResponse(request: RangeRequestInit, response: RangeResponse): RangeResponse {
  const [kv] = response.kvs;
  const { minModRevision = 0, maxModRevision = 0, minCreateRevision = 0, maxCreateRevision = 0 } = request;
  const isBetween = (revision: number, min: number, max: number): boolean =>
    revision >= min && (max === 0 || revision <= max);
  const isShown =
    kv !== undefined &&
    request.countOnly !== true &&
    isBetween(kv.modRevision, minModRevision, maxModRevision) &&
    isBetween(kv.createRevision, minCreateRevision, maxCreateRevision);
  const shown = (one: KeyValue): KeyValue =>
    request.keysOnly === true ? { ...one, value: new Uint8Array() } : { ...one };
  return { ...response, kvs: isShown ? [shown(kv)] : [] };
}
