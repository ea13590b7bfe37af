/**
 * Handles the Raft messages, snapshots and RPCs that the peer network delivers to this member.
 *
 * Thread: main.
 */
import { Permission } from "../../apply/index.js";
import type { Tokens } from "../../state/auth/index.js";
import { EtcdError, ErrDiverged, ErrLearnerNotReady, ErrUnhealthy } from "../../proto/errors/index.js";
import { serverVersionText, type Member } from "../../state/membership/index.js";
import type {
  MemberView,
  PeerRpcCallback,
  PeerGuard,
  PeerHandler,
  PeerRpcRequest,
  PeerTopic,
  SnapshotBytes,
} from "../../peer/index.js";
import { none, type Message, type SnapshotMessage } from "../../raft/index.js";
import type { ConfChangeOutcome } from "../cluster/conf-changes.js";
import type { MemberHashes } from "../cluster/member-hashes.js";
import type { AutoMaintenance } from "../maintenance/auto-maintenance.js";
import type { MemberSnapshots } from "../raft/snapshot-sender.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import type { Start } from "../bootstrap/start.js";
import { anonymousCaller, invalidTokenCaller } from "../requests/callers.js";
import type { MemberCore } from "./member-core.js";

/** One handler per peer RPC. */
type RpcHandlers = { readonly [T in PeerTopic]: (request: PeerRpcRequest<T>, done: PeerRpcCallback<T>) => void };

interface PeerServiceOptions {
  readonly core: MemberCore;
  readonly identity: MemberIdentity;
  readonly start: Pick<Start, "admits" | "configuredId">;
  readonly electionMs: number;
  readonly snapshots: MemberSnapshots;
  /** If omitted, HashKV requests from peers get a null response. */
  readonly hashes?: Pick<MemberHashes, "hashAt">;
  /** Identifies callers that are not members. Without it, they are all anonymous. */
  readonly tokens?: Pick<Tokens, "find">;
  /** If omitted, this member makes no maintenance reports. */
  readonly maintenance?: Pick<AutoMaintenance, "report">;
  /** If omitted, peers are not checked for divergence. */
  readonly guard?: PeerGuard | undefined;
  /** Whether --backup-to is set. */
  readonly backsUp?: boolean;
  /** Called after messages that end with a heartbeat have been processed. */
  readonly heartbeatReceived?: () => void;
  /** Called when this member has been removed from its cluster. */
  readonly removed: () => void;
}

export class PeerService implements PeerHandler {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly guard: PeerGuard | undefined;
  readonly #options: PeerServiceOptions;
  readonly #handlers: RpcHandlers = {
    version: (_request, done) => {
      const { backsUp = false } = this.#options;
      done({ value: { server: serverVersionText, cluster: this.#clusterVersion, runsEtcdTs: true, backsUp } });
    },
    members: (_request, done) => done({ value: { clusterId: this.clusterId, members: this.#members } }),
    hashKv: ({ revision }, done) => this.#handleHashKv(revision, done),
    promote: (request, done) => this.#promoteIfReady(request, done),
    renewLease: (request, done) => this.#options.core.peerLeases.renew(request, done),
    leaseTimeToLive: (request, done) => this.#options.core.peerLeases.timeToLive(request, done),
    replaceMember: (request, done) =>
      this.#options.core.cluster.replacements.rejoin(request, ({ error }, added) =>
        done(error === null ? { value: added!.id } : { error }),
      ),
    readiness: (request, done) => this.#options.core.cluster.readiness.report(request, (value) => done({ value })),
    maintenance: (_request, done) => this.#handleMaintenance(done),
    health: (_request, done) => this.#handleHealth(done),
    bid: ({ id, priority }, done) =>
      this.#options.core.priority.receiveBid(id, priority, (value) => done(value === null ? null : { value })),
    // While a snapshot is installed, neither the store nor the Raft log tells which members have run.
    view: (_request, done) => done(this.#options.core.raft.isInstalling ? null : { value: this.#view }),
    downgradeEnabled: (_request, done) => this.#handleDowngradeEnabled(done),
  };

  constructor(options: PeerServiceOptions) {
    this.#options = options;
    this.guard = options.guard;
    this.memberId = options.identity.memberId;
    this.clusterId = options.identity.clusterId;
  }

  get #view(): MemberView {
    const { core, identity, start } = this.#options;
    const { term, log, leader, appliedIndex } = core.raft.node;
    return {
      ...identity,
      members: this.#members,
      configuredId: start.configuredId,
      // A restored Raft log starts after a snapshot.
      isFounding: term === 1 && log.prevIndex === 0,
      leaderId: leader,
      appliedIndex,
      usedIds: core.cluster.usedIds.list(),
    };
  }

  receive(received: readonly Message[]): void {
    const { core, start } = this.#options;
    const messages = core.hasHadLeader ? received : received.filter(({ from }) => start.admits(from));
    if (messages.length === 0) return;
    try {
      this.#options.core.receiveAll(messages);
      if (messages[messages.length - 1]!.kind === "heartbeat") this.#options.heartbeatReceived?.();
    } catch (error) {
      // The network would treat the exception as a malformed message and only close the connection. But Raft's state
      // may be partly modified, so rethrow it as an uncaught exception to make the member exit.
      process.nextTick(() => {
        throw error;
      });
      throw error;
    }
  }

  get isOffline(): boolean {
    return this.#options.core.withdrawal.isOffline;
  }

  async receiveSnapshot(message: SnapshotMessage, bytes: SnapshotBytes): Promise<void> {
    const { core, snapshots, start } = this.#options;
    if (!start.admits(message.from)) throw new ErrUnhealthy();
    try {
      await snapshots.keep(message, bytes);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOSPC") core.symptoms.droppedForSpace();
      throw error;
    }
    this.receive([message]);
    const { index } = message.snapshot;
    // A duplicate snapshot has the same file name as the first copy, which may still be needed.
    if (!core.raft.needsSnapshot(index)) await snapshots.drop(index);
  }

  openStore(): Promise<SnapshotBytes> {
    if (this.#options.core.isDiverged || this.guard?.isDisputed === true) return Promise.reject(new ErrDiverged());
    return new Promise((resolve, reject) =>
      this.#options.snapshots.open(none, (store) => (store instanceof Error ? reject(store) : resolve(store.bytes))),
    );
  }

  unreachable(id: bigint): void {
    this.#options.core.unreachable(id);
  }

  peerDisconnected(id: bigint): void {
    this.#options.core.peerDisconnected(id);
  }

  peerExited(id: bigint): void {
    this.#options.core.peerExited(id);
  }

  isRemoved(id: bigint): boolean {
    return this.#options.core.cluster.view.removed.has(id);
  }

  /** While a leader replicates to this member, only that leader knows. Another peer may run on a leftover volume. */
  removed(id: bigint): void {
    const { core, electionMs, removed } = this.#options;
    const isLed = core.isLeader || (core.leader !== none && core.symptoms.leaderSilentMs < electionMs);
    if (!isLed || id === core.leader) removed();
  }

  handleRequest<T extends PeerTopic>(request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    const topic: T = request.topic;
    this.#handlers[topic](request, done);
  }

  get #clusterVersion(): string {
    return this.#options.core.clusterVersion ?? "not_decided";
  }

  get #members(): readonly Member[] {
    const members = [...this.#options.core.cluster.view.members.values()];
    return members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }

  #promoteIfReady(request: PeerRpcRequest<"promote">, done: PeerRpcCallback<"promote">): void {
    const { readiness, view } = this.#options.core.cluster;
    const learner = view.members.get(request.id);
    if (request.ifReady !== true || learner === undefined) return this.#promote(request, done);
    readiness.check(learner, (missingStep) =>
      missingStep === null ? this.#promote(request, done) : done({ error: new ErrLearnerNotReady() }),
    );
  }

  #promote({ id, token, needsAdmin = false }: PeerRpcRequest<"promote">, done: PeerRpcCallback<"promote">): void {
    const { core } = this.#options;
    const { reconfiguration } = core.cluster;
    const finish = ({ members, error }: ConfChangeOutcome): void =>
      done(error === null ? { value: members } : { error });
    // Like etcd, a follower forwards such a request to the leader.
    if (needsAdmin)
      this.#checkAdmin(token, (error) =>
        error === null ? reconfiguration.promote(id, finish, token) : done({ error }),
      );
    else if (core.isLeader) reconfiguration.promoteAsLeader(id, finish, () => done(null));
    else done(null);
  }

  /** Passes null to `done` if authentication is disabled, or the token's user has the root role. */
  #checkAdmin(token: string | undefined, done: (error: EtcdError | null) => void): void {
    const { core, tokens } = this.#options;
    // The login, or the entry that enabled authentication, may not have been applied here yet.
    core.cluster.barriers.applied((error) => {
      if (error !== null) return done(error);
      const { callers, permissions } = core.requests;
      const owner = token === undefined ? undefined : tokens?.find(token);
      const caller =
        owner === undefined
          ? anonymousCaller
          : owner === null
            ? invalidTokenCaller
            : callers.ofUser(owner.user, owner.revision);
      permissions.check(caller, Permission.Administration, 0, 0, done);
    });
  }

  #handleHashKv(revision: number, respond: PeerRpcCallback<"hashKv">): void {
    const { core, hashes } = this.#options;
    // A hash that differs would make the leader raise CORRUPT for the whole cluster, and keep a voter from starting.
    if (hashes === undefined || core.isDiverged || core.cluster.view.isServingLearner) return respond(null);
    void hashes.hashAt(revision).then((hash) => respond(hash instanceof EtcdError ? { error: hash } : { value: hash }));
  }

  #handleHealth(done: PeerRpcCallback<"health">): void {
    const { core } = this.#options;
    if (core.isDiverged) done({ value: "withdrawn" });
    else core.withdrawal.reportHealth((value) => done({ value }));
  }

  #handleMaintenance(respond: PeerRpcCallback<"maintenance">): void {
    const { maintenance } = this.#options;
    if (maintenance === undefined) return respond({ value: null });
    void maintenance.report().then((value) => respond({ value }));
  }

  /** Responds with the downgrade state, read linearizably. */
  #handleDowngradeEnabled(done: PeerRpcCallback<"downgradeEnabled">): void {
    const { barriers, view } = this.#options.core.cluster;
    barriers.linearizable((error) => done(error === null ? { value: view.downgrade.enabled } : null));
  }
}
