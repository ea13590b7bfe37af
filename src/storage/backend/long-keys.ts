/**
 * Stores keys that bbolt accepts but LMDB does not. User and role names are the only keys of small buckets that a client
 * chooses, so only their two buckets need this.
 *
 * Such an entry is stored under a surrogate key: `surrogateMark`, followed by the SHA-256 of the real key. Its stored
 * value is the length of the real key (u32, little-endian), the real key and the value. Checksums and digests cover
 * this stored form, so native code needs no knowledge of it. Surrogates do not sort like the real keys, so readers of a
 * whole bucket sort its entries.
 */
import { createHash } from "node:crypto";
import { fail } from "../../platform/base/index.js";
import type { BackendEntry } from "./backend.js";
import { Bucket } from "./bucket.js";

/** Maximum length of a user or role name, which is bbolt's maximum key size. */
export const nameBytesMax = 32_768;
/** LMDB's maximum key size with 4 KiB pages. */
const lmdbKeyBytesMax = 1978;
/** Prefix of a surrogate key. It is not valid UTF-8, so no request can name a key that starts with it. */
const surrogateMark = Buffer.from("\xff\xfflong key ", "latin1");
const lengthBytes = 4;

/** Returns whether the bucket's keys are user or role names. */
export function hasNamesAsKeys(bucket: Bucket): boolean {
  return bucket === Bucket.AuthUsers || bucket === Bucket.AuthRoles;
}

/** Returns the maximum length of a key in a small bucket. */
export function keyBytesMaxOf(bucket: Bucket): number {
  return hasNamesAsKeys(bucket) ? nameBytesMax : lmdbKeyBytesMax;
}

/** Asserts that a small bucket can store the key. */
export function checkSmallKey(bucket: Bucket, { length }: Uint8Array): void {
  if (length === 0 || length > keyBytesMaxOf(bucket)) {
    fail("backend: key in a small bucket is empty or too long", { bucket, length });
  }
}

function hasMark(key: Uint8Array): boolean {
  return key[0] === surrogateMark[0] && surrogateMark.equals(key.subarray(0, surrogateMark.length));
}

/** A short key that looks like a surrogate also gets one, so that the stored form is unambiguous. */
function needsSurrogate(bucket: Bucket, key: Uint8Array): boolean {
  return hasNamesAsKeys(bucket) && (key.length > lmdbKeyBytesMax || hasMark(key));
}

/** Returns the key under which LMDB stores an entry. */
export function storedKeyOf(bucket: Bucket, key: Uint8Array): Uint8Array {
  if (!needsSurrogate(bucket, key)) return key;
  return Buffer.concat([surrogateMark, createHash("sha256").update(key).digest()]);
}

/** Returns the value that LMDB stores for an entry, without its checksum. */
export function storedValueOf(bucket: Bucket, key: Uint8Array, value: Uint8Array): Uint8Array {
  if (!needsSurrogate(bucket, key)) return value;
  const stored = Buffer.concat([new Uint8Array(lengthBytes), key, value]);
  stored.writeUInt32LE(key.length);
  return stored;
}

/** Returns the real key and value of a stored entry. */
export function entryFromStored(bucket: Bucket, stored: BackendEntry): BackendEntry {
  if (!hasNamesAsKeys(bucket) || !hasMark(stored.key)) return stored;
  const { value } = stored;
  const keyEnd = lengthBytes + new DataView(value.buffer, value.byteOffset, lengthBytes).getUint32(0, true);
  return { key: value.subarray(lengthBytes, keyEnd), value: value.subarray(keyEnd) };
}

/** Converts all stored entries of a bucket, and returns them in the order of their real keys. */
export function entriesFromStored(bucket: Bucket, stored: BackendEntry[]): BackendEntry[] {
  if (!hasNamesAsKeys(bucket)) return stored;
  return stored.map((entry) => entryFromStored(bucket, entry)).toSorted((a, b) => Buffer.compare(a.key, b.key));
}
