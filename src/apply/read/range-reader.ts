/**
 * Serves one Range: reads the records in slices and writes the RangeResponse's fields into a reply batch. Normally the
 * record bytes are copied unchanged from the store to the reply. A sorted range decodes them and buffers them until
 * their order is known.
 *
 *   the caller writes the header → start → step until true (kvs, then more and count)
 *
 * An instance serves one range at a time and is reused.
 */
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { type RangeFields, SortOrder, SortTarget, writeVarint } from "../../proto/index.js";
import {
  KeyValueReader,
  RevisionStatus,
  type MvccStore,
  type RangeQuery,
  type RangeScan,
  type RangeSink,
  type RevisionBounds,
  type SliceLimits,
} from "../../storage/mvcc/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { writeDelimited, writeWithoutValue } from "../requests/response.js";
import type { Gap, SplicedResponse } from "../requests/spliced-response.js";
import { RecordSorter } from "./record-sorter.js";

const kvsTag = 0x12;
/** Counting this many keys in the index costs about as much as reading one record. */
const keysCountedPerRead = 32;

export class RangeReader implements RangeSink {
  readonly #store: MvccStore;
  readonly #view = emptyRecordView();
  readonly #scan: RangeScan;
  readonly #kv = new KeyValueReader();
  readonly #sorter = new RecordSorter();
  readonly #query: RangeQuery = {
    bytes: new Uint8Array(0),
    keyStart: 0,
    keyEnd: 0,
    endStart: 0,
    endEnd: 0,
    revision: 0,
    limit: 0,
    count: true,
    countOnly: false,
    keysOnly: false,
  };
  readonly #writer: ReplyBatchWriter;
  #start = 0;
  #at = 0;
  #endMax = 0;
  #overflowed = false;
  #workDone = 0;
  // Copied from the request, whose buffer may be gone when a later time slice runs.
  #limit = 0;
  #sorts = false;
  #dropsValue = false;
  #written = 0;
  #scanned = false;
  /** True if `start` has already read the single key. */
  #complete = false;

  constructor(store: MvccStore, writer: ReplyBatchWriter) {
    this.#store = store;
    this.#scan = store.newRangeScan();
    this.#writer = writer;
  }

  /** Current end offset of the response in the writer's bytes. */
  get at(): number {
    return this.#at;
  }

  /** True if the response exceeded the maximum size. Later records were left out. */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  /** Cost of the last `step`, measured in records read. */
  get workDone(): number {
    return this.#workDone;
  }

  /** The revision being read. */
  get revision(): number {
    return this.#scan.revision;
  }

  /** Number of records in the response so far. */
  get written(): number {
    return this.#written;
  }

  /** Number of keys in the range. Valid once the response is complete. */
  get count(): number {
    return this.#complete ? this.#written : this.#scan.count;
  }

  /** Moves what has been written into a gap of `response`, by default one at the offset where the range began. */
  moveTo(response: SplicedResponse, gap: Gap = response.gapAt(this.#start)): void {
    response.fill(gap, this.#writer.bytes, this.#start, this.#at);
    this.#endMax -= this.#at - this.#start;
    this.#at = this.#start;
  }

  /**
   * Starts the range at the request's revision, or at `latest` if it has none. If the status is not Ok, there is
   * nothing to read. The response is written at offset `at` of the writer's bytes, after its header, and must not
   * extend beyond `endMax`.
   */
  start(fields: RangeFields, latest: number, at: number, endMax: number): RevisionStatus {
    this.#start = this.#at = at;
    this.#endMax = endMax;
    this.#overflowed = false;
    if (fields.singleKey && !fields.countOnly && !fields.keysOnly && !fields.hasRevisionFilters) {
      return this.#readKey(fields, latest);
    }
    this.#complete = false;
    const query = this.#query;
    query.bytes = fields.bytes;
    query.keyStart = fields.keyStart;
    query.keyEnd = fields.keyEnd;
    query.endStart = fields.endStart;
    query.endEnd = fields.endEnd;
    query.revision = fields.revision > 0 ? fields.revision : latest;
    query.countOnly = fields.countOnly;
    query.keysOnly = fields.keysOnly && fields.sortTarget !== SortTarget.VALUE;
    this.#limit = Math.max(0, fields.limit);
    this.#sorts = !fields.countOnly && fields.needsSort;
    this.#dropsValue = fields.keysOnly && !query.keysOnly;
    query.limit = readLimit(fields);
    query.bounds = revisionBounds(fields);
    this.#written = 0;
    this.#scanned = false;
    if (this.#sorts) {
      this.#sorter.reset(fields.sortTarget, fields.sortOrder === SortOrder.DESCEND, this.#limit);
    }
    return this.#scan.start(query);
  }

  /**
   * Estimated number of records to read, if the response contains them unmodified. It is 0 for a single key, and for
   * count-only and keys-only ranges.
   */
  get estimatedFullRecords(): number {
    const query = this.#query;
    if (this.#complete || this.#dropsValue || query.countOnly || query.keysOnly) return 0;
    return Math.min(query.limit || Infinity, this.#store.liveKeysIn(query));
  }

  /** Fast path for the common case: reads a single key without a scan. */
  #readKey(fields: RangeFields, latest: number): RevisionStatus {
    const revision = fields.revision > 0 ? fields.revision : latest;
    const status = this.#store.checkRevision(revision);
    if (status !== RevisionStatus.Ok) return status;
    this.#complete = true;
    this.#dropsValue = false;
    this.#written = 0;
    const view = this.#view;
    if (!this.#store.readKey(fields.bytes, fields.keyStart, fields.keyEnd, revision, view)) return status;
    this.#write(view.bytes, view.start, view.end);
    this.#writer.ensure(this.#at + 2);
    this.#writer.bytes[this.#at++] = 0x20;
    this.#writer.bytes[this.#at++] = 1;
    return status;
  }

  /** Runs one time slice of the range. Returns true when the response is complete and ends at offset `at`. */
  step(limits: SliceLimits): boolean {
    this.#workDone = 1;
    if (this.#complete) return true;
    if (!this.#scanned) {
      if (!this.#stepScan(limits)) return false;
      this.#scanned = true;
      if (this.#sorts) this.#sorter.seal();
    }
    if (this.#sorts && !this.#writeSorted(limits)) return false;
    this.#writeTail();
    return true;
  }

  #stepScan(limits: SliceLimits): boolean {
    const counts = this.#scan.isCounting;
    const isDone = this.#scan.next(this, counts ? countingLimits(limits) : limits);
    this.#workDone += counts ? Math.ceil(this.#scan.visited / keysCountedPerRead) : this.#scan.visited;
    return isDone;
  }

  /** Receives one record from the scan. */
  record(bytes: Uint8Array, start: number, end: number): void {
    if (this.#sorts) this.#sorter.add(bytes, start, end);
    else this.#write(bytes, start, end);
  }

  #write(bytes: Uint8Array, start: number, end: number): void {
    this.#written++;
    this.#overflowed ||= this.#at + 11 + end - start > this.#endMax;
    if (this.#overflowed) return;
    if (this.#dropsValue) this.#at = writeWithoutValue(this.#writer, this.#at, kvsTag, bytes, start, end, this.#kv);
    else this.#at = writeDelimited(this.#writer, this.#at, kvsTag, bytes, start, end);
  }

  #writeSorted(limits: SliceLimits): boolean {
    const sorter = this.#sorter;
    const bytesEnd = this.#at + limits.bytes;
    for (let count = 0; count < limits.keys && this.#at < bytesEnd; count++, this.#workDone++) {
      if (this.#limit !== 0 && this.#written === this.#limit) return true;
      if (!sorter.next()) return true;
      this.#write(sorter.bytes, sorter.start, sorter.end);
    }
    return false;
  }

  #writeTail(): void {
    this.#writer.ensure(this.#at + 13);
    const { bytes } = this.#writer;
    let at = this.#at;
    if (hasMore(this.#scan, this.#limit)) {
      bytes[at++] = 0x18;
      bytes[at++] = 1;
    }
    if (this.#scan.count > 0) {
      bytes[at++] = 0x20;
      at = writeVarint(this.#scan.count, bytes, at);
    }
    this.#at = at;
  }
}

/** Returns the maximum number of records to read from the store, or 0 for all. */
export function readLimit(fields: RangeFields): number {
  if (fields.limit <= 0 || !fields.defaultOrder) return 0;
  if (!fields.needsSort) return fields.limit;
  // As in etcd, a sort target without a sort order considers only the first limit + 1 keys.
  return fields.hasRevisionFilters ? 0 : Math.min(fields.limit + 1, Number.MAX_SAFE_INTEGER);
}

/**
 * Returns true if more records match than the request's limit allows. A sorted range reads more records than it
 * returns.
 */
export function hasMore({ more, returned }: RangeScan, limit: number): boolean {
  return more || (limit > 0 && returned > limit);
}

/** Returns the request's revision filters, or null if it has none. */
export function revisionBounds(fields: RangeFields): RevisionBounds | null {
  if (!fields.hasRevisionFilters) return null;
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = fields;
  return {
    minMod: minModRevision,
    maxMod: maxModRevision,
    minCreate: minCreateRevision,
    maxCreate: maxCreateRevision,
  };
}

function countingLimits(limits: SliceLimits): SliceLimits {
  return { keys: limits.keys * keysCountedPerRead, bytes: limits.bytes };
}
