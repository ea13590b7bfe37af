/**
 * Applies committed entries in order. For each, it decodes the request in place, updates the store, the membership or
 * the alarms, ends the entry in the backend together with its index, and responds to the waiting call.
 *
 * A request can be rejected by these checks, in etcd's order: a CORRUPT alarm, a NOSPACE alarm, the user's permissions,
 * and the backend quota. Prefix quotas are checked just before the backend quota.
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
import { LongWrites } from "./long-writes.js";
import type { TenantStore } from "./tenant-store.js";
import { noWaiterCallId, type ApplyMessageReader } from "../messages/messages.js";
import { type ApplyMetrics, type ApplyOp, type KvCounts, opOfField } from "../requests/metrics.js";
import type { Authorizer } from "../requests/authorizer.js";
import { leaseCost, putCost, Quota, txnCost } from "./quota.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import { writeSlice } from "../requests/slice.js";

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

export interface ApplierOptions {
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
  /** Overrides gRPC's limit on the size of a response. */
  readonly responseBytesMax?: number | undefined;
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
  readonly #entry = new RaftRequestFields();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  #appliedIndex: number;
  #appliedTerm: number;
  #dbSize = 0;
  // The message of committed Raft entries that is being applied. Its entries before index `#next` are done.
  #message: ApplyMessageReader | null = null;
  #next = 0;
  /**
   * True while the entry at `#next` is a delete, transaction or lease revoke that is being applied over several time
   * slices.
   */
  #busy = false;
  #busyStartedAt = 0;
  /** True if the current transaction does not take the store over its quota. */
  #txnFits = true;
  readonly #slice: SliceLimits;
  readonly #earlyReplyBytes: number;
  #hasNoSpaceAlarm = false;
  #hasCorruptAlarm = false;
  // State of the current entry.
  #bytes: Uint8Array = new Uint8Array(0);
  #callId = 0;
  /** True if this member proposed the entry. */
  #isOwnProposal = false;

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
    this.#slice = options.writeSlice ?? writeSlice;
    this.#earlyReplyBytes = options.earlyReplyBytes ?? earlyReplyBytes;
    this.#longWrites = new LongWrites(options, this.#kv.counts);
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
    return this.#busy;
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
    return this.#run();
  }

  /** Called when a client has canceled a call. If the entry in progress belongs to it, its response is skipped. */
  cancel(callId: number): void {
    if (this.#busy) this.#longWrites.cancel(callId);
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
    return this.#run();
  }

  #run(): boolean {
    const message = this.#message;
    assert(message !== null, "apply: no message to resume");
    const { count, firstIndex, term } = message;
    this.#header.raftTerm = message.raftTerm;
    this.#dbSize = this.#backend.sizes().total;
    this.#bytes = message.bytes;
    let startedAt = this.#busy ? this.#busyStartedAt : this.#options.clock.now();
    for (; this.#next < count; this.#next++) {
      const index = firstIndex + this.#next;
      if (index <= this.#appliedIndex) continue;
      if (index !== this.#appliedIndex + 1)
        fail("apply: entries are not consecutive", { index, appliedIndex: this.#appliedIndex });
      const waiter = message.callId(this.#next);
      this.#isOwnProposal = waiter !== 0;
      this.#callId = waiter === noWaiterCallId ? 0 : waiter;
      const start = message.entryStart(this.#next);
      const end = message.entryEnd(this.#next);
      if (message.entryType(this.#next) === EntryType.Normal) {
        startedAt = this.#applyNormal(index, term, start, end, startedAt);
        if (this.#busy) {
          this.#busyStartedAt = startedAt;
          return false;
        }
      } else {
        this.#applyConfChange(message.entryType(this.#next), index, term, start, end);
        startedAt = this.#options.clock.now();
      }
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

  /** Applies a normal entry. Returns the time at which it finished, which serves as the next entry's start time. */
  #applyNormal(index: number, term: number, start: number, end: number, startedAt: number): number {
    if (start === end) {
      // A new leader's empty first entry.
      this.#backend.endEntry(index, term);
      return startedAt;
    }
    const entry = this.#entry;
    entry.read(this.#bytes, start, end);
    if (entry.isLegacy) {
      this.#dropLegacy(index, start, end);
      this.#backend.endEntry(index, term);
      return startedAt;
    }
    if (!entry.hasId) throw new ApplyError(`entry ${index} has no request ID`);
    const op = opOfField(entry.field);
    if (op === undefined) throw new ApplyError(`entry ${index}: request field ${entry.field} is not implemented`);
    if (this.#authorizer.isEnabled && !this.#busy)
      this.#authorizer.setCallerFromEntry(this.#bytes, entry.headerStart, entry.headerEnd);
    const rejection = this.#dispatch(index, entry.field, entry.start, entry.end);
    if (this.#busy) return startedAt;
    this.#backend.endEntry(index, term);
    const ended = this.#options.clock.now();
    this.#options.metrics.observeApply(op, rejection === null || rejection === ErrCompacted, ended - startedAt);
    if (this.#isOwnProposal) this.#options.metrics.observeRequest(op, true, this.#message!.startMs, ended);
    if (ended - startedAt > this.#options.warningApplyDurationMs) this.#warnSlow(op, ended - startedAt, rejection);
    return ended;
  }

  /** Skips a legacy v2 request about membership. As in etcd, any other v2 request indicates corruption. */
  #dropLegacy(index: number, start: number, end: number): void {
    const request = readLegacyRequest(this.#bytes, start, end);
    const text = `RequestV2{ID:${request.id} Method:${JSON.stringify(request.method)} Path:${JSON.stringify(request.path)}}`;
    if (!isMembershipUpdate(request))
      throw new ApplyError(`entry ${index}: unexpected non-metadata legacy v2 request ${text}`);
    this.#options.logger.info("dropping legacy v2 WAL request", { request: text });
  }

  /** Applies the request and responds to it. Returns the error, or null on success. */
  #dispatch(index: number, field: number, start: number, end: number): EtcdErrorClass | null {
    switch (field) {
      case RequestField.Put:
        return this.#respondIfRejected(this.#applyPut(start, end));
      case RequestField.Txn:
        return this.#respondIfRejected(this.#applyTxn(start, end));
      case RequestField.DeleteRange:
        return this.#respondIfRejected(this.#applyDeleteRange(start, end));
      case RequestField.Compaction:
        return this.#applyCompaction(start, end);
      case RequestField.LeaseGrant:
        return this.#respondIfRejected(this.#applyLeaseGrant(start, end));
      case RequestField.LeaseRevoke:
        return this.#respondIfRejected(this.#applyLeaseRevoke(start, end));
      case RequestField.LeaseCheckpoint:
        this.#lease.checkpoint(this.#bytes, start, end, this.#persistsCheckpoints);
        if (this.#callId !== 0) this.#leaseResponder.respondHeaderOnly(this.#callId);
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
        return this.#respondIfRejected(this.#applyTenantChange(index, start, end));
      default:
        if (isAuthRequest(field))
          return this.#respondIfRejected(this.#auth.apply(index, field, this.#bytes, start, end, this.#callId));
        // Read requests in the Raft log have no effect. No server of this version proposes them.
        return null;
    }
  }

  /** Responds with the error if the request was rejected. Returns `rejection` unchanged. */
  #respondIfRejected(rejection: EtcdErrorClass | null): EtcdErrorClass | null {
    // The client must not see this error before the alarm is active, so the main thread raises the alarm and then
    // responds.
    if (rejection === ErrNoSpace && !this.#hasNoSpaceAlarm)
      this.#options.post({ type: "noSpace", callId: this.#callId });
    else if (rejection !== null && this.#callId !== 0)
      this.#replies.status(this.#callId, rejection.code, rejection.message);
    return rejection;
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
    const fits = this.#quota.allows(putCost(fields));
    this.#store.begin();
    if (this.#callId === 0 || !fits) {
      this.#kv.put(fields, -1);
      this.#store.end();
      return fits ? null : ErrNoSpace;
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

  /**
   * Runs one time slice of a DeleteRange. While `#busy` is set, the request is not finished and this is called again.
   */
  #applyDeleteRange(start: number, end: number): EtcdErrorClass | null {
    if (!this.#busy) {
      if (this.#hasCorruptAlarm) return ErrCorrupt;
      const denial = this.#authorizer.isEnabled ? this.#authorizeDelete(start, end) : null;
      if (denial !== null) return denial;
      this.#longWrites.beginDelete(this.#bytes, start, end, this.#callId);
    }
    this.#busy = !this.#longWrites.step(this.#slice);
    return null;
  }

  #authorizeDelete(start: number, end: number): EtcdErrorClass | null {
    this.#delete.read(this.#bytes, start, end);
    return this.#authorizer.checkDeleteRange(this.#delete);
  }

  #applyCompaction(start: number, end: number): EtcdErrorClass | null {
    if (this.#hasCorruptAlarm) return this.#respondIfRejected(ErrCorrupt);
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
    if (!fits) return ErrNoSpace;
    if (this.#callId !== 0) this.#leaseResponder.respondGranted(this.#callId, lease.low, lease.high);
    return null;
  }

  /**
   * Runs one time slice of a LeaseRevoke. While `#busy` is set, the request is not finished and this is called again.
   */
  #applyLeaseRevoke(start: number, end: number): EtcdErrorClass | null {
    if (!this.#busy) {
      if (this.#hasCorruptAlarm) return ErrCorrupt;
      const rejection = this.#lease.beginRevoke(this.#bytes, start, end, this.#authorizer);
      if (rejection !== null) return rejection;
    }
    this.#busy = !this.#lease.stepRevoke(this.#slice.keys);
    if (!this.#busy && this.#callId !== 0) this.#leaseResponder.respondHeaderOnly(this.#callId);
    return null;
  }

  /** Runs one time slice of a Txn. While `#busy` is set, the request is not finished and this is called again. */
  #applyTxn(start: number, end: number): EtcdErrorClass | null {
    if (!this.#busy) {
      const rejection = this.#beginTxn(start, end);
      if (rejection !== null) return rejection;
    }
    this.#busy = !this.#longWrites.step(this.#slice);
    if (this.#busy) return null;
    return this.#longWrites.rejection ?? (this.#txnFits ? null : ErrNoSpace);
  }

  #beginTxn(start: number, end: number): EtcdErrorClass | null {
    if (this.#hasCorruptAlarm) return ErrCorrupt;
    if (this.#hasNoSpaceAlarm && txnCost(this.#bytes, start, end) > 0) return ErrNoSpace;
    const denial = this.#authorizer.checkTxn(this.#bytes, start, end);
    if (denial !== null) return denial;
    this.#txnFits = this.#quota.allowsAny(end - start) || this.#quota.allows(txnCost(this.#bytes, start, end));
    this.#longWrites.beginTxn(this.#bytes, start, end, this.#txnFits ? this.#callId : 0);
    return null;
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
    if (type !== EntryType.ConfChange) throw new ApplyError(`entry ${index}: entry type ${type} is not implemented`);
    const confState = this.#cluster.confChange(index, this.#bytes, start, end);
    this.#backend.endEntry(index, term, confState);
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
    const { start, end } = this.#entry;
    const name = { Put: "put", Txn: "txn", DeleteRange: "delete_range" }[op as string];
    if (name === undefined) return `${op} of ${end - start} bytes`;
    return `${name}:<${loggedRequest(`/etcdserverpb.KV/${op}`, this.#bytes, start, end)}>`;
  }
}
