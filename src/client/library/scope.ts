/** A keyspace's prefix and codec: converts between its keys and values and those that are stored. */
import { Buffer } from "node:buffer";
import { prefixEnd } from "../../platform/base/index.js";
import type { KeyValue, PutRequestInit } from "../../proto/index.js";
import type { Codec, KeyRange } from "./api/common.js";
import type { Entry, KeyInfo, PutOptions } from "./api/keyspace.js";
import { checkId, checkNames, checkString } from "./arguments.js";
import { DecodeError } from "./errors.js";
import { keyToBytes, keyToString } from "./keys.js";

/** Stored keys as requests name them: one key, or a range if there is a `rangeEnd`. */
export interface Span {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array | undefined;
}

export const rangeNames = ["prefix", "start", "end"] as const;

/** An entry that remembers its full key, so that it can be a condition in any keyspace. */
export class StoredEntry<T> implements Entry<T> {
  readonly key: string;
  readonly value: T;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint | undefined;
  readonly #prefix: string;

  constructor(prefix: string, key: string, value: T, kv: KeyValue) {
    this.#prefix = prefix;
    this.key = key;
    this.value = value;
    this.createRevision = kv.createRevision;
    this.modRevision = kv.modRevision;
    this.version = kv.version;
    this.lease = kv.lease === 0n ? undefined : kv.lease;
  }

  static storedKey(entry: StoredEntry<unknown>): Uint8Array {
    return keyToBytes(entry.#prefix + entry.key);
  }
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
    if (keys.key === undefined) return this.explicitRange(keys, ["key", "access"]);
    if (rangeNames.some((name) => keys[name] !== undefined)) throw new TypeError("give either a key or a range");
    return { key: this.nonEmptyKey(keys.key) };
  }

  putRequest(key: string, value: T, { lease }: PutOptions = {}): PutRequestInit {
    const id = lease === undefined ? undefined : checkId("the lease", typeof lease === "object" ? lease.id : lease);
    return { key: this.key(key), value: this.codec.encode(value), lease: id };
  }

  keyOf(kv: Pick<KeyValue, "key">): string {
    return keyToString(kv.key, this.#prefixBytes);
  }

  keyInfo(kv: KeyValue): KeyInfo {
    return { key: this.keyOf(kv), createRevision: kv.createRevision, modRevision: kv.modRevision, version: kv.version };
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
