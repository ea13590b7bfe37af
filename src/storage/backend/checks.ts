/**
 * Checksums for the store, since LMDB has none. Each stored value ends with the CRC32C of its key and value, which
 * detects flipped bits. In addition, every transaction writes a digest of each bucket to the `checks` database: the
 * number of entries and the sum of their checksums, which detects lost or stale entries. Neither is exposed in the
 * stored data that the backend returns.
 *
 * `native/core/src/lmdb/` verifies everything at startup or soon after it, and documents the layout. Each value is
 * verified again when it is read. `consistent_index` and `term` are written with every transaction and are excluded from the digest of
 * `meta`. Instead, the index is stored again with the digests.
 */
import { crc32c, entryChecksum } from "../../platform/native/index.js";
import type { RecordsDigest } from "./backend.js";
import { Bucket, buckets, metaKey } from "./bucket.js";

/** Name of the LMDB database that etcd-ts keeps in addition to etcd's buckets. */
export const checksDatabase = "checks";
const encoder = new TextEncoder();
export const checksKey = { layout: encoder.encode("layout"), digests: encoder.encode("digests") } as const;
/** Version of the etcd-ts storage layout. It becomes `compressedLayout` once records are compressed. */
export const layoutVersion = encoder.encode("1");
export const compressedLayout = encoder.encode("2");
/** Size of the checksum that follows each value. */
export const checksumBytes = 4;
/** Checksum sums are kept modulo this value, so that they remain safe integers. */
export const checksumsModulus = 2 ** 48;

/** Stored data differs from what was written. The member must exit without serving any of it. */
export class StoreCorruptError extends Error {
  override readonly name = "StoreCorruptError";
}

/** Returns the error for corruption that was found while the database was open. */
export function corruptionError(problem: string): StoreCorruptError {
  return new StoreCorruptError(
    `backend: ${problem}: it was corrupted by this machine's disk or ` +
      "memory. Nothing was changed; restart this member to repair it from a peer, or see docs/recovery.md",
  );
}

/** Returns the error for an entry that fails its checksum. */
export function corruptEntryError(bucket: string, entry: string): StoreCorruptError {
  return corruptionError(`${entry} of the bucket "${bucket}" fails its checksum`);
}

/** Throws unless the records that were found have the digest that was stored with them. */
export function checkDigest(found: RecordsDigest, expected: RecordsDigest, bucket: Bucket = Bucket.Key): void {
  if (found.count === expected.count && found.sum === expected.sum) return;
  const text = ({ count, sum }: RecordsDigest): string => `${count} with the checksum sum ${sum.toString(16)}`;
  throw corruptionError(
    `the bucket "${bucket}" has lost or stale records (${text(found)}, instead of ${text(expected)})`,
  );
}

const undigestedMetaKeys = [metaKey.consistentIndex, metaKey.term];

/** Adds an entry that a scan has found to `digest`, unless digests exclude that entry. */
export function addToDigest(
  digest: { count: number; sum: number },
  bucket: Bucket,
  key: Uint8Array,
  checksum: number,
): void {
  if (bucket === Bucket.Meta && undigestedMetaKeys.some((other) => Buffer.compare(key, other) === 0)) return;
  digest.count++;
  digest.sum = (digest.sum + checksum) % checksumsModulus;
}

/** Formats a key for an error message. */
export function keyText(key: Uint8Array): string {
  return JSON.stringify(Buffer.from(key).toString("latin1"));
}

/** Verifies the stored value `stored[0, length)` and returns its checksum. Throws on a mismatch. */
export function checkStored(
  bucket: Bucket | typeof checksDatabase,
  key: Uint8Array,
  stored: Uint8Array,
  length: number,
): number {
  const checksum = entryChecksum(key, stored, length);
  if (checksum < 0) throw corruptEntryError(bucket, `the entry ${keyText(key)}`);
  return checksum;
}

/** Computes the checksum of an entry. */
export function checksumOf(key: Uint8Array, value: Uint8Array): number {
  return crc32c(crc32c(0, key), value);
}

/** Returns the stored form of a value: the value followed by its checksum. */
export function withChecksum(key: Uint8Array, value: Uint8Array): Uint8Array {
  const stored = new Uint8Array(value.length + checksumBytes);
  stored.set(value);
  new DataView(stored.buffer).setUint32(value.length, checksumOf(key, value), true);
  return stored;
}

/**
 * Name under which `recordBytes` and `paddingBytesPeak` are stored like one more bucket's digest. Earlier builds ignore
 * that entry, and drop it when they write.
 */
const sizesName = "sizes";
/** Likewise for `removed`. */
const removedName = "removed";

/** Running entry count and checksum sum of each bucket, including changes that are not committed yet. */
export class Digests {
  /** Total uncompressed length of the records' values. NaN if an earlier build wrote the digests. */
  recordBytes = 0;
  /** The most padding that this file has had; see sizes.ts. */
  paddingBytesPeak = 0;
  /** Digest of the records that compactions have removed. A copy of the database may start again from zero. */
  readonly removed = { count: 0, sum: 0 };
  readonly #counts = new Float64Array(buckets.length);
  readonly #sums = new Float64Array(buckets.length);

  /** Accounts for added (`count` > 0) or removed (`count` < 0) entries. `checksums` is the sum of their checksums. */
  add(bucket: Bucket, count: number, checksums: number): void {
    const i = buckets.indexOf(bucket);
    this.#counts[i]! += count;
    const sum = this.#sums[i]! + (count < 0 ? checksumsModulus - (checksums % checksumsModulus) : checksums);
    this.#sums[i] = sum % checksumsModulus;
  }

  removeRecord(checksum: number, valueBytes: number): void {
    this.add("key", -1, checksum);
    this.recordBytes -= valueBytes;
    this.removed.count++;
    this.removed.sum = (this.removed.sum + checksum) % checksumsModulus;
  }

  of(bucket: Bucket): RecordsDigest {
    const i = buckets.indexOf(bucket);
    return { count: this.#counts[i]!, sum: this.#sums[i]! };
  }

  /**
   * Encodes the stored form, little-endian: the consistent index, then for each bucket its name length, name, count and
   * sum.
   */
  encode(consistentIndex: number): Uint8Array {
    const names = [...buckets, sizesName, removedName].map((name) => encoder.encode(name));
    const [counts, sums] = [
      [...this.#counts, this.recordBytes, this.removed.count],
      [...this.#sums, this.paddingBytesPeak, this.removed.sum],
    ];
    const bytes = new Uint8Array(names.reduce((sum, name) => sum + 17 + name.length, 8));
    const view = new DataView(bytes.buffer);
    view.setBigUint64(0, BigInt(consistentIndex), true);
    let at = 8;
    names.forEach((name, i) => {
      bytes[at] = name.length;
      bytes.set(name, at + 1);
      at += 1 + name.length;
      view.setBigUint64(at, BigInt(counts[i]!), true);
      view.setBigUint64(at + 8, BigInt(sums[i]!), true);
      at += 16;
    });
    return bytes;
  }

  /** Returns the consistent index in the output of `encode`, or 0 if that is truncated. */
  static consistentIndexOf(bytes: Uint8Array): number {
    return bytes.length < 8 ? 0 : Number(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true));
  }

  /** Decodes the output of `encode`, whose checksum the caller has verified. Undefined yields empty digests. */
  static decode(bytes: Uint8Array | undefined): Digests {
    const digests = new Digests();
    if (bytes === undefined) return digests;
    digests.recordBytes = NaN;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const decoder = new TextDecoder();
    for (let at = 8; at < bytes.length;) {
      const name = decoder.decode(bytes.subarray(at + 1, at + 1 + bytes[at]!));
      at += 1 + bytes[at]!;
      const i = (buckets as readonly string[]).indexOf(name);
      const pair = [Number(view.getBigUint64(at, true)), Number(view.getBigUint64(at + 8, true))] as const;
      if (name === sizesName) [digests.recordBytes, digests.paddingBytesPeak] = pair;
      else if (name === removedName) [digests.removed.count, digests.removed.sum] = pair;
      else [digests.#counts[i], digests.#sums[i]] = pair;
      at += 16;
    }
    return digests;
  }
}
