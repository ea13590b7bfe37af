/**
 * The first step of a read: turns a request into a plan, which says what to find, in which order, and how to encode it.
 * A Range, a RangeStream message, a range in a transaction and the previous values of a write all have such a plan.
 */
import { ErrCompacted, ErrFutureRevision, type EtcdErrorClass } from "../../proto/errors/index.js";
import { SortOrder, SortTarget, type RangeFields } from "../../proto/index.js";
import type { KeySpan, RangeQuery, RevisionBounds } from "../../storage/mvcc/index.js";

/** The tag of `RangeResponse.kvs`. */
export const kvsTag = 0x12;

/** The revisions that a request can read. */
interface ReadableRevisions {
  readonly compactRevision: number;
  /** The revision that the request sees if it names none. */
  readonly currentRevision: number;
}

/** An instance is reused, and refers to the request's bytes until a `RangeFinder` has started on it. */
export class RangePlan implements RangeQuery {
  bytes: Uint8Array = new Uint8Array(0);
  keyStart = 0;
  keyEnd = 0;
  endStart = 0;
  endEnd = 0;
  revision = 0;
  /** Maximum number of records to find in key order, or 0 for all. */
  limit = 0;
  bounds: RevisionBounds | null = null;
  count = false;
  countOnly = false;
  keysOnly = false;
  /** Whether the records are sorted after they have been found, and how many are then kept. */
  sorts = false;
  sortTarget: number = SortTarget.KEY;
  isDescending = false;
  sortedLimit = Infinity;
  /** No further record is added once the records exceed this size. */
  partBytes = Infinity;
  /** The field in which each record is framed. */
  tag = kvsTag;
  /** Whether the fields `more` and `count` follow the records. */
  hasCount = false;

  /** Plans a RangeRequest whose revision has been checked. `latest` is the revision to read if it names none. */
  forRange(fields: RangeFields, latest: number): this {
    this.forKeys(fields, fields.revision > 0 ? fields.revision : latest, kvsTag);
    this.count = this.hasCount = true;
    this.countOnly = fields.countOnly;
    this.keysOnly = fields.keysOnly;
    this.sorts = fields.needsSort && !fields.countOnly;
    this.sortTarget = fields.sortTarget;
    this.isDescending = fields.sortOrder === SortOrder.DESCEND;
    if (fields.limit > 0 && this.sorts) this.sortedLimit = fields.limit;
    else if (fields.limit > 0) this.limit = fields.limit;
    if (!fields.hasRevisionFilters) return this;
    const { minModRevision: minMod, maxModRevision: maxMod } = fields;
    this.bounds = { minMod, maxMod, minCreate: fields.minCreateRevision, maxCreate: fields.maxCreateRevision };
    return this;
  }

  /** Plans to read all records of some keys, in key order and without a count. */
  forKeys(keys: KeySpan, revision: number, tag: number): this {
    this.forKey(keys, revision, tag);
    this.endStart = keys.endStart;
    this.endEnd = keys.endEnd;
    return this;
  }

  /** Plans to read the record of one key. */
  forKey(key: Pick<KeySpan, "bytes" | "keyStart" | "keyEnd">, revision: number, tag: number): this {
    this.bytes = key.bytes;
    this.keyStart = key.keyStart;
    this.keyEnd = this.endStart = this.endEnd = key.keyEnd;
    this.revision = revision;
    this.tag = tag;
    this.limit = 0;
    this.bounds = null;
    this.count = this.hasCount = this.countOnly = this.keysOnly = this.sorts = false;
    this.sortedLimit = this.partBytes = Infinity;
    return this;
  }
}

/** Checks the revision of a Range. Zero and negative revisions can always be read. */
export function checkRangeRevision(revision: number, readable: ReadableRevisions): EtcdErrorClass | null {
  return revision < 0 ? null : checkTxnRangeRevision(revision, readable);
}

/** Checks the revision of a range in a transaction. As in etcd, a negative one counts as compacted there. */
export function checkTxnRangeRevision(revision: number, readable: ReadableRevisions): EtcdErrorClass | null {
  if (revision === 0) return null;
  if (revision > readable.currentRevision) return ErrFutureRevision;
  return revision < readable.compactRevision ? ErrCompacted : null;
}
