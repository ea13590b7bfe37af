/**
 * Serves KV.RangeStream: a range at one revision, sent in messages of about --max-request-bytes. The next message is
 * read only when the client has consumed nearly all of the previous one, so each call has at most one message waiting
 * to be sent. One message is read at a time, in slices, and by native threads if it has many records. Message sizes
 * follow etcd: ten keys first, then twice or half as many, depending on the size of the last message.
 *
 * Each message is a separate read. The call fails with etcd's usual errors if its revision has been compacted, or if
 * users or roles have changed.
 *
 * As in etcd, a sort target without a sort order sorts each message separately. If the keys do not fit in one message,
 * some may be repeated and others skipped. etcd rejects every other order.
 */
import { bufferBytes, copyOf, type Clock } from "../../platform/base/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import { ErrAuthOldRevision, ErrFutureRevision, type EtcdErrorClass } from "../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { RangeFields, sizeVarint, SortTarget, WireReader, writeVarint } from "../../proto/index.js";
import {
  KeyValueReader,
  RevisionStatus,
  type RangeQuery,
  type RangeScan,
  type RangeSink,
  type SliceLimits,
} from "../../storage/mvcc/index.js";
import type { ApplyMetrics, KvCounts } from "../requests/metrics.js";
import { FairQueue, type QueuedCall } from "./fair-queue.js";
import { FramedSlices, type FramedSlicesOptions } from "./framed-slices.js";
import { shouldUseReaderThreads } from "./slice-refs.js";
import { RecordSorter } from "./record-sorter.js";
import { headerBytesMax, writeDelimited, writeWithoutValue, type HeaderWriter } from "../requests/response.js";
import { revisionError } from "../requests/errors.js";

const firstKeys = 10;
const defaultMessageBytes = 1.5 * 1024 * 1024;
/**
 * A RangeStream message is split at this multiple of the target size, regardless of its number of keys. Records that a
 * reader thread was already reading may double that.
 */
const messagesBytesFactor = 4;
const responseTag = 0x0a;
const kvsTag = 0x12;
const moreTag = 0x18;
const countTag = 0x20;
/** Maximum bytes before the keys: the RangeResponse's tag and length, then the header. */
const frontBytesMax = 6 + headerBytesMax;
const keysCountedPerRead = 32;
const streamsMax = 10_000;
const requestBytesMax = bufferBytes("rangeStreamRequests");

interface RangeStreamsOptions extends FramedSlicesOptions {
  readonly auth: AuthStore;
  readonly header: HeaderWriter;
  readonly replies: ReplyBatchWriter;
  /** --max-request-bytes. */
  readonly streamMessageBytes?: number | undefined;
  readonly metrics: ApplyMetrics;
  readonly counts: KvCounts;
  readonly clock: Clock;
}

/** State of one RangeStream call between its response messages. */
interface Stream extends QueuedCall {
  readonly raftTerm: number;
  /** Auth revision at which the call was authorized, or 0 if authentication was disabled. */
  readonly authRevision: number;
  readonly requestBytes: number;
  /** Copies of the request's range end and of the key at which to continue. */
  readonly end: Uint8Array;
  key: Uint8Array;
  /** The revision being read, fixed by the first message. */
  revision: number;
  /** The store's revision when the first message started. */
  headerRevision: number;
  /** The SortTarget by which each message is sorted. KEY needs no sorting. */
  readonly sortTarget: number;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  /** Maximum number of keys still to send, or Infinity if there is no limit. */
  left: number;
  /** Maximum number of keys in the next message. */
  keys: number;
  sent: number;
}

/**
 * Phase of building a RangeStream message. When native reader threads read the records, Dispatching (records are being
 * handed to them) and then Dispatched (all have been) replace the Keys phase.
 */
const Phase = { Idle: 0, Keys: 1, Sorted: 2, Count: 3, Dispatching: 4, Dispatched: 5 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class RangeStreams implements RangeSink {
  readonly #options: RangeStreamsOptions;
  readonly #messageBytes: number;
  readonly #scan: RangeScan;
  readonly #fields = new RangeFields();
  readonly #kv = new KeyValueReader();
  readonly #sorter = new RecordSorter();
  readonly #slices: FramedSlices;
  /** Holds the message being built. */
  readonly writer: ReplyBatchWriter;
  readonly #query: RangeQuery = {
    bytes: new Uint8Array(0),
    keyStart: 0,
    keyEnd: 0,
    endStart: 0,
    endEnd: 0,
    revision: 0,
    limit: 0,
    count: false,
    countOnly: false,
    keysOnly: false,
  };
  /** Streams whose clients can accept a message. */
  readonly #ready = new FairQueue<Stream>();
  /** Streams that wait for their clients to read the last message. */
  readonly #waiting = new Map<number, Stream>();
  #stream: Stream | null = null;
  #requestBytes = 0;
  #phase: Phase = Phase.Idle;
  #startedAt = 0;
  // State of the current message: the start and end of its keys, the offset of the last key, the number of keys, and
  // the bytes buffered for sorting.
  #start = 0;
  #at = 0;
  #lastStart = 0;
  #written = 0;
  #sortedBytes = 0;
  #more = false;

  constructor(options: RangeStreamsOptions, writer: ReplyBatchWriter) {
    this.#options = options;
    this.#messageBytes = options.streamMessageBytes ?? defaultMessageBytes;
    this.#scan = options.store.newRangeScan();
    this.#slices = new FramedSlices(options);
    this.writer = writer;
  }

  /** Whether the limit on active calls, or on the bytes of their requests, has been reached. */
  get isFull(): boolean {
    return this.pending >= streamsMax || this.#requestBytes > requestBytesMax;
  }
  get pending(): number {
    return this.#ready.length + this.#waiting.size + (this.#stream === null ? 0 : 1);
  }
  get hasWork(): boolean {
    if (this.#stream === null) return this.#ready.length > 0;
    const { isReady, isEmpty, canDispatch } = this.#slices;
    return isReady || (this.#phase === Phase.Dispatching ? canDispatch : isEmpty);
  }

  /** Queues a RangeRequest that the main thread has validated. */
  enqueue(
    { callId, connectionId, raftTerm, authRevision }: Pick<Stream, keyof QueuedCall | "raftTerm" | "authRevision">,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const left = fields.limit > 0 ? fields.limit : Infinity;
    this.#requestBytes += end - start;
    this.#ready.push({
      callId,
      connectionId,
      raftTerm,
      authRevision,
      requestBytes: end - start,
      end: copyOf(bytes, fields.endStart, fields.endEnd),
      key: copyOf(bytes, fields.keyStart, fields.keyEnd),
      revision: fields.revision,
      headerRevision: 0,
      sortTarget: fields.sortTarget,
      keysOnly: fields.keysOnly,
      countOnly: fields.countOnly,
      left,
      // A negative limit also means no limit, but etcd then sends all keys in one message.
      keys: fields.limit < 0 ? Infinity : Math.min(firstKeys, left),
      sent: 0,
    });
  }

  /** Called when the client has read the last message. */
  writable(callId: number): void {
    const stream = this.#waiting.get(callId);
    if (stream === undefined) return;
    this.#waiting.delete(callId);
    this.#ready.push(stream);
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    const stream = this.#waiting.get(callId) ?? this.#ready.remove(callId) ?? this.#stream;
    if (stream?.callId !== callId) return;
    this.#requestBytes -= stream.requestBytes;
    this.#waiting.delete(callId);
    if (this.#stream !== stream) return;
    this.#abandon();
    this.#stream = null;
  }

  /**
   * Advances the RangeStream message being built by one time slice. If it returns true, the caller must send and clear
   * `writer`.
   */
  work(limits: SliceLimits): boolean {
    if (this.#stream === null) {
      const next = this.#ready.take();
      if (next === undefined) return false;
      if (!this.#begin(next)) return true;
    }
    const stream = this.#stream!;
    const { auth } = this.#options;
    if (stream.authRevision !== 0 && stream.authRevision !== auth.revision) return this.#reject(ErrAuthOldRevision);
    // A compaction may have been scheduled between slices.
    if (stream.revision < this.#options.store.compactRevision)
      return this.#reject(revisionError(RevisionStatus.Compacted)!);
    if (this.#phase === Phase.Keys) this.#stepKeys(stream, limits);
    else if (this.#phase === Phase.Dispatching || this.#phase === Phase.Dispatched) this.#stepReaderThreads(stream);
    else if (this.#phase === Phase.Sorted) this.#stepSorted(stream, limits);
    else if (this.#scan.next(this, { keys: limits.keys * keysCountedPerRead, bytes: limits.bytes })) this.#end(stream);
    return this.#stream === null;
  }

  /** Starts a message. Returns false if the call was rejected. */
  #begin(stream: Stream): boolean {
    const { store, clock } = this.#options;
    const { currentRevision } = store;
    this.#stream = stream;
    this.#startedAt = clock.now();
    this.#start = this.#at = this.writer.begin(stream.callId, ReplyKind.Message, frontBytesMax) + frontBytesMax;
    this.#written = this.#sortedBytes = 0;
    this.#more = false;
    if (stream.headerRevision === 0) {
      stream.headerRevision = currentRevision;
      if (stream.revision <= 0) stream.revision = currentRevision;
    }
    // Check explicitly: during a long delete, the store's open transaction can see one revision more.
    const rejection =
      stream.revision > currentRevision ? ErrFutureRevision : revisionError(this.#startScan(stream, stream.countOnly));
    return rejection === null || !this.#reject(rejection);
  }

  #startScan(stream: Stream, countOnly: boolean): RevisionStatus {
    const { key, end, sortTarget, keys } = stream;
    const isSorted = sortTarget !== SortTarget.KEY;
    if (isSorted) this.#sorter.reset(sortTarget, false, keys === Infinity ? 0 : keys);
    const query = this.#query;
    query.bytes = new Uint8Array(key.length + end.length);
    query.bytes.set(key);
    query.bytes.set(end, key.length);
    query.keyEnd = query.endStart = key.length;
    query.endEnd = query.bytes.length;
    query.revision = stream.revision;
    // When sorting, etcd reads one key more than it sends.
    query.limit = isSorted ? keys + 1 : keys;
    query.countOnly = countOnly;
    query.keysOnly = stream.keysOnly && sortTarget !== SortTarget.VALUE;
    const usesReaderThreads = !isSorted && !stream.keysOnly && shouldUseReaderThreads(keys, this.#options.backend);
    this.#phase = countOnly ? Phase.Count : usesReaderThreads ? Phase.Dispatching : Phase.Keys;
    return this.#scan.start(query);
  }

  #stepKeys(stream: Stream, limits: SliceLimits): void {
    const isRead = this.#scan.next(this, limits);
    const isTruncated = !isRead && this.#isOverfull(stream);
    if (!isRead && !isTruncated) return;
    const isSorted = stream.sortTarget !== SortTarget.KEY;
    this.#more = isTruncated || (isSorted ? this.#sorter.records > stream.keys : this.#scan.more);
    if (!isSorted) return this.#endKeys(stream);
    this.#sorter.seal();
    this.#phase = Phase.Sorted;
  }

  /** Bytes that may still be added to the message before it is split. */
  get #remainingBytes(): number {
    return messagesBytesFactor * this.#messageBytes - (this.#at - this.#start + this.#sortedBytes);
  }

  /**
   * Whether to split the message here. A message that has all its keys is not split, because the scan has yet to report
   * whether more follow.
   */
  #isOverfull(stream: Stream): boolean {
    return this.#remainingBytes < 0 && this.#written < stream.keys;
  }

  /**
   * Appends the records that native reader threads have finished to the message, and hands them the next run of
   * records.
   */
  #stepReaderThreads(stream: Stream): void {
    const slices = this.#slices;
    while (slices.isReady) {
      const { records, lastStart, end, isTruncated } = slices.writeNext(this.writer, this.#at);
      this.#written += records;
      this.#lastStart = lastStart;
      this.#at = end;
      const isLast = this.#phase === Phase.Dispatched && slices.isEmpty;
      if (isTruncated || (!isLast && this.#isOverfull(stream))) return this.#endReaderThreads(stream, true);
    }
    if (this.#phase === Phase.Dispatching && slices.canDispatch) {
      if (slices.dispatch(this.#scan, Math.max(0, this.#remainingBytes))) this.#phase = Phase.Dispatched;
    }
    if (this.#phase === Phase.Dispatched && slices.isEmpty) this.#endReaderThreads(stream, this.#scan.more);
  }

  #endReaderThreads(stream: Stream, more: boolean): void {
    this.#slices.clear();
    this.#more = more;
    this.#endKeys(stream);
  }

  /** Writes as many of the sorted records as fit in one time slice. */
  #stepSorted(stream: Stream, limits: SliceLimits): void {
    const sorter = this.#sorter;
    const bytesEnd = this.#at + limits.bytes;
    for (let count = 0; count < limits.keys && this.#at < bytesEnd; count++) {
      if (this.#written === stream.keys || !sorter.next()) return this.#endKeys(stream);
      this.#write(sorter.bytes, sorter.start, sorter.end);
    }
  }

  /** Called when all keys of the message are written. */
  #endKeys(stream: Stream): void {
    this.#observe();
    stream.sent += this.#written;
    stream.left -= this.#written;
    if (!this.#more) return this.#end(stream);
    stream.key = this.#keyAfterLast();
    if (stream.left > 0) return this.#continue(stream);
    // The limit is reached. The remaining keys are only counted.
    this.#startedAt = this.#options.clock.now();
    this.#startScan(stream, true);
  }

  /** Receives one record from the scan. */
  record(bytes: Uint8Array, start: number, end: number): void {
    if (this.#stream!.sortTarget === SortTarget.KEY) return this.#write(bytes, start, end);
    this.#sorter.add(bytes, start, end);
    this.#sortedBytes += end - start;
  }

  #write(bytes: Uint8Array, start: number, end: number): void {
    const dropsValue = this.#stream!.keysOnly && !this.#query.keysOnly;
    const at = (this.#lastStart = this.#at);
    this.#at = dropsValue
      ? writeWithoutValue(this.writer, at, kvsTag, bytes, start, end, this.#kv)
      : writeDelimited(this.writer, at, kvsTag, bytes, start, end);
    this.#written++;
  }

  /** Returns the smallest key that is greater than the last one written. */
  #keyAfterLast(): Uint8Array {
    const { bytes } = this.writer;
    const reader = new WireReader(bytes, this.#lastStart + 1);
    const end = reader.length(bytes.length);
    this.#kv.read(bytes, reader.at, end);
    const key = new Uint8Array(this.#kv.keyEnd - this.#kv.keyStart + 1);
    key.set(bytes.subarray(this.#kv.keyStart, this.#kv.keyEnd));
    return key;
  }

  /** Sends a message that is not the last one. */
  #continue(stream: Stream): void {
    stream.keys = Math.min(this.#nextKeys(stream), stream.left);
    this.#finish(false, stream);
    this.#waiting.set(stream.callId, stream);
  }

  #nextKeys({ keys, headerRevision }: Stream): number {
    const target = this.#messageBytes;
    const count = this.#written + 1;
    // Compute the size as etcd does: a header with only the revision, the keys, `more`, and the count of keys examined.
    const size = 3 + sizeVarint(headerRevision) + (this.#at - this.#start) + 2 + 1 + sizeVarint(count);
    if (size < Math.floor(target / 2)) return keys * 2;
    return size > target * 2 ? Math.max(1, Math.floor(keys / 2)) : keys;
  }

  /** Sends the last message. */
  #end(stream: Stream): void {
    if (this.#phase === Phase.Count) this.#observe();
    const count = stream.sent + (this.#phase === Phase.Count ? this.#scan.count : 0);
    this.writer.ensure(this.#at + 2 + 11);
    const { bytes } = this.writer;
    if (this.#more) {
      bytes[this.#at++] = moreTag;
      bytes[this.#at++] = 1;
    }
    if (count > 0) {
      bytes[this.#at++] = countTag;
      this.#at = writeVarint(count, bytes, this.#at);
    }
    this.#finish(true, stream);
  }

  /**
   * Completes the message: writes the protobuf tag and length (and, in the last message, the header) before the keys,
   * and moves the keys up to close the unused part of the reserved space.
   */
  #finish(isLast: boolean, { callId, raftTerm, headerRevision }: Stream): void {
    const { header } = this.#options;
    header.raftTerm = raftTerm;
    const headerBytes = isLast ? header.size(headerRevision) : 0;
    const length = headerBytes + this.#at - this.#start;
    const front = 1 + sizeVarint(length) + headerBytes;
    const messageStart = this.#start - frontBytesMax;
    const { bytes } = this.writer;
    bytes.copyWithin(messageStart + front, this.#start, this.#at);
    bytes[messageStart] = responseTag;
    const at = writeVarint(length, bytes, messageStart + 1);
    if (isLast) header.write(headerRevision, bytes, at);
    const end = messageStart + front + this.#at - this.#start;
    this.writer.finish(end, !isLast);
    if (isLast) this.#close(callId, 0, "");
    this.#stream = null;
  }

  #close(callId: number, code: number, text: string): void {
    this.#requestBytes -= this.#stream!.requestBytes;
    this.writer.status(callId, code, text);
  }

  /** Discards the current message. */
  #abandon(): void {
    this.writer.abandon();
    this.#slices.clear();
  }

  #observe(): void {
    const { metrics, counts, clock } = this.#options;
    counts.ranges++;
    metrics.observeRange(true, clock.now() - this.#startedAt);
  }

  #reject(rejection: EtcdErrorClass): true {
    const { metrics, counts, clock } = this.#options;
    const { callId } = this.#stream!;
    counts.ranges++;
    metrics.observeRange(false, clock.now() - this.#startedAt);
    this.#abandon();
    this.#close(callId, rejection.code, rejection.message);
    this.#stream = null;
    return true;
  }
}
