/**
 * From the edge's batches to the server: each call is checked as etcd's RPC layer does and goes on its way as
 * a proposal, a read, or an answer from here. One pass over a batch, then one flush.
 *
 * Thread: main. Nothing is kept of a batch: its buffer is reused.
 */
import { requestRates } from "../../platform/config/index.js";
import {
  ErrInvalidAuthToken,
  ErrNoLeader,
  ErrTooManyRequests,
  ErrUserEmpty,
  EtcdError,
  GrpcCode,
  unmarshalRequestError,
} from "../../proto/errors/index.js";
import type { Metric, Value } from "../../platform/metrics/index.js";
import {
  callHeaderBytes,
  CallBatchReader,
  CallFlag,
  CallKind,
  cancelRecord,
  InboxBuffer,
  RecordBuffer,
} from "../../platform/native/index.js";
import {
  AlarmRequestDescriptor,
  AuthDisableRequestDescriptor,
  AuthEnableRequestDescriptor,
  AuthenticateRequestDescriptor,
  AlarmAction,
  AuthRoleAddRequestDescriptor,
  AuthRoleDeleteRequestDescriptor,
  AuthRoleGetRequestDescriptor,
  AuthRoleGrantPermissionRequestDescriptor,
  AuthRoleListRequestDescriptor,
  AuthRoleRevokePermissionRequestDescriptor,
  AuthStatusRequestDescriptor,
  AuthUserAddRequestDescriptor,
  AuthUserChangePasswordRequestDescriptor,
  AuthUserDeleteRequestDescriptor,
  AuthUserGetRequestDescriptor,
  AuthUserGrantRoleRequestDescriptor,
  AuthUserListRequestDescriptor,
  AuthUserRevokeRoleRequestDescriptor,
  CompactionRequestDescriptor,
  decodeAlarmRequest,
  decodeLeaseTimeToLiveRequest,
  decodeMemberListRequest,
  DefragmentRequestDescriptor,
  type DeleteRangeFields,
  HashKVRequestDescriptor,
  HashRequestDescriptor,
  LeaseGrantRequestDescriptor,
  LeaseLeasesRequestDescriptor,
  LeaseRevokeRequestDescriptor,
  LeaseTimeToLiveRequestDescriptor,
  MemberListRequestDescriptor,
  type MessageDescriptor,
  type PutFields,
  type RangeFields,
  RequestField,
  SnapshotRequestDescriptor,
  StatusRequestDescriptor,
  TenantChangeRequestDescriptor,
  TenantListRequestDescriptor,
  validate,
} from "../../proto/index.js";
import { anonymous, type EtcdServer, impostor, Permission } from "../../server/index.js";
import { isForLearners, refusalOf } from "./admission.js";
import { AuthService } from "./auth-service.js";
import { clusterRequests, ClusterService, refusalOfAdding, type ClusterMethod } from "./cluster-service.js";
import { Connections, logRejectedClient } from "./connections.js";
import { HandedOverCalls } from "./handed-over-calls.js";
import { type HeldCall, HeldCalls } from "./held-calls.js";
import { Identities, type NoteUser } from "./identities.js";
import { HealthService } from "./health.js";
import { highOf, LeaseService, lowOf, renewedLease } from "./lease-service.js";
import { LeaderStreams } from "./leader-streams.js";
import { type HandedOverPath, servedMethods, type ServedPath, unmarshalError } from "./methods.js";
import { type LimitedRequest, RateLimits, type Turn } from "./rate-limits.js";
import { KvValidator } from "./validate-kv.js";
import { readSlowRecord } from "../request-facts.js";
import type { RequestLog } from "../request-stats.js";
import type { CallTracer } from "../tracing/index.js";
import { isTxnReadonly, isTxnSerializable } from "./validate-txn.js";
import type { ConcurrencyMessage } from "../http/index.js";
import type { Logger } from "../../platform/base/index.js";

/** A call's ID and message `bytes[start, end)`. */
type CallMessage = [callId: number, bytes: Uint8Array, start: number, end: number];

/** Who serves calls, and hears what becomes of each after its beginning. */
export interface CallOwner {
  /** The client is gone, or has got an error from here: no reply reaches it. */
  cancel(callId: number): void;
  /** Little is left to send of a stream's replies, as one of them had asked to be told. */
  writable?(callId: number): void;
  /** A client's stream goes on with the message `bytes[start, end)`. */
  message?(callId: number, bytes: Uint8Array, start: number, end: number): void;
  /** The client has sent all that it will. */
  halfClosed?(callId: number): void;
}

/** Batches taken in one go before other events of this thread get their turn. */
const batchesInARow = 4;

/** Where batches of calls come from: the edge. */
export interface CallSource {
  /** Copies whole records into `into` and returns their bytes; 0: nothing is left; −n: the first has n, more than `into`. */
  drain(into: Uint8Array): number;
}

export interface DispatcherOptions {
  readonly requestLog: RequestLog;
  /** null: no call is traced. */
  readonly tracer: CallTracer | null;
  /** Told whose a token is, when it is first seen; null: nobody wants to know. */
  readonly noteUser: NoteUser | null;
  /** Counts requests that --prefix-rates, --user-rates or a tenant's rate have delayed or refused. */
  readonly rateLimited: Metric<Value>;
  /** The gate StopGRPCServiceOnDefrag. */
  readonly stopsOnDefragment: boolean;
  readonly logger: Logger;
  /** Starts the HTTP thread, for which a client waits. */
  readonly startHttp: () => void;
  /** Takes what the HTTP thread is to serve to it. */
  readonly handOver: (message: ConcurrencyMessage, transfer?: ArrayBuffer) => void;
}

export class Dispatcher {
  readonly #server: EtcdServer;
  readonly #source: CallSource;
  readonly #logger: Logger;
  readonly #requestLog: RequestLog;
  readonly #tracer: CallTracer | null;
  readonly #startHttp: () => void;
  readonly #inbox = new InboxBuffer();
  readonly #reader = new CallBatchReader();
  readonly #validator: KvValidator;
  readonly #health: HealthService;
  readonly #leases: LeaseService;
  readonly #cluster: ClusterService;
  readonly #auth: AuthService;
  readonly #connections = new Connections();
  readonly #identities: Identities;
  readonly #held = new HeldCalls();
  /** The token of the call in hand has been waited for. */
  #isLate = false;
  readonly #rateLimits: RateLimits;
  /** The call in hand has waited for its turn. */
  #isDue = false;
  readonly #leaderStreams: LeaderStreams;
  readonly #handedOver: HandedOverCalls;
  /** By method: what begins a call, and who has it from then on; null: apply. */
  readonly #handlers: readonly (() => void)[];
  readonly #owners: readonly (CallOwner | null)[];
  /** Records of this batch for apply, which has nothing to wait for. */
  readonly #forApply = new RecordBuffer();
  #scheduled = false;

  constructor(server: EtcdServer, source: CallSource, options: DispatcherOptions) {
    this.#logger = options.logger;
    this.#requestLog = options.requestLog;
    this.#tracer = options.tracer;
    this.#startHttp = options.startHttp;
    const after = (milliseconds: number, run: () => void): void => void setTimeout(run, milliseconds).unref();
    this.#rateLimits = new RateLimits(requestRates(server.config), {
      counter: options.rateLimited,
      now: () => performance.now(),
      after,
      onTurn: (turn) => this.#turnCame(turn),
    });
    server.core.tenants.subscribe((settings) => (this.#rateLimits.shared = settings));
    this.#handedOver = new HandedOverCalls(options.handOver);
    this.#server = server;
    this.#source = source;
    this.#validator = new KvValidator({ txnOpsMax: server.config.maxTxnOps });
    this.#health = new HealthService(server, options);
    this.#leaderStreams = new LeaderStreams({
      electionTimeoutMs: server.config.electionTimeout,
      hasLeader: () => server.core.leader !== 0n,
      end: (callId, method) => this.#endStream(callId, method, new ErrNoLeader()),
      after,
    });
    this.#leases = new LeaseService(server);
    this.#auth = new AuthService(server, options.logger);
    const { tokens, core } = server;
    const { noteUser } = options;
    const connections = this.#connections;
    this.#identities = new Identities({ callers: core.requests.callers, tokens, connections, noteUser });
    this.#cluster = new ClusterService(server);
    const table: Readonly<Record<Exclude<ServedPath, HandedOverPath>, () => void>> = {
      "/etcdserverpb.KV/Range": () => this.#range(),
      "/etcdserverpb.KV/Put": () => this.#put(),
      "/etcdserverpb.KV/DeleteRange": () => this.#deleteRange(),
      "/etcdserverpb.KV/Txn": () => this.#txn(),
      "/etcdserverpb.KV/RangeStream": () => this.#rangeStream(),
      "/etcdserverpb.KV/Compact": () => this.#compact(),
      "/etcdserverpb.Lease/LeaseGrant": () => this.#leaseGrant(),
      "/etcdserverpb.Lease/LeaseRevoke": () => this.#leaseRevoke(),
      "/etcdserverpb.Lease/LeaseKeepAlive": () => this.#leaseKeepAlive(),
      "/etcdserverpb.Lease/LeaseTimeToLive": () => this.#leaseTimeToLive(),
      "/etcdserverpb.Lease/LeaseLeases": () => this.#leaseLeases(),
      "/etcdserverpb.Maintenance/Alarm": () => this.#alarm(),
      "/etcdserverpb.Maintenance/Status": () => this.#localCall(StatusRequestDescriptor),
      "/etcdserverpb.Maintenance/Hash": () => this.#localCall(HashRequestDescriptor),
      "/etcdserverpb.Maintenance/HashKV": () => this.#localCall(HashKVRequestDescriptor),
      "/etcdserverpb.Maintenance/Snapshot": () => this.#snapshot(),
      "/etcdserverpb.Maintenance/Defragment": () => this.#localCall(DefragmentRequestDescriptor),
      "/etcdserverpb.Maintenance/MoveLeader": () => this.#clusterCall("moveLeader"),
      "/etcdserverpb.Maintenance/Downgrade": () => this.#clusterCall("downgrade"),
      "/etcdserverpb.Cluster/MemberList": () => this.#memberList(),
      "/etcdserverpb.Cluster/MemberAdd": () => this.#clusterCall("memberAdd"),
      "/etcdserverpb.Cluster/MemberRemove": () => this.#clusterCall("memberRemove"),
      "/etcdserverpb.Cluster/MemberUpdate": () => this.#clusterCall("memberUpdate"),
      "/etcdserverpb.Cluster/MemberPromote": () => this.#clusterCall("memberPromote"),
      "/etcdserverpb.Auth/Authenticate": () => this.#linearizableCall(AuthenticateRequestDescriptor),
      "/etcdserverpb.Auth/AuthStatus": () => this.#linearizableCall(AuthStatusRequestDescriptor),
      "/etcdserverpb.Auth/AuthEnable": () => this.#change(AuthEnableRequestDescriptor, RequestField.AuthEnable),
      "/etcdserverpb.Auth/AuthDisable": () => this.#change(AuthDisableRequestDescriptor, RequestField.AuthDisable),
      "/etcdserverpb.Auth/UserAdd": () => this.#withPassword("userAdd", AuthUserAddRequestDescriptor),
      "/etcdserverpb.Auth/UserGet": () => this.#linearizableCall(AuthUserGetRequestDescriptor),
      "/etcdserverpb.Auth/UserList": () => this.#linearizableCall(AuthUserListRequestDescriptor),
      "/etcdserverpb.Auth/UserDelete": () => this.#change(AuthUserDeleteRequestDescriptor, RequestField.AuthUserDelete),
      "/etcdserverpb.Auth/UserChangePassword": () =>
        this.#withPassword("changePassword", AuthUserChangePasswordRequestDescriptor),
      "/etcdserverpb.Auth/UserGrantRole": () =>
        this.#change(AuthUserGrantRoleRequestDescriptor, RequestField.AuthUserGrantRole),
      "/etcdserverpb.Auth/UserRevokeRole": () =>
        this.#change(AuthUserRevokeRoleRequestDescriptor, RequestField.AuthUserRevokeRole),
      "/etcdserverpb.Auth/RoleAdd": () => this.#change(AuthRoleAddRequestDescriptor, RequestField.AuthRoleAdd),
      "/etcdserverpb.Auth/RoleGet": () => this.#linearizableCall(AuthRoleGetRequestDescriptor),
      "/etcdserverpb.Auth/RoleList": () => this.#linearizableCall(AuthRoleListRequestDescriptor),
      "/etcdserverpb.Auth/RoleDelete": () => this.#change(AuthRoleDeleteRequestDescriptor, RequestField.AuthRoleDelete),
      "/etcdserverpb.Auth/RoleGrantPermission": () =>
        this.#change(AuthRoleGrantPermissionRequestDescriptor, RequestField.AuthRoleGrantPermission),
      "/etcdserverpb.Auth/RoleRevokePermission": () =>
        this.#change(AuthRoleRevokePermissionRequestDescriptor, RequestField.AuthRoleRevokePermission),
      "/etcdserverpb.Watch/Watch": () => this.#watch(),
      "/tenantspb.Tenants/Change": () => this.#tenantChange(),
      "/tenantspb.Tenants/List": () => this.#linearizableCall(TenantListRequestDescriptor),
      "/grpc.health.v1.Health/Check": () => this.#health.check(...this.#message()),
      "/grpc.health.v1.Health/List": () => this.#health.list(...this.#message()),
      "/grpc.health.v1.Health/Watch": () => this.#health.watch(...this.#message()),
    };
    this.#handlers = servedMethods.map(({ path }) =>
      path in table ? table[path as keyof typeof table] : () => this.#handOver(),
    );
    const owners: Partial<Record<string, CallOwner>> = {
      "/etcdserverpb.Lease/LeaseKeepAlive": this.#leases,
      "/etcdserverpb.Maintenance/Snapshot": server.snapshots,
      "/etcdserverpb.Maintenance/MoveLeader": this.#cluster,
      "/etcdserverpb.Maintenance/Downgrade": this.#cluster,
      "/etcdserverpb.Cluster/MemberAdd": this.#cluster,
      "/etcdserverpb.Cluster/MemberRemove": this.#cluster,
      "/etcdserverpb.Cluster/MemberUpdate": this.#cluster,
      "/etcdserverpb.Cluster/MemberPromote": this.#cluster,
      "/grpc.health.v1.Health/Watch": this.#health,
    };
    this.#owners = servedMethods.map(({ path }) => owners[path] ?? (path in table ? null : this.#handedOver));
  }

  /** The edge has calls, or the server takes calls again. */
  wake(): void {
    for (let i = 0; i < batchesInARow; i++) if (!this.#takeBatch()) return;
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      this.wake();
    });
  }

  /** The HTTP thread has done with a call. */
  callEnded(callId: number): void {
    this.#handedOver.ended(callId);
  }

  /** False: there was nothing to take, or the server takes nothing for now. */
  #takeBatch(): boolean {
    if (this.#server.core.requests.blocked) return false;
    const length = this.#inbox.receive((into) => this.#source.drain(into));
    if (length > 0) this.#walk(length);
    this.#inbox.done(length);
    this.#reader.reset(this.#inbox.bytes, 0);
    return length > 0;
  }

  #walk(length: number): void {
    const reader = this.#reader;
    for (reader.reset(this.#inbox.bytes, length); reader.next();) this.#record();
    this.#endWalk();
  }

  #record(): void {
    if (!this.#held.isEmpty && this.#held.follow(this.#reader)) return this.#boundHeld();
    if (this.#reader.kind === CallKind.Call) this.#call();
    else this.#other();
  }

  /** A stream whose first request waits must not send without end meanwhile. */
  #boundHeld(): void {
    const { callId, kind, method } = this.#reader;
    if (kind !== CallKind.Message || !this.#held.isFull) return;
    this.#held.drop(callId);
    this.#endStream(callId, method, new ErrTooManyRequests());
  }

  #endWalk(): void {
    const { requests } = this.#server.core;
    if (this.#forApply.length > 0) requests.calls.send(0, this.#forApply.bytes, this.#forApply.length);
    this.#forApply.clear();
    requests.flush();
  }

  #call(): void {
    const { core } = this.#server;
    const { method, flags } = this.#reader;
    if ((flags & CallFlag.Traced) !== 0) this.#tracer?.begin(this.#reader);
    // As in etcd the server's own reads, by which it judges its health, go past this.
    const isOwn = (flags & CallFlag.Root) !== 0;
    const isKeptFromLearner = core.cluster.view.local?.isLearner === true && !isOwn && !isForLearners(this.#reader);
    const refusal = refusalOf(core, flags, isKeptFromLearner);
    if (refusal !== null) return this.#fail(refusal);
    if (core.requests.callers.isAuthOn && !this.#identify()) return;
    this.#handlers[method]!();
  }

  /** Notes in the record who has sent it. False: it waits until this member can know its token. */
  #identify(): boolean {
    const reader = this.#reader;
    reader.caller = this.#identities.callerOf(reader);
    if (reader.caller !== impostor || this.#isLate || this.#held.isFull) return true;
    const index = this.#identities.awaitedIndexOf(reader);
    if (index === null) return true;
    const call = this.#held.hold(reader);
    // Whoever logs in elsewhere may come here before this member has applied that.
    const { cluster, commitIndex } = this.#server.core;
    const goOn = (): void => this.#goOn([call], true);
    if (commitIndex > index) cluster.barriers.applied(goOn, index + 1);
    // The login may be committed where this member has not heard of it. The index alone says nothing: anybody can make one up.
    else cluster.barriers.linearizable(goOn);
    return false;
  }

  /** Goes on with held calls, as if they had just come; `isLate`: their tokens are known by now, or worth nothing. */
  #goOn(calls: readonly HeldCall[], isLate: boolean): void {
    for (const call of calls) {
      this.#release(call, (isFirst) => {
        this.#isLate = isLate && isFirst;
        this.#record();
      });
    }
    this.#isLate = false;
    this.#endWalk();
  }

  /** Has the reader stand at each record of a held call. */
  #release(call: HeldCall, take: (isFirst: boolean) => void): void {
    this.#held.release(call, (record, isFirst) => {
      this.#reader.reset(record, record.length);
      this.#reader.next();
      take(isFirst);
    });
  }

  /** Whether the request comes faster than its keys or its user are allowed: it is held, then. */
  #isTooSoon(keys: LimitedRequest["keys"]): boolean {
    if (this.#rateLimits.isOff || this.#isDue) return false;
    const { caller, messageStart, messageEnd } = this.#reader;
    const { user } = this.#server.core.requests.callers.identityOf(caller);
    const queue = this.#rateLimits.queueOf({ user, keys, bytes: messageEnd - messageStart });
    if (queue === null) return false;
    if (this.#held.isHalfFull) this.#fail(new ErrTooManyRequests());
    else queue.push(this.#held.hold(this.#reader));
    return true;
  }

  #turnCame({ due, refused }: Turn): void {
    for (const { callId } of refused.filter((call) => this.#held.has(call))) {
      this.#held.drop(callId);
      this.#server.replies.error(callId, new ErrTooManyRequests());
    }
    this.#isDue = true;
    this.#goOn(due, false);
    this.#isDue = false;
  }

  /** Runs the rest of a call, at once or later, if its caller may do what it has asked for. */
  #ifPermitted(what: Permission, low: number, high: number, run: () => void, deny = this.#deny): void {
    const reader = this.#reader;
    const { callers, permissions } = this.#server.core.requests;
    if (!callers.isAuthOn) return run();
    const call = this.#held.hold(reader);
    permissions.ask(reader.caller, what, low, high, (refusal) => {
      this.#release(call, (isFirst) => {
        if (!isFirst) this.#record();
        else if (refusal === null) run();
        else deny(refusal);
      });
      this.#endWalk();
    });
  }

  readonly #deny = (refusal: EtcdError): void => this.#fail(refusal);

  #ifAdministrator(run: () => void): void {
    this.#ifPermitted(Permission.Administration, 0, 0, run);
  }

  /** Whether the call comes from some user, whoever that is, or from where none is needed; its refusal else. */
  #isFromUser(): boolean {
    const { caller } = this.#reader;
    const { requests, tenants } = this.#server.core;
    if (caller > impostor || !requests.callers.isAuthOn) return true;
    if (caller === anonymous && tenants.hasAnonymousRole) return true;
    this.#fail(caller === anonymous ? new ErrUserEmpty() : new ErrInvalidAuthToken());
    return false;
  }

  #other(): void {
    const reader = this.#reader;
    switch (reader.kind) {
      case CallKind.Connect:
        this.#connections.opened(reader);
        break;
      case CallKind.Disconnect:
        this.#connections.closed(reader.connectionId);
        break;
      case CallKind.Slow:
        this.#slowRequest();
        break;
      case CallKind.HttpWanted:
        this.#startHttp();
        break;
      case CallKind.Rejected:
        logRejectedClient(reader, this.#logger);
        break;
      default:
        this.#tellOwner(this.#owners[reader.method]!);
    }
  }

  /** A record about a call that has begun. */
  #tellOwner(owner: CallOwner | null): void {
    const { kind, callId } = this.#reader;
    if (kind === CallKind.Cancel) {
      this.#leaderStreams.delete(callId);
      this.#identities.closed(callId);
    }
    if (kind === CallKind.Message && this.#server.core.requests.callers.isAuthOn) {
      if (!this.#identify()) return;
      if (owner === this.#leases) return this.#renew();
    }
    if (owner === null) this.#toApply();
    else if (kind === CallKind.Cancel) owner.cancel(callId);
    else if (kind === CallKind.Writable) owner.writable?.(callId);
    else if (kind === CallKind.Message) owner.message?.(...this.#message());
    else if (kind === CallKind.HalfClose) owner.halfClosed?.(callId);
  }

  /** A request of a keepalive stream: whoever renews a lease must be allowed to write its keys. */
  #renew(): void {
    const { callId } = this.#reader;
    const { low, high } = renewedLease(...this.#bytes());
    const run = (): void => this.#leases.message(...this.#message());
    this.#ifPermitted(Permission.RenewLease, low, high, run, (refusal) => this.#leases.refuse(callId, refusal));
  }

  #slowRequest(): void {
    const remote = this.#connections.of(this.#reader.connectionId).address;
    const { path } = servedMethods[this.#reader.method]!;
    const { code, ...facts } = readSlowRecord(this.#reader);
    if ((this.#reader.flags & CallFlag.Traced) !== 0) {
      const { milliseconds, answer } = facts;
      this.#tracer?.end(this.#reader.callId, { path, remote, milliseconds, code, revision: answer.revision });
    }
    this.#requestLog.add({ ...facts, remote, path });
  }

  #watch(): void {
    this.#noteLeaderStream();
    this.#identities.opened(this.#reader);
    this.#toApply();
  }

  /** The stream that begins is to end when the member knows no leader, if its client has asked for that. */
  #noteLeaderStream(): void {
    const { callId, flags, method } = this.#reader;
    if ((flags & CallFlag.RequireLeader) !== 0) this.#leaderStreams.add(callId, method);
  }

  /** Ends a stream; its owner hears of it as of a client's going. */
  #endStream(callId: number, method: number, error: EtcdError): void {
    const owner = this.#owners[method]!;
    if (owner === null) this.#server.core.requests.calls.send(0, cancelRecord(callId), callHeaderBytes);
    else owner.cancel(callId);
    this.#server.replies.error(callId, error);
    this.#server.replies.flush();
  }

  #fail(error: EtcdError): void {
    this.#server.replies.error(this.#reader.callId, error);
  }

  #bytes(): [bytes: Uint8Array, start: number, end: number] {
    const { bytes, messageStart, messageEnd } = this.#reader;
    return [bytes, messageStart, messageEnd];
  }

  #message(): CallMessage {
    const { callId, bytes, messageStart, messageEnd } = this.#reader;
    return [callId, bytes, messageStart, messageEnd];
  }

  #range(): void {
    const { bytes, messageStart, messageEnd } = this.#reader;
    const error = this.#validator.checkRange(bytes, messageStart, messageEnd);
    this.#readRange(error);
  }

  #rangeStream(): void {
    const { bytes, messageStart, messageEnd } = this.#reader;
    const error = this.#validator.checkRangeStream(bytes, messageStart, messageEnd);
    this.#readRange(error);
  }

  #readRange(error: EtcdError | undefined): void {
    if (error !== undefined) return this.#fail(error);
    if (this.#isTooSoon(firstKey(this.#validator.range))) return;
    if (this.#validator.range.serializable) this.#toApply();
    else this.#readLinearizable();
  }

  #compact(): void {
    if (this.#parses(CompactionRequestDescriptor)) this.#ifAdministrator(() => this.#propose(RequestField.Compaction));
  }

  #put(): void {
    const { bytes, messageStart, messageEnd } = this.#reader;
    const error = this.#validator.checkPut(bytes, messageStart, messageEnd);
    if (this.#refused(RequestField.Put, error) || this.#isTooSoon(firstKey(this.#validator.put))) return;
    this.#propose(RequestField.Put);
  }

  /** As in etcd the quota comes before all checks but the parser's. */
  #refused(field: number, error: EtcdError | undefined): boolean {
    const { callId, bytes, messageStart, messageEnd } = this.#reader;
    const { space } = this.#server.core;
    const parses = error === undefined || error.code !== GrpcCode.Internal;
    if (parses && space.hasNoRoom(field, bytes, messageStart, messageEnd)) space.refuse(callId);
    else if (error !== undefined) this.#fail(error);
    else return false;
    return true;
  }

  #deleteRange(): void {
    const { bytes, messageStart, messageEnd } = this.#reader;
    const error = this.#validator.checkDeleteRange(bytes, messageStart, messageEnd);
    if (error !== undefined) this.#fail(error);
    else if (!this.#isTooSoon(firstKey(this.#validator.deleteRange))) this.#propose(RequestField.DeleteRange);
  }

  #txn(): void {
    const { bytes, messageStart, messageEnd } = this.#reader;
    const error = this.#validator.checkTxn(bytes, messageStart, messageEnd);
    if (this.#refused(RequestField.Txn, error)) return;
    const { txn } = this.#validator;
    if (this.#isTooSoon(txn)) return;
    if (!isTxnReadonly(txn)) this.#propose(RequestField.Txn);
    else if (isTxnSerializable(txn)) this.#toApply();
    else this.#readLinearizable();
  }

  #leaseGrant(): void {
    const { bytes, messageStart, messageEnd, callId, caller } = this.#reader;
    const text = validate(LeaseGrantRequestDescriptor, bytes, messageStart, messageEnd);
    if (this.#refused(RequestField.LeaseGrant, text === undefined ? undefined : unmarshalRequestError(text))) return;
    if (!this.#isFromUser()) return;
    const error = this.#leases.grant(bytes, messageStart, messageEnd, callId, caller);
    if (error !== null) this.#fail(error);
  }

  #leaseRevoke(): void {
    if (this.#parses(LeaseRevokeRequestDescriptor) && this.#isFromUser()) this.#propose(RequestField.LeaseRevoke);
  }

  #leaseKeepAlive(): void {
    this.#noteLeaderStream();
    this.#identities.opened(this.#reader);
    this.#leases.open(this.#reader.callId);
  }

  #leaseTimeToLive(): void {
    if (!this.#parses(LeaseTimeToLiveRequestDescriptor) || !this.#isFromUser()) return;
    const { ID, keys } = decodeLeaseTimeToLiveRequest(...this.#bytes());
    const run = (): void => this.#leases.timeToLive(...this.#message());
    if (!keys) return run();
    this.#ifPermitted(Permission.ReadLease, lowOf(ID), highOf(ID), run);
  }

  #leaseLeases(): void {
    if (!this.#parses(LeaseLeasesRequestDescriptor)) return;
    this.#ifPermitted(Permission.ReadLeases, 0, 0, () => this.#leases.list(this.#reader.callId));
  }

  #alarm(): void {
    if (!this.#parses(AlarmRequestDescriptor)) return;
    const { bytes, messageStart, messageEnd } = this.#reader;
    const { action } = decodeAlarmRequest(bytes, messageStart, messageEnd);
    const propose = (): void => {
      if (action >= 0 && action <= alarmActionMax) this.#propose(RequestField.Alarm);
      // An unknown action crashes an etcd member, so none is ever proposed.
      else this.#fail(new EtcdError(GrpcCode.InvalidArgument, "etcdserver: unknown alarm action"));
    };
    if (action !== AlarmAction.GET) this.#ifAdministrator(propose);
    else if (this.#isFromUser()) propose();
  }

  #memberList(): void {
    if (!this.#parses(MemberListRequestDescriptor)) return;
    const { bytes, messageStart, messageEnd } = this.#reader;
    if (decodeMemberListRequest(bytes, messageStart, messageEnd).linearizable) this.#readLinearizable();
    else this.#toApply();
  }

  #clusterCall(name: ClusterMethod): void {
    if (!this.#parses(clusterRequests[name])) return;
    // As in etcd a new member's URLs are looked at before it matters who wants it.
    const error = name === "memberAdd" ? refusalOfAdding(...this.#bytes()) : null;
    if (error !== null) this.#fail(error);
    else this.#ifAdministrator(() => this.#cluster[name](...this.#message(), this.#identities.tokenOf(this.#reader)));
  }

  #tenantChange(): void {
    if (!this.#parses(TenantChangeRequestDescriptor)) return;
    this.#ifAdministrator(() => {
      const { callId, caller } = this.#reader;
      this.#server.core.tenants.change(callId, caller, ...this.#bytes());
    });
  }

  #localCall(request: MessageDescriptor): void {
    if (this.#parses(request)) this.#toApply();
  }

  #linearizableCall(request: MessageDescriptor): void {
    if (this.#parses(request)) this.#readLinearizable();
  }

  /** Of users and roles. */
  #change(request: MessageDescriptor, field: number): void {
    if (this.#parses(request)) this.#propose(field);
  }

  #withPassword(name: "userAdd" | "changePassword", request: MessageDescriptor): void {
    const { callId, caller } = this.#reader;
    if (this.#parses(request)) this.#auth[name](callId, caller, ...this.#bytes());
  }

  #snapshot(): void {
    if (!this.#parses(SnapshotRequestDescriptor)) return;
    this.#ifAdministrator(() => {
      if (!this.#server.snapshots.start(this.#reader.callId)) this.#fail(new ErrTooManyRequests());
    });
  }

  /** Locks and elections are served by the HTTP thread. */
  #handOver(): void {
    const error = this.#handedOver.start(this.#reader);
    if (error !== null) this.#fail(error);
    else if (servedMethods[this.#reader.method]!.serverStreams) this.#noteLeaderStream();
  }

  #parses(request: MessageDescriptor): boolean {
    const { method, bytes, messageStart, messageEnd } = this.#reader;
    const text = validate(request, bytes, messageStart, messageEnd);
    if (text !== undefined) this.#fail(unmarshalError(method, text));
    return text === undefined;
  }

  #propose(field: number): void {
    const { bytes, messageStart, messageEnd, callId, caller } = this.#reader;
    const error = this.#server.core.requests.propose(field, bytes, messageStart, messageEnd, callId, caller);
    if (error !== null) this.#fail(error);
  }

  #readLinearizable(): void {
    const { bytes, recordStart, recordEnd } = this.#reader;
    this.#server.core.requests.readLinearizable(bytes, recordStart, recordEnd);
  }

  /** Hands the record to apply, which answers by what it has. */
  #toApply(): void {
    const { bytes, recordStart, recordEnd } = this.#reader;
    this.#forApply.append(bytes, recordStart, recordEnd);
  }
}

const alarmActionMax = 2;

function firstKey({ bytes, keyStart, keyEnd }: PutFields | RangeFields | DeleteRangeFields): Uint8Array {
  return bytes.subarray(keyStart, keyEnd);
}
