/**
 * Keys that this proxy has leased, with what they hold. While a key is leased, nobody else changes it without asking for
 * it back first.
 */
import type { KeyValue, RangeRequestInit, RangeResponse } from "../../../proto/index.js";

/** More are not leased, and longer values not kept. */
const keysMax = 4096;
const valueBytesMax = 1 << 16;
/** A key that others wanted is left alone for so long. */
const cooldownMs = 2000;
/** An answer that tells of a lease may be so late that it was asked back before. */
const releaseRetentionMs = 60_000;

export class LeasedKey {
  /** When the lease's key was made. */
  readonly revision: number;
  /** Users who may read the key; undefined is nobody in particular. */
  readonly readers = new Set<string | undefined>();
  /** What the cluster has last said of it; undefined: it must be asked. */
  response: RangeResponse | undefined;
  /** Writes of our own, which are under way or were since a read began. */
  writes = 0;
  writesInFlight = 0;

  constructor(revision: number) {
    this.revision = revision;
  }

  /** A key that has got a lease of its own may end without a word to us. */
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

  /** Undefined: the key was asked back before we heard that it was leased. */
  add(key: string, revision: number): LeasedKey | undefined {
    if ((this.#releases.get(key)?.revision ?? 0) > revision) return undefined;
    const known = this.#keys.get(key) ?? new LeasedKey(revision);
    this.#keys.set(key, known);
    return known;
  }

  /** The key was asked back at `revision`; false if that was about a former lease. */
  release(key: string, revision: number): boolean {
    if ((this.#keys.get(key)?.revision ?? 0) > revision) return false;
    this.#keys.delete(key);
    const atMs = performance.now();
    for (const [old, release] of this.#releases) {
      if (atMs - release.atMs < releaseRetentionMs) break;
      this.#releases.delete(old);
    }
    // The latest stand last.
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

/** What a request for the key gets of all that is known of it. */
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
