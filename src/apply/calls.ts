/**
 * Calls that apply answers without the log: ranges, transactions that only read, watches, hashes, defragmentation, what
 * leases are there. They wait for the index that they must see, then share the thread in turns.
 *
 * A turn answers calls one after another until it has done a fixed amount of work. A read that needs more than one
 * slice is put aside, and is read to its end in slices, one a turn, so that entries and short calls go on between.
 * At most `longReadsMax` of these are under way, since each holds its response; the others wait with their requests.
 *
 * Bounds: so many calls and bytes of requests wait at most; a call beyond is refused with etcd's error for overload.
 * A response may be as long as gRPC allows (2 GiB − 1); it exists twice while the edge takes its copy, so memory is
 * bounded by (longReadsMax + 1) × that, and in practice by the largest range that clients ask for.
 */
import { type Clock, copyOf, type Logger } from "../platform/base/index.js";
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
import { internalCallMethod } from "./leases/internal-calls.js";
import { LeaseKeyLists } from "./leases/lease-key-lists.js";
import { LeaseLists } from "./leases/lease-lists.js";
import { Permissions } from "./leases/permissions.js";
import type { CallsHeader } from "./messages/messages.js";
import { AuthResponder, type AuthQuery } from "./maintenance/auth-responder.js";
import type { Authorizer } from "./requests/authorizer.js";
import type { ApplyMetrics, KvCounts } from "./requests/metrics.js";
import { RangeStreams } from "./read/range-streams.js";
import { diskMsMin, Prefetcher, type PrefetcherOptions } from "./read/prefetcher.js";
import { LargeRangeReader } from "./read/large-range-reader.js";
import { ReadCall, ReadMethod, type LongRead } from "./read/read-call.js";
import { ReplyPressure, type ReplyPressureOptions } from "./read/reply-pressure.js";
import type { HeaderWriter } from "./requests/response.js";
import { encodeMemberList, encodeStatus, encodeTenantList, type StatusSources } from "./maintenance/status.js";
import type { Watches } from "./watch/index.js";
import { loggedRequest, RangeFields } from "../proto/index.js";

/** Calls that wait, and their bytes, before further ones are refused. */
const waitingCallsMax = 100_000;
const waitingBytesMax = 64 << 20;
/** Of a get that may be put aside while its record is fetched. */
const prefetchRequestBytesMax = 4096;
/** Responses that are being read in slices at a time. */
const longReadsMax = 2;
/** About 1–2 ms: what is read before others get their turn. */
const slice: SliceLimits = { keys: 512, bytes: 256 << 10 };
/** Calls, and bytes of answers, of one turn. */
const turnCallsMax = 512;
const turnBytesMax = 512 << 10;
/** While clients leave too much lying: what a few keys answer. */
const shortSlice: SliceLimits = { keys: 16, bytes: 64 << 10 };
/** A call that used a whole slice counts as so many. */
const callsPerSlice = 128;
/** And one that has waited for the disk so many for each millisecond: a turn's answers leave only at its end. */
const callsPerDiskMs = 128;

/** What a call wants of apply. */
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
  | AuthQuery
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
  "/etcdserverpb.Auth/Authenticate": "authenticate",
  "/etcdserverpb.Auth/AuthStatus": "authStatus",
  "/etcdserverpb.Auth/UserGet": "userGet",
  "/etcdserverpb.Auth/UserList": "userList",
  "/etcdserverpb.Auth/RoleGet": "roleGet",
  "/etcdserverpb.Auth/RoleList": "roleList",
  "/etcdserverpb.Watch/Watch": "watch",
};

/** Answers of one turn, sent at its end; a long read sends its own. */
type SendReplies = (bytes: Uint8Array, length: number) => void;

interface CallsOptions extends StatusSources, ReplyPressureOptions, Pick<PrefetcherOptions, "majorPageFaults"> {
  readonly backend: Backend;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  readonly leases: LeaseTable;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  /** Paths of methods by index. */
  readonly methods: readonly string[];
  readonly send: SendReplies;
  /** Says something to main that is rare. */
  readonly post: (event: FromApply) => void;
  /** There is something to send that no turn began. */
  readonly wake: () => void;
  readonly metrics: ApplyMetrics;
  /** Ranges are counted here. */
  readonly counts: KvCounts;
  readonly compactor: Compactor;
  readonly defragmenter: Defragmenter;
  /** About the size of a RangeStream's messages. */
  readonly streamMessageBytes?: number | undefined;
  readonly clock: Clock;
  readonly warningApplyDurationMs: number;
  readonly logger: Logger;
  /** Hears of callers that are gone: what they have waited for may be a write. */
  readonly writes: { cancel(callId: number): void };
  /** Records of watch streams come among the calls, and go here. */
  readonly watches: Watches;
  /** Awaited between the slices of what has no turns of its own. */
  readonly yield: () => Promise<void>;
  /** A read has failed in a way that no client caused. */
  readonly fatal: (error: unknown) => void;
}

interface Header extends CallsHeader {
  /** Of a get that has waited for its record already. */
  readonly isPrefetched?: true;
}

/** Records that wait together: `bytes[from, bytes.length)` are left. */
interface CallGroup {
  readonly header: Header;
  readonly bytes: Uint8Array;
  from: number;
}

/** What came of a read. */
interface ReadOutcome {
  /** Ranges read; 0: the caller may not read. */
  readonly ranges: number;
  readonly rejected: boolean;
}

export class Calls {
  readonly #options: CallsOptions;
  readonly #handlers: readonly Handler[];
  readonly #records = new CallBatchReader();
  /** Counts what is kept. */
  readonly #recordCounter = new CallBatchReader();
  /** Answers what one slice suffices for. */
  readonly #shortRead: ReadCall;
  /** Read in slices now, in turn; each with a reply batch of its own. */
  readonly #active: { read: LongRead; call: ReadCall }[] = [];
  readonly #idle: ReadCall[] = [];
  readonly #waitingLongReads: LongRead[] = [];
  /** Wait for an index; the lowest comes first. */
  readonly #waiting: CallGroup[] = [];
  /** May be answered. */
  readonly #ready: CallGroup[] = [];
  readonly #pressure: ReplyPressure;
  #waitingCalls = 0;
  #waitingBytes = 0;
  readonly hashes: Hashes;
  readonly #streams: RangeStreams;
  readonly #largeRanges: LargeRangeReader;
  readonly #prefetcher: Prefetcher;
  readonly #leases: LeaseResponder;
  readonly #auth: AuthResponder;
  readonly #permissions: Permissions;
  readonly #range = new RangeFields();
  readonly #leaseLists: LeaseLists;
  readonly #leaseKeyLists: LeaseKeyLists;
  #appliedIndex = 0;
  #turnCalls = 0;
  /** Records that the last `#answer` has answered. */
  #handledCount = 0;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#handlers = options.methods.map((path) => handlers[path] ?? "unknown");
    this.#pressure = new ReplyPressure(options);
    this.hashes = new Hashes(options);
    this.#streams = new RangeStreams(options, new ReplyBatchWriter());
    this.#largeRanges = new LargeRangeReader({
      ...options,
      pressure: this.#pressure,
      onEnd: (read, length, rejected) => void this.#recordRead(read, { ranges: 1, rejected }, length, read.request),
    });
    this.#prefetcher = new Prefetcher(options);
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
    return this.#waitingCalls + this.#prefetcher.pending + inSlices + inParts;
  }
  get pendingBytes(): number {
    return this.#waitingBytes;
  }
  /** A further turn has something to do. */
  get hasWork(): boolean {
    const canStart = this.#pressure.canStart(this.#waitingLongReads, this.#active.length);
    const isReading = this.#active.length > 0 || this.#streams.hasWork || this.#largeRanges.hasWork;
    return this.#ready.length > 0 || canStart || isReading;
  }

  /**
   * Takes the call records `bytes[from, end)`, answers those that may be answered in this turn, and copies the rest.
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

  /** Entries up to this index have been applied. */
  applied(index: number): void {
    this.#appliedIndex = index;
    let released = 0;
    while (released < this.#waiting.length && this.#waiting[released]!.header.minAppliedIndex <= index) released++;
    if (released > 0) this.#ready.push(...this.#waiting.splice(0, released));
  }

  /** A new turn may do its share of work again. */
  beginTurn(): void {
    this.#turnCalls = 0;
  }

  /** Goes on with what is ready, then with one slice of a long read. */
  work(): void {
    if (this.hasWork) this.#pressure.poll();
    while (this.#ready.length > 0 && this.#hasTurnBudget) {
      const group = this.#ready[0]!;
      const before = group.from;
      group.from = this.#handleRecords(group.header, group.bytes, group.from, group.bytes.length);
      this.#waitingBytes -= group.from - before;
      this.#waitingCalls -= this.#handledCount;
      if (group.from === group.bytes.length) this.#ready.shift();
    }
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
    if (!isFull) return this.#enqueue(queue, at, header, bytes, from, end);
    const records = this.#records;
    for (records.reset(bytes, end, from); records.next();) {
      const { kind, callId, recordStart, recordEnd } = records;
      const isRequest = kind === CallKind.Call || kind === CallKind.Message;
      // Nobody hears of the refusal of main's own questions. Other records must not overtake the calls they are about.
      if (isRequest && callId !== 0) this.#reject(callId);
      else this.#enqueue(queue, at++, header, bytes, recordStart, recordEnd);
    }
  }

  #enqueue(queue: CallGroup[], at: number, header: Header, bytes: Uint8Array, from: number, end: number): void {
    // A slice's own offset 0 keeps the records 8-byte aligned.
    queue.splice(at, 0, { header: { ...header }, bytes: copyOf(bytes, from, end), from: 0 });
    this.#waitingBytes += end - from;
    for (this.#recordCounter.reset(bytes, end, from); this.#recordCounter.next();) this.#waitingCalls++;
  }

  #reject(callId: number, error: EtcdErrorClass = ErrTooManyRequests): void {
    this.#options.replies.status(callId, error.code, error.message);
  }

  /** A record that is no call: its client is gone, or takes more. */
  #handleControlRecord(): void {
    if (this.#records.kind === CallKind.Cancel) this.#cancel(this.#records.callId);
    else if (this.#handlers[this.#records.method] === "watch") this.#options.watches.handleRecord(this.#records);
    else if (this.#records.kind === CallKind.Writable) this.#streams.writable(this.#records.callId);
  }

  /** Answers records until the turn is used up; returns where the first unanswered one starts. */
  #handleRecords(header: Header, bytes: Uint8Array, from: number, end: number): number {
    const records = this.#records;
    this.#handledCount = 0;
    this.#options.header.raftTerm = header.raftTerm;
    records.reset(bytes, end, from);
    while (this.#hasTurnBudget && records.next()) {
      this.#turnCalls++;
      this.#handledCount++;
      if (records.kind === CallKind.Call) this.#handleCall(header);
      else this.#handleControlRecord();
      from = records.recordEnd;
    }
    return from;
  }

  /** Answers the current record. */
  #handleCall(header: Header): void {
    const { callId, method, caller, bytes, messageStart, messageEnd } = this.#records;
    const { authorizer, replies } = this.#options;
    if (authorizer.isEnabled) authorizer.setCaller(caller);
    if (method === internalCallMethod) {
      if (!this.#permissions.handleQuery(caller, bytes, messageStart, messageEnd))
        this.#leases.respond(callId, header.raftTerm, bytes, messageStart, messageEnd);
      return;
    }
    const handler = this.#handlers[method] ?? "unknown";
    if (handler === "range" && this.#prefetcher.shouldPrefetch && this.#prefetch(header)) return;
    if (handler === "range") return this.#read(ReadMethod.Range, callId, header, bytes, messageStart, messageEnd);
    if (handler === "txn") return this.#read(ReadMethod.Txn, callId, header, bytes, messageStart, messageEnd);
    const rejection = authorizer.isEnabled ? this.#authorize(handler) : null;
    if (rejection !== null) return this.#reject(callId, rejection);
    switch (handler) {
      case "rangeStream":
        if (this.#streams.isFull) this.#reject(callId);
        else {
          const stream = { callId, raftTerm: header.raftTerm, authRevision: this.#authRevision };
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
      case "authenticate":
      case "authStatus":
      case "userGet":
      case "userList":
      case "roleGet":
      case "roleList":
        this.#auth.respond(handler, callId, bytes, messageStart, messageEnd);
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

  /** Whether the caller of the current record, whom the judge knows, may have the answer. `ReadCall` asks of its own. */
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
        // A watch is judged request by request, and what is about users by what it names.
        return null;
    }
  }

  /** Puts the current record, a Range, aside until the disk has given what it asks for; false: it is to be read now. */
  #prefetch(header: Header): boolean {
    const { bytes, messageStart, messageEnd, recordStart, recordEnd } = this.#records;
    if (header.isPrefetched === true || recordEnd - recordStart > prefetchRequestBytesMax) return false;
    this.#range.read(bytes, messageStart, messageEnd);
    if (this.#options.authorizer.checkRead(this.#range) !== null) return false;
    const record = copyOf(bytes, recordStart, recordEnd);
    const prefetched: Header = { ...header, isPrefetched: true };
    return this.#prefetcher.begin(this.#range, () => {
      this.#enqueue(this.#ready, this.#ready.length, prefetched, record, 0, record.length);
      this.#options.wake();
    });
  }

  #read(method: ReadMethod, callId: number, header: CallsHeader, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#shortRead;
    const { raftTerm, startMs } = header;
    const startedAt = this.#options.clock.now();
    if (!call.start(method, callId, bytes, start, end, this.#options.authorizer)) {
      const isLargeRange = this.#largeRanges.shouldHandle(call.estimatedFullRecords);
      if (isLargeRange || !call.step(this.#pressure.isActive ? shortSlice : slice)) {
        call.abandon();
        const authRevision = this.#authRevision;
        const request = copyOf(bytes, start, end);
        const limit = method === ReadMethod.Range ? this.#limitOf(request) : 0;
        const read = { method, callId, raftTerm, request, limit, startedAt, startMs, authRevision };
        if (isLargeRange) return this.#largeRanges.enqueue(read);
        this.#turnCalls += callsPerSlice;
        this.#waitingLongReads.push(read);
        return;
      }
    }
    const milliseconds = this.#recordRead({ method, startedAt, startMs }, call, null, bytes, start, end);
    if (milliseconds > diskMsMin && this.#prefetcher.detectPageFault())
      this.#turnCalls += Math.ceil(milliseconds * callsPerDiskMs);
  }

  #limitOf(request: Uint8Array): number {
    this.#range.read(request, 0, request.length);
    return this.#range.limit;
  }

  /** The request is `bytes[start, end)`; `length`: of the answer, where it is known. Returns how long it took, in ms. */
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

  /** One slice of the long read whose turn it is. */
  #stepLongRead(): void {
    this.#activate();
    const active = this.#active.shift();
    if (active === undefined) return;
    const { read, call } = active;
    this.#options.header.raftTerm = read.raftTerm;
    // As in etcd, who may read is not asked again while it reads: it is to come again.
    if (read.authRevision !== 0 && read.authRevision !== this.#options.auth.revision) call.reject(ErrAuthOldRevision);
    else if (!call.step(slice)) {
      this.#active.push(active);
      return;
    }
    this.#recordRead(read, call, call.replies.length, read.request);
    this.#options.send(call.replies.bytes, call.replies.length);
    call.replies.clear();
    this.#idle.push(call);
  }

  /** One slice of the streamed message in hand. */
  #stepStream(): void {
    const { writer } = this.#streams;
    if (!this.#streams.work(slice)) return;
    this.#options.send(writer.bytes, writer.length);
    writer.clear();
  }

  #activate(): void {
    while (this.#active.length < longReadsMax) {
      const read = this.#pressure.takeNext(this.#waitingLongReads, this.#active.length);
      if (read === undefined) return;
      const call = this.#idle.pop() ?? this.#newCall();
      this.#options.header.raftTerm = read.raftTerm;
      if (!call.start(read.method, read.callId, read.request, 0, read.request.length)) {
        this.#active.push({ read, call });
        continue;
      }
      this.#options.send(call.replies.bytes, call.replies.length);
      call.replies.clear();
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

  /** The caller is gone: what it asked for need not be read. */
  #cancel(callId: number): void {
    this.#options.writes.cancel(callId);
    this.#options.watches.cancel(callId);
    this.#streams.cancel(callId);
    this.#leaseKeyLists.cancel(callId);
    this.#largeRanges.cancel(callId);
    const waiting = this.#waitingLongReads.findIndex((read) => read.callId === callId);
    if (waiting !== -1) this.#waitingLongReads.splice(waiting, 1);
    const at = this.#active.findIndex(({ read }) => read.callId === callId);
    if (at === -1) return;
    const { call } = this.#active[at]!;
    this.#active.splice(at, 1);
    call.abandon();
    call.replies.clear();
    this.#idle.push(call);
  }
}
