/**
 * The running hash of a HashKV: selects the records to include and computes their CRC-32C. Compaction also uses it to
 * hash the records that it scans.
 */
import {
  Bucket,
  revisionKeyBytes,
  tombstoneKeyBytes,
  writeRevisionKey,
  type RecordSummary,
  type RecordVisitor,
} from "../backend/index.js";
import { combineCrcs } from "./crc-combine.js";
import type { RevisionSet } from "./key-index.js";

/** Bytes buffered per call of the native CRC function. */
const bufferBytes = 256 << 10;

export interface HashRules {
  /** Records at or below this revision are included only if they are in `keep`. */
  readonly compactRevision: number;
  /** Records above this revision are excluded. */
  readonly revision: number;
  /** The revisions that survive compaction. If it is empty or undefined, no records are filtered by it. */
  readonly keep: RevisionSet | undefined;
}

export class KeyHasher implements RecordVisitor {
  readonly #crc32c: (crc: number, bytes: Uint8Array) => number;
  readonly #rules: HashRules;
  readonly #keep: RevisionSet | undefined;
  /** Allocated for the first record, because native threads usually hash all of them. */
  #buffer = new Uint8Array(0);
  #view = new DataView(this.#buffer.buffer);
  #length = 0;
  #crc: number;

  /** `crc` is the hash of everything that precedes the `key` bucket. */
  constructor(crc32c: (crc: number, bytes: Uint8Array) => number, rules: HashRules, crc = 0) {
    this.#crc32c = crc32c;
    this.#rules = rules;
    this.#keep = rules.keep !== undefined && rules.keep.size > 0 ? rules.keep : undefined;
    this.#crc = crc32c(crc, new TextEncoder().encode(Bucket.Key));
  }

  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    if (!this.#isIncluded(main, sub, tombstone)) return;
    const needed = tombstoneKeyBytes + end - start;
    if (this.#length + needed > this.#buffer.length) this.#ensureCapacity(needed);
    const at = writeRevisionKey(this.#view, this.#buffer, this.#length, main, sub, tombstone);
    this.#buffer.set(bytes.subarray(start, end), at);
    this.#length = at + end - start;
  }

  /** Like `visit`. A record's checksum is the CRC of the same bytes that the hash covers. */
  addSummary({ main, sub, tombstone, checksum, valueBytes }: RecordSummary): void {
    if (!this.#isIncluded(main, sub, tombstone)) return;
    this.#flush();
    this.#crc = combineCrcs(this.#crc, checksum, (tombstone ? tombstoneKeyBytes : revisionKeyBytes) + valueBytes);
  }

  #isIncluded(main: number, sub: number, tombstone: boolean): boolean {
    const { compactRevision, revision } = this.#rules;
    if (main > revision) return false;
    // Skip records that the compaction at the compaction revision drops, even if it has not deleted them yet.
    if (main <= compactRevision && this.#keep !== undefined && !this.#keep.has(main, sub)) return false;
    // Older etcd versions drop a tombstone exactly at the compaction revision and newer ones keep it, so none hashes
    // it.
    return !(main === compactRevision && tombstone);
  }

  #ensureCapacity(needed: number): void {
    this.#flush();
    if (needed <= this.#buffer.length) return;
    this.#buffer = new Uint8Array(Math.max(needed, bufferBytes));
    this.#view = new DataView(this.#buffer.buffer);
  }

  #flush(): void {
    if (this.#length > 0) this.#crc = this.#crc32c(this.#crc, this.#buffer.subarray(0, this.#length));
    this.#length = 0;
  }

  /** Continues from `crc`, after native code has hashed the next records. */
  resumeFrom(crc: number): void {
    this.#length = 0;
    this.#crc = crc;
  }

  /** Returns the hash as a uint32, as in etcd. */
  finish(): number {
    this.#flush();
    return this.#crc >>> 0;
  }
}
