/**
 * Schedules the calls that the apply thread serves without a Raft entry: ranges, read-only transactions, watches,
 * hashes, usage, defragmentation and lease queries. Each call waits until its required index is applied.
 *
 * A turn serves calls in order until it has done a fixed amount of work. A read that needs more than one slice is
 * deferred and then advanced by one slice per turn, so that entries and short calls run in between. Connections take turns.
 * Few such reads are in progress, because each holds its response in memory. The others wait, holding only their
 * requests.
 *
 * Limits: the number and bytes of waiting calls are bounded, and further calls are rejected with etcd's "too many
 * requests" error. A response may be as large as gRPC allows (2 GiB − 1) and exists twice while the edge copies it.
 * Memory is therefore bounded by (longReadsMax + 2) × that size, and in practice by the largest range that clients
 * request.
 */
import { bufferBytes, copyOf, type Clock, type Logger } from "../platform/base/index.js";
import { ErrAuthOldRevision, ErrTooManyRequests, type EtcdErrorClass } from "../proto/errors/index.js";
import type { AuthStore } from "../state/auth/index.js";
import type { LeaseTable } from "../state/lease/index.js";
import { CallBatchReader, CallKind, ReplyBatchWriter, ReplyKind } from "../platform/native/index.js";
import type { Backend } from "../storage/backend/index.js";
import type { SliceLimits } from "../storage/mvcc/index.js";
import type { Compactor } from "./maintenance/compactor.js";
import type { FromApply } from "./messages/control.js";
import type { Defragmenter } from "./maintenance/defragmenter.js";
import { Hashes } from "./maintenance/hashes.js";
import { LeaseResponder } from "./leases/lease-responder.js";
import { InternalOp, internalCallMethod } from "./leases/internal-calls.js";
import { LeaseKeyLists } from "./leases/lease-key-lists.js";
import { LeaseLists } from "./leases/lease-lists.js";
import { Permissions } from "./leases/permissions.js";
import type { CallsHeader } from "./messages/messages.js";
import { AuthResponder, type AuthQuery } from "./maintenance/auth-responder.js";
import type { Authorizer } from "./requests/authorizer.js";
import type { ApplyMetrics, KvCounts } from "./requests/metrics.js";
import { FairQueue, type QueuedCall } from "./read/fair-queue.js";
import { WaitingReads } from "./read/waiting-reads.js";
import { RangeStreams } from "./read/range-streams.js";
import { diskMsMin, Prefetcher, type PrefetcherOptions } from "./read/prefetcher.js";
import { LargeRangeReader } from "./read/large-range-reader.js";
import { ReadCall, ReadMethod, type LongRead } from "./read/read-call.js";
import { ReplyPressure, type ReplyPressureOptions } from "./read/reply-pressure.js";
import { ShortRanges } from "./read/short-ranges.js";
import { respondWithUsage } from "./read/usage.js";
import type { HeaderWriter } from "./requests/response.js";
import { encodeMemberList, encodeStatus, encodeTenantList, type StatusSources } from "./maintenance/status.js";
import { WatchRequests, type Watches } from "./watch/index.js";
import { loggedRequest, OpKind, RangeFields } from "../proto/index.js";

/** Maximum number and total bytes of waiting calls. Further calls are rejected. */
const waitingCallsMax = 100_000;
const waitingBytesMax = bufferBytes("readsBeforeAppliedIndex");
/** Maximum size of a read request that may be deferred while its records are prefetched from disk. */
const prefetchRequestBytesMax = 4096;
/** Normal number of long reads (those that need several time slices) in progress at once. See `WaitingReads`. */
const longReadsMax = 2;
/** Work that a read may do in one time slice, before it yields to other work: about 1–2 ms. */
const slice: SliceLimits = { keys: 512, bytes: 256 << 10 };
/** Maximum number of calls, and bytes of responses, in one iteration of the apply loop. */
const turnCallsMax = 512;
const turnBytesMax = 512 << 10;
/** Smaller time slice for a read, enough for a few keys. Used while clients have too many unread replies. */
const shortSlice: SliceLimits = { keys: 16, bytes: 64 << 10 };
/**
 * A read that used a whole time slice counts as this many calls against `turnCallsMax`, the budget of one apply loop
 * iteration.
 */
const callsPerSlice = 128;
/**
 * A call that waited for the disk counts as this many calls per millisecond against `turnCallsMax`. That ends the apply
 * loop's iteration early, which matters because responses are only sent at the end of an iteration.
 */
const callsPerDiskMs = 128;

/** Identifies the code that serves a call. */
type Handler =
  | "range"
  | "rangeStream"
  | "txn"
  | "status"
  | "hash"
  | "hashKv"
  | "defragment"
  | "memberList"
  | "tenantList"
  | "usage"
  | AuthQuery
  | "grant"
  | "watch"
  | "unknown";

const handlers: Readonly<Record<string, Handler>> = {
  "/etcdserverpb.KV/Range": "range",
  "/etcdserverpb.KV/RangeStream": "rangeStream",
  "/etcdserverpb.KV/Txn": "txn",
  "/etcdserverpb.Maintenance/Status": "status",
  "/etcdserverpb.Maintenance/Hash": "hash",
  "/etcdserverpb.Maintenance/HashKV": "hashKv",
  "/etcdserverpb.Maintenance/Defragment": "defragment",
  "/etcdserverpb.Cluster/MemberList": "memberList",
  "/tenantspb.Tenants/List": "tenantList",
  "/usagepb.Usage/List": "usage",
  "/etcdserverpb.Auth/Authenticate": "authenticate",
  "/etcdserverpb.Auth/AuthStatus": "authStatus",
  "/etcdserverpb.Auth/UserGet": "userGet",
  "/etcdserverpb.Auth/UserList": "userList",
  "/etcdserverpb.Auth/RoleGet": "roleGet",
  "/etcdserverpb.Auth/RoleList": "roleList",
  "/etcdserverpb.Auth/RoleGrantPermission": "grant",
  "/etcdserverpb.Watch/Watch": "watch",
};

/**
 * Sends a batch of responses to the network front end. The responses of one apply loop iteration are sent together at
 * its end; a long read sends its own batch.
 */
type SendReplies = (bytes: Uint8Array, length: number) => void;

export interface CallsOptions extends StatusSources, ReplyPressureOptions, Pick<PrefetcherOptions, "majorPageFaults"> {
  readonly backend: Backend;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  readonly leases: LeaseTable;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  /** RPC method paths, by method index. */
  readonly methods: readonly string[];
  readonly send: SendReplies;
  /** Posts an infrequent event to the main thread. */
  readonly post: (event: FromApply) => void;
  /** Schedules an iteration of the apply loop, to send a response that was produced outside of one. */
  readonly wake: () => void;
  readonly metrics: ApplyMetrics;
  /** Operation counters for metrics, to which the ranges served here are added. */
  readonly counts: KvCounts;
  readonly compactor: Compactor;
  readonly defragmenter: Defragmenter;
  /** Target size of a RangeStream message. */
  readonly streamMessageBytes?: number | undefined;
  /** Overrides the work that a range or transaction does per time slice. */
  readonly readSlice?: SliceLimits | undefined;
  /** Overrides the number of watch requests that are handled per turn. */
  readonly watchRequestsMax?: number;
  /** Whether the member has cores that its request pipeline does not need. */
  readonly hasSpareCores?: boolean | undefined;
  readonly clock: Clock;
  readonly warningApplyDurationMs: number;
  readonly logger: Logger;
  /** Notified of canceled calls, because the call may have been waiting for a write. */
  readonly writes: { cancel(callId: number): void };
  /** Handles the requests of watch streams, which arrive in the same batches as the other calls. */
  readonly watches: Watches;
  /**
   * Yields to other tasks on this thread. Awaited between the time slices of asynchronous work that the apply loop does
   * not drive, such as listing leases.
   */
  readonly yield: () => Promise<void>;
  /** Called when a read fails for a reason that no client can cause. */
  readonly fatal: (error: unknown) => void;
}

interface Header extends CallsHeader {
  /** Set on a read whose records have already been prefetched from disk. */
  readonly isPrefetched?: true;
}

/**
 * Encoded calls that arrived in one message from the main thread and are queued together. `bytes[from, bytes.length)`
 * have not been handled yet.
 */
interface CallGroup {
  readonly header: Header;
  readonly bytes: Uint8Array;
  from: number;
}

/** Result of a read, for metrics. */
interface ReadOutcome {
  /** Number of ranges read, or 0 if permission was denied. */
  readonly ranges: number;
  readonly rejected: boolean;
}

const oneRange: ReadOutcome = { ranges: 1, rejected: false };

export class Calls {
  readonly #options: CallsOptions;
  readonly #handlers: readonly Handler[];
  readonly #records = new CallBatchReader();
  /** Separate reader for counting the encoded calls that are enqueued, so that `#records` keeps its position. */
  readonly #recordCounter = new CallBatchReader();
  /** Serves the reads that finish within one time slice. */
  readonly #shortRead: ReadCall;
  /**
   * Long reads in progress, advanced round-robin by one time slice each. Each writes its response to its own buffer.
   */
  readonly #active = new FairQueue<QueuedCall & { read: LongRead; call: ReadCall }>();
  readonly #idle: ReadCall[] = [];
  readonly #waitingLongReads: WaitingReads;
  /** Calls that wait for an index to be applied, lowest index first. */
  readonly #waiting: CallGroup[] = [];
  /** Calls whose required Raft index is applied, and that wait for an iteration of the apply loop to serve them. */
  readonly #ready: CallGroup[] = [];
  readonly #pressure: ReplyPressure;
  #waitingCalls = 0;
  #waitingBytes = 0;
  readonly hashes: Hashes;
  readonly #streams: RangeStreams;
  readonly #largeRanges: LargeRangeReader;
  readonly #shortRanges: ShortRanges | null;
  readonly prefetcher: Prefetcher;
  /** IDs of the calls that wait for a prefetch. */
  readonly #prefetching = new Set<number>();
  readonly #leases: LeaseResponder;
  readonly #auth: AuthResponder;
  readonly #permissions: Permissions;
  readonly #range = new RangeFields();
  readonly #leaseLists: LeaseLists;
  readonly #leaseKeyLists: LeaseKeyLists;
  readonly #watchRequests: WatchRequests;
  readonly #readSlice: SliceLimits;
  #appliedIndex = 0;
  #turnCalls = 0;
  /** Number of call records (encoded requests and cancellations) that the last `#handleRecords` handled. */
  #handledCount = 0;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#handlers = options.methods.map((path) => handlers[path] ?? "unknown");
    this.#readSlice = options.readSlice ?? slice;
    this.#watchRequests = new WatchRequests(options.watches, options.watchRequestsMax);
    this.#pressure = new ReplyPressure(options);
    this.#waitingLongReads = new WaitingReads(this.#active, longReadsMax, this.#pressure);
    this.hashes = new Hashes(options);
    this.#streams = new RangeStreams(options, new ReplyBatchWriter());
    this.#largeRanges = new LargeRangeReader({
      ...options,
      pressure: this.#pressure,
      onEnd: (read, length, rejected) => void this.#recordRead(read, { ranges: 1, rejected }, length, read.request),
    });
    this.prefetcher = new Prefetcher(options);
    const hasThreads = options.hasSpareCores === true && options.backend.reads !== undefined;
    this.#shortRanges = hasThreads ? new ShortRanges(options, this.prefetcher) : null;
    this.#leaseLists = new LeaseLists(options);
    this.#leaseKeyLists = new LeaseKeyLists(options);
    this.#leases = new LeaseResponder(options, this.#leaseLists, this.#leaseKeyLists);
    this.#auth = new AuthResponder(options);
    this.#permissions = new Permissions(options);
    this.#shortRead = new ReadCall(options.store, options.replies, options.header);
  }

  get pendingCalls(): number {
    const inSlices =
      this.#waitingLongReads.length + this.#active.length + this.hashes.pending + this.#leaseLists.pending;
    const inParts = this.#leaseKeyLists.pending + this.#streams.pending + this.#largeRanges.pending;
    return this.#waitingCalls + this.prefetcher.pending + inSlices + inParts;
  }
  get pendingBytes(): number {
    return this.#waitingBytes;
  }
  /** Whether work remains, so that the apply loop must run another iteration. */
  get hasWork(): boolean {
    const { canStart } = this.#waitingLongReads;
    const isReading = this.#active.length > 0 || this.#streams.hasWork || this.#largeRanges.hasWork;
    return this.#ready.length > 0 || canStart || isReading || this.#watchRequests.hasWork;
  }

  /**
   * Accepts the encoded calls in `bytes[from, end)`. Serves those that can be served in this iteration of the apply
   * loop, and queues a copy of the rest.
   */
  accept(header: CallsHeader, bytes: Uint8Array, from: number, end: number): void {
    if (header.minAppliedIndex > this.#appliedIndex) {
      let at = this.#waiting.length;
      while (at > 0 && this.#waiting[at - 1]!.header.minAppliedIndex > header.minAppliedIndex) at--;
      this.#enqueueOrReject(this.#waiting, at, header, bytes, from, end);
      return;
    }
    if (this.#ready.length === 0) from = this.#handleRecords(header, bytes, from, end);
    if (from < end) this.#enqueueOrReject(this.#ready, this.#ready.length, header, bytes, from, end);
  }

  /** Notes that entries up to `index` are applied, and releases the calls that waited for them. */
  applied(index: number): void {
    this.#appliedIndex = index;
    let released = 0;
    while (released < this.#waiting.length && this.#waiting[released]!.header.minAppliedIndex <= index) released++;
    if (released > 0) this.#ready.push(...this.#waiting.splice(0, released));
  }

  /** Rejects the clients' calls that wait for an index. */
  rejectWaiting(error: EtcdErrorClass): void {
    for (const group of this.#waiting.splice(0)) {
      this.#waitingBytes -= group.bytes.length;
      for (this.#recordCounter.reset(group.bytes, group.bytes.length, 0); this.#recordCounter.next();)
        this.#waitingCalls--;
      this.#rejectRequests(this.#waiting, this.#waiting.length, group, error);
    }
  }

  /** Resets the work budget for a new iteration of the apply loop. */
  beginTurn(): void {
    this.#turnCalls = 0;
    this.#watchRequests.beginTurn();
  }

  /** Serves the calls whose required index is applied, then advances each kind of long read by one time slice. */
  work(): void {
    if (this.hasWork || this.#shortRanges?.isActive === true) this.#pressure.poll();
    while (this.#ready.length > 0 && this.#hasTurnBudget) {
      const group = this.#ready[0]!;
      const before = group.from;
      group.from = this.#handleRecords(group.header, group.bytes, group.from, group.bytes.length);
      this.#waitingBytes -= group.from - before;
      this.#waitingCalls -= this.#handledCount;
      if (group.from === group.bytes.length) this.#ready.shift();
    }
    this.#shortRanges?.dispatch();
    this.#watchRequests.work();
    this.#stepLongRead();
    this.#stepStream();
    this.#largeRanges.work();
  }

  get #hasTurnBudget(): boolean {
    return this.#turnCalls < turnCallsMax && this.#options.replies.length < turnBytesMax;
  }

  #enqueueOrReject(
    queue: CallGroup[],
    at: number,
    header: CallsHeader,
    bytes: Uint8Array,
    from: number,
    end: number,
  ): void {
    const isFull = this.#waitingBytes + end - from > waitingBytesMax || this.#waitingCalls >= waitingCallsMax;
    if (isFull) this.#rejectRequests(queue, at, { header, bytes: bytes.subarray(0, end), from }, ErrTooManyRequests);
    else this.#enqueue(queue, at, header, bytes, from, end);
  }

  #rejectRequests(queue: CallGroup[], at: number, { header, bytes, from }: CallGroup, error: EtcdErrorClass): void {
    const records = this.#records;
    for (records.reset(bytes, bytes.length, from); records.next();) {
      const { kind, callId, recordStart, recordEnd } = records;
      const isRequest = kind === CallKind.Call || kind === CallKind.Message;
      // Only client requests can be rejected. The main thread's own queries (call ID 0) would never see the error.
      // Other records stay in the queue so that they do not overtake the calls they refer to.
      if (isRequest && callId !== 0) this.#reject(callId, error);
      else this.#enqueue(queue, at++, header, bytes, recordStart, recordEnd);
    }
  }

  #enqueue(queue: CallGroup[], at: number, header: Header, bytes: Uint8Array, from: number, end: number): void {
    // The copy starts at offset 0 of its buffer, which keeps the records 8-byte aligned.
    queue.splice(at, 0, { header: { ...header }, bytes: copyOf(bytes, from, end), from: 0 });
    this.#waitingBytes += end - from;
    for (this.#recordCounter.reset(bytes, end, from); this.#recordCounter.next();) this.#waitingCalls++;
  }

  #reject(callId: number, error: EtcdErrorClass = ErrTooManyRequests): void {
    this.#options.replies.status(callId, error.code, error.message);
  }

  /**
   * Handles a record from the network front end that does not start a call: a cancellation or a Writable notification (the client can accept more data).
   */
  #handleControlRecord(): void {
    if (this.#records.kind === CallKind.Cancel) this.#cancel(this.#records.callId);
    else if (this.#handlers[this.#records.method] === "watch") this.#options.watches.handleRecord(this.#records);
    else if (this.#records.kind === CallKind.Writable) this.#streams.writable(this.#records.callId);
  }

  /**
   * Handles encoded calls until the work budget of this apply loop iteration is used up. Returns the offset of the
   * first unhandled one.
   */
  #handleRecords(header: Header, bytes: Uint8Array, from: number, end: number): number {
    const records = this.#records;
    this.#handledCount = 0;
    this.#options.header.raftTerm = header.raftTerm;
    records.reset(bytes, end, from);
    while (this.#hasTurnBudget && records.next()) {
      if (records.kind === CallKind.Message && this.#handlers[records.method] === "watch") {
        this.#handledCount += this.#watchRequests.accept(records);
      } else {
        this.#turnCalls++;
        this.#handledCount++;
        if (records.kind === CallKind.Call) this.#handleCall(header);
        else this.#handleControlRecord();
      }
      from = records.recordEnd;
    }
    return from;
  }

  /** Serves the call on which the `#records` reader is positioned. */
  #handleCall(header: Header): void {
    const { callId, method, caller, bytes, messageStart, messageEnd } = this.#records;
    const { authorizer, replies } = this.#options;
    if (authorizer.isEnabled) authorizer.setCaller(caller);
    if (method === internalCallMethod) {
      if (bytes[messageStart] === InternalOp.EndWatch) this.#options.watches.endResumably(callId);
      else if (!this.#permissions.handleQuery(caller, bytes, messageStart, messageEnd))
        this.#leases.respond(callId, header.raftTerm, bytes, messageStart, messageEnd);
      return;
    }
    const handler = this.#handlers[method] ?? "unknown";
    const isRead = handler === "range" || handler === "txn";
    if (isRead && this.prefetcher.shouldPrefetch && this.#prefetch(handler, header)) return;
    if (handler === "range") return this.#read(ReadMethod.Range, callId, header, bytes, messageStart, messageEnd);
    if (handler === "txn") return this.#read(ReadMethod.Txn, callId, header, bytes, messageStart, messageEnd);
    const rejection = authorizer.isEnabled ? this.#authorize(handler) : null;
    if (rejection !== null) return this.#reject(callId, rejection);
    switch (handler) {
      case "rangeStream":
        if (this.#streams.isFull) this.#reject(callId);
        else {
          const { connectionId } = this.#records;
          const stream = { callId, connectionId, raftTerm: header.raftTerm, authRevision: this.#authRevision };
          this.#streams.enqueue(stream, bytes, messageStart, messageEnd);
        }
        break;
      case "hash":
        this.hashes.enqueueHash(callId, header.raftTerm);
        break;
      case "status":
        replies.message(callId, ReplyKind.MessageAndEnd, encodeStatus(this.#options, header, this.#appliedIndex));
        break;
      case "memberList":
        replies.message(callId, ReplyKind.MessageAndEnd, encodeMemberList(this.#options, header));
        break;
      case "tenantList":
        replies.message(callId, ReplyKind.MessageAndEnd, encodeTenantList(this.#options, header));
        break;
      case "usage":
        respondWithUsage(
          this.#options,
          { callId, raftTerm: header.raftTerm },
          bytes.subarray(messageStart, messageEnd),
        );
        // It may have taken as long as all other calls of an iteration together.
        this.#turnCalls += turnCallsMax;
        break;
      case "authenticate":
      case "authStatus":
      case "userGet":
      case "userList":
      case "roleGet":
      case "roleList":
        this.#auth.respond(handler, callId, bytes, messageStart, messageEnd);
        break;
      case "grant":
        this.#auth.planGrant(callId, caller, bytes, messageStart, messageEnd);
        break;
      case "hashKv":
        this.hashes.enqueueHashKv(callId, header.raftTerm, bytes, messageStart, messageEnd);
        break;
      case "defragment":
        if (!this.#options.defragmenter.enqueue(callId)) this.#reject(callId);
        break;
      case "watch":
        this.#options.watches.raftTerm = header.raftTerm;
        this.#options.watches.handleRecord(this.#records);
        break;
      case "unknown":
        this.#options.fatal(new Error(`apply: a call of the method ${this.#options.methods[method] ?? method}`));
    }
  }

  /**
   * Checks the permissions for the call being served, whose caller is already set in the authorizer. Returns an error,
   * or null if allowed. `ReadCall` checks ranges and transactions itself.
   */
  #authorize(handler: Exclude<Handler, "range" | "txn">): EtcdErrorClass | null {
    const { authorizer } = this.#options;
    const { caller, bytes, messageStart, messageEnd } = this.#records;
    switch (handler) {
      case "rangeStream":
        this.#range.read(bytes, messageStart, messageEnd);
        return authorizer.checkRead(this.#range);
      case "status":
      case "memberList":
        return authorizer.checkAuthenticated(caller);
      case "hash":
      case "hashKv":
      case "defragment":
      case "tenantList":
        return authorizer.checkAdmin();
      default:
        // Watches are authorized per request, usage per key range, and auth queries by the user or role that they name.
        return null;
    }
  }

  /** Defers the current read until its records have been read from disk. Returns false if it should be served now. */
  #prefetch(handler: "range" | "txn", header: Header): boolean {
    const { authorizer } = this.#options;
    const { callId, bytes, messageStart, messageEnd, recordStart, recordEnd } = this.#records;
    if (header.isPrefetched === true || recordEnd - recordStart > prefetchRequestBytesMax) return false;
    const isRange = handler === "range";
    if (isRange) this.#range.read(bytes, messageStart, messageEnd);
    const denial = isRange
      ? authorizer.checkRead(this.#range)
      : authorizer.checkReadonlyTxn(bytes, messageStart, messageEnd);
    if (denial !== null) return false;
    const record = copyOf(bytes, recordStart, recordEnd);
    const prefetched: Header = { ...header, isPrefetched: true };
    const kind = isRange ? OpKind.Range : OpKind.Txn;
    const isStarted = this.prefetcher.beginRead(kind, bytes, messageStart, messageEnd, () => {
      if (!this.#prefetching.delete(callId)) return;
      this.#enqueue(this.#ready, this.#ready.length, prefetched, record, 0, record.length);
      this.#options.wake();
    });
    if (isStarted) this.#prefetching.add(callId);
    return isStarted;
  }

  #read(method: ReadMethod, callId: number, header: CallsHeader, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#shortRead;
    const { raftTerm, startMs } = header;
    const startedAt = this.#options.clock.now();
    if (method === ReadMethod.Range && this.#passOn())
      return void this.#recordRead({ method, startedAt, startMs }, oneRange, null, bytes, start, end);
    if (!call.start(method, callId, bytes, start, end, this.#options.authorizer)) {
      const isLargeRange = this.#largeRanges.shouldHandle(call.estimatedFullRecords);
      if (isLargeRange || !call.step(this.#pressure.isActive ? shortSlice : this.#readSlice)) {
        call.abandon();
        const authRevision = this.#authRevision;
        const request = copyOf(bytes, start, end);
        const limit = method === ReadMethod.Range ? this.#limitOf(request) : 0;
        const { connectionId } = this.#records;
        const read = { method, callId, connectionId, raftTerm, request, limit, startedAt, startMs, authRevision };
        if (isLargeRange) return this.#largeRanges.enqueue(read);
        this.#turnCalls += callsPerSlice;
        this.#waitingLongReads.push(read);
        return;
      }
    }
    const milliseconds = this.#recordRead({ method, startedAt, startMs }, call, null, bytes, start, end);
    if (milliseconds > diskMsMin && this.prefetcher.detectPageFault())
      this.#turnCalls += Math.ceil(milliseconds * callsPerDiskMs);
  }

  /** Returns true if another thread will respond to the current call, which is a Range. */
  #passOn(): boolean {
    const shortRanges = this.#shortRanges;
    const range = this.#range;
    if (shortRanges === null || this.#pressure.isActive) return false;
    const { callId, bytes, messageStart, messageEnd, recordStart, recordEnd, bytesLeft } = this.#records;
    if (bytesLeft === 0 && !shortRanges.isBusy) return false;
    range.read(bytes, messageStart, messageEnd);
    const laterCalls = bytesLeft / (recordEnd - recordStart);
    return this.#options.authorizer.checkRead(range) === null && shortRanges.add(callId, range, laterCalls);
  }

  #limitOf(request: Uint8Array): number {
    this.#range.read(request, 0, request.length);
    return this.#range.limit;
  }

  /**
   * Updates the metrics for a finished read, and logs it if it was slow. The request is `bytes[start, end)`, and
   * `length` is the response size if known. Returns the duration in milliseconds.
   */
  #recordRead(
    { method, startedAt, startMs }: Pick<LongRead, "method" | "startedAt" | "startMs">,
    outcome: ReadOutcome,
    length: number | null,
    bytes: Uint8Array,
    start = 0,
    end = bytes.length,
  ): number {
    const { counts, metrics, clock, warningApplyDurationMs, logger } = this.#options;
    const now = clock.now();
    const milliseconds = now - startedAt;
    counts.ranges += outcome.ranges;
    if (outcome.ranges > 1) counts.txns++;
    metrics.observeRequest(method === ReadMethod.Range ? "Range" : "ReadonlyTxn", !outcome.rejected, startMs, now);
    if (method === ReadMethod.Range && outcome.ranges > 0) metrics.observeRange(!outcome.rejected, milliseconds);
    if (milliseconds <= warningApplyDurationMs) return milliseconds;
    metrics.slowApply();
    logger.warn("apply request took too long", {
      took: `${milliseconds.toFixed(3)}ms`,
      "expected-duration": `${warningApplyDurationMs}ms`,
      prefix: method === ReadMethod.Range ? "read-only range " : "read-only txn ",
      request: loggedRequest(`/etcdserverpb.KV/${method === ReadMethod.Range ? "Range" : "Txn"}`, bytes, start, end),
      ...(length === null ? {} : { response: `size:${length}` }),
    });
    return milliseconds;
  }

  /** Advances the next long read, in round-robin order, by one time slice. */
  #stepLongRead(): void {
    this.#activate();
    const active = this.#active.take();
    if (active === undefined) return;
    const { read, call } = active;
    this.#options.header.raftTerm = read.raftTerm;
    // As in etcd, permissions are not rechecked mid-read. If the auth revision changed, fail so that the client
    // retries.
    const isAuthStale = read.authRevision !== 0 && read.authRevision !== this.#options.auth.revision;
    if (isAuthStale && !call.isInParts) call.reject(ErrAuthOldRevision);
    else if (!call.step(this.#readSlice)) {
      this.#active.push(active);
      return this.#send(call.replies);
    }
    this.#recordRead(read, call, call.responseBytes, read.request);
    this.#send(call.replies);
    call.release();
    this.#idle.push(call);
  }

  #send(replies: ReplyBatchWriter): void {
    if (replies.length === 0) return;
    this.#options.send(replies.bytes, replies.length);
    replies.clear();
  }

  /** Advances the RangeStream message being built by one time slice, and sends it if it is complete. */
  #stepStream(): void {
    if (this.#streams.work(slice)) this.#send(this.#streams.writer);
  }

  #activate(): void {
    for (let read; (read = this.#waitingLongReads.takeNext()) !== undefined;) {
      const call = this.#idle.pop() ?? this.#newCall();
      this.#options.header.raftTerm = read.raftTerm;
      if (!call.start(read.method, read.callId, read.request, 0, read.request.length)) {
        this.#active.push({ callId: read.callId, connectionId: read.connectionId, read, call });
        continue;
      }
      this.#send(call.replies);
      this.#idle.push(call);
    }
  }

  get #authRevision(): number {
    const { auth } = this.#options;
    return auth.isEnabled ? auth.revision : 0;
  }

  #newCall(): ReadCall {
    return new ReadCall(this.#options.store, new ReplyBatchWriter(), this.#options.header);
  }

  /** Abandons all work for a call that the client has canceled. */
  #cancel(callId: number): void {
    this.#prefetching.delete(callId);
    this.#options.writes.cancel(callId);
    this.#watchRequests.cancel(callId);
    this.#options.watches.cancel(callId);
    this.#streams.cancel(callId);
    this.#leaseKeyLists.cancel(callId);
    this.#largeRanges.cancel(callId);
    this.#waitingLongReads.remove(callId);
    const call = this.#active.remove(callId)?.call;
    if (call === undefined) return;
    call.abandon();
    call.release();
    this.#idle.push(call);
  }
}
