/**
 * Schedules the calls that the apply thread serves without a Raft entry: ranges, read-only transactions, watches,
 * hashes, usage, defragmentation and lease queries. Each call waits until its required index is applied.
 *
 * A turn serves calls in order until it has done a fixed amount of work. A read that needs more than one time slice
 * continues in `LongReads`, so that entries and short calls run in between.
 *
 * Limits: the number and bytes of waiting calls are bounded, and further calls are rejected with etcd's "too many
 * requests" error.
 */
import { bufferBytes, copyOf } from "../platform/base/index.js";
import { ErrTooManyRequests, type EtcdErrorClass } from "../proto/errors/index.js";
import type { LeaseTable } from "../state/lease/index.js";
import { CallBatchReader, CallKind, ReplyKind } from "../platform/native/index.js";
import type { Compactor } from "./maintenance/compactor.js";
import type { ApplyHandler, ApplyMethods, FromApply } from "./messages/control.js";
import type { Defragmenter } from "./maintenance/defragmenter.js";
import { Hashes } from "./maintenance/hashes.js";
import { LeaseResponder } from "./leases/lease-responder.js";
import { InternalOp, internalCallMethod } from "./leases/internal-calls.js";
import { LeaseKeyLists } from "./leases/lease-key-lists.js";
import { LeaseLists } from "./leases/lease-lists.js";
import { Permissions } from "./leases/permissions.js";
import type { CallsHeader } from "./messages/messages.js";
import { AuthResponder } from "./maintenance/auth-responder.js";
import { diskMsMin, Prefetcher, type PrefetcherOptions } from "./read/prefetcher.js";
import { Reads, type ReadMethod, type ReadsOptions } from "./read/reads.js";
import { respondWithUsage } from "./read/usage.js";
import { encodeMemberList, encodeStatus, encodeTenantList, type StatusSources } from "./maintenance/status.js";
import { WatchRequests, type Watches } from "./watch/index.js";
import { OpKind } from "../proto/index.js";

/** Maximum number and total bytes of waiting calls. Further calls are rejected. */
const waitingCallsMax = 100_000;
const waitingBytesMax = bufferBytes("readsBeforeAppliedIndex");
/** Maximum size of a read request that may be deferred while its records are prefetched from disk. */
const prefetchRequestBytesMax = 4096;
/** Maximum number of calls, and bytes of responses, in one iteration of the apply loop. */
const turnCallsMax = 512;
const turnBytesMax = 512 << 10;
/**
 * A read that did not fit in a time slice counts as this many calls against `turnCallsMax`, the budget of one apply loop
 * iteration.
 */
const callsPerLongRead = 32;
/**
 * A call that waited for the disk counts as this many calls per millisecond against `turnCallsMax`. That ends the apply
 * loop's iteration early, which matters because responses are only sent at the end of an iteration.
 */
const callsPerDiskMs = 128;

export interface CallsOptions extends StatusSources, ReadsOptions, Pick<PrefetcherOptions, "majorPageFaults"> {
  readonly leases: LeaseTable;
  readonly methods: ApplyMethods;
  /** Posts an infrequent event to the main thread. */
  readonly post: (event: FromApply) => void;
  /** Schedules an iteration of the apply loop, to send a response that was produced outside of one. */
  readonly wake: () => void;
  readonly compactor: Compactor;
  readonly defragmenter: Defragmenter;
  /** Overrides the number of watch requests that are handled per turn. */
  readonly watchRequestsMax?: number;
  /** Notified of canceled calls, because the call may have been waiting for a write. */
  readonly writes: { cancel(callId: number): void };
  /** Handles the requests of watch streams, which arrive in the same batches as the other calls. */
  readonly watches: Watches;
  /**
   * Yields to other tasks on this thread. Awaited between the time slices of asynchronous work that the apply loop does
   * not drive, such as listing leases.
   */
  readonly yield: () => Promise<void>;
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

export class Calls {
  readonly #options: CallsOptions;
  readonly #handlers: ApplyMethods;
  readonly #records = new CallBatchReader();
  /** Separate reader for counting the encoded calls that are enqueued, so that `#records` keeps its position. */
  readonly #recordCounter = new CallBatchReader();
  /** Calls that wait for an index to be applied, lowest index first. */
  readonly #waiting: CallGroup[] = [];
  /** Calls whose required Raft index is applied, and that wait for an iteration of the apply loop to serve them. */
  readonly #ready: CallGroup[] = [];
  #waitingCalls = 0;
  #waitingBytes = 0;
  readonly hashes: Hashes;
  readonly #reads: Reads;
  readonly prefetcher: Prefetcher;
  /** IDs of the calls that wait for a prefetch. */
  readonly #prefetching = new Set<number>();
  readonly #leases: LeaseResponder;
  readonly #auth: AuthResponder;
  readonly #permissions: Permissions;
  readonly #leaseLists: LeaseLists;
  readonly #leaseKeyLists: LeaseKeyLists;
  readonly #watchRequests: WatchRequests;
  #appliedIndex = 0;
  #turnCalls = 0;
  /** Number of call records (encoded requests and cancellations) that the last `#handleRecords` handled. */
  #handledCount = 0;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#handlers = options.methods;
    this.#watchRequests = new WatchRequests(options.watches, options.watchRequestsMax);
    this.hashes = new Hashes(options);
    this.prefetcher = new Prefetcher(options);
    this.#reads = new Reads(options, this.prefetcher);
    this.#leaseLists = new LeaseLists(options);
    this.#leaseKeyLists = new LeaseKeyLists(options);
    this.#leases = new LeaseResponder(options, this.#leaseLists, this.#leaseKeyLists);
    this.#auth = new AuthResponder(options);
    this.#permissions = new Permissions(options);
  }

  get pendingCalls(): number {
    const inSlices = this.#options.longReads.pending + this.hashes.pending + this.#leaseLists.pending;
    const inParts = this.#leaseKeyLists.pending + this.#reads.pending;
    return this.#waitingCalls + this.prefetcher.pending + inSlices + inParts;
  }
  get pendingBytes(): number {
    return this.#waitingBytes;
  }
  /** Whether work remains, so that the apply loop must run another iteration. */
  get hasWork(): boolean {
    return this.#ready.length > 0 || this.#options.longReads.hasWork || this.#watchRequests.hasWork;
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

  /** Serves the calls whose required index is applied, then advances a long read by one time slice. */
  work(): void {
    if (this.hasWork || this.#reads.isPassingOn) this.#options.budget.poll();
    while (this.#ready.length > 0 && this.#hasTurnBudget()) {
      const group = this.#ready[0]!;
      const before = group.from;
      group.from = this.#handleRecords(group.header, group.bytes, group.from, group.bytes.length);
      this.#waitingBytes -= group.from - before;
      this.#waitingCalls -= this.#handledCount;
      if (group.from === group.bytes.length) this.#ready.shift();
    }
    this.#reads.endTurn();
    this.#watchRequests.work();
    this.#options.longReads.work();
  }

  #hasTurnBudget(): boolean {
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
    else if (this.#records.kind === CallKind.Writable) this.#reads.writable(this.#records.callId);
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
    while (this.#hasTurnBudget() && records.next()) {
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
    const handler = this.#handlers[method];
    if (handler === "range" || handler === "txn" || handler === "rangeStream") return this.#read(handler, header);
    const rejection = authorizer.isEnabled ? this.#authorize(handler) : null;
    if (rejection !== null) return this.#reject(callId, rejection);
    switch (handler) {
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
      case undefined:
        this.#options.fatal(new Error(`apply: a call of the method ${method}`));
    }
  }

  /** Checks the permissions for the call being served, whose caller is set in the authorizer. Returns an error or null. */
  #authorize(handler: Exclude<ApplyHandler, ReadMethod> | undefined): EtcdErrorClass | null {
    const { authorizer } = this.#options;
    const { caller } = this.#records;
    switch (handler) {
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
    const { callId, bytes, messageStart, messageEnd, recordStart, recordEnd } = this.#records;
    if (header.isPrefetched === true || recordEnd - recordStart > prefetchRequestBytesMax) return false;
    if (this.#reads.authorize(handler, this.#records) !== null) return false;
    const record = copyOf(bytes, recordStart, recordEnd);
    const prefetched: Header = { ...header, isPrefetched: true };
    const kind = handler === "range" ? OpKind.Range : OpKind.Txn;
    const isStarted = this.prefetcher.beginRead(kind, bytes, messageStart, messageEnd, () => {
      if (!this.#prefetching.delete(callId)) return;
      this.#enqueue(this.#ready, this.#ready.length, prefetched, record, 0, record.length);
      this.#options.wake();
    });
    if (isStarted) this.#prefetching.add(callId);
    return isStarted;
  }

  #read(method: ReadMethod, header: Header): void {
    if (method !== "rangeStream" && this.prefetcher.shouldPrefetch && this.#prefetch(method, header)) return;
    const milliseconds = this.#reads.serve(method, this.#records, header);
    if (milliseconds === null) this.#turnCalls += callsPerLongRead;
    else if (milliseconds > diskMsMin && this.prefetcher.detectPageFault())
      this.#turnCalls += Math.ceil(milliseconds * callsPerDiskMs);
  }

  /** Abandons all work for a call that the client has canceled. */
  #cancel(callId: number): void {
    this.#prefetching.delete(callId);
    this.#options.writes.cancel(callId);
    this.#watchRequests.cancel(callId);
    this.#options.watches.cancel(callId);
    this.#reads.cancel(callId);
    this.#options.longReads.cancel(callId);
    this.#leaseKeyLists.cancel(callId);
  }
}
