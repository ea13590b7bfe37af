/**
 * Test harness that drives the applier and the read path without a thread, by default on the memory backend. Requests
 * go in as messages, and responses come out decoded.
 */
import type { ApplyHandler } from "./messages/control.js";
import {
  AlarmBoard,
  copyOf,
  EntryBatch,
  EntryType,
  SeededPrng,
  SerialQueue,
  silentLogger,
  type Logger,
} from "../platform/base/index.js";
import { callRecord, parseReplies, ReplyJoiner, type Reply } from "../platform/native/batches.test-support.js";
import { AuthStore } from "../state/auth/index.js";
import { LeaseTable } from "../state/lease/index.js";
import { MembershipStore } from "../state/membership/index.js";
import { Registry } from "../platform/metrics/index.js";
import { CallBatchReader, CallKind, crc32c, ReplyBatchWriter } from "../platform/native/index.js";
import {
  encodeInternalRaftRequest,
  encodeRangeRequest,
  encodeTenantChangeRequest,
  encodeTxnRequest,
  type InternalRaftRequestInit,
  type RangeRequestInit,
  RequestField,
  type TenantChangeRequestInit,
  type TxnRequestInit,
  writeVarint,
} from "../proto/index.js";
import { MemoryBackend, type Backend } from "../storage/backend/index.js";
import { MvccStore, type SliceLimits } from "../storage/mvcc/index.js";
import { AlarmStore } from "./write/alarm-store.js";
import { TenantStore } from "./write/tenant-store.js";
import { Applier } from "./write/applier.js";
import { Compactor } from "./maintenance/compactor.js";
import type { FromApply } from "./messages/control.js";
import { LeaseEvents } from "./leases/lease-events.js";
import { ApplyMessageReader, ApplyMessageWriter, type CallsHeader } from "./messages/messages.js";
import { Authorizer } from "./requests/authorizer.js";
import { ApplyMetrics } from "./requests/metrics.js";
import { Calls } from "./calls.js";
import { Defragmenter } from "./maintenance/defragmenter.js";
import { LongReads } from "./read/long-reads.js";
import { ResponseBudget } from "./read/response-budget.js";
import { usualSlice } from "./requests/slice.js";
import { HeaderWriter } from "./requests/response.js";
import { Watches } from "./watch/index.js";

export const clusterId = 0xcdf818194e3a8c32n;
export const memberId = 0x8e9e05c52164694dn;
export const raftTerm = 7;

export const methods: readonly ApplyHandler[] = [
  "range",
  "txn",
  "status",
  "hashKv",
  "memberList",
  "watch",
  "rangeStream",
  "hash",
  "tenantList",
];

export function concat(parts: readonly Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(parts));
}

export interface HarnessOptions {
  readonly backend?: Backend;
  /** Leases that exist from the start. */
  readonly leaseIds?: readonly bigint[];
  readonly quotaBackendBytes?: number;
  readonly learnersMax?: number;
  readonly compactionBatchLimit?: number;
  readonly compactionSleepMs?: number;
  /** Replaces the sleep between compaction batches. By default it only yields. */
  readonly compactionSleep?: (milliseconds: number) => Promise<void>;
  /** Logger for the compactor. */
  readonly logger?: Logger;
  /** If set, every request is logged here as having taken too long. */
  readonly slowLogger?: Logger;
  readonly streamMessageBytes?: number;
  readonly majorPageFaults?: () => number;
  readonly responseBytesMax?: number;
  readonly lateBytesMax?: number;
  readonly writeSlice?: SliceLimits;
  readonly hasSpareCores?: boolean;
  readonly readSlice?: SliceLimits;
  /** Returns the bytes of replies that clients have not read yet. */
  readonly pendingReplyBytes?: () => number;
}

const yieldTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

export class Harness {
  /** Number of times that the compactor has yielded. */
  compactorTurns = 0;
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  /** Shared memory in which active alarms are published to other threads. */
  readonly alarmBoard = new AlarmBoard();
  readonly leases: LeaseTable;
  readonly tenants: TenantStore;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly leaseEvents = new LeaseEvents();
  readonly applier: Applier;
  readonly compactor: Compactor;
  readonly metrics: ApplyMetrics;
  readonly calls: Calls;
  readonly budget: ResponseBudget;
  readonly longReads: LongReads;
  readonly watches: Watches;
  readonly replies = new ReplyBatchWriter();
  readonly events: FromApply[] = [];
  /** Responses that were sent in their own batches instead of through `replies`. */
  readonly sent: Reply[] = [];
  readonly registry = new Registry();
  readonly failures: unknown[] = [];
  /** Set to make the compactor behave as if an entry were being applied. */
  isEntryOpen = false;
  readonly #writer = new ApplyMessageWriter();
  readonly #message = new ApplyMessageReader();
  /** Called between the time slices of an entry that takes several to apply. `turns` counts these calls. */
  betweenSlices: () => void = () => {};
  turns = 0;
  /** If false, `applyEntries` returns as soon as the entries are applied. */
  finishesLateResponses = true;
  /** Number of times that asynchronous reads, such as lease listings, have yielded between time slices. */
  pauses = 0;
  #nextCall = 1;
  /** Number of batches in which `sent` has arrived. */
  sentBatches = 0;
  /** Size of the largest batch in which `sent` has arrived. */
  sentBatchBytesMax = 0;
  readonly #joiner = new ReplyJoiner((callId) => !this.#streams.has(callId));
  /** The IDs of the RangeStream calls. */
  readonly #streams = new Set<number>();
  readonly #send = (bytes: Uint8Array, length: number): void => {
    this.sentBatches++;
    this.sentBatchBytesMax = Math.max(this.sentBatchBytesMax, length);
    this.sent.push(...this.#joiner.parse(bytes, length));
  };

  static async open(options: HarnessOptions = {}): Promise<Harness> {
    const backend = options.backend ?? new MemoryBackend();
    const yieldNow = (): Promise<void> => Promise.resolve();
    const leases = new LeaseTable(backend, 2, 1);
    for (const id of options.leaseIds ?? []) leases.grant(Number(id & 0xffff_ffffn), Number(id >> 32n), 60);
    const store = await MvccStore.open({ backend, keyLeases: leases, yield: yieldNow, crc32c });
    const auth = new AuthStore(backend, silentLogger);
    const tenants = TenantStore.open({ backend, store, auth, logger: silentLogger });
    return new Harness({ backend, store, leases, auth, tenants }, options);
  }

  private constructor(
    { backend, store, leases, auth, tenants }: Pick<Harness, "backend" | "store" | "leases" | "auth" | "tenants">,
    options: HarnessOptions,
  ) {
    this.tenants = tenants;
    this.leases = leases;
    leases.observer = this.leaseEvents;
    this.backend = backend;
    this.store = store;
    const quotaBackendBytes = options.quotaBackendBytes ?? 0;
    this.membership = new MembershipStore({
      backend,
      localId: memberId,
      clusterId,
      learnersMax: options.learnersMax ?? 1,
      logger: silentLogger,
    });
    this.alarms = new AlarmStore(backend, this.alarmBoard);
    const header = new HeaderWriter(clusterId, memberId);
    this.auth = auth;
    this.authorizer = new Authorizer(this.auth, leases);
    const metrics = (this.metrics = new ApplyMetrics(this.registry));
    let time = 0;
    const readSlice = options.readSlice ?? usualSlice;
    const fatal = (error: unknown): void => void this.failures.push(error);
    const budget = new ResponseBudget({ ...options, after: () => {}, wake: () => {} });
    this.budget = budget;
    const longReads = new LongReads({
      store,
      backend,
      auth,
      budget,
      limits: readSlice,
      send: this.#send,
      wake: () => {},
      fatal,
    });
    this.longReads = longReads;
    const shared = {
      budget,
      longReads,
      backend,
      leases,
      store,
      membership: this.membership,
      alarms: this.alarms,
      tenants,
      auth: this.auth,
      authorizer: this.authorizer,
      replies: this.replies,
      header,
      localId: memberId,
      quotaBackendBytes,
      metrics,
      clock: { now: () => time++, timeOrigin: 1_700_000_000_000 },
    };
    this.compactor = new Compactor({
      ...shared,
      batchLimit: options.compactionBatchLimit,
      sleepMs: options.compactionSleepMs,
      sleep: options.compactionSleep ?? yieldTurn,
      yield: () => {
        this.compactorTurns++;
        return yieldTurn();
      },
      isBusy: () => this.isEntryOpen || this.applier.isBusy,
      firstUnread: () => Math.min(this.watches.firstUnread, this.longReads.oldestRevision + 1),
      wake: () => {},
      logger: options.logger ?? silentLogger,
      fatal: (error) => this.failures.push(error),
    });
    this.applier = new Applier({
      ...shared,
      compactor: this.compactor,
      send: this.#send,
      warningApplyDurationMs: options.slowLogger === undefined ? 100 : -1,
      lateBytesMax: options.lateBytesMax,
      writeSlice: options.writeSlice,
      post: (event) => this.events.push(event),
      logger: options.slowLogger ?? silentLogger,
    });
    this.watches = new Watches({
      ...shared,
      counts: this.applier.counts,
      header: new HeaderWriter(clusterId, memberId),
      send: this.#send,
      wake: () => {},
      fatal,
      prng: new SeededPrng(1),
      registry: this.registry,
      fragmentBytesMax: 2 << 20,
      progressIntervalMs: 600_000,
      after: () => {},
    });
    this.calls = new Calls({
      ...shared,
      writes: this.applier,
      watches: this.watches,
      compactor: this.compactor,
      defragmenter: new Defragmenter({
        ...shared,
        compactor: this.compactor,
        rebuilds: new SerialQueue(),
        path: "",
        post: (event) => this.events.push(event),
        reportProgress: () => {},
        logger: silentLogger,
      }),
      hasSpareCores: options.hasSpareCores,
      readSlice,
      streamMessageBytes: options.streamMessageBytes,
      majorPageFaults: options.majorPageFaults,
      clusterId,
      methods,
      counts: this.applier.counts,
      warningApplyDurationMs: options.slowLogger === undefined ? 1e9 : -1,
      logger: options.slowLogger ?? silentLogger,
      send: this.#send,
      post: (event) => this.events.push(event),
      wake: () => {},
      yield: () => {
        this.pauses++;
        return yieldTurn();
      },
      fatal: (error) => this.failures.push(error),
    });
    metrics.attach({ ...shared, counts: this.applier.counts, leasesRevoked: () => this.applier.leasesRevoked });
    this.calls.applied(this.applier.appliedIndex);
  }

  /** Applies a batch of entries and returns the responses. A call ID of 0 means that no call waits for the entry. */
  applyEntries(
    entries: readonly Uint8Array[],
    callIds: readonly number[],
    type: EntryType = EntryType.Normal,
  ): Reply[] {
    const ends = new Uint32Array(entries.length);
    let end = 0;
    entries.forEach((entry, i) => (ends[i] = end += entry.length));
    const batch = new EntryBatch({
      term: raftTerm,
      firstIndex: this.applier.appliedIndex + 1,
      types: new Uint8Array(entries.length).fill(type),
      ends,
      bytes: concat(entries),
    });
    this.applyBatch(batch, callIds);
    if (this.finishesLateResponses && callIds.some((callId) => callId !== 0)) this.finishLateResponses();
    this.calls.applied(this.applier.appliedIndex);
    return this.takeReplies();
  }

  applyBatch(batch: EntryBatch, callIds: readonly number[]): void {
    this.#writer.entries(batch, Uint32Array.from(callIds), 0, raftTerm);
    this.#message.reset(copyOf(this.#writer.bytes, 0, this.#writer.length), 0);
    let done = this.applier.apply(this.#message);
    for (; !done; this.turns++) {
      this.betweenSlices();
      this.longReads.work();
      done = this.applier.resume();
    }
  }

  finishLateResponses(): void {
    for (; this.longReads.hasWork; this.turns++) this.longReads.work();
  }

  /** Applies one request and returns its response. */
  request(request: InternalRaftRequestInit): Reply {
    const entry = encodeInternalRaftRequest({ ...request, header: { ...request.header, ID: 77n } });
    const callId = this.#nextCall++;
    const replies = this.applyEntries([entry], [callId]);
    if (replies.length !== 1 || replies[0]!.callId !== callId) throw new Error("expected exactly one response");
    return replies[0]!;
  }

  /** Applies a change of tenant settings, encoded as a member proposes it. Returns the error text, or "" on success. */
  changeTenants(request: TenantChangeRequestInit): string {
    const message = encodeTenantChangeRequest({ members: [...this.membership.members.keys()], ...request });
    const known = encodeInternalRaftRequest({ header: { ID: 77n }, leaseCheckpoint: {} });
    const head = new Uint8Array(8);
    const end = writeVarint(message.length, head, writeVarint(RequestField.TenantChange * 8 + 2, head, 0));
    const replies = this.applyEntries([concat([known, head.subarray(0, end), message])], [this.#nextCall++]);
    return replies[0]?.text ?? "";
  }

  /** Applies one request that no call waits for, as if another member had proposed it. */
  applyAsFollower(request: InternalRaftRequestInit): void {
    const replies = this.applyEntries(
      [encodeInternalRaftRequest({ ...request, header: { ...request.header, ID: 77n } })],
      [0],
    );
    if (replies.length !== 0) throw new Error("unexpected response to an entry without a call");
  }

  /** Submits encoded calls as the main thread would. */
  accept(records: Uint8Array, header: Partial<CallsHeader> = {}): void {
    const full = { raftTerm, minAppliedIndex: 0, commitIndex: 0, leaderId: memberId, startMs: 0, ...header };
    const call = new CallBatchReader();
    for (call.reset(records, records.length); call.next();)
      if (methods[call.method] === "rangeStream") this.#streams.add(call.callId);
      else if (call.kind === CallKind.Call) this.#streams.delete(call.callId);
    this.calls.accept(full, records, 0, records.length);
  }

  /** Runs the read path as the apply loop would until no work is left, and returns all responses. */
  finishReads(turnsMax = 100_000): Reply[] {
    for (let turn = 0; this.calls.hasWork; turn++) {
      if (turn === turnsMax) throw new Error("reads did not finish");
      this.calls.beginTurn();
      this.calls.work();
    }
    return this.takeReplies();
  }

  /** Performs a serializable read with the given RPC method. */
  read(method: ApplyHandler, message: Uint8Array): Reply {
    const callId = this.#nextCall++;
    this.calls.beginTurn();
    this.accept(callRecord(callId, methods.indexOf(method), message));
    const replies = this.finishReads();
    if (replies.length !== 1 || replies[0]!.callId !== callId) throw new Error("expected exactly one response");
    return replies[0]!;
  }

  range(request: RangeRequestInit): Reply {
    return this.read("range", encodeRangeRequest(request));
  }

  readTxn(request: TxnRequestInit): Reply {
    return this.read("txn", encodeTxnRequest(request));
  }

  /** Returns the responses since the last call. Those sent in their own batches come last. */
  takeReplies(): Reply[] {
    const replies = parseReplies(this.replies.bytes, this.replies.length);
    this.replies.clear();
    return [...replies, ...this.sent.splice(0)];
  }
}
