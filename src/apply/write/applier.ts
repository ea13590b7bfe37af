/**
 * Applies committed entries, one after another: reads the request in place, changes the store, the members or the
 * alarms, ends the entry in the backend together with its index, and answers whoever waits for it.
 *
 * What may refuse a request, in etcd's order: a CORRUPT alarm, a NOSPACE alarm, its user's rights, the quota; before that
 * one, the quotas of prefixes.
 * Invariants: indexes are consecutive; an entry at or below the backend's consistent index changes nothing again;
 * a call named with an entry gets exactly one answer; effects depend on the log alone.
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

/** From this cluster version on every member stores what checkpoints leave of leases. */
const checkpointPersistVersion = { major: 3, minor: 6, patch: 0 } as const;

/** A committed entry cannot be applied by this server; the member must stop. */
class ApplyError extends Error {
  override readonly name = "ApplyError";
}

/** Does what the log's compactions ask for (upkeep/'s Compactor). */
interface Compactions {
  /** Schedules the CompactionRequest `bytes[start, end)`, and answers `callId` in time; why it is refused, or null. */
  apply(bytes: Uint8Array, start: number, end: number, callId: number, raftTerm: number): EtcdErrorClass | null;
}

interface ApplierOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  readonly leases: LeaseTable;
  readonly auth: AuthStore;
  readonly tenants: TenantStore;
  readonly authorizer: Authorizer;
  readonly compactor: Compactions;
  /** Answers go here; whoever calls `apply` sends and clears it. */
  readonly replies: ReplyBatchWriter;
  /** Sends a batch of its own: a long answer is not copied into `replies`. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  readonly header: HeaderWriter;
  readonly localId: bigint;
  readonly quotaBackendBytes: number;
  /** What is left of a lease by a checkpoint outlasts a restart even in a cluster of a version that has no such rule. */
  readonly leaseCheckpointPersist?: boolean | undefined;
  readonly warningApplyDurationMs: number;
  /** How long an answer may be, if not as gRPC allows. */
  readonly responseBytesMax?: number | undefined;
  /** What one turn does of a long write, if not the usual. */
  readonly writeSlice?: SliceLimits | undefined;
  /** Tells main. */
  readonly post: (event: FromApply) => void;
  readonly clock: Clock;
  readonly metrics: ApplyMetrics;
  readonly logger: Logger;
}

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
  // The message in hand: entries before `#next` are applied.
  #message: ApplyMessageReader | null = null;
  #next = 0;
  /** The entry at `#next` is a delete, a transaction or a revoke that goes on in slices. */
  #busy = false;
  #busyStartedAt = 0;
  /** The transaction under way does not take the store beyond its quota. */
  #txnFits = true;
  readonly #slice: SliceLimits;
  #hasNoSpaceAlarm = false;
  #hasCorruptAlarm = false;
  // Of the entry in hand.
  #bytes: Uint8Array = new Uint8Array(0);
  #callId = 0;
  /** This member has proposed it. */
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
  /** As in etcd: members of 3.5 need to be told to, and all of a cluster must do alike. */
  get #persistsCheckpoints(): boolean {
    const { leaseCheckpointPersist, membership } = this.#options;
    return leaseCheckpointPersist === true || membership.isAtLeast(checkpointPersistVersion);
  }
  get appliedTerm(): number {
    return this.#appliedTerm;
  }
  /** An entry is under way: it goes on in slices. */
  get isBusy(): boolean {
    return this.#busy;
  }
  /** Leases revoked, by whomever. */
  get leasesRevoked(): number {
    return this.#lease.revokedCount;
  }
  /** Counts for etcd_mvcc_*_total. */
  get counts(): KvCounts {
    return this.#kv.counts;
  }

  /**
   * Applies one ENTRIES message. False: it is not done yet; its bytes must stay, and `resume` is to be called, turn
   * by turn, until it returns true. Until then the store may be read at its current revision, and no more.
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

  /** The caller of what is under way, perhaps, is gone: it need not be answered. */
  cancel(callId: number): void {
    if (this.#busy) this.#longWrites.cancel(callId);
  }

  /** The backend holds another, later state: entries up to its consistent index are applied. */
  restored(): void {
    if (this.#message !== null)
      fail("apply: installed a snapshot while an entry is in progress", { applied: this.#appliedIndex });
    this.#appliedIndex = this.#backend.consistentIndex;
    this.#appliedTerm = this.#backend.term;
    this.#readAlarms();
  }

  /** Goes on with the message in hand; true when it is done. */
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
    }
    this.#message = null;
    return true;
  }

  /** Returns the time at which it was done, the begin of the next entry. */
  #applyNormal(index: number, term: number, start: number, end: number, startedAt: number): number {
    if (start === end) {
      // A new leader's first entry.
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

  /** As in etcd: what is not about members can only come of damage. */
  #dropLegacy(index: number, start: number, end: number): void {
    const request = readLegacyRequest(this.#bytes, start, end);
    const text = `RequestV2{ID:${request.id} Method:${JSON.stringify(request.method)} Path:${JSON.stringify(request.path)}}`;
    if (!isMembershipUpdate(request))
      throw new ApplyError(`entry ${index}: unexpected non-metadata legacy v2 request ${text}`);
    this.#options.logger.info("dropping legacy v2 WAL request", { request: text });
  }

  /** Applies and answers the request; what refused it, or null. */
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
        // Reads in the log, which no server of this version proposes, have no effect.
        return null;
    }
  }

  /** Answers a refused request with its error. */
  #respondIfRejected(rejection: EtcdErrorClass | null): EtcdErrorClass | null {
    // Nobody hears of it before the alarm is on, which is main's to raise.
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

  /** In slices: `#busy` tells that it is not done, and it is called again. */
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
    // etcd reads some key, for the revision.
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

  /** In slices, as a DeleteRange. */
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

  /** In slices, as a DeleteRange. */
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

  /** Main hears of it first, and answers. */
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

  /** The request in hand, as etcd writes it but for its header. */
  #requestText(op: ApplyOp): string {
    const { start, end } = this.#entry;
    const name = { Put: "put", Txn: "txn", DeleteRange: "delete_range" }[op as string];
    if (name === undefined) return `${op} of ${end - start} bytes`;
    return `${name}:<${loggedRequest(`/etcdserverpb.KV/${op}`, this.#bytes, start, end)}>`;
  }
}
