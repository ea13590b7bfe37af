/**
 * The routing table: one handler for each RPC, and the service that owns a call after it has started. A handler checks
 * its request in the same order as etcd, so that a request with several problems gets the same error.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { callHeaderBytes, CallFlag, CallKind, cancelRecord, gatewayCallBit } from "../../platform/native/index.js";
import {
  ErrDiverged,
  ErrNoLeader,
  ErrTooManyRequests,
  ErrWithdrawn,
  EtcdError,
  GrpcCode,
  unmarshalRequestError,
} from "../../proto/errors/index.js";
import {
  AlarmRequestDescriptor,
  AuthDisableRequestDescriptor,
  AuthEnableRequestDescriptor,
  AuthenticateRequestDescriptor,
  AlarmAction,
  type AlarmRequest,
  AlarmType,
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
  decodeUsageRequest,
  DefragmentRequestDescriptor,
  encodeAlarmRequest,
  encodeLoadResponse,
  HashKVRequestDescriptor,
  HashRequestDescriptor,
  highOf,
  LeaseGrantRequestDescriptor,
  LeaseLeasesRequestDescriptor,
  LeaseRevokeRequestDescriptor,
  LeaseTimeToLiveRequestDescriptor,
  LoadRequestDescriptor,
  lowOf,
  MemberListRequestDescriptor,
  type MessageDescriptor,
  RequestField,
  SnapshotRequestDescriptor,
  StatusRequestDescriptor,
  TenantChangeRequestDescriptor,
  TenantListRequestDescriptor,
  UsageRequestDescriptor,
  validate,
} from "../../proto/index.js";
import { type EtcdServer, InternalOp, Permission } from "../../server/index.js";
import { diskAlarmIdOf } from "../../state/membership/index.js";
import type { LoadAccounts } from "../load/load-accounts.js";
import { AuthService } from "./auth-service.js";
import type { CallAuthorizer } from "./call-authorizer.js";
import type { CallContext } from "./call-context.js";
import type { Throttle } from "./call-throttle.js";
import { clusterRequests, ClusterService, validateMemberAdd, type ClusterMethod } from "./cluster-service.js";
import type { HandedOverCalls } from "./handed-over-calls.js";
import { HealthService } from "./health.js";
import type { Identities } from "./identities.js";
import { KvHandlers } from "./kv-handlers.js";
import { LeaderStreams } from "./leader-streams.js";
import { LeaseService, renewedLease } from "./lease-service.js";
import { type HandedOverPath, methodIndex, servedMethods, type ServedPath } from "./methods.js";
import { isFatalAlarm } from "./older-releases.js";
import { SnapshotCatchUp } from "./snapshot-catch-up.js";
import type { WriteQueue } from "./write-queue.js";

/** A service that receives the later events of the calls it has started. */
interface CallOwner {
  /** The client has gone or has been sent an error. No further response will reach it. */
  cancel(callId: number): void;
  /** The stream's send buffer has drained, and an earlier response requested this notification. */
  writable?(callId: number): void;
  /** The client sent the message `bytes[start, end)` on its stream. */
  message?(callId: number, bytes: Uint8Array, start: number, end: number): void;
  /** The client will send no more messages. */
  halfClosed?(callId: number): void;
}

/** Starts the current call. Only key-value handlers consult the throttle. */
type Handler = (throttle: Throttle) => void;

interface RouterOptions {
  readonly server: EtcdServer;
  readonly call: CallContext;
  readonly writes: WriteQueue;
  readonly authorizer: CallAuthorizer;
  readonly identities: Identities;
  readonly handedOver: HandedOverCalls;
  readonly load: LoadAccounts | null;
  /** The StopGRPCServiceOnDefrag feature gate. */
  readonly stopsOnDefragment: boolean;
  readonly logger: Logger;
}

const alarmActionMax = 2;
const watchMethod = methodIndex("/etcdserverpb.Watch/Watch");
/** Size of the undispatched records of a batch above which watch requests are passed on in runs. */
const watchBurstBytes = 8 << 10;
/** Maximum length of such a run. It is prime, so that load accounting sees all keys of a repeating pattern. */
const watchRunMax = 251;

export class Router {
  readonly #server: EtcdServer;
  readonly #call: CallContext;
  readonly #authorizer: CallAuthorizer;
  readonly #identities: Identities;
  readonly #handedOver: HandedOverCalls;
  readonly #load: LoadAccounts | null;
  readonly #kv: KvHandlers;
  readonly #health: HealthService;
  readonly #leases: LeaseService;
  readonly #cluster: ClusterService;
  readonly #auth: AuthService;
  readonly #logger: Logger;
  readonly #leaderStreams: LeaderStreams;
  /** The open watch and keepalive streams, by call ID. */
  readonly #streams = new Map<number, { readonly method: number; readonly flags: number }>();
  /** Indexed by method number. */
  readonly #handlers: readonly Handler[];
  /** Indexed by method number. Null if the apply thread owns the method's calls. */
  readonly #owners: readonly (CallOwner | null)[];

  constructor(options: RouterOptions) {
    const { server } = options;
    this.#server = server;
    this.#call = options.call;
    this.#authorizer = options.authorizer;
    this.#identities = options.identities;
    this.#handedOver = options.handedOver;
    this.#load = options.load;
    this.#kv = new KvHandlers(server, options.call, options.writes, options.authorizer);
    this.#health = new HealthService(server, options);
    this.#leases = new LeaseService(server);
    this.#auth = new AuthService(server, options.logger);
    this.#cluster = new ClusterService(server);
    this.#logger = options.logger;
    this.#leaderStreams = new LeaderStreams({
      electionTimeoutMs: server.config.electionTimeout,
      hasLeader: () => server.core.presumesLeader,
      end: (callId, method) => this.failStream(callId, method, new ErrNoLeader()),
      after: server.clock.after,
    });
    const table: Readonly<Record<Exclude<ServedPath, HandedOverPath>, Handler>> = {
      "/etcdserverpb.KV/Range": (throttle) => this.#kv.range(throttle),
      "/etcdserverpb.KV/Put": (throttle) => this.#kv.put(throttle),
      "/etcdserverpb.KV/DeleteRange": (throttle) => this.#kv.deleteRange(throttle),
      "/etcdserverpb.KV/Txn": (throttle) => this.#kv.txn(throttle),
      "/etcdserverpb.KV/RangeStream": (throttle) => this.#kv.rangeStream(throttle),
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
      "/etcdserverpb.Auth/Authenticate": () => this.#authenticate(),
      "/etcdserverpb.Auth/AuthStatus": () => this.#linearizableCall(AuthStatusRequestDescriptor),
      "/etcdserverpb.Auth/AuthEnable": () => this.#proposeCall(AuthEnableRequestDescriptor, RequestField.AuthEnable),
      "/etcdserverpb.Auth/AuthDisable": () => this.#proposeCall(AuthDisableRequestDescriptor, RequestField.AuthDisable),
      "/etcdserverpb.Auth/UserAdd": () => this.#authCall("userAdd", AuthUserAddRequestDescriptor),
      "/etcdserverpb.Auth/UserGet": () => this.#linearizableCall(AuthUserGetRequestDescriptor),
      "/etcdserverpb.Auth/UserList": () => this.#linearizableCall(AuthUserListRequestDescriptor),
      "/etcdserverpb.Auth/UserDelete": () =>
        this.#proposeCall(AuthUserDeleteRequestDescriptor, RequestField.AuthUserDelete),
      "/etcdserverpb.Auth/UserChangePassword": () =>
        this.#authCall("changePassword", AuthUserChangePasswordRequestDescriptor),
      "/etcdserverpb.Auth/UserGrantRole": () =>
        this.#proposeCall(AuthUserGrantRoleRequestDescriptor, RequestField.AuthUserGrantRole),
      "/etcdserverpb.Auth/UserRevokeRole": () =>
        this.#proposeCall(AuthUserRevokeRoleRequestDescriptor, RequestField.AuthUserRevokeRole),
      "/etcdserverpb.Auth/RoleAdd": () => this.#authCall("roleAdd", AuthRoleAddRequestDescriptor),
      "/etcdserverpb.Auth/RoleGet": () => this.#linearizableCall(AuthRoleGetRequestDescriptor),
      "/etcdserverpb.Auth/RoleList": () => this.#linearizableCall(AuthRoleListRequestDescriptor),
      "/etcdserverpb.Auth/RoleDelete": () =>
        this.#proposeCall(AuthRoleDeleteRequestDescriptor, RequestField.AuthRoleDelete),
      "/etcdserverpb.Auth/RoleGrantPermission": () => this.#linearizableCall(AuthRoleGrantPermissionRequestDescriptor),
      "/etcdserverpb.Auth/RoleRevokePermission": () =>
        this.#proposeCall(AuthRoleRevokePermissionRequestDescriptor, RequestField.AuthRoleRevokePermission),
      "/etcdserverpb.Watch/Watch": () => this.#watch(),
      "/tenantspb.Tenants/Change": () => this.#tenantChange(),
      "/tenantspb.Tenants/List": () => this.#linearizableCall(TenantListRequestDescriptor),
      "/usagepb.Usage/List": () => this.#usage(),
      "/loadpb.Load/List": () => this.#loadList(),
      "/withdrawalpb.Withdrawal/Drain": () => this.#clusterCall("drain"),
      "/withdrawalpb.Withdrawal/Undrain": () => this.#clusterCall("undrain"),
      "/replacementpb.Replacement/Replace": () => this.#clusterCall("replace"),
      "/replacementpb.Replacement/Abandon": () => this.#clusterCall("abandon"),
      "/replacementpb.Replacement/Readiness": () => this.#clusterCall("readiness"),
      "/grpc.health.v1.Health/Check": () => this.#health.check(...this.#call.idAndRequest()),
      "/grpc.health.v1.Health/List": () => this.#health.list(...this.#call.idAndRequest()),
      "/grpc.health.v1.Health/Watch": () => this.#health.watch(...this.#call.idAndRequest()),
    };
    this.#handlers = servedMethods.map(({ path }) =>
      path in table ? table[path as keyof typeof table] : () => this.#handOver(),
    );
    const owners = {
      apply: null,
      http: this.#handedOver,
      auth: this.#auth,
      leases: this.#leases,
      snapshots: server.snapshots,
      cluster: this.#cluster,
      health: this.#health,
    };
    this.#owners = servedMethods.map(({ owner }) => owners[owner]);
  }

  /** Runs the handler of the call that the current record starts. */
  start(throttle: Throttle): void {
    this.#handlers[this.#call.record.method]!(throttle);
  }

  /** Passes the current record, an event of a call in progress, to the call's owner. */
  deliver(): void {
    const { kind, callId, method } = this.#call.record;
    if (method === watchMethod && kind === CallKind.Message) return this.#deliverWatchRequests();
    const owner = this.#owners[method]!;
    if (method === watchMethod) this.#load?.watchRecord(this.#call.record);
    if (kind === CallKind.Cancel) {
      this.#leaderStreams.delete(callId);
      this.#streams.delete(callId);
      this.#identities.closed(callId);
    }
    if (owner === null) this.#call.serveLocally();
    else if (kind === CallKind.Cancel) owner.cancel(callId);
    else if (kind === CallKind.Writable) owner.writable?.(callId);
    else if (kind === CallKind.HalfClose) owner.halfClosed?.(callId);
    else if (kind === CallKind.Message) this.#deliverMessage(owner);
  }

  /** Updates the health status. A diverged member also ends its streams, so that clients resume them elsewhere. */
  setDiverged(isDiverged: boolean): void {
    this.#health.setReason("the member has diverged", isDiverged);
    if (isDiverged)
      for (const [callId, { method }] of this.#streams) this.failStream(callId, method, new ErrDiverged());
  }

  /** Updates the health status. */
  setWithdrawn(isWithdrawn: boolean): void {
    this.#health.setReason("the member is withdrawn", isWithdrawn);
  }

  /**
   * Ends the open watches so that their clients resume them elsewhere. The watches of waiting lock and campaign calls
   * continue, because clients do not repeat those calls by themselves.
   */
  endWatches(): void {
    const { core, replies, config, clock } = this.#server;
    const watches = [...this.#streams].filter(
      ([, { method, flags }]) => method === watchMethod && (flags & CallFlag.Waiter) === 0,
    );
    for (const [callId] of watches) if (callId < gatewayCallBit) replies.goAway(callId);
    replies.flush();
    for (const [callId] of watches) core.requests.calls.add(0, callId, InternalOp.EndWatch, 0, 0, 0, 0);
    core.requests.calls.flush();
    // The apply thread may itself be blocked by the disk.
    const failRemaining = (): void => {
      for (const [callId, stream] of watches)
        if (this.#streams.get(callId) === stream) this.failStream(callId, watchMethod, new ErrWithdrawn());
    };
    clock.after(config.electionTimeout, failRemaining);
  }

  /** Fails a stream. Its owner sees this as a client cancellation. */
  failStream(callId: number, method: number, error: EtcdError): void {
    this.#streams.delete(callId);
    const owner = this.#owners[method]!;
    if (owner === null) this.#server.core.requests.calls.send(0, cancelRecord(callId), callHeaderBytes);
    else owner.cancel(callId);
    this.#server.replies.error(callId, error);
    this.#server.replies.flush();
  }

  /**
   * A client can send watch requests faster than they can be dispatched one by one, and other calls would queue behind
   * them. In a burst, a run of them is therefore authenticated and accounted for only once.
   */
  #deliverWatchRequests(): void {
    const { record } = this.#call;
    const { recordStart, bytesLeft } = record;
    const skipped = bytesLeft > watchBurstBytes ? record.skipSimilarMessages(watchRunMax - 1) : 0;
    this.#load?.watchRecord(record, 1 + skipped);
    this.#call.serveLocally(recordStart);
  }

  #deliverMessage(owner: CallOwner): void {
    if (owner === this.#leases && this.#authorizer.isEnabled) this.#renewLeaseIfPermitted();
    else owner.message?.(...this.#call.idAndRequest());
  }

  /** Handles a keepalive request. Renewing a lease requires write permission on its keys. */
  #renewLeaseIfPermitted(): void {
    const { callId } = this.#call.record;
    const { low, high } = renewedLease(...this.#call.request());
    const renew = (): void => this.#leases.message(...this.#call.idAndRequest());
    this.#authorizer.ifMayRenew(low, high, renew, (error) => this.#leases.failStream(callId, error));
  }

  #watch(): void {
    this.#load?.watchRecord(this.#call.record);
    this.#openStream();
    this.#call.serveLocally();
  }

  #openStream(): void {
    const { callId, method, flags } = this.#call.record;
    this.#streams.set(callId, { method, flags });
    this.#trackLeaderRequirement();
    this.#identities.opened(this.#call.record);
  }

  /** If the client requires a leader, arranges for its stream to fail when this member has none. */
  #trackLeaderRequirement(): void {
    const { callId, flags, method } = this.#call.record;
    if ((flags & CallFlag.RequireLeader) !== 0) this.#leaderStreams.add(callId, method);
  }

  #compact(): void {
    if (this.#call.requireWellFormed(CompactionRequestDescriptor))
      this.#authorizer.ifAdministrator(() => this.#call.propose(RequestField.Compaction));
  }

  #leaseGrant(): void {
    const { bytes, messageStart, messageEnd, callId, caller } = this.#call.record;
    const text = validate(LeaseGrantRequestDescriptor, bytes, messageStart, messageEnd);
    const parseError = text === undefined ? undefined : unmarshalRequestError(text);
    if (!this.#kv.requireValidWrite(RequestField.LeaseGrant, parseError)) return;
    if (!this.#authorizer.requireUser()) return;
    const error = this.#leases.grant(bytes, messageStart, messageEnd, callId, caller);
    if (error !== null) this.#call.fail(error);
  }

  #leaseRevoke(): void {
    if (this.#call.requireWellFormed(LeaseRevokeRequestDescriptor) && this.#authorizer.requireUser())
      this.#call.propose(RequestField.LeaseRevoke);
  }

  #leaseKeepAlive(): void {
    this.#openStream();
    this.#leases.open(this.#call.record.callId);
  }

  #leaseTimeToLive(): void {
    if (!this.#call.requireWellFormed(LeaseTimeToLiveRequestDescriptor) || !this.#authorizer.requireUser()) return;
    const { ID, keys } = decodeLeaseTimeToLiveRequest(...this.#call.request());
    const run = (): void => this.#leases.timeToLive(...this.#call.idAndRequest());
    if (!keys) return run();
    this.#authorizer.ifPermitted(Permission.ReadLease, lowOf(ID), highOf(ID), run);
  }

  #leaseLeases(): void {
    if (!this.#call.requireWellFormed(LeaseLeasesRequestDescriptor)) return;
    this.#authorizer.ifPermitted(Permission.ReadLeases, 0, 0, () => this.#leases.list(this.#call.record.callId));
  }

  #alarm(): void {
    if (!this.#call.requireWellFormed(AlarmRequestDescriptor)) return;
    const { bytes, messageStart, messageEnd } = this.#call.record;
    const request = decodeAlarmRequest(bytes, messageStart, messageEnd);
    const { action } = request;
    const propose = (): void => {
      if (isFatalAlarm(request, this.#server.core.clusterVersion))
        this.#call.fail(new EtcdError(GrpcCode.InvalidArgument, "etcdserver: unknown alarm type"));
      else if (action === AlarmAction.DEACTIVATE && request.alarm === AlarmType.NOSPACE) this.#disarmNoSpace(request);
      else if (action >= 0 && action <= alarmActionMax) this.#call.propose(RequestField.Alarm);
      // An unknown action crashes an etcd member, so none is ever proposed.
      else this.#call.fail(new EtcdError(GrpcCode.InvalidArgument, "etcdserver: unknown alarm action"));
    };
    if (action !== AlarmAction.GET) this.#authorizer.ifAdministrator(propose);
    else if (this.#authorizer.requireUser()) propose();
  }

  /** Clients see a member's disk alarm under the member's own ID, so a request with that ID clears both alarms. */
  #disarmNoSpace(request: AlarmRequest): void {
    const { space, requests } = this.#server.core;
    const memberID = diskAlarmIdOf(request.memberID);
    if (!space.isRaisedFor(memberID)) return this.#call.propose(RequestField.Alarm);
    if (space.isRaisedFor(request.memberID)) requests.enqueueInternal(RequestField.Alarm, encodeAlarmRequest(request));
    const message = encodeAlarmRequest({ ...request, memberID });
    const { callId, caller } = this.#call.record;
    const error = requests.propose(RequestField.Alarm, message, 0, message.length, callId, caller);
    if (error !== null) this.#call.fail(error);
  }

  #memberList(): void {
    if (!this.#call.requireWellFormed(MemberListRequestDescriptor)) return;
    const { bytes, messageStart, messageEnd } = this.#call.record;
    if (decodeMemberListRequest(bytes, messageStart, messageEnd).linearizable) this.#call.readLinearizable();
    else this.#call.serveLocally();
  }

  #usage(): void {
    if (!this.#call.requireWellFormed(UsageRequestDescriptor)) return;
    if (decodeUsageRequest(...this.#call.request()).serializable) this.#call.serveLocally();
    else this.#call.readLinearizable();
  }

  #loadList(): void {
    if (!this.#call.requireWellFormed(LoadRequestDescriptor)) return;
    this.#authorizer.ifAdministrator(() => {
      if (this.#load === null)
        return this.#call.fail(new EtcdError(GrpcCode.Unimplemented, "etcdserver: load accounting is disabled"));
      const { clusterId, memberId, core, replies, containment } = this.#server;
      const header = { clusterId, memberId, raftTerm: core.term };
      const response = { header, ...this.#load.report(), growingPrefix: containment?.prefix };
      replies.respond(this.#call.record.callId, encodeLoadResponse(response));
    });
  }

  #clusterCall(name: ClusterMethod): void {
    if (!this.#call.requireWellFormed(clusterRequests[name])) return;
    // As in etcd a new member's URLs are validated before the caller is authorized.
    const error = name === "memberAdd" ? validateMemberAdd(...this.#call.request()) : null;
    if (error !== null) this.#call.fail(error);
    else
      this.#authorizer.ifAdministrator(() =>
        this.#cluster[name](...this.#call.idAndRequest(), this.#identities.tokenOf(this.#call.record)),
      );
  }

  #tenantChange(): void {
    if (!this.#call.requireWellFormed(TenantChangeRequestDescriptor)) return;
    this.#authorizer.ifAdministrator(() => {
      const { callId, caller } = this.#call.record;
      this.#server.core.tenants.change(callId, caller, ...this.#call.request());
    });
  }

  #localCall(request: MessageDescriptor): void {
    if (this.#call.requireWellFormed(request)) this.#call.serveLocally();
  }

  #linearizableCall(request: MessageDescriptor): void {
    if (this.#call.requireWellFormed(request)) this.#call.readLinearizable();
  }

  #proposeCall(request: MessageDescriptor, field: number): void {
    if (this.#call.requireWellFormed(request)) this.#call.propose(field);
  }

  #authenticate(): void {
    this.#auth.loginStarted(this.#call.record.callId);
    this.#linearizableCall(AuthenticateRequestDescriptor);
  }

  #authCall(name: "userAdd" | "roleAdd" | "changePassword", request: MessageDescriptor): void {
    const { callId, caller } = this.#call.record;
    if (this.#call.requireWellFormed(request)) this.#auth[name](callId, caller, ...this.#call.request());
  }

  #snapshot(): void {
    if (!this.#call.requireWellFormed(SnapshotRequestDescriptor)) return;
    this.#authorizer.ifAdministrator(() => {
      const [callId, bytes, start, end] = this.#call.idAndRequest();
      const catchUp = new SnapshotCatchUp(this.#server, bytes.subarray(start, end), this.#logger);
      if (!this.#server.snapshots.start(callId, catchUp)) this.#call.fail(new ErrTooManyRequests());
    });
  }

  /** Locks and elections are served by the HTTP thread. */
  #handOver(): void {
    const error = this.#handedOver.start(this.#call.record);
    if (error !== null) this.#call.fail(error);
    else if (servedMethods[this.#call.record.method]!.serverStreams) this.#trackLeaderRequirement();
  }
}
