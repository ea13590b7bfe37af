/**
 * Serves KV.RangeStream: a range at one revision, sent in messages of about --max-request-bytes. The next message is
 * read only when the client has consumed nearly all of the previous one, so each call has at most one message waiting
 * to be sent. Message sizes follow etcd: ten keys first, then twice or half as many, depending on the size of the last.
 *
 * Each message is a separate long read, and nothing is pinned between two. The call fails with etcd's usual errors if
 * its revision has been compacted, or if users or roles have changed.
 *
 * A sort target without a sort order is served only if all keys fit in the first message. etcd sorts each message
 * separately, and so repeats and skips keys. Every other order is rejected before it gets here.
 */
import { bufferBytes, copyOf, memoryBudget, type Clock } from "../../platform/base/index.js";
import type { CallBatchReader } from "../../platform/native/index.js";
import { ErrRangeStreamSortOrder } from "../../proto/errors/index.js";
import { RangeFields, sizeVarint, writeVarint } from "../../proto/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type MvccStore } from "../../storage/mvcc/index.js";
import type { Failure } from "../requests/errors.js";
import type { ApplyMetrics, KvCounts } from "../requests/metrics.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import type { Sliced } from "../requests/slice.js";
import type { LongRead, LongReads } from "./long-reads.js";
import { countBytesMax, RangeFinder, writeCount } from "./range-finder.js";
import { checkRangeRevision, RangePlan } from "./range-plan.js";
import { keysField, messageBytes, SplicedResponse, type SplicedMessage } from "./spliced-response.js";

const firstKeys = 10;
const defaultMessageBytes = 1.5 * 1024 * 1024;
/** A message is split at this multiple of the target size, regardless of its number of keys. */
const messageBytesFactor = 4;
/** Leaves room in the largest response for the record that ends a message. */
const partBytesMax = memoryBudget().responseBytesMax / 2;
const responseTag = 0x0a;
const streamsMax = 10_000;
const requestBytesMax = bufferBytes("rangeStreamRequests");

export interface RangeStreamsOptions {
  readonly store: MvccStore;
  readonly header: HeaderWriter;
  readonly longReads: LongReads;
  /** --max-request-bytes. */
  readonly streamMessageBytes?: number | undefined;
  readonly metrics: ApplyMetrics;
  readonly counts: KvCounts;
  readonly clock: Clock;
}

export class RangeStreams {
  readonly #options: RangeStreamsOptions;
  readonly #streams = new Map<number, RangeStream>();
  /** The streams that wait for their clients to read the last message. */
  readonly #waiting = new Set<number>();
  #requestBytes = 0;

  constructor(options: RangeStreamsOptions) {
    this.#options = options;
  }

  /** Whether the limit on active calls, or on the bytes of their requests, has been reached. */
  get isFull(): boolean {
    return this.#streams.size >= streamsMax || this.#requestBytes > requestBytesMax;
  }
  get waiting(): number {
    return this.#waiting.size;
  }

  /** Starts an authorized call, whose request the main thread has validated. */
  add(call: CallBatchReader, raftTerm: number, authRevision: number): void {
    const { callId } = call;
    const stream = new RangeStream(this.#options, call, { raftTerm, authRevision }, (isLast) => {
      if (isLast) this.cancel(callId);
      else this.#waiting.add(callId);
    });
    this.#streams.set(callId, stream);
    this.#requestBytes += stream.requestBytes;
    this.#options.longReads.add(stream);
  }

  /** Called when the client has read the last message. */
  writable(callId: number): void {
    if (this.#waiting.delete(callId)) this.#options.longReads.add(this.#streams.get(callId)!);
  }

  /** Forgets a stream. The caller cancels any message in progress. */
  cancel(callId: number): void {
    this.#requestBytes -= this.#streams.get(callId)?.requestBytes ?? 0;
    this.#streams.delete(callId);
    this.#waiting.delete(callId);
  }
}

/** One call, and the read of its next message. */
class RangeStream implements LongRead {
  readonly callId: number;
  readonly connectionId: number;
  readonly authRevision: number;
  readonly isPage = true;
  readonly requestBytes: number;
  readonly #options: RangeStreamsOptions;
  readonly #raftTerm: number;
  readonly #onSent: (isLast: boolean) => void;
  /** The request, whose key moves on with each message. */
  readonly #fields = new RangeFields();
  /** The store's revision when the first message started. */
  #headerRevision = 0;
  /** Maximum number of keys still to send, and in the next message. Either may be Infinity. */
  #left: number;
  #keys: number;
  #sent = 0;
  #isLast = false;
  #startedAt = 0;

  constructor(
    options: RangeStreamsOptions,
    { callId, connectionId, bytes, messageStart, messageEnd }: CallBatchReader,
    { raftTerm, authRevision }: { readonly raftTerm: number; readonly authRevision: number },
    onSent: (isLast: boolean) => void,
  ) {
    this.#options = options;
    this.callId = callId;
    this.connectionId = connectionId;
    this.authRevision = authRevision;
    this.#raftTerm = raftTerm;
    this.#onSent = onSent;
    this.requestBytes = messageEnd - messageStart;
    this.#fields.read(copyOf(bytes, messageStart, messageEnd), 0, this.requestBytes);
    const { limit } = this.#fields;
    this.#left = limit > 0 ? limit : Infinity;
    // A negative limit also means no limit, but etcd then sends all keys in one message.
    this.#keys = limit < 0 ? Infinity : Math.min(firstKeys, this.#left);
  }

  get #messageBytes(): number {
    return this.#options.streamMessageBytes ?? defaultMessageBytes;
  }

  // oxlint-disable-next-line require-yield -- a message is planned within one time slice
  *plan(): Sliced<SplicedResponse | Failure> {
    const { store, clock } = this.#options;
    const fields = this.#fields;
    this.#startedAt = clock.now();
    this.#headerRevision ||= store.currentRevision;
    if (fields.revision <= 0) fields.revision = this.#headerRevision;
    const error = checkRangeRevision(fields.revision, store);
    if (error !== null) return error;
    const plan = new RangePlan().forRange(fields, fields.revision);
    plan.limit = this.#keys === Infinity ? 0 : this.#keys;
    plan.sortedLimit = Infinity;
    plan.partBytes = Math.min(messageBytesFactor * this.#messageBytes, partBytesMax);
    // Only the message that reaches the request's limit counts the remaining keys.
    plan.count = this.#keys === this.#left;
    plan.hasCount = false;
    const [finder, response] = [new RangeFinder(store), new SplicedResponse()];
    finder.start(plan);
    response.addGap(0, finder);
    return response;
  }

  complete(response: SplicedResponse): SplicedMessage | Failure {
    const { header } = this.#options;
    const { finder } = response.gaps[0]!;
    if (finder.more && this.#fields.needsSort) return ErrRangeStreamSortOrder;
    const records = response.pieces();
    const count = this.#sent + finder.count;
    this.#sent += finder.length;
    this.#left -= finder.length;
    const endsCall = (this.#isLast = !finder.more || this.#left === 0);
    const [head, tail] = [new Uint8Array(headerBytesMax), new Uint8Array(countBytesMax)];
    header.raftTerm = this.#raftTerm;
    const headBytes = endsCall ? header.write(this.#headerRevision, head, 0) : 0;
    const tailBytes = endsCall ? writeCount(finder.more, count, tail, 0) : 0;
    const pieces = [head.subarray(0, headBytes), ...records, tail.subarray(0, tailBytes)];
    const length = messageBytes({ pieces });
    const frame = new Uint8Array(1 + sizeVarint(length)).fill(responseTag);
    writeVarint(length, frame, 1);
    if (!endsCall) this.#moveOn(finder, length);
    // etcd counts the keys beyond the limit with a separate range.
    else if (finder.more) this.#observe(true);
    return { pieces: [frame, ...pieces], summary: keysField(endsCall ? count : 0), endsCall };
  }

  ended(bytes: number | null): void {
    this.#observe(bytes !== null);
    this.#onSent(bytes === null || this.#isLast);
  }

  /** Prepares the message after one whose records have this size. */
  #moveOn({ found, length }: RangeFinder, recordBytes: number): void {
    const [fields, view, kv] = [this.#fields, emptyRecordView(), new KeyValueReader()];
    this.#options.store.readFoundKey(found, length - 1, view);
    kv.readView(view);
    const [key, end] = [
      view.bytes.subarray(kv.keyStart, kv.keyEnd),
      fields.bytes.subarray(fields.endStart, fields.endEnd),
    ];
    fields.bytes = Buffer.concat([key, Uint8Array.of(0), end]);
    fields.keyStart = 0;
    fields.keyEnd = fields.endStart = key.length + 1;
    fields.endEnd = fields.bytes.length;
    // Compute the size as etcd does: a header with only the revision, the keys, `more`, and the count of keys examined.
    const size = 3 + sizeVarint(this.#headerRevision) + recordBytes + 2 + 1 + sizeVarint(length + 1);
    if (size < Math.floor(this.#messageBytes / 2)) this.#keys *= 2;
    else if (size > this.#messageBytes * 2) this.#keys = Math.max(1, Math.floor(this.#keys / 2));
    this.#keys = Math.min(this.#keys, this.#left);
  }

  #observe(isServed: boolean): void {
    const { metrics, counts, clock } = this.#options;
    counts.ranges++;
    metrics.observeRange(isServed, clock.now() - this.#startedAt);
  }
}
