/**
 * Per-prefix quotas: tracks the live keys and bytes under each prefix that has a quota, and checks whether a write
 * would exceed it. Usage is derived from live keys only, so all members reach the same decision. Space that a request
 * frees by deleting keys is available to the next request, but not to the request itself.
 *
 * Thread: apply.
 */
import { PrefixMap, quoteBytes, type PrefixEntry } from "../../platform/base/index.js";
import { type EtcdErrorClass, prefixQuotaExceeded } from "../../proto/errors/index.js";
import type { PrefixQuota, PutFields } from "../../proto/index.js";
import type { LiveUsage, MvccStore, ValueListener } from "../../storage/mvcc/index.js";

/** A prefix that has a quota, with the number of live keys and bytes under it. */
export class CountedPrefix implements LiveUsage {
  readonly quota: PrefixQuota;
  keys: number;
  bytes: number;
  /** Keys and bytes that the current request would add. */
  newKeys = 0;
  newBytes = 0;
  /** Number of requests that this quota has rejected. */
  rejected = 0;
  #keysError: EtcdErrorClass | undefined;
  #bytesError: EtcdErrorClass | undefined;

  constructor(quota: PrefixQuota, { keys, bytes }: LiveUsage) {
    this.quota = quota;
    this.keys = keys;
    this.bytes = bytes;
  }

  /** Returns whether a request of `requestBytes` stays within the quota regardless of what it puts. */
  hasCapacityFor(requestBytes: number): boolean {
    const { keys, bytes } = this.quota;
    return (keys === 0 || this.keys + requestBytes <= keys) && (bytes === 0 || this.bytes + requestBytes <= bytes);
  }

  /**
   * The error to return if `newKeys` or `newBytes` would exceed the quota, or null. A prefix that is already over its
   * quota still accepts writes that add nothing.
   */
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
  /** Prefixes whose quota the current request might exceed. */
  readonly #affected: CountedPrefix[] = [];

  constructor(store: MvccStore) {
    this.#store = store;
  }

  /** All tracked prefixes, sorted by prefix. */
  get all(): readonly CountedPrefix[] {
    return this.#all;
  }
  /** Replaces the set of tracked prefixes. */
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

  /**
   * Records one put of the current request, whose total size is `requestBytes`. `checkRequest` then checks all recorded
   * puts together.
   */
  add({ bytes, keyStart, keyEnd, valueStart, valueEnd, ignoreValue }: PutFields, requestBytes: number): void {
    if (this.#all.length === 0 || ignoreValue) return;
    const innermost = this.#byPrefix.find(bytes, keyStart, keyEnd);
    // Skip looking up the key's current value size unless a quota could be exceeded.
    if (allHaveCapacityFor(innermost, requestBytes)) return;
    const before = this.#store.valueBytesOf(bytes, keyStart, keyEnd);
    const after = valueEnd - valueStart;
    for (let each: Counted = innermost; each !== null; each = each.parent) {
      this.#affected.push(each.value);
      each.value.newKeys += keysAdded(before, after);
      each.value.newBytes += bytesAdded(keyEnd - keyStart, before, after);
    }
  }

  /** Returns the error if the recorded puts exceed a quota, or null. Resets the state for the next request. */
  checkRequest(): EtcdErrorClass | null {
    if (this.#affected.length === 0) return null;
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

/*
 * Change in usage when a key's value size goes from `before` to `after` bytes. A size of −1 means that the key does not
 * exist.
 */
const keysAdded = (before: number, after: number): number => (after < 0 ? 0 : 1) - (before < 0 ? 0 : 1);
const bytesAdded = (keyBytes: number, before: number, after: number): number =>
  (after < 0 ? 0 : keyBytes + after) - (before < 0 ? 0 : keyBytes + before);
