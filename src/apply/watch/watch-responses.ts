/**
 * Writes WatchResponses into their own reply batch, with the fields in the same order as Go's encoder, and tracks how
 * many bytes each stream's client has not read.
 *
 * Flow control: once a stream has been sent `#writableThreshold` bytes, it requests a Writable record from the edge.
 * Until that arrives, the stream is sent at most `streamBytesMax`, or less if all such streams together have
 * `totalBytesMax` unread. A stalled client therefore costs that many bytes plus one response, and does not delay other
 * clients. While all streams together have little unread, a stream may be sent a burst of up to `burstBytesMax`.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { gatewayCallBit, ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { sizeVarint, writeVarint, writeVarint64 } from "../../proto/index.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import type { EventBatch } from "./event-batch.js";
import { SharedEvents } from "./shared-events.js";
import type { WatchStream } from "./watch-stream.js";
import type { WatcherTable } from "./watcher-table.js";
import type { WatchId, Watcher } from "./watcher.js";

const writableThresholdMax = 64 << 10;
const writableThresholdMin = 4 << 10;
/**
 * Maximum total of unread bytes on streams that have not yet asked the network front end to report when their send
 * buffer has nearly drained (a Writable record).
 */
const untrackedBytesMax = bufferBytes("untrackedWatchResponses");
const streamBytesMax = 128 << 10;
const totalBytesMax = bufferBytes("watchResponses");
/**
 * One turn can produce more than `streamBytesMax` before even the fastest client can read any of it. Blocking that client
 * would make its watchers read and encode each event again, separately from those of other streams.
 */
const usualBurstBytesMax = totalBytesMax / 32;
/** etcd buffers this many responses for a stream before its watchers count as slow. */
const burstResponsesMax = 128;
/** Total of unread bytes at which bursts are no longer allowed. */
const burstsBytesMax = totalBytesMax / 8;
/** Maximum size of a response's fields, excluding its header, cancel reason and events. */
const fieldsBytesMax = 11 + 2 + 2 + 11 + 2;
/** Maximum size of a response before its events. */
const headBytesMax = headerBytesMax + fieldsBytesMax;

const watchIdTag = 0x10;
const createdTag = 0x18;
const canceledTag = 0x20;
const compactRevisionTag = 0x28;
const cancelReasonTag = 0x32;
const fragmentTag = 0x38;

export interface ResponseLimits {
  /** --max-request-bytes plus gRPC's overhead. */
  readonly fragmentBytesMax: number;
  /** Overrides the size of a burst. */
  readonly burstBytesMax?: number | undefined;
}

/** A response without events. */
interface ControlResponse {
  /** Revision for the header, or 0 to omit it. */
  readonly revision: number;
  readonly watchId: WatchId;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly cancelReason?: string;
}

/** Describes one chunk of a large WatchResponse that is passed to the network front end over several time slices. */
interface ResponsePart {
  readonly watcher: Watcher;
  readonly revision: number;
  readonly fragment: boolean;
  readonly isFirst: boolean;
  readonly isLast: boolean;
}

export class WatchResponses {
  readonly #watchers: WatcherTable;
  readonly #writer: ReplyBatchWriter;
  readonly #header: HeaderWriter;
  /** The events that were written last without previous values, and with them. */
  readonly #shared = [new SharedEvents(), new SharedEvents()] as const;
  /** A response of this size or more is split for watchers that accept fragments. */
  readonly fragmentBytesMax: number;
  readonly #burstBytesMax: number;
  /** Offset in the reply batch of the events that `#write` wrote last. */
  #eventsStart = 0;
  #writableThreshold = writableThresholdMax;
  /**
   * Total unread bytes on streams that wait for a Writable record, by which the network front end reports that the
   * stream's send buffer has nearly drained.
   */
  #unreadBytes = 0;
  /** Number of events and event responses sent since startup. A fragmented response counts once. */
  eventsSent = 0;
  responsesSent = 0;

  constructor(
    watchers: WatcherTable,
    writer: ReplyBatchWriter,
    header: HeaderWriter,
    { fragmentBytesMax, burstBytesMax = usualBurstBytesMax }: ResponseLimits,
  ) {
    this.#burstBytesMax = burstBytesMax;
    this.#watchers = watchers;
    this.#writer = writer;
    this.#header = header;
    this.fragmentBytesMax = fragmentBytesMax;
  }

  /**
   * Sets the number of open watch streams. The more there are, the fewer bytes each is sent before it asks the network
   * front end to report when its send buffer has nearly drained (a Writable record).
   */
  set streams(count: number) {
    this.#writableThreshold = Math.max(
      writableThresholdMin,
      Math.min(writableThresholdMax, Math.floor(untrackedBytesMax / Math.max(1, count))),
    );
  }

  /**
   * Total unread bytes on streams that wait for a Writable record, by which the network front end reports that the
   * stream's send buffer has nearly drained.
   */
  get unreadBytes(): number {
    return this.#unreadBytes;
  }

  /** Whether all streams together have reached the limit on unread bytes. */
  get isFull(): boolean {
    return this.#unreadBytes >= totalBytesMax;
  }

  /** Returns true if events may be sent to the stream now. Otherwise the stream is said to be blocked. */
  maySend(stream: WatchStream): boolean {
    if (stream.isClosed) return false;
    if (!stream.writableRequested || (stream.unreadBytes < streamBytesMax && !this.isFull)) return true;
    const isBurst = stream.unreadBytes < this.#burstBytesMax && stream.unreadResponses < burstResponsesMax;
    return isBurst && this.#unreadBytes < burstsBytesMax;
  }

  /** Resets the stream's unread bytes. Called when its send buffer has nearly drained, or it has closed. */
  markRead(stream: WatchStream): void {
    if (stream.writableRequested) this.#unreadBytes -= stream.unreadBytes;
    stream.writableRequested = false;
    stream.unreadBytes = 0;
    stream.unreadResponses = 0;
    stream.unreadControlBytes = 0;
  }

  sendControl(stream: WatchStream, response: ControlResponse): void {
    if (stream.isClosed) return;
    const { revision, watchId, created, canceled, compactRevision = 0, cancelReason = "" } = response;
    const writer = this.#writer;
    const sizeMax = headBytesMax + 11 + cancelReason.length * 3;
    const start = writer.begin(stream.callId, ReplyKind.Message, sizeMax);
    const { bytes } = writer;
    let at = writeId(watchId, bytes, this.#header.write(revision, bytes, start));
    if (created === true) at = writeTrue(bytes, at, createdTag);
    if (canceled === true) at = writeTrue(bytes, at, canceledTag);
    if (compactRevision !== 0) {
      bytes[at++] = compactRevisionTag;
      at = writeVarint(compactRevision, bytes, at);
    }
    if (cancelReason.length > 0) {
      bytes[at++] = cancelReasonTag;
      at = writeVarint(cancelReason.length, bytes, at);
      for (let i = 0; i < cancelReason.length; i++) bytes[at++] = cancelReason.charCodeAt(i);
    }
    this.#finish(stream, at - start, at);
    stream.unreadControlBytes += at - start;
  }

  /**
   * Sends one watcher's pending events, which are held in `slot` of the batch, and frees the slot. Returns the size of
   * the responses.
   */
  sendEvents(slot: number, batch: EventBatch, revision: number): number {
    const { pending } = batch;
    const watcher = pending.watcher(slot);
    const first = pending.firstDelivery(slot);
    const count = pending.events(slot);
    pending.release(slot);
    this.countSent(watcher, count);
    const prevKv = this.#watchers.prevKv(watcher);
    let size = 0;
    for (let delivery = first; delivery !== -1; delivery = batch.nextDelivery(delivery)) {
      size += batch.sizeOf(delivery, prevKv);
    }
    if (count > 1 && size + headBytesMax >= this.fragmentBytesMax && this.#watchers.fragment(watcher)) {
      const head = this.headBytes(watcher, revision, false);
      if (head + size >= this.fragmentBytesMax) return this.#writeFragments(watcher, batch, revision, head, first);
    }
    const writer = this.#writer;
    const shared = this.#shared[prevKv ? 1 : 0];
    const mayShare = this.#watchers.stream(watcher).callId < gatewayCallBit && SharedEvents.isRun(batch, slot);
    if (mayShare && shared.has(writer, batch, slot))
      return this.#writeShared(watcher, batch, revision, first, shared.start, size);
    const written = this.#write(watcher, batch, revision, size + headBytesMax, first, -1, false);
    if (mayShare) shared.remember(writer, batch, slot, this.#eventsStart);
    return written;
  }

  /** Writes a WatchResponse whose events are the `size` bytes at `eventsStart` in the reply batch. */
  #writeShared(
    watcher: Watcher,
    batch: EventBatch,
    revision: number,
    first: number,
    eventsStart: number,
    size: number,
  ): number {
    if (this.#watchers.prevKv(watcher)) {
      for (let delivery = first; delivery !== -1; delivery = batch.nextDelivery(delivery))
        batch.countPreviousRead(delivery);
    }
    const stream = this.#watchers.stream(watcher);
    const start = this.#writer.begin(stream.callId, ReplyKind.SharedTail, headBytesMax);
    const headEnd = this.#writeHead(watcher, revision, false, start);
    const total = headEnd - start + size;
    this.#writer.finishWithTail(headEnd, eventsStart, size, this.#countUnread(stream, total));
    return total;
  }

  /**
   * Splits a response between events, as etcd does. Each fragment stays below the limit, unless it has only one event.
   */
  #writeFragments(watcher: Watcher, batch: EventBatch, revision: number, head: number, first: number): number {
    const prevKv = this.#watchers.prevKv(watcher);
    let written = 0;
    for (let from = first; from !== -1;) {
      let size = head + 2;
      let count = 0;
      let to = from;
      while (to !== -1) {
        const length = batch.sizeOf(to, prevKv);
        if (count > 0 && size + length >= this.fragmentBytesMax) break;
        size += length;
        count++;
        to = batch.nextDelivery(to);
      }
      written += this.#write(watcher, batch, revision, size, from, to, to !== -1);
      from = to;
    }
    return written;
  }

  /** Writes one WatchResponse with the watcher's queued events from `first` up to, not including, `end`. */
  #write(
    watcher: Watcher,
    batch: EventBatch,
    revision: number,
    sizeMax: number,
    first: number,
    end: number,
    fragment: boolean,
  ): number {
    const writer = this.#writer;
    const stream = this.#watchers.stream(watcher);
    const prevKv = this.#watchers.prevKv(watcher);
    const start = writer.begin(stream.callId, ReplyKind.Message, sizeMax);
    const { bytes } = writer;
    let at = this.#writeHead(watcher, revision, fragment, start);
    this.#eventsStart = at;
    for (let delivery = first; delivery !== end; delivery = batch.nextDelivery(delivery)) {
      at = batch.write(delivery, prevKv, bytes, at);
    }
    this.#finish(stream, at - start, at);
    return at - start;
  }

  #writeHead(watcher: Watcher, revision: number, fragment: boolean, at: number): number {
    const { bytes } = this.#writer;
    at = writeId(this.#watchers.id(watcher), bytes, this.#header.write(revision, bytes, at));
    return fragment ? writeTrue(bytes, at, fragmentTag) : at;
  }

  // Large responses, which are passed to the network front end in parts over several time slices. See `LongResponse`.

  /** Returns the size of a response before its events. */
  headBytes(watcher: Watcher, revision: number, fragment: boolean): number {
    return this.#header.size(revision) + idSize(this.#watchers.id(watcher)) + (fragment ? 2 : 0);
  }

  /**
   * Starts one part, of at most `bytesMax`, of a large WatchResponse. The first part includes the fields that precede
   * the events. Returns the offset for the events.
   */
  beginPart(part: ResponsePart, bytesMax: number): number {
    const { watcher, revision, fragment, isFirst, isLast } = part;
    const kind = isLast ? (isFirst ? ReplyKind.Message : ReplyKind.LastPart) : ReplyKind.Part;
    const at = this.#writer.begin(this.#watchers.stream(watcher).callId, kind, bytesMax);
    return isFirst ? this.#writeHead(watcher, revision, fragment, at) : at;
  }

  /** The buffer into which the current part of a large response is written. */
  get partBytes(): Uint8Array {
    return this.#writer.bytes;
  }

  /**
   * Ends one part of a large WatchResponse at offset `end`. For the last part, `size` is the size of the whole
   * response.
   */
  endPart(part: ResponsePart, end: number, size: number): void {
    if (part.isLast) this.#finish(this.#watchers.stream(part.watcher), size, end);
    else this.#writer.finish(end);
  }

  /** Discards the parts of a response that will not be completed. */
  dropParts(stream: WatchStream): void {
    this.#writer.dropParts(stream.callId);
  }

  /** Counts a response with this many events, and suppresses the watcher's next progress notification. */
  countSent(watcher: Watcher, events: number): void {
    this.eventsSent += events;
    this.responsesSent++;
    this.#watchers.setProgressDue(watcher, false);
  }

  #finish(stream: WatchStream, size: number, end: number): void {
    this.#writer.finish(end, this.#countUnread(stream, size));
  }

  /** Counts a response as unread, and returns whether it must request a Writable record. */
  #countUnread(stream: WatchStream, size: number): boolean {
    stream.unreadBytes += size;
    stream.unreadResponses++;
    const requestsWritable = !stream.writableRequested && stream.unreadBytes >= this.#writableThreshold;
    if (requestsWritable) {
      stream.writableRequested = true;
      this.#unreadBytes += stream.unreadBytes;
    } else if (stream.writableRequested) this.#unreadBytes += size;
    return requestsWritable;
  }
}

function writeTrue(bytes: Uint8Array, at: number, tag: number): number {
  bytes[at++] = tag;
  bytes[at++] = 1;
  return at;
}

function idSize(id: WatchId): number {
  if (id === 0) return 0;
  return 1 + (isVarint(id) ? sizeVarint(id) : 10);
}

/** Writes the `watch_id` field. */
function writeId(id: WatchId, bytes: Uint8Array, at: number): number {
  if (id === 0) return at;
  bytes[at++] = watchIdTag;
  return isVarint(id) ? writeVarint(id, bytes, at) : writeVarint64(BigInt(id), bytes, at);
}

/** Returns true if the ID is non-negative and fits in a number. */
function isVarint(id: WatchId): id is number {
  return typeof id === "number" && id >= 0;
}
