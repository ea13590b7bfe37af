/**
 * Manages all watch streams of the member: handles their requests, notifies synced watchers of changes, and replays
 * history to unsynced ones.
 *
 * Guarantees, as in etcd:
 * - A watcher gets each event of its range once and in order.
 * - All events of a revision are in one response, or in its fragments, between which the stream carries nothing else.
 * - No event precedes the response to the watcher's creation.
 * - A progress response follows every event up to its revision.
 *
 * In addition, a watcher has been sent every event up to the revision in a response's header. The exception is the
 * response to its creation, which by etcd's contract has the current revision. A watcher gets no event after its user
 * has lost the permission to read its range.
 *
 * All responses of a stream go through one writer in the order in which they are produced, so none overtakes another.
 *
 * Thread: apply.
 */
import {
  ErrCompacted,
  ErrPermissionDenied,
  ErrTooManyRequests,
  ErrWithdrawn,
  GrpcCode,
  grpcCodeNames,
  unmarshalMessageError,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import { CallKind, ReplyBatchWriter, type CallBatchReader } from "../../platform/native/index.js";
import { decodeWatchRequest, validate, WatchRequestDescriptor, type WatchCreateRequest } from "../../proto/index.js";
import { Prefetcher, type PrefetcherOptions } from "../read/prefetcher.js";
import { CatchUps } from "./catch-ups.js";
import { EventBatch, type PreviousReads } from "./event-batch.js";
import { RangeIndices, type RangeIndex } from "./range-index.js";
import { type LongLimits, LongResponse, defaultLongLimits } from "./long-response.js";
import { attachWatchMetrics, SendTimes } from "./metrics.js";
import { BatchPool } from "./batch-pool.js";
import { SyncedWatchers } from "./synced-watchers.js";
import { WatchPermissions } from "./watch-permissions.js";
import { WatchProgress } from "./watch-progress.js";
import { WatchResponses, type ResponseLimits } from "./watch-responses.js";
import { WatchStream } from "./watch-stream.js";
import { WatcherState, WatcherTable } from "./watcher-table.js";
import { none, watchIdOf, type Watcher } from "./watcher.js";
import type { ResponseBudget } from "../read/response-budget.js";
import type { Failure } from "../requests/errors.js";
import { Fifo, type Clock, type Prng } from "../../platform/base/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { Authorizer } from "../requests/authorizer.js";
import type { HeaderWriter } from "../requests/response.js";

/** The watch ID in responses that do not refer to a watcher. */
const noWatchId = -1;
/**
 * Maximum bytes of responses without events (created, canceled, progress) that a client may leave unread while
 * memory for responses is exhausted. Its stream is then closed. Normally the edge's flow control stops the client first.
 */
const controlBytesMax = 1 << 20;
/** Maximum number of such responses that wait for a last fragment. The edge's flow control does not see them. */
const deferredControlsMax = 1 << 17;
/**
 * Responses are sent before the end of an apply loop iteration once this many bytes are buffered. It is less than the
 * writer's buffer size, so that the next response does not force the buffer to grow.
 */
const flushBytes = 960 << 10;
/** Maximum number of watchers of closed streams that a turn removes, which takes under a millisecond. */
const turnRemovalsMax = 1024;

export interface WatchesOptions extends ResponseLimits, Pick<PrefetcherOptions, "majorPageFaults"> {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly budget: ResponseBudget;
  /** Must not be shared, because `raftTerm` sets its term. */
  readonly header: HeaderWriter;
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
  /** Called when a record is corrupt. */
  readonly fatal: (error: unknown) => void;
  readonly clock: Clock;
  readonly prng: Prng;
  readonly registry: Registry;
  readonly counts: PreviousReads;
  readonly progressIntervalMs: number;
  readonly after: (ms: number, run: () => void) => void;
  /**
   * Overrides the size above which a watch response is built over several time slices, and the work per slice. For
   * tests.
   */
  readonly longLimits?: LongLimits | undefined;
  /** Overrides the number of watchers of closed streams that a turn removes. */
  readonly removalsMax?: number | undefined;
  /** Overrides the bytes that a turn sends to synced watchers. */
  readonly turnBytesMax?: number | undefined;
}

export class Watches {
  readonly #options: WatchesOptions;
  readonly #writer = new ReplyBatchWriter();
  readonly #responses: WatchResponses;
  readonly #progress: WatchProgress;
  readonly #times: SendTimes;
  readonly #streams = new Map<number, WatchStream>();
  readonly #watchers: WatcherTable;
  readonly #indices: RangeIndices;
  readonly #synced: SyncedWatchers;
  readonly #catchUps: CatchUps;
  readonly #longResponse: LongResponse;
  readonly #permissions: WatchPermissions;
  /** Closed streams whose watchers have not all been removed. */
  readonly #closed = new Fifo<WatchStream>();
  #compactedCount = 0;
  readonly #previousSearch = {
    isWanted: false,
    matched: (watcher: Watcher): void => {
      this.#previousSearch.isWanted ||= this.#watchers.prevKv(watcher);
    },
  };

  constructor(options: WatchesOptions) {
    const { store, backend, budget, prng, wake, counts, turnBytesMax } = options;
    this.#options = options;
    const watchers = (this.#watchers = new WatcherTable(prng.uint32()));
    const indices = (this.#indices = new RangeIndices(watchers, prng));
    const responses: WatchResponses = new WatchResponses(watchers, this.#writer, options.header, {
      ...options,
      flush: () => this.flush(),
      resumed: (stream) => catchUps.release(stream, 0),
    });
    this.#responses = responses;
    const times = (this.#times = new SendTimes(options.registry, options.clock, responses));
    const limits = options.longLimits ?? defaultLongLimits;
    const long = new LongResponse({ watchers, responses, budget, fetcher: backend.newFetcher(options), limits, wake });
    this.#longResponse = long;
    const shared = { store, watchers, indices, responses, times };
    const compacted = (watcher: Watcher): void => this.#cancelCompacted(watcher);
    const joined = (group: RangeIndex): void => this.#synced.join(group);
    const batches = new BatchPool(() => new EventBatch(store, watchers, counts));
    const prefetcher = new Prefetcher({ ...options, watches: this });
    const tooLarge = (watcher: Watcher, revision: number): void => {
      catchUps.hold(watcher);
      this.#end(watchers.stream(watcher), revisionTooLargeError(revision, budget.responseBytesMax));
    };
    const flushIfLarge = (): void => {
      if (this.#writer.length >= flushBytes) this.flush();
    };
    const catchUps: CatchUps = new CatchUps(
      {
        ...shared,
        backend,
        budget,
        prefetcher,
        wake,
        batches,
        long,
        compacted,
        joined,
        tooLarge,
      },
      { clock: options.clock, flushIfLarge },
    );
    this.#catchUps = catchUps;
    const permissions = (this.#permissions = new WatchPermissions({
      auth: options.auth,
      streams: this.#streams,
      watchers,
      denied: (stream, watcher) =>
        watcher === null
          ? this.#end(stream, ErrPermissionDenied)
          : this.#cancelWatcher(stream, watcher, cancelReasonOf(ErrPermissionDenied)),
      checked: (stream) => catchUps.release(stream, 0),
    }));
    this.#synced = new SyncedWatchers({ ...shared, counts, catchUps, permissions, flushIfLarge, wake, turnBytesMax });
    this.#progress = new WatchProgress({
      intervalMs: options.progressIntervalMs,
      clock: options.clock,
      prng,
      after: options.after,
      tick: (stream) => this.#tick(stream),
    });
    attachWatchMetrics(options.registry, this);
  }

  // Values for metrics.
  get streams(): number {
    return this.#streams.size;
  }
  get watchers(): number {
    return this.#watchers.count;
  }
  /** Number of unsynced watchers. */
  get slowWatchers(): number {
    return this.#watchers.count - this.#compactedCount - this.#synced.size;
  }
  get eventsSent(): number {
    return this.#responses.eventsSent;
  }
  /** Number of events buffered and not yet sent. */
  get pendingEvents(): number {
    return this.#catchUps.pendingEvents;
  }

  /** Sets the main thread's current term, for response headers. */
  set raftTerm(term: number) {
    this.#options.header.raftTerm = term;
  }

  /** Whether watchers have yet to catch up, to be checked or to be removed, so that the apply loop must run again. */
  get hasWork(): boolean {
    return this.#catchUps.hasWork || this.#closed.length > 0 || this.#permissions.hasWork;
  }

  /** The first revision that compaction must keep for watchers. See `CatchUps.firstUnread`. */
  get firstUnread(): number {
    return this.#catchUps.firstUnread;
  }

  /** Returns whether a watcher of this key that is synced, or is catching up, has asked for previous values. */
  wantsPrevious(bytes: Uint8Array, keyStart: number, keyEnd: number): boolean {
    const search = this.#previousSearch;
    search.isWanted = false;
    this.#synced.match(bytes, keyStart, keyEnd, search);
    if (!search.isWanted) this.#catchUps.match(bytes, keyStart, keyEnd, search);
    return search.isWanted;
  }

  beginTurn(): void {
    this.#synced.beginTurn();
    this.#catchUps.beginTurn();
  }

  /** Must be called whenever the applier returns. See `SyncedWatchers`. */
  entriesApplied(): void {
    this.#synced.sendCollected();
  }

  /** Checks permissions, removes the watchers of closed streams, and replays history, for one time slice each. */
  work(): void {
    this.#permissions.work();
    this.#removeClosed();
    this.#catchUps.work();
  }

  /** Sends the buffered responses. */
  flush(): void {
    if (this.#writer.length === 0) return;
    this.#options.send(this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }

  /**
   * Handles one record from a watch stream: its opening, a WatchRequest, or the network front end's notification that
   * the stream's send buffer has nearly drained (Writable).
   */
  handleRecord(record: CallBatchReader): void {
    const { callId, kind } = record;
    if (kind === CallKind.Call) this.#open(callId);
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    if (kind === CallKind.Message) this.#request(stream, record);
    else if (kind === CallKind.Writable) {
      this.#catchUps.release(stream, stream.unreadResponses);
      this.#responses.markRead(stream);
    }
  }

  /** Closes the stream of a canceled call. Does nothing if the call is not a watch. */
  cancel(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined) this.#close(stream);
  }

  /** Ends a stream whose requests cannot be queued. */
  endOverloaded(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined) this.#end(stream, ErrTooManyRequests);
  }

  /**
   * Ends a stream with a status after which clients resume it. A client resumes after the last revision that it has been
   * told of, which may have been compacted if the watched keys rarely change. Each synced watcher therefore gets a
   * progress notification first.
   */
  endResumably(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    const revision = this.#options.store.currentRevision;
    for (const watcher of stream.watchers.all())
      if (this.#synced.has(watcher))
        this.#responses.sendControl(stream, { revision, watchId: this.#watchers.id(watcher) });
    this.#end(stream, new ErrWithdrawn());
  }

  /**
   * Called when a snapshot has replaced the store with a later state. Watchers catch up from their current position.
   * Those whose start revision is still in the future keep waiting.
   */
  restored(): void {
    this.#catchUps.restored();
    this.#synced.restored();
    this.#options.wake();
  }

  #open(callId: number): void {
    const stream = new WatchStream(callId, this.#watchers);
    stream.authGeneration = this.#options.auth.generation;
    this.#streams.set(callId, stream);
    this.#watchers.addStream(stream);
    this.#responses.streams = this.#streams.size;
    this.#progress.opened(stream);
  }

  #end(stream: WatchStream, error: Failure): void {
    this.#close(stream);
    this.#writer.status(stream.callId, error.code, error.message);
  }

  #close(stream: WatchStream): void {
    this.#streams.delete(stream.callId);
    this.#responses.streams = this.#streams.size;
    this.#responses.markRead(stream);
    this.#progress.delete(stream);
    this.#longResponse.dropStream(stream);
    stream.isClosed = true;
    this.#closed.push(stream);
  }

  #removeClosed(): void {
    for (let left = this.#options.removalsMax ?? turnRemovalsMax; left > 0 && this.#closed.length > 0; left--) {
      const stream = this.#closed.first!;
      if (stream.watchers.size > 0) this.#remove(stream.watchers.pop());
      if (stream.watchers.size > 0) continue;
      this.#watchers.removeStream(stream);
      this.#closed.dropFirst();
    }
  }

  /** Stops a watcher and frees its handle. The caller must remove it from the stream's ID table. */
  #remove(watcher: Watcher): void {
    const state = this.#watchers.state(watcher);
    if (state === WatcherState.Compacted) this.#compactedCount--;
    else if (state === WatcherState.Indexed) this.#indices.of(watcher)!.delete(watcher);
    else this.#catchUps.remove(watcher);
    this.#longResponse.drop(watcher);
    this.#responses.endFragments(watcher);
    this.#watchers.remove(watcher);
  }

  #request(stream: WatchStream, { bytes, messageStart, messageEnd, caller }: CallBatchReader): void {
    const text = validate(WatchRequestDescriptor, bytes, messageStart, messageEnd);
    if (text !== undefined) return this.#end(stream, unmarshalMessageError(text));
    const { requestUnion: request } = decodeWatchRequest(bytes, messageStart, messageEnd);
    switch (request?.case) {
      case "createRequest":
        this.#times.begin();
        this.#create(stream, request.value, caller);
        this.#times.controlSent();
        break;
      case "cancelRequest":
        this.#cancelWatcher(stream, stream.find(watchIdOf(request.value.watchId)));
        break;
      case "progressRequest":
        this.#requestProgress(stream);
        break;
      default:
        // As in etcd, an unknown request does not close the stream.
        return;
    }
    const hasTooManyUnread = stream.unreadControlBytes > controlBytesMax && this.#responses.isFull;
    if (hasTooManyUnread || stream.deferred.length > deferredControlsMax) this.#end(stream, ErrTooManyRequests);
  }

  #create(stream: WatchStream, request: WatchCreateRequest, caller: number): void {
    const range = watchedRangeOf(request);
    const rejection = checkCreateRequest(request, range, stream, () => this.#authorize(request, range, caller));
    const revision = this.#options.store.currentRevision;
    if (rejection !== null) {
      const response = { revision, watchId: noWatchId, created: true, canceled: true, cancelReason: rejection };
      return this.#responses.sendControl(stream, response);
    }
    const { startRevision, filters, prevKv, fragment, progressNotify } = request;
    const isPast = startRevision > 0 && startRevision <= revision;
    const id = request.watchId === 0n ? stream.allocateId() : watchIdOf(request.watchId);
    const watcher = this.#watchers.add(stream, {
      id,
      start: range.start,
      end: range.end,
      minRevision: isPast ? startRevision : Math.max(revision + 1, startRevision),
      startsInFuture: startRevision > revision,
      noPut: filters.includes(0),
      noDelete: filters.includes(1),
      prevKv,
      fragment,
      progressNotify,
    });
    stream.watchers.add(watcher);
    if (this.#options.auth.isEnabled) stream.user = this.#options.authorizer.user;
    this.#permissions.created(stream);
    if (progressNotify && stream.progressWatchers++ === 0) this.#progress.add(stream);
    this.#responses.sendControl(stream, { revision, watchId: id, created: true });
    if (isPast) this.#catchUps.enqueue(watcher);
    else this.#synced.add(watcher);
  }

  /** Returns null if the caller may read the range, and otherwise the cancel reason. */
  #authorize({ rangeEnd }: WatchCreateRequest, { start }: WatchedRange, caller: number): string | null {
    const { authorizer } = this.#options;
    if (!authorizer.isEnabled) return null;
    authorizer.setCaller(caller);
    const bytes = Buffer.concat([start, rangeEnd]);
    const keyEnd = start.length;
    const rejection = authorizer.checkRead({ bytes, keyStart: 0, keyEnd, endStart: keyEnd, endEnd: bytes.length });
    return rejection && cancelReasonOf(rejection);
  }

  #cancelWatcher(stream: WatchStream, watcher: Watcher, cancelReason = ""): void {
    if (watcher === none) return;
    const watchId = this.#watchers.id(watcher);
    stream.watchers.delete(watcher);
    const wantsProgress = this.#watchers.progressNotify(watcher);
    const revision = this.#sentRevision(watcher);
    this.#remove(watcher);
    if (wantsProgress && --stream.progressWatchers === 0) this.#progress.delete(stream);
    this.#responses.sendControl(stream, { revision, watchId, canceled: true, cancelReason });
  }

  /** Returns a revision up to which the watcher has been sent all events, or has been told that they are compacted. */
  #sentRevision(watcher: Watcher): number {
    const { currentRevision } = this.#options.store;
    if (this.#synced.has(watcher)) return this.#synced.notifiedRevision;
    if (this.#watchers.state(watcher) === WatcherState.Compacted) return currentRevision;
    return Math.min(currentRevision, this.#watchers.minRevision(watcher) - 1);
  }

  /** Responds only if every watcher of the stream is synced, with one response for all of them. */
  #requestProgress(stream: WatchStream): void {
    if (stream.watchers.size === 0 || !this.#responses.maySend(stream)) return;
    for (const watcher of stream.watchers.all()) if (!this.#synced.has(watcher)) return;
    this.#responses.sendControl(stream, { revision: this.#options.store.currentRevision, watchId: noWatchId });
  }

  /** Called when the stream's progress timer fires. */
  #tick(stream: WatchStream): void {
    const revision = this.#options.store.currentRevision;
    this.#times.begin();
    const watchers = this.#watchers;
    for (const watcher of stream.watchers.all()) {
      if (!watchers.progressNotify(watcher)) continue;
      const isDue = watchers.progressDue(watcher) && this.#synced.has(watcher) && this.#responses.maySend(stream);
      if (isDue) this.#responses.sendControl(stream, { revision, watchId: watchers.id(watcher) });
      watchers.setProgressDue(watcher, true);
    }
    this.#times.progressSent();
    this.#options.wake();
  }

  /** Notifies a watcher that its next revision is compacted. Its ID stays reserved until the client cancels it. */
  #cancelCompacted(watcher: Watcher): void {
    const watchers = this.#watchers;
    watchers.setState(watcher, WatcherState.Compacted);
    this.#compactedCount++;
    this.#responses.endFragments(watcher);
    const { compactRevision } = this.#options.store;
    const response = { revision: 0, watchId: watchers.id(watcher), canceled: true, compactRevision };
    this.#responses.sendControl(watchers.stream(watcher), response);
  }
}

/** Formats an error as etcd's client library prints it. */
const cancelReasonOf = ({ code, message }: EtcdErrorClass): string =>
  `rpc error: code = ${grpcCodeNames[code]} desc = ${message}`;

function revisionTooLargeError(revision: number, bytesMax: number): Failure {
  const cause = `the watched events of revision ${revision} exceed the largest response (${bytesMax} bytes)`;
  return {
    code: GrpcCode.ResourceExhausted,
    message: `etcdserver: ${cause}; enable fragments, omit previous values, or watch from a later revision`,
  };
}

const emptyRange = "mvcc: watcher range is empty";
const duplicateId = "mvcc: duplicate watch ID provided on the WatchStream";

/** A watched key range. See `WatcherOptions` for the meaning of `end`. */
interface WatchedRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array | null | undefined;
}

const smallestKey = Uint8Array.of(0);

/**
 * An empty key means the smallest key. An empty range_end means a single key, and a zero byte means an unbounded range.
 */
function watchedRangeOf({ key, rangeEnd }: WatchCreateRequest): WatchedRange {
  const start = key.length === 0 ? smallestKey : key;
  if (rangeEnd.length === 0) return { start, end: undefined };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { start, end: null };
  return { start, end: rangeEnd };
}

/**
 * Validates a create request in the same order as etcd. Returns the cancel reason, or null if the watch can be created.
 */
function checkCreateRequest(
  request: WatchCreateRequest,
  range: WatchedRange,
  stream: WatchStream,
  denial: () => string | null,
): string | null {
  if (request.startRevision < 0) return ErrCompacted.message;
  const denied = denial();
  if (denied !== null) return denied;
  if (range.end instanceof Uint8Array && Buffer.compare(range.start, range.end) >= 0) return emptyRange;
  if (request.watchId !== 0n && stream.find(watchIdOf(request.watchId)) !== none) return duplicateId;
  return null;
}
