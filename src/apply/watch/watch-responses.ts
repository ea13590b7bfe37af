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
import { gatewayCallBit, PartCode, ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { sizeVarint, writeVarint, writeVarint64 } from "../../proto/index.js";
import type { FetchedRecords } from "../../storage/backend/index.js";
import type { ResponseBudget } from "../read/response-budget.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { EventCursor, type EventBatch, type EventsSize } from "./event-batch.js";
import { SharedEvents } from "./shared-events.js";
import type { AuthStore } from "../../state/auth/index.js";
import type { ControlResponse, WatchStream } from "./watch-stream.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type WatchId, type Watcher } from "./watcher.js";

/** A response or fragment that is built in parts. */
export interface LongMessage {
  readonly watcher: Watcher;
  /** The first event, and the number and maximum size of all. */
  readonly cursor: EventCursor;
  readonly events: number;
  readonly bytes: number;
  /** The revision in its header. */
  readonly revision: number;
  /** Whether the client must join it with the watcher's next message. */
  readonly isFragment: boolean;
}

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
/** A saturated member can write several hundred responses before it learns that the client has read the first. */
const burstResponsesMax = 1024;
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
  /** A response of this size is split for watchers that accept fragments: --max-request-bytes plus gRPC's overhead. */
  readonly fragmentBytesMax: number;
  /** Overrides the size of a burst. */
  readonly burstBytesMax?: number | undefined;
}

interface WatchResponsesOptions extends ResponseLimits {
  readonly auth: Pick<AuthStore, "generation">;
  readonly budget: Pick<ResponseBudget, "responseBytesMax">;
  /** Sends the responses that have been written. */
  readonly flush: () => void;
  /** Called when a stream's other watchers may be sent events again after a fragmented response. */
  readonly resumed: (stream: WatchStream) => void;
}

export class WatchResponses {
  readonly #watchers: WatcherTable;
  readonly #writer: ReplyBatchWriter;
  readonly #header: HeaderWriter;
  /** The events that were written last without previous values, and with them. */
  readonly #shared = [new SharedEvents(), new SharedEvents()] as const;
  readonly #options: WatchResponsesOptions;
  readonly #cursor = new EventCursor();
  readonly #burstBytesMax: number;
  /** Events of less than this size fit in any watcher's message. */
  readonly #alwaysFitsBytes: number;
  #writableThreshold = writableThresholdMax;
  /**
   * Total unread bytes on streams that wait for a Writable record, by which the network front end reports that the
   * stream's send buffer has nearly drained.
   */
  #unreadBytes = 0;
  /** Number of events and event responses sent since startup. A fragmented response counts once. */
  eventsSent = 0;
  responsesSent = 0;

  constructor(watchers: WatcherTable, writer: ReplyBatchWriter, header: HeaderWriter, options: WatchResponsesOptions) {
    this.#options = options;
    this.#burstBytesMax = options.burstBytesMax ?? usualBurstBytesMax;
    this.#alwaysFitsBytes = Math.min(options.fragmentBytesMax, options.budget.responseBytesMax) - headBytesMax;
    this.#watchers = watchers;
    this.#writer = writer;
    this.#header = header;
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

  /**
   * Returns true if events may be sent to the stream now, for this watcher if one is given. Otherwise the stream is
   * blocked, or waits for `WatchPermissions` or for the fragments of another watcher.
   */
  maySend(stream: WatchStream, watcher: Watcher = none): boolean {
    if (stream.isClosed || stream.authGeneration !== this.#options.auth.generation) return false;
    if (stream.fragmented !== none && stream.fragmented !== watcher) return false;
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
    if (stream.fragmented !== none) return void stream.deferred.push(response);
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

  /** Returns the maximum size of the events in one message to the watcher in `slot`, if it has more than one. */
  eventBytesMax(slot: number, { pending }: EventBatch): number {
    const { budget, fragmentBytesMax } = this.#options;
    const watcher = pending.watcher(slot);
    const headBytes = this.#header.size(pending.firstRevision(slot)) + idSize(this.#watchers.id(watcher));
    return (this.#watchers.fragment(watcher) ? fragmentBytesMax - 3 : budget.responseBytesMax) - headBytes;
  }

  /** Returns whether the pending events in `slot` of the batch exceed one message. */
  isOverfull(slot: number, batch: EventBatch): boolean {
    const { pending } = batch;
    if (pending.bytes(slot) < this.#alwaysFitsBytes) return false;
    return pending.events(slot) > 1 && pending.bytes(slot) > this.eventBytesMax(slot, batch);
  }

  /**
   * Sends one watcher's pending events, which are held in `slot` of the batch, as one response, and frees the slot.
   * Returns the size of the response.
   */
  sendEvents(slot: number, batch: EventBatch, revision: number): number {
    const { pending } = batch;
    const [watcher, events, writer] = [pending.watcher(slot), pending.events(slot), this.#writer];
    const stream = this.#watchers.stream(watcher);
    const cursor = this.#cursor.reset(batch, pending.firstDelivery(slot), this.#watchers.prevKv(watcher));
    pending.release(slot);
    const shared = this.#shared[cursor.prevKv ? 1 : 0];
    const mayShare = stream.callId < gatewayCallBit && SharedEvents.isRun(batch, slot);
    const isShared = mayShare && shared.has(writer, batch, slot);
    const sizeMax = headBytesMax + (isShared ? 0 : pending.bytes(slot));
    const start = writer.begin(stream.callId, isShared ? ReplyKind.SharedTail : ReplyKind.Message, sizeMax);
    const headEnd = this.#writeHead(watcher, revision, false, start);
    const eventBytes = isShared ? shared.end - shared.start : cursor.write(events, writer.bytes, headEnd) - headEnd;
    const size = headEnd - start + eventBytes;
    if (isShared) {
      for (; cursor.prevKv && cursor.event !== none; cursor.next()) batch.countPreviousRead(cursor.event);
      writer.finishWithTail(headEnd, shared.start, eventBytes, this.#countUnread(stream, size));
    } else {
      this.#finish(stream, size, headEnd + eventBytes);
      if (mayShare) shared.remember(writer, batch, slot, headEnd, headEnd + eventBytes);
    }
    this.#sent(watcher, events, false);
    return size;
  }

  #writeHead(watcher: Watcher, revision: number, fragment: boolean, at: number): number {
    const { bytes } = this.#writer;
    at = writeId(this.#watchers.id(watcher), bytes, this.#header.write(revision, bytes, at));
    return fragment ? writeTrue(bytes, at, fragmentTag) : at;
  }

  // A large response is passed to the edge in parts, over several time slices. Each step returns the size of its part.

  /** Sends the fields that precede the events. */
  beginParts({ watcher, revision, isFragment }: LongMessage): number {
    const start = this.#writer.begin(this.#watchers.stream(watcher).callId, ReplyKind.Part, headBytesMax);
    const end = this.#writeHead(watcher, revision, isFragment, start);
    this.#writer.finish(end);
    return end - start;
  }

  sendPart(watcher: Watcher, cursor: EventCursor, { events, bytes }: EventsSize): number {
    const start = this.#writer.begin(this.#watchers.stream(watcher).callId, ReplyKind.Part, bytes);
    const end = cursor.write(events, this.#writer.bytes, start);
    this.#writer.finish(end);
    return end - start;
  }

  sendFetched(watcher: Watcher, events: FetchedRecords): number {
    this.#options.flush();
    events.send(this.#watchers.stream(watcher).callId, PartCode.Fields, true);
    return events.length;
  }

  /** Completes the response, whose parts have this size. */
  endParts({ watcher, events, isFragment }: LongMessage, size: number): void {
    const stream = this.#watchers.stream(watcher);
    this.#finish(stream, size, this.#writer.begin(stream.callId, ReplyKind.LastPart, 0));
    this.#sent(watcher, events, isFragment);
  }

  /** Discards the parts of a response that will not be completed. */
  dropParts(stream: WatchStream): void {
    this.#writer.dropParts(stream.callId);
  }

  /** Lets other responses follow if the watcher has been sent fragments, because it needs or gets no more of them. */
  endFragments(watcher: Watcher): void {
    const stream = this.#watchers.stream(watcher);
    if (stream.fragmented !== watcher) return;
    stream.fragmented = none;
    stream.fragmentedBytes = 0;
    for (const response of stream.deferred.splice(0)) this.sendControl(stream, response);
    this.#options.resumed(stream);
  }

  /** Counts a message with this many events, and suppresses the watcher's next progress notification. */
  #sent(watcher: Watcher, events: number, isFragment: boolean): void {
    this.eventsSent += events;
    this.#watchers.setProgressDue(watcher, false);
    if (isFragment) return;
    this.responsesSent++;
    this.endFragments(watcher);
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
