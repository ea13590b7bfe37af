/**
 * Quotas by prefix: what lives under each prefix that has one, and whether a write would make it more than it may be.
 * What counts follows from the keys that live, so that all members judge alike. What a request deletes makes room for
 * the next one, not for itself.
 * Thread: apply.
 */
import { PrefixMap, quoteBytes, type PrefixEntry } from "../../platform/base/index.js";
import { type EtcdErrorClass, prefixQuotaExceeded } from "../../proto/errors/index.js";
import type { PrefixQuota, PutFields } from "../../proto/index.js";
import type { LiveUsage, MvccStore, ValueListener } from "../../storage/mvcc/index.js";

/** A prefix with a quota, and what lives under it. */
export class CountedPrefix implements LiveUsage {
  readonly quota: PrefixQuota;
  keys: number;
  bytes: number;
  /** What the request in hand would add. */
  newKeys = 0;
  newBytes = 0;
  /** Requests that were refused. */
  rejected = 0;
  #keysError: EtcdErrorClass | undefined;
  #bytesError: EtcdErrorClass | undefined;

  constructor(quota: PrefixQuota, { keys, bytes }: LiveUsage) {
    this.quota = quota;
    this.keys = keys;
    this.bytes = bytes;
  }

  /** A request of so many bytes cannot go beyond the quota, whatever it puts. */
  hasCapacityFor(requestBytes: number): boolean {
    const { keys, bytes } = this.quota;
    return (keys === 0 || this.keys + requestBytes <= keys) && (bytes === 0 || this.bytes + requestBytes <= bytes);
  }

  /** Why what is new does not fit. Whoever is beyond a quota may still write what adds nothing. */
  get quotaError(): EtcdErrorClass | null {
    const { prefix, keys, bytes } = this.quota;
    if (keys > 0 && this.newKeys > 0 && this.keys + this.newKeys > keys)
      return (this.#keysError ??= prefixQuotaExceeded(quoteBytes(prefix), `${keys} keys`));
    if (bytes > 0 && this.newBytes > 0 && this.bytes + this.newBytes > bytes)
      return (this.#bytesError ??= prefixQuotaExceeded(quoteBytes(prefix), `${bytes} bytes`));
    return null;
  }
}

type Counted = PrefixEntry<CountedPrefix> | null;

export class PrefixQuotas implements ValueListener {
  readonly #store: MvccStore;
  #all: readonly CountedPrefix[] = [];
  #byPrefix = new PrefixMap<CountedPrefix>([]);
  /** Those that the request in hand may take beyond their quotas. */
  readonly #affected: CountedPrefix[] = [];

  constructor(store: MvccStore) {
    this.#store = store;
  }

  /** In order of their prefixes. */
  get all(): readonly CountedPrefix[] {
    return this.#all;
  }
  /** From now on these are counted on, and no others. */
  set all(prefixes: readonly CountedPrefix[]) {
    this.#all = prefixes.toSorted((a, b) => Buffer.compare(a.quota.prefix, b.quota.prefix));
    this.#byPrefix = new PrefixMap(prefixes.map((each) => [each.quota.prefix, each]));
    this.#store.valueListener = prefixes.length > 0 ? this : undefined;
  }

  valueChanged(bytes: Uint8Array, keyStart: number, keyEnd: number, before: number, after: number): void {
    if (before === after) return;
    const newKeys = keysAdded(before, after);
    const newBytes = bytesAdded(keyEnd - keyStart, before, after);
    let each: Counted = this.#byPrefix.find(bytes, keyStart, keyEnd);
    for (; each !== null; each = each.parent) {
      each.value.keys += newKeys;
      each.value.bytes += newBytes;
    }
  }

  /** Notes a put of the request in hand, which has so many bytes; `refusal` judges all of them together. */
  add({ bytes, keyStart, keyEnd, valueStart, valueEnd, ignoreValue }: PutFields, requestBytes: number): void {
    if (this.#all.length === 0 || ignoreValue) return;
    const innermost = this.#byPrefix.find(bytes, keyStart, keyEnd);
    // What the key has now is looked up only where it matters.
    if (allHaveCapacityFor(innermost, requestBytes)) return;
    const before = this.#store.valueBytesOf(bytes, keyStart, keyEnd);
    const after = valueEnd - valueStart;
    for (let each: Counted = innermost; each !== null; each = each.parent) {
      this.#affected.push(each.value);
      each.value.newKeys += keysAdded(before, after);
      each.value.newBytes += bytesAdded(keyEnd - keyStart, before, after);
    }
  }

  /** Why the puts that were added may not be made, or null; the next ones are another request's. */
  checkRequest(): EtcdErrorClass | null {
    let error: EtcdErrorClass | null = null;
    for (const each of this.#affected) {
      if (error === null) {
        error = each.quotaError;
        if (error !== null) each.rejected++;
      }
      each.newKeys = each.newBytes = 0;
    }
    this.#affected.length = 0;
    return error;
  }
}

function allHaveCapacityFor(innermost: Counted, requestBytes: number): boolean {
  for (let each = innermost; each !== null; each = each.parent)
    if (!each.value.hasCapacityFor(requestBytes)) return false;
  return true;
}

/* What a key adds whose value had `before` bytes and has `after`; −1: there is none. */
const keysAdded = (before: number, after: number): number => (after < 0 ? 0 : 1) - (before < 0 ? 0 : 1);
const bytesAdded = (keyBytes: number, before: number, after: number): number =>
  (after < 0 ? 0 : keyBytes + after) - (before < 0 ? 0 : keyBytes + before);
