/** A keyspace's prefix and codec: converts between its keys and values and those that are stored. */
import { Buffer } from "node:buffer";
import { isUint8Array } from "node:util/types";
import { prefixEnd } from "../../platform/base/index.js";
import type { KeyValue, PutRequestInit } from "../../proto/index.js";
import type { Codec, KeyRange } from "./api/common.js";
import type { Entry, KeyInfo, PutOptions } from "./api/keyspace.js";
import { checkLease, checkNames, checkString } from "./arguments.js";
import { text } from "./codecs.js";
import { DecodeError } from "./errors.js";
import { keyToBytes, keyToString } from "./keys.js";

/** Stored keys as requests name them: one key, or a range if there is a `rangeEnd`. */
export interface Span {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array | undefined;
}

export const rangeNames = ["prefix", "start", "end"] as const;

/** A key that remembers its prefix, so that it can be a condition in any keyspace. */
export class StoredKey implements KeyInfo {
  readonly key: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly #prefix: string;

  constructor(prefix: string, key: string, kv: KeyValue) {
    this.#prefix = prefix;
    this.key = key;
    this.createRevision = kv.createRevision;
    this.modRevision = kv.modRevision;
    this.version = kv.version;
  }

  static bytesOf(stored: StoredKey): Uint8Array {
    return keyToBytes(stored.#prefix + stored.key);
  }
}

class StoredEntry<T> extends StoredKey implements Entry<T> {
  readonly value: T;
  readonly lease: bigint | undefined;

  constructor(prefix: string, key: string, value: T, kv: KeyValue) {
    super(prefix, key, kv);
    this.value = value;
    this.lease = kv.lease === 0n ? undefined : kv.lease;
  }

  toJSON(): object {
    const { key, createRevision, modRevision, version, value, lease } = this;
    return { key, createRevision, modRevision, version, value, lease: lease?.toString() };
  }
}

/** Contenders are named after their lease, both here and in clientv3. */
function isRecipeKey(key: string, lease: bigint): boolean {
  return lease !== 0n && new RegExp(`/(${lease.toString(16)}(-\\d+)?|claims/[\\da-f-]{36})$`).test(key);
}

export class Scope<T> {
  readonly prefix: string;
  readonly codec: Codec<T>;
  readonly #prefixBytes: number;

  constructor(prefix: string, codec: Codec<T>) {
    if (typeof codec?.encode !== "function" || typeof codec.decode !== "function")
      throw new TypeError("the codec must have encode and decode functions, like text, bytes or json()");
    this.prefix = prefix;
    this.codec = codec;
    this.#prefixBytes = keyToBytes(prefix).length;
  }

  nested<U>(prefix: string, codec: Codec<U>): Scope<U> {
    return new Scope(this.prefix + checkString("the prefix", prefix), codec);
  }

  /** Returns the scope of the keys under "name/", where a recipe keeps its state. */
  named<U>(name: string, codec: Codec<U>): Scope<U> {
    return this.nested(`${checkString("the name", name)}/`, codec);
  }

  key(key: string): Buffer {
    return keyToBytes(this.prefix + checkString("the key", key));
  }

  /** etcd rejects the empty key in most requests, but a watch on it would match the key "\0". */
  nonEmptyKey(key: string): Buffer {
    const bytes = this.key(key);
    if (bytes.length === 0) throw new TypeError("the key must not be empty");
    return bytes;
  }

  range({ prefix, start, end }: KeyRange = {}): Span {
    if (prefix !== undefined && (start ?? end) !== undefined)
      throw new TypeError("a range has either a prefix, or a start and an end");
    const first = this.key(prefix ?? start ?? "");
    // The empty key is invalid, so the keyspace starts at a zero byte.
    const key = first.length === 0 ? Buffer.of(0) : first;
    if (end === undefined) return { key, rangeEnd: prefixEnd(this.key(prefix ?? "")) };
    const rangeEnd = this.key(end);
    // etcd would read some of these as a single key, or as all keys from the start.
    if (rangeEnd.compare(key) <= 0) throw new RangeError("the end of a range must be greater than its start");
    return { key, rangeEnd };
  }

  /** Like `range`, but without a default, so that an undefined or misspelled property does not mean all keys. */
  explicitRange(range: KeyRange, otherNames: readonly string[] = []): Span {
    checkNames("range", range, [...rangeNames, ...otherNames]);
    const given = rangeNames.filter((name) => name in range);
    if (given.length > 0 && given.every((name) => typeof range[name] === "string")) return this.range(range);
    throw new TypeError('the range must have a prefix, a start or an end, as strings; { prefix: "" } means all keys');
  }

  keyOrRange(keys: KeyRange & { readonly key?: string | undefined }): Span {
    return keys.key === undefined ? this.explicitRange(keys, ["key", "access"]) : this.onlyKey(keys.key, keys);
  }

  /** Returns the span of `key`. Throws if `options` also names a range. */
  onlyKey(key: string, options: KeyRange): Span {
    if (rangeNames.some((name) => options[name] !== undefined)) throw new TypeError("give either a key or a range");
    return { key: this.nonEmptyKey(key) };
  }

  encode(value: T): Uint8Array {
    const encoded = this.codec.encode(value);
    // Anything else with a length, such as a string, would be stored as zeros.
    if (!isUint8Array(encoded)) throw new TypeError("the codec's encode function must return a Uint8Array");
    // A transaction holds the bytes until it commits, and the caller or the codec may reuse their buffer before then.
    return (this.codec as Codec<unknown>) === text ? encoded : Buffer.from(encoded);
  }

  putRequest(key: string, value: T, { lease }: PutOptions = {}): PutRequestInit {
    return { key: this.key(key), value: this.encode(value), lease: checkLease(lease) };
  }

  keyOf(kv: Pick<KeyValue, "key">): string {
    return keyToString(kv.key, this.#prefixBytes);
  }

  keyInfo(kv: KeyValue): KeyInfo {
    return new StoredKey(this.prefix, this.keyOf(kv), kv);
  }

  /** Like `entry`, but returns undefined if the rejected value belongs to a lock, an election or a claim. */
  rangeEntry(kv: KeyValue): Entry<T> | undefined {
    try {
      return this.entry(kv);
    } catch (error) {
      if (!isRecipeKey(keyToString(kv.key), kv.lease)) throw error;
      return undefined;
    }
  }

  /** Throws DecodeError. */
  entry(kv: KeyValue): Entry<T> {
    const key = this.keyOf(kv);
    try {
      return new StoredEntry(this.prefix, key, this.codec.decode(kv.value), kv);
    } catch (error) {
      throw new DecodeError(key, kv.modRevision, error);
    }
  }
}

/** A scope that leaves out no key, and instead gives the keys of recipes the value undefined. */
export class CompleteScope<T> extends Scope<T | undefined> {
  override rangeEntry(kv: KeyValue): Entry<T | undefined> {
    return super.rangeEntry(kv) ?? new StoredEntry(this.prefix, this.keyOf(kv), undefined, kv);
  }
}
