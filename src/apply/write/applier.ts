/**
 * Applies committed entries in order. For each, it decodes the request in place, updates the store, the membership or
 * the alarms, ends the entry in the backend together with its index, and responds to the waiting call.
 *
 * A request can be rejected by these checks, in etcd's order: a CORRUPT alarm, a NOSPACE alarm, the user's permissions,
 * and the backend quota. Prefix quotas are checked just before the backend quota.
 *
 * A delete, transaction or lease revoke can affect any number of keys, so it runs in time slices: its `#begin` method
 * runs the checks and the first slice, and its `#step` method each further one.
 *
 * Invariants: indexes are consecutive. An entry at or below the backend's consistent index has no effect. A call that
 * waits for an entry gets exactly one response. Effects depend only on the Raft log.
 */
import { assert, type Clock, EntryType, fail, type Logger } from "../../platform/base/index.js";
import { ErrCompacted, ErrCorrupt, ErrKeyNotFound, ErrNoSpace, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import type { MembershipStore } from "../../state/membership/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import {
  AlarmType,
  DeleteRangeFields,
  isMembershipUpdate,
  loggedRequest,
  PutFields,
  RaftRequestFields,
  readLegacyRequest,
  RequestField,
} from "../../proto/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore, SliceLimits } from "../../storage/mvcc/index.js";
import type { AlarmStore } from "./alarm-store.js";
import { AuthApplier, isAuthRequest } from "./auth-applier.js";
import { ClusterApplier } from "./cluster-applier.js";
import type { FromApply } from "../messages/control.js";
import { KvWriter } from "./kv-writer.js";
import { LeaseResponder } from "../leases/lease-responder.js";
import { LeaseWriter } from "./lease-writer.js";
import { LongWrites, type LongWritesOptions } from "./long-writes.js";
import type { TenantStore } from "./tenant-store.js";
import { noWaiterCallId, type ApplyMessageReader } from "../messages/messages.js";
import { type ApplyMetrics, type ApplyOp, type KvCounts, opOfField } from "../requests/metrics.js";
import type { Authorizer } from "../requests/authorizer.js";
import { leaseCost, putCost, Quota, txnCost } from "./quota.js";
import { headerBytesMax, type HeaderWriter, noCall, noResponse } from "../requests/response.js";
import { usualSlice } from "../requests/slice.js";

/** From this cluster version on, every member persists the remaining TTL from lease checkpoints. */
const checkpointPersistVersion = { major: 3, minor: 6, patch: 0 } as const;

/** Thrown when this server cannot apply a committed entry. The member must stop. */
class ApplyError extends Error {
  override readonly name = "ApplyError";
}

/** Executes compaction entries. Implemented by `Compactor` in `maintenance/`. */
interface Compactions {
  /**
   * Schedules the CompactionRequest in `bytes[start, end)` and responds to `callId`, now or later. Returns the error,
   * or null.
   */
  apply(bytes: Uint8Array, start: number, end: number, callId: number, raftTerm: number): EtcdErrorClass | null;
}

export interface ApplierOptions extends Pick<LongWritesOptions, "longReads" | "budget" | "lateBytesMax"> {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  readonly leases: LeaseTable;
  readonly auth: AuthStore;
  readonly tenants: TenantStore;
  readonly authorizer: Authorizer;
  readonly compactor: Compactions;
  /** Notified after each entry. Implemented by `StateSampler` in `maintenance/`. */
  readonly sampler?: { applied(index: number): void };
  /** Receives the responses. The caller of `apply` sends and clears it. */
  readonly replies: ReplyBatchWriter;
  /** Sends responses before `apply` returns: a large one that is not copied into `replies`, or a part of `replies`. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  readonly header: HeaderWriter;
  readonly localId: bigint;
  readonly quotaBackendBytes: number;
  /** Persists the remaining TTL from lease checkpoints even if the cluster version does not require it. */
  readonly leaseCheckpointPersist?: boolean | undefined;
  readonly warningApplyDurationMs: number;
  /** Overrides the work that a delete, transaction or lease revoke does per time slice. */
  readonly writeSlice?: SliceLimits | undefined;
  /** Overrides the size at which responses are sent in the middle of a batch. */
  readonly earlyReplyBytes?: number;
  /** Posts an event to the main thread. */
  readonly post: (event: FromApply) => void;
  readonly clock: Clock;
  readonly metrics: ApplyMetrics;
  readonly logger: Logger;
}

/**
 * Responses are sent in the middle of a batch once they reach this size, about 300 puts. Otherwise all requests of a
 * saturating load move through the threads as one batch, and only one thread works at a time.
 */
const earlyReplyBytes = 16 << 10;

/** Outcome of a request that needs another time slice. */
const unfinished = Symbol("unfinished");
/** Outcome of one time slice of a request: the error that rejected it, null on success, or `unfinished`. */
type Outcome = EtcdErrorClass | null | typeof unfinished;

export class Applier {
  readonly #options: ApplierOptions;
  readonly #store: MvccStore;
  readonly #backend: Backend;
  readonly #replies: ReplyBatchWriter;
  readonly #header: HeaderWriter;
  readonly #quota: Quota;
  readonly #cluster: ClusterApplier;
  readonly #auth: AuthApplier;
  readonly #authorizer: Authorizer;
  readonly #kv: KvWriter;
  readonly #longWrites: LongWrites;
  readonly #lease: LeaseWriter;
  readonly #leaseResponder: LeaseResponder;
  readonly #slice: SliceLimits;
  readonly #earlyReplyBytes: number;
  readonly #request = new RaftRequestFields();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  #appliedIndex: number;
  #appliedTerm: number;
  #dbSize = 0;
  /** Number of ignored v2 requests, other than membership updates. */
  #v2Requests = 0;
  #hasNoSpaceAlarm = false;
  #hasCorruptAlarm = false;
  // The message of committed Raft entries that is being applied. Its entries before position `#next` are done.
  #message: ApplyMessageReader | null = null;
  #bytes: Uint8Array = new Uint8Array(0);
  #next = 0;
  // State of the entry at `#next`.
  #callId = noCall;
  /** True if this member proposed the entry. */
  #isOwnProposal = false;
  /** When work on the entry began. It is the previous entry's end time, so that each entry reads the clock once. */
  #startMs = 0;
  /** True between the time slices of the entry. */
  #isBusy = false;
  /** True if the entry's transaction does not take the store over its quota. */
  #txnFits = true;

  constructor(options: ApplierOptions) {
    this.#options = options;
    this.#store = options.store;
    this.#backend = options.backend;
    this.#replies = options.replies;
    this.#header = options.header;
    this.#quota = new Quota(options.quotaBackendBytes, () => this.#dbSize);
    this.#cluster = new ClusterApplier(options);
    this.#auth = new AuthApplier(options);
    this.#authorizer = options.authorizer;
    this.#kv = new KvWriter(options, options.replies);
    this.#slice = options.writeSlice ?? usualSlice;
    this.#earlyReplyBytes = options.earlyReplyBytes ?? earlyReplyBytes;
    this.#longWrites = new LongWrites(options, this.#kv.counts, this.#slice);
    this.#lease = new LeaseWriter(options.store, options.leases, this.#kv.counts);
    this.#leaseResponder = new LeaseResponder(options);
    this.#appliedIndex = options.backend.consistentIndex;
    this.#appliedTerm = options.backend.term;
    this.#readAlarms();
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }
  /**
   * Whether lease checkpoints are written to the backend. As in etcd, a 3.5 cluster persists them only if configured
   * to, and all members must behave the same.
   */
  get #persistsCheckpoints(): boolean {
    const { leaseCheckpointPersist, membership } = this.#options;
    return leaseCheckpointPersist === true || membership.isAtLeast(checkpointPersistVersion);
  }
  get appliedTerm(): number {
    return this.#appliedTerm;
  }
  /** Whether a Raft entry is partly applied and needs more time slices to finish. */
  get isBusy(): boolean {
    return this.#isBusy;
  }
  /** Number of leases revoked, whether by a client or by expiry. */
  get leasesRevoked(): number {
    return this.#lease.revokedCount;
  }
  /** Counters for etcd_mvcc_*_total. */
  get counts(): KvCounts {
    return this.#kv.counts;
  }

  /**
   * Applies one ENTRIES message, a batch of committed Raft entries from the main thread. Returns false if it is not
   * finished. In that case its bytes must stay valid, and `resume` must be called in each iteration of the apply loop
   * until it returns true. Until then, the store may only be read up to its current revision.
   */
  apply(message: ApplyMessageReader): boolean {
    if (this.#message !== null)
      fail("apply: received a message while another is in progress", {
        message: message.firstIndex,
        applied: this.#appliedIndex,
      });
    this.#message = message;
    this.#next = 0;
    return this.resume();
  }

  /** Called when a client has canceled a call. The response to its write is skipped. */
  cancel(callId: number): void {
    this.#longWrites.cancel(callId);
  }

  /** Called when a snapshot has replaced the backend. Entries up to its consistent index count as applied. */
  restored(): void {
    if (this.#message !== null)
      fail("apply: installed a snapshot while an entry is in progress", { applied: this.#appliedIndex });
    this.#appliedIndex = this.#backend.consistentIndex;
    this.#appliedTerm = this.#backend.term;
    this.#readAlarms();
  }

  /** Continues applying the committed entries that `apply` left unfinished. Returns true when all are applied. */
  resume(): boolean {
    const message = this.#message;
    assert(message !== null, "apply: no message to resume");
    const { count, firstIndex, term } = message;
    this.#header.raftTerm = message.raftTerm;
    this.#dbSize = this.#backend.sizes().total;
    this.#bytes = message.bytes;
    if (!this.#isBusy) this.#startMs = this.#options.clock.now();
    for (; this.#next < count; this.#next++) {
      const index = firstIndex + this.#next;
      if (index <= this.#appliedIndex) continue;
      if (index !== this.#appliedIndex + 1)
        fail("apply: entries are not consecutive", { index, appliedIndex: this.#appliedIndex });
      const isDone = this.#stepEntry(message, index);
      this.#isBusy = !isDone;
      if (!isDone) return false;
      this.#appliedIndex = index;
      this.#appliedTerm = term;
      this.#options.sampler?.applied(index);
      if (this.#replies.length >= this.#earlyReplyBytes) this.#sendReplies();
    }
    this.#message = null;
    return true;
  }

  #sendReplies(): void {
    this.#options.send(this.#replies.bytes, this.#replies.length);
    this.#replies.clear();
  }

  /** Starts or continues the entry at `#next`. An error gets the entry's index and type, which recovery needs. */
  #stepEntry(message: ApplyMessageReader, index: number): boolean {
    try {
      return this.#isBusy ? this.#runRequest(message, index) : this.#beginEntry(message, index);
    } catch (error) {
      // The error keeps its class and stack, because a corrupt store is handled differently.
      if (error instanceof Error) error.message = `entry ${index} (${this.#entryTypeName(message)}): ${error.message}`;
      throw error;
    }
  }

  /** Names the type of the entry at `#next`, such as "Put", even if the entry is malformed. */
  #entryTypeName(message: ApplyMessageReader): string {
    if (message.entryType(this.#next) !== EntryType.Normal) return "ConfChange";
    if (message.entryStart(this.#next) === message.entryEnd(this.#next)) return "empty";
    const { field } = this.#request;
    const [name] = Object.entries(RequestField).find(([, number]) => number === field) ?? [];
    return name === undefined || field === RequestField.None ? "unknown request" : name;
  }

  /** Starts applying the entry at `#next`. Returns false if it needs another time slice. */
  #beginEntry(message: ApplyMessageReader, index: number): boolean {
    const waiter = message.callId(this.#next);
    this.#isOwnProposal = waiter !== noCall;
    this.#callId = waiter === noWaiterCallId ? noCall : waiter;
    const type = message.entryType(this.#next);
    const start = message.entryStart(this.#next);
    const end = message.entryEnd(this.#next);
    if (type !== EntryType.Normal) {
      this.#applyConfChange(type, index, message.term, start, end);
      return true;
    }
    if (this.#readRequest(start, end)) return this.#runRequest(message, index);
    this.#backend.endEntry(index, message.term);
    return true;
  }

  /** Reads a normal entry into `#request`, and its user into the authorizer. Returns false if it has no effect. */
  #readRequest(start: number, end: number): boolean {
    // A new leader's first entry is empty.
    if (start === end) return false;
    const request = this.#request;
    request.read(this.#bytes, start, end);
    if (request.isLegacy) {
      this.#dropLegacy(start, end);
      return false;
    }
    if (!request.hasId) throw new ApplyError("it has no request ID");
    if (this.#authorizer.isEnabled)
      this.#authorizer.setCallerFromEntry(this.#bytes, request.headerStart, request.headerEnd);
    return true;
  }

  /** Skips a request for the v2 store of etcd 3.5 members, which has no effect on their v3 data. */
  #dropLegacy(start: number, end: number): void {
    const request = readLegacyRequest(this.#bytes, start, end);
    const text = `RequestV2{ID:${request.id} Method:${JSON.stringify(request.method)} Path:${JSON.stringify(request.path)}}`;
    const { logger } = this.#options;
    if (isMembershipUpdate(request)) return logger.info("dropping legacy v2 WAL request", { request: text });
    // The warnings become rarer, because an etcd leader proposes two requests per second while a v2 key has a TTL.
    const count = ++this.#v2Requests;
    if (Number.isInteger(Math.log2(count)))
      logger.warn("ignored a v2 request; only etcd 3.5 members hold v2 data", { request: text, count });
  }

  /** Runs `#request` for one time slice. Returns true if it is finished, in which case its entry has been ended. */
  #runRequest(message: ApplyMessageReader, index: number): boolean {
    const { field, start, end } = this.#request;
    const op = opOfField(field);
    if (op === undefined) throw new ApplyError(`request field ${field} is not implemented`);
    const outcome = this.#isBusy ? this.#continueRequest(field) : this.#beginRequest(index, field, start, end);
    if (outcome === unfinished) return false;
    // A compaction has already responded, or will when earlier compactions have finished.
    if (outcome !== null && field !== RequestField.Compaction) this.#reject(outcome);
    this.#backend.endEntry(index, message.term);
    this.#observe(op, outcome, message);
    return true;
  }

  #continueRequest(field: number): Outcome {
    if (field === RequestField.Txn) return this.#stepTxn();
    return field === RequestField.DeleteRange ? this.#stepDeleteRange() : this.#stepLeaseRevoke();
  }

  /** Starts a request. A request that succeeds writes its own response. */
  #beginRequest(index: number, field: number, start: number, end: number): Outcome {
    switch (field) {
      case RequestField.Put:
        return this.#applyPut(start, end);
      case RequestField.Txn:
        return this.#beginTxn(start, end);
      case RequestField.DeleteRange:
        return this.#beginDeleteRange(start, end);
      case RequestField.Compaction:
        return this.#applyCompaction(start, end);
      case RequestField.LeaseGrant:
        return this.#applyLeaseGrant(start, end);
      case RequestField.LeaseRevoke:
        return this.#beginLeaseRevoke(start, end);
      case RequestField.LeaseCheckpoint:
        this.#lease.checkpoint(this.#bytes, start, end, this.#persistsCheckpoints);
        if (this.#callId !== noCall) this.#leaseResponder.respondHeaderOnly(this.#callId);
        return null;
      case RequestField.Alarm:
        this.#cluster.alarm(index, this.#bytes, start, end, this.#callId);
        this.#readAlarms();
        return null;
      case RequestField.ClusterVersionSet:
        this.#cluster.clusterVersion(index, this.#bytes, start, end);
        return null;
      case RequestField.ClusterMemberAttrSet:
        this.#cluster.memberAttributes(index, this.#bytes, start, end, this.#isOwnProposal);
        return null;
      case RequestField.DowngradeInfoSet:
        this.#cluster.downgradeInfo(index, this.#bytes, start, end);
        return null;
      case RequestField.TenantChange:
        return this.#applyTenantChange(index, start, end);
      default:
        // Read requests in the Raft log have no effect. No server of this version proposes them.
        return isAuthRequest(field) ? this.#auth.apply(index, field, this.#bytes, start, end, this.#callId) : null;
    }
  }

  #reject(rejection: EtcdErrorClass): void {
    if (this.#callId !== noCall) this.#replies.status(this.#callId, rejection.code, rejection.message);
  }

  /**
   * Asks for the NOSPACE alarm after a write that exceeded the quota. The write is stored, because other members may have
   * room for it. Unlike in etcd, its call therefore succeeds: a client would retry a rejected write.
   */
  #exceededQuota(): void {
    this.#options.post({ type: "noSpace" });
  }

  /** Records the duration of the request that has just finished. */
  #observe(op: ApplyOp, rejection: EtcdErrorClass | null, message: ApplyMessageReader): void {
    const { clock, metrics, warningApplyDurationMs } = this.#options;
    const nowMs = clock.now();
    const durationMs = nowMs - this.#startMs;
    this.#startMs = nowMs;
    metrics.observeApply(op, rejection === null || rejection === ErrCompacted, durationMs);
    if (this.#isOwnProposal) metrics.observeRequest(op, true, message.startMs, nowMs);
    if (durationMs > warningApplyDurationMs) this.#warnSlow(op, durationMs, rejection);
  }

  #applyPut(start: number, end: number): EtcdErrorClass | null {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    if (this.#hasNoSpaceAlarm) return ErrNoSpace;
    const fields = this.#put;
    fields.read(this.#bytes, start, end);
    const denial = this.#authorizer.checkPut(fields);
    if (denial !== null) return denial;
    const rejection = this.#kv.checkPut(fields, end - start) ?? this.#kv.checkPrefixQuotas();
    if (rejection === ErrKeyNotFound) this.counts.ranges++;
    if (rejection !== null) return rejection;
    if (fields.needsPrevious) this.counts.txns++;
    if (!this.#quota.allows(putCost(fields))) this.#exceededQuota();
    this.#store.begin();
    if (this.#callId === noCall) {
      this.#kv.put(fields, noResponse);
      this.#store.end();
      return null;
    }
    const revision = this.#store.currentRevision + 1;
    let at = this.#replies.begin(this.#callId, ReplyKind.MessageAndEnd, headerBytesMax);
    at = this.#header.write(revision, this.#replies.bytes, at);
    at = this.#kv.put(fields, at);
    const ended = this.#store.end();
    if (ended !== revision) fail("a put's revision differs from the revision in its response", { ended, revision });
    this.#replies.finish(at);
    return null;
  }

  #beginDeleteRange(start: number, end: number): Outcome {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    if (this.#authorizer.isEnabled) {
      this.#delete.read(this.#bytes, start, end);
      const denial = this.#authorizer.checkDeleteRange(this.#delete);
      if (denial !== null) return denial;
    }
    this.#longWrites.beginDelete(this.#bytes, start, end, this.#callId);
    return this.#stepDeleteRange();
  }

  #stepDeleteRange(): Outcome {
    return this.#longWrites.step() ? null : unfinished;
  }

  /** Schedules a compaction. Unlike other requests, it also responds if it is rejected. */
  #applyCompaction(start: number, end: number): EtcdErrorClass | null {
    if (this.#hasCorruptAlarm) {
      this.#reject(ErrCorrupt);
      return ErrCorrupt;
    }
    const { compactor } = this.#options;
    const rejection = compactor.apply(this.#bytes, start, end, this.#callId, this.#message!.raftTerm);
    // etcd reads an arbitrary key to get the revision, which counts as a range.
    if (rejection === null) this.counts.ranges++;
    return rejection;
  }

  #applyLeaseGrant(start: number, end: number): EtcdErrorClass | null {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    if (this.#hasNoSpaceAlarm) return ErrNoSpace;
    const fits = this.#quota.allows(leaseCost);
    const lease = this.#lease;
    const rejection = lease.grant(this.#bytes, start, end);
    if (rejection !== null) return rejection;
    this.#options.metrics.leaseGranted(lease.grantedTtl);
    if (!fits) this.#exceededQuota();
    if (this.#callId !== noCall) this.#leaseResponder.respondGranted(this.#callId, lease.low, lease.high);
    return null;
  }

  #beginLeaseRevoke(start: number, end: number): Outcome {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    return this.#lease.beginRevoke(this.#bytes, start, end, this.#authorizer) ?? this.#stepLeaseRevoke();
  }

  #stepLeaseRevoke(): Outcome {
    if (!this.#lease.stepRevoke(this.#slice.keys)) return unfinished;
    if (this.#callId !== noCall) this.#leaseResponder.respondHeaderOnly(this.#callId);
    return null;
  }

  #beginTxn(start: number, end: number): Outcome {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    if (this.#hasNoSpaceAlarm && txnCost(this.#bytes, start, end) > 0) return ErrNoSpace;
    const denial = this.#authorizer.checkTxn(this.#bytes, start, end);
    if (denial !== null) return denial;
    this.#txnFits = this.#quota.allowsAny(end - start) || this.#quota.allows(txnCost(this.#bytes, start, end));
    this.#longWrites.beginTxn(this.#bytes, start, end, this.#callId);
    return this.#stepTxn();
  }

  #stepTxn(): Outcome {
    if (!this.#longWrites.step()) return unfinished;
    const { rejection } = this.#longWrites;
    if (rejection === null && !this.#txnFits) this.#exceededQuota();
    return rejection;
  }

  /**
   * Applies a change to the tenant settings, such as prefix quotas. On success, the main thread is notified first and
   * sends the response.
   */
  #applyTenantChange(index: number, start: number, end: number): EtcdErrorClass | null {
    const { auth, authorizer, membership, post, tenants } = this.#options;
    const rejection =
      authorizer.checkAdmin() ?? tenants.change(this.#bytes, start, end, { index, members: membership.members });
    if (rejection === null) post({ type: "tenants", tenants: tenants.state, auth: auth.state, callId: this.#callId });
    return rejection;
  }

  #applyConfChange(type: number, index: number, term: number, start: number, end: number): void {
    if (type > EntryType.ConfChangeV2) throw new ApplyError(`entry type ${type} is not implemented`);
    const confState =
      type === EntryType.ConfChange
        ? this.#cluster.confChange(index, this.#bytes, start, end)
        : this.#cluster.jointChange(index, this.#bytes.subarray(start, end));
    this.#backend.endEntry(index, term, confState);
    this.#startMs = this.#options.clock.now();
  }

  #readAlarms(): void {
    this.#hasNoSpaceAlarm = this.#options.alarms.has(AlarmType.NOSPACE);
    this.#hasCorruptAlarm = this.#options.alarms.has(AlarmType.CORRUPT);
  }

  #warnSlow(op: ApplyOp, milliseconds: number, rejection: EtcdErrorClass | null): void {
    this.#options.metrics.slowApply();
    this.#options.logger.warn("apply request took too long", {
      took: `${milliseconds.toFixed(3)}ms`,
      "expected-duration": `${this.#options.warningApplyDurationMs}ms`,
      prefix: "",
      request: this.#requestText(op),
      ...(rejection === null ? {} : { error: rejection.message }),
    });
  }

  /** Formats the current request as etcd logs it, but without its header. */
  #requestText(op: ApplyOp): string {
    const { start, end } = this.#request;
    const name = { Put: "put", Txn: "txn", DeleteRange: "delete_range" }[op as string];
    if (name === undefined) return `${op} of ${end - start} bytes`;
    return `${name}:<${loggedRequest(`/etcdserverpb.KV/${op}`, this.#bytes, start, end)}>`;
  }
}
