/**
 * The core of a member: wires its components together and feeds them ticks, WAL completions, apply thread events and
 * peer messages. Client requests go through `requests`.
 *
 * Thread: main. Has no I/O, timers or clock of its own.
 */
import { bufferBytes, EntryType, fail, memoryBudget } from "../../platform/base/index.js";
import type { ActiveAlarm } from "../../apply/index.js";
import { autoCompactionRule, hasFeature } from "../../platform/config/index.js";
import type { ConfChangeType, ConfState } from "../../proto/index.js";
import {
  applyConfChange,
  withLearners,
  compareMajorMinor,
  memberIdText,
  parseVersion,
} from "../../state/membership/index.js";
import { decodeReadContext, none, type Heartbeat, type Message, type Proposal } from "../../raft/index.js";
import { Cluster } from "../cluster/cluster.js";
import { CorruptionChecks } from "../cluster/corruption-checks.js";
import { TenantSettings } from "../cluster/tenant-settings.js";
import { Publisher } from "../cluster/publisher.js";
import { KeyIndexGuard } from "./key-index-guard.js";
import { OrphanedAlarms } from "../disk/orphaned-alarms.js";
import { SpaceGuard } from "../disk/space-guard.js";
import { LeaseKeeper } from "../leases/lease-keeper.js";
import { PeerLeases } from "../leases/peer-leases.js";
import { LeaderPriority } from "../priority/leader-priority.js";
import { FirstElection } from "../raft/first-election.js";
import { HeartbeatDelays } from "../raft/heartbeat-delays.js";
import type { RaftListener, RaftLoop } from "../raft/raft-loop.js";
import { makeRaftLoop } from "../raft/make-raft-loop.js";
import { Pauses } from "../raft/pauses.js";
import type { KeyRange } from "../../storage/mvcc/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import { highestOwnSequence } from "../requests/request-header.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { Requests, requestTimeoutMs } from "../requests/requests.js";
import { Waiters } from "../requests/waiters.js";
import { AutoCompaction } from "../maintenance/auto-compaction.js";
import { Symptoms } from "../withdrawal/symptoms.js";
import { Withdrawal } from "../withdrawal/withdrawal.js";
import type { MemberCounters, MemberState, MemberDependencies } from "./member-dependencies.js";

/** Default interval between checkpoints of a lease. */
const leaseCheckpointMs = 5 * 60 * 1000;

/** Maximum bytes of forwarded proposals that are held. Further ones are dropped and time out. */
const heldBytesMax = bufferBytes("heldPeerProposals");

/** Notified of auth changes and logins after the core has processed them. */
export interface AuthListener {
  authEvent(event: Extract<ApplyEvent, { type: "auth" | "credentials" | "grant" }>): void;
}

export class MemberCore implements RaftListener {
  readonly #dependencies: MemberDependencies;
  readonly #waiters = new Waiters();
  /** Drives Raft, writes the WAL, and passes committed entries to the apply thread. */
  readonly raft: RaftLoop;
  readonly requests: Requests;
  /** Membership, versions, leadership. */
  readonly cluster: Cluster;
  /** Per-tenant settings. */
  readonly tenants: TenantSettings;
  /** The lease clock and the RPCs that need it. */
  readonly leases: LeaseKeeper;
  /** Lease RPCs that followers forward to this member as their leader. */
  readonly peerLeases: PeerLeases;
  /** Quota, disk and the NOSPACE alarm. */
  readonly space: SpaceGuard;
  readonly keyIndex: KeyIndexGuard;
  /** Corruption checks. Null if no hash source was provided. */
  readonly corruption: CorruptionChecks | null;
  /** Takes the member out of service while it is sick. */
  readonly withdrawal: Withdrawal;
  readonly symptoms: Symptoms;
  readonly priority: LeaderPriority;
  readonly #orphanedAlarms: OrphanedAlarms;
  readonly #publisher: Publisher;
  readonly #autoCompaction: AutoCompaction | null;
  readonly #authListeners: AuthListener[] = [];
  readonly #heartbeats: HeartbeatDelays;
  readonly #firstElection: FirstElection;
  readonly #pauses: Pauses;
  #leaderChanges = 0;
  /** When the process of the last known leader was seen to exit, or −Infinity if it was not. */
  #leaderExitedMs = -Infinity;
  /** Peers' proposals that are held during an election or a transfer, after a pause, or while the disk is full. */
  #held: Proposal[] = [];
  /** When each held proposal arrived. */
  readonly #heldSinceMs = new WeakMap<Proposal, number>();
  #heldBytes = 0;
  #isDiverged = false;
  #isQuarantined = false;
  #resolveDiverged = (): void => {};
  /** Resolves when `isDiverged` first becomes true. The member may then never become `ready`. */
  readonly diverged = new Promise<void>((resolve) => (this.#resolveDiverged = resolve));
  #resolveQuarantined = (): void => {};
  readonly quarantined = new Promise<void>((resolve) => (this.#resolveQuarantined = resolve));

  constructor(dependencies: MemberDependencies, state: MemberState) {
    const { config, identity, prng, startMs } = dependencies;
    const { ready, log } = state;
    this.#dependencies = dependencies;
    const ids = new RequestIdGenerator(identity.memberId, startMs);
    ids.startAbove(highestOwnSequence(log.batches, ids), prng);
    const firstContext = prng.uint32() * 2 ** 20;
    const waiters = this.#waiters;
    const raft = makeRaftLoop(dependencies, state, { waiters, ids, listener: this });
    const pauses = (this.#pauses = new Pauses(raft.node, config, dependencies.nowMs));
    const requests = new Requests({ ...dependencies, raft, pauses, ids, waiters, firstContext, auth: ready.auth });
    const parts = { ...dependencies, raft, requests, timeoutMs: requestTimeoutMs(config) };
    this.raft = raft;
    this.#heartbeats = new HeartbeatDelays(config.heartbeatInterval, dependencies.logger);
    this.#firstElection = new FirstElection(dependencies);
    this.requests = requests;
    this.cluster = new Cluster({ ...parts, pauses, ids }, { ...state, ...ready }, log);
    const { barriers, bids, leaderCalls, survey, transfer, view } = this.cluster;
    this.tenants = new TenantSettings({ ...parts, view }, ready.tenants);
    const checkpointMs = dependencies.leaseCheckpointMs ?? leaseCheckpointMs;
    const checkpointIntervalMs = hasFeature(config, "LeaseCheckpoint") ? checkpointMs : Infinity;
    const renewsFast = hasFeature(config, "FastLeaseKeepAlive");
    this.leases = new LeaseKeeper({ ...parts, pauses, barriers, leaderCalls, checkpointIntervalMs, renewsFast });
    this.leases.restore(ready.leases);
    this.peerLeases = new PeerLeases({ leases: this.leases, raft, requests });
    this.#publisher = new Publisher(parts, ready.clusterVersion);
    const symptoms = new Symptoms({ ...parts, view, barriers });
    const withdrawal = new Withdrawal({
      ...parts,
      symptoms,
      survey,
      view,
      transfer,
      barriers,
      publisher: this.#publisher,
    });
    this.symptoms = symptoms;
    this.withdrawal = withdrawal;
    this.priority = new LeaderPriority({ ...parts, node: raft.node, view, bids, transfer });
    this.space = new SpaceGuard(
      { ...parts, view, withdrawal, symptoms },
      this.#publisher,
      parts.timeoutMs,
      ready.alarms,
    );
    this.#orphanedAlarms = new OrphanedAlarms({ ...parts, view, space: this.space }, ready.term);
    this.keyIndex = new KeyIndexGuard({
      progress: dependencies.apply.progress,
      bytesMax: memoryBudget().keyIndexBytesMax,
      logger: dependencies.logger,
    });
    const rule = autoCompactionRule(config);
    this.#autoCompaction = rule === null ? null : new AutoCompaction({ ...parts, rule });
    const { hashes } = dependencies;
    this.corruption =
      hashes === undefined
        ? null
        : new CorruptionChecks({
            ...parts,
            hashes,
            progress: dependencies.apply.progress,
            barriers,
            view,
            localId: identity.memberId,
            periodicMs: config.corruptCheckTime,
            compactionsMs: hasFeature(config, "CompactHashCheck") ? config.compactHashCheckTime : 0,
          });
  }

  /** The leader's member ID, or 0n if no leader is known. */
  get leader(): bigint {
    return this.raft.leader;
  }
  /**
   * Whether calls that require a leader are served. This stays true for two election timeouts after the leader's process
   * has exited, which is the longest that etcd takes to notice, and that an election takes to start. The old leader's
   * clients reconnect during that time, and Kubernetes lists all objects again if a watch is rejected.
   */
  get presumesLeader(): boolean {
    const { config, nowMs } = this.#dependencies;
    return this.leader !== none || nowMs() < this.#leaderExitedMs + 2 * config.electionTimeout;
  }
  get isLeader(): boolean {
    return this.raft.isLeader;
  }
  get term(): number {
    return this.raft.term;
  }
  get commitIndex(): number {
    return this.raft.commitIndex;
  }
  /** Whether this process has heard from a leader, or has been one. */
  get hasHadLeader(): boolean {
    return this.#leaderChanges > 0;
  }
  /** The cluster version, such as "3.7.0". Null until one is set; the v3 API is not served before then. */
  get clusterVersion(): string | null {
    return this.cluster.view.version;
  }
  get alarms(): readonly ActiveAlarm[] {
    return this.space.alarms;
  }
  /** Resolves once this member's attributes are known to the cluster and it may serve clients. */
  get ready(): Promise<void> {
    return this.#publisher.published;
  }
  /** Resolves once the cluster has a version, or has no leader to set one. */
  get capable(): Promise<void> {
    return this.#publisher.capable;
  }
  /** Resolves once calls may be dispatched. A diverged member accepts them only to report its state. */
  get acceptsCalls(): Promise<unknown> {
    return Promise.race([Promise.all([this.ready, this.capable]), this.diverged]);
  }
  /** Counters for metrics. */
  get counters(): MemberCounters {
    const { proposals, reads } = this.requests;
    return {
      leaderChanges: this.#leaderChanges,
      proposalsFailed: proposals.failedCount,
      proposalsPending: this.#waiters.open,
      slowReads: reads.slowCount,
      failedReads: reads.failedCount,
      lateHeartbeats: this.#heartbeats.count,
    };
  }

  /** Resolves to the maximum size of the previous values that a delete of this range would return now. */
  async previousBytes(range: KeyRange): Promise<number> {
    return (await this.#dependencies.apply.measureDelete?.([range]))?.previousBytes ?? 0;
  }

  /** Whether the member's data may differ from the cluster's, so that it must not be served. */
  get isDiverged(): boolean {
    return this.#isDiverged;
  }
  get isQuarantined(): boolean {
    return this.#isQuarantined;
  }

  setDiverged(isDiverged: boolean): void {
    this.#isDiverged = isDiverged;
    if (isDiverged) this.#resolveDiverged();
    // Clients could not renew their leases, so these restart as after an election.
    else if (this.isLeader) for (const isLeader of [false, true]) this.leases.leadershipChanged(isLeader);
    this.#dependencies.stateChanged();
  }

  /** Stops taking part in Raft for the rest of this run, so that the member's data is neither changed nor spread. */
  quarantine(): void {
    this.#isQuarantined = true;
    this.#resolveQuarantined();
    this.#dependencies.network.setMembers([]);
    this.raft.node.stepDown();
    this.raft.pump();
    this.setDiverged(true);
  }

  #peerIds(): readonly bigint[] {
    const { voters, learners, learnersNext } = this.raft.node.confState;
    return [...voters, ...learners, ...learnersNext].filter((id) => id !== this.#dependencies.identity.memberId);
  }

  /** Handles Raft messages from peers. They share one WAL write and one write to each peer. */
  receiveAll(messages: readonly Message[]): void {
    if (this.#isQuarantined) return;
    const { node } = this.raft;
    this.raft.writes.poll();
    // A follower that is short of memory drops entries, as a network may. The leader then sends them again.
    const dropsEntries = this.raft.isBacklogged || this.#dependencies.garbage?.isPaused === true;
    let isLeaderHeard = false;
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!;
      if (message.from === this.leader) {
        isLeaderHeard = true;
        this.symptoms.leaderHeard();
      }
      if (message.kind === "append") {
        // Without a rejection, the leader does not keep resending entries for which there is no space.
        if ((!dropsEntries || message.entries.length === 0) && this.space.admits(message)) node.receive(message);
      } else if (message.kind === "proposal") this.#receiveProposal(message);
      else if (node.receive(message) === "logLost" && message.kind === "heartbeat") this.#failOnLogLoss(message);
      else if (message.kind === "timeoutNow") this.priority.chosen();
    }
    if (isLeaderHeard) this.requests.proposals.leaderHeard();
    this.raft.pump();
    this.#dependencies.replies.flush();
  }

  #receiveProposal(message: Proposal): void {
    if (this.#pauses.isLeaderInDoubt || (this.isLeader && !this.space.admits(message))) return this.#hold(message);
    const outcome = this.raft.node.receive(message);
    if (outcome === "transferring") return this.#hold(message);
    if (outcome !== "noLeader") return;
    // A membership change is dropped, because the cluster may no longer pass the checks that its sender made.
    if (message.entries.every(({ types }) => types.every((type) => type === EntryType.Normal))) this.#hold(message);
  }

  #hold(message: Proposal): void {
    const bytes = message.entries.reduce((sum, batch) => sum + batch.bytes.length, 0);
    if (this.#heldBytes + bytes > heldBytesMax) return;
    if (!this.#heldSinceMs.has(message)) this.#heldSinceMs.set(message, this.#dependencies.nowMs());
    this.#heldBytes += bytes;
    this.#held.push(message);
  }

  /** Resubmits the held proposals. They are held again if there is still no leader that accepts them. */
  #resubmitHeld(): void {
    if (this.#held.length === 0) return;
    // After the request timeout, no client waits for a proposal.
    const oldestMs = this.#dependencies.nowMs() - requestTimeoutMs(this.#dependencies.config);
    const held = this.#held.filter((message) => this.#heldSinceMs.get(message)! >= oldestMs);
    this.#held = [];
    this.#heldBytes = 0;
    this.receiveAll(held);
  }

  /**
   * Exits because the WAL has lost entries that this member acknowledged. It must not vote or acknowledge anything
   * again.
   */
  #failOnLogLoss({ commit, from }: Heartbeat): void {
    this.#dependencies.onLogLoss?.();
    this.#dependencies.fatal(
      `tocommit(${commit}) is out of range [lastIndex(${this.raft.lastIndex})]. Was the raft log corrupted, truncated, or lost?`,
      { "local-member-id": memberIdText(this.#dependencies.identity.memberId), "remote-peer-id": memberIdText(from) },
    );
  }

  /** Called when messages to peer `id` were dropped because it is unreachable. */
  unreachable(id: bigint): void {
    this.raft.node.unreachable(id);
    this.raft.pump();
  }

  /** Called when the stream that carries proposals to peer `id` has closed. */
  peerDisconnected(id: bigint): void {
    if (id === this.leader) this.requests.proposals.leaderDisconnected();
  }

  /** Called when the process of peer `id` has exited. */
  peerExited(id: bigint): void {
    if (id !== this.leader) return;
    this.#leaderExitedMs = this.#dependencies.nowMs();
    this.requests.proposals.leaderLost(id);
    this.raft.node.leaderExited();
    this.raft.pump();
    this.#dependencies.replies.flush();
  }

  /** Starts the member: performs Raft's pending work, and campaigns at once if it is the only voter. */
  start(): void {
    this.cluster.syncMembership();
    this.raft.pump();
    this.#campaignIfSoleVoter();
  }

  /** The sole voter need not wait for an election timeout, because no other member could be the leader. */
  #campaignIfSoleVoter(): void {
    const { node } = this.raft;
    if (node.leader !== none || node.role !== "follower" || this.#isQuarantined) return;
    const { voters, votersOutgoing } = node.confState;
    if (voters.length + votersOutgoing.length !== 1 || voters[0] !== this.#dependencies.identity.memberId) return;
    node.campaign();
    this.raft.pump();
  }

  /** Must be called once per heartbeat interval. */
  tick(): void {
    const now = this.#dependencies.nowMs();
    const { cluster, isLeader, raft, requests, space } = this;
    this.#pauses.tick(now);
    raft.tick();
    const stalledMs = raft.writes.stalledMs(now);
    // A member with a stalled disk cannot lead, so it should not campaign either.
    if (isLeader || !(this.#isQuarantined || cluster.transfer.isStalled(stalledMs))) {
      raft.node.tick();
      this.#firstElection.tick(raft.node, now);
    }
    requests.proposals.proposeHeld();
    requests.reads.tick(now);
    raft.pump();
    this.#heartbeats.sent(now, isLeader ? () => this.#peerIds() : null);
    this.#resubmitHeld();
    raft.truncateLog();
    requests.proposals.expire(now, cluster);
    this.#publish();
    cluster.tick(stalledMs);
    const { progress } = this.#dependencies.apply;
    this.#autoCompaction?.tick(now, {
      revision: progress.revision,
      compactRevision: progress.compactRevision,
      isLeader: this.isLeader,
      isCorrupt: space.isCorrupt || this.#isDiverged,
    });
    this.corruption?.tick(now);
    this.symptoms.tick();
    if (cluster.view.isServingLearner) this.#forgetSilentLeader();
    if (!this.#isQuarantined) this.withdrawal.tick();
    cluster.transfer.review(this.withdrawal);
    this.priority.tick(this.withdrawal.isFitToLead && this.#publisher.isPublished && !this.#isDiverged);
    space.tick();
    this.#orphanedAlarms.check(now);
    this.tenants.tick();
    if (!this.#isDiverged) this.leases.tick();
    this.#dependencies.replies.flush();
    requests.checkUnblocked();
  }

  /**
   * A learner never campaigns, so Raft would keep its leader indefinitely. Clients that require a leader must learn of
   * the loss as they do on a voter.
   */
  #forgetSilentLeader(): void {
    if (this.symptoms.leaderSilentMs < 2 * this.#dependencies.config.electionTimeout) return;
    this.raft.node.stepDown();
    this.raft.pump();
  }

  /**
   * Lets the member publish its attributes once its WAL shows that it has heard from a leader. Peers will report that
   * its ID has run, and after a crash the member must be able to tell that it was the one (`stageOf`).
   */
  #publish(): void {
    if (this.#publisher.isPublished) return;
    const { node } = this.raft;
    const isRecorded = node.log.lastIndex === 0 ? node.isAllDurable : node.log.termAt(node.durableIndex) > 1;
    if (isRecorded) this.#publisher.tick(this.#dependencies.nowMs());
  }

  /** Called when the WAL has made everything up to `token` durable. */
  onDurable(token: number): void {
    this.raft.durable(token);
    if (!this.#publisher.isPublished) queueMicrotask(() => this.#publish());
    this.#dependencies.replies.flush();
  }

  /** Called when the apply thread reports progress. */
  onProgress(): void {
    this.raft.applied();
    this.cluster.entriesApplied();
    this.#campaignIfSoleVoter();
    this.requests.checkUnblocked();
  }

  leaderChanged(leader: bigint, before: bigint): void {
    const { proposals, reads } = this.requests;
    const wasLeader = before === this.raft.node.id;
    const isFailover = this.#leaderChanges > 0 && !this.priority.wasChosen;
    if (this.isLeader || wasLeader)
      this.leases.leadershipChanged(this.isLeader, isFailover ? this.symptoms.leaderSilentMs : Infinity);
    if (this.isLeader) this.priority.becameLeader();
    if (wasLeader) proposals.leaderLost(before);
    this.#dependencies.stateChanged();
    this.#publisher.leaderChanged(leader !== none);
    if (leader !== none) {
      this.#leaderChanges++;
      this.#leaderExitedMs = -Infinity;
      this.symptoms.leaderHeard();
      proposals.leaderChanged();
      reads.resend(this.#dependencies.nowMs());
    }
    // Deferred because the `pump` that reported the change is still running.
    queueMicrotask(() => this.#afterLeaderChange());
  }

  #afterLeaderChange(): void {
    this.#resubmitHeld();
    this.#orphanedAlarms.check(this.#dependencies.nowMs());
    this.#publish();
    this.cluster.leaderChanged();
    this.#dependencies.replies.flush();
  }

  committedIn(term: number): void {
    this.requests.proposals.committedIn(term);
  }

  readConfirmed(context: Uint8Array, index: number): void {
    this.requests.reads.confirmed(decodeReadContext(context), index, this.#dependencies.nowMs());
  }

  /** Handles an event from the apply thread. */
  onApplyEvent(event: ApplyEvent): void {
    switch (event.type) {
      case "confChange":
      case "jointChange":
        if (event.type === "confChange") this.#verifyConfChange(event);
        this.raft.confChangeApplied(event.index, event.confState);
        this.cluster.applied(event);
        this.cluster.entriesApplied();
        this.#dependencies.stateChanged();
        this.#campaignIfSoleVoter();
        break;
      case "clusterVersion":
        if (isDowngrade(this.clusterVersion, event.version)) this.raft.cutUpTo(event.index);
        this.cluster.applied(event);
        this.#dependencies.stateChanged();
        this.#publisher.clusterVersionSet(event.version);
        break;
      case "members":
        // Only this run's own proposal counts. One from a previous run is replayed from the WAL while later entries are
        // still unapplied.
        if (event.isOwn) this.#publisher.membersChanged(event.members);
        this.cluster.applied(event);
        if (this.#publisher.isPublished && this.clusterVersion === null)
          this.cluster.versions.check(this.#dependencies.nowMs());
        break;
      case "downgrade":
      case "barrier":
        this.cluster.applied(event);
        break;
      case "alarms":
        this.space.alarmsChanged(event.alarms);
        this.#orphanedAlarms.check(this.#dependencies.nowMs());
        this.#dependencies.stateChanged();
        break;
      case "installed":
        this.#installed(event);
        break;
      case "leaseKeys":
        this.peerLeases.handleLeaseKeys(event);
        break;
      case "permission":
        this.requests.permissions.handleResult(event);
        break;
      case "auth":
      case "credentials":
      case "grant":
        if (event.type === "auth") {
          this.requests.callers.state = event.auth;
          this.#dependencies.stateChanged();
        }
        for (const listener of this.#authListeners) listener.authEvent(event);
        break;
      case "tenants":
        this.requests.callers.state = event.auth;
        this.tenants.state = event.tenants;
        if (event.callId !== 0) this.requests.calls.respondWithHeader(event.callId, new Uint8Array(0));
        break;
      case "noSpace":
        this.space.appliedBeyondQuota();
        break;
    }
    this.#dependencies.replies.flush();
  }

  /** Raft takes a snapshot's configuration from the message, and the store from the file, so the two could differ. */
  #verifyConfChange({
    index,
    accepted,
    changeType,
    nodeId,
    confState,
    members,
  }: Extract<ApplyEvent, { type: "confChange" }>): void {
    const { node } = this.raft;
    // Raft may have accepted a snapshot with a newer configuration in the meantime.
    if (index <= node.appliedIndex) return;
    const changed = applyConfChange(node.confState, changeType as ConfChangeType, accepted ? nodeId : none);
    const inForce = confStateText(accepted ? withLearners(changed, members) : changed);
    const stored = confStateText(confState);
    if (inForce !== stored) fail("Raft's configuration differs from the stored one", { inForce, stored });
  }

  /** Registers a listener that responds to logins and to changes of users or roles. */
  subscribeToAuth(listener: AuthListener): void {
    this.#authListeners.push(listener);
  }

  /** Adopts the state of an installed snapshot, as if all the entries that it covers had been applied at once. */
  #installed(event: Extract<ApplyEvent, { type: "installed" }>): void {
    this.space.alarmsChanged(event.alarms);
    this.requests.callers.state = event.auth;
    this.tenants.state = event.tenants;
    this.cluster.applied(event);
    this.#dependencies.stateChanged();
    if (event.clusterVersion !== null) this.#publisher.clusterVersionSet(event.clusterVersion);
    this.#publisher.membersChanged(event.members);
    this.raft.installed(event.index);
    this.cluster.entriesApplied();
  }
}

function confStateText({ voters, learners }: ConfState): string {
  return [voters, learners].map((ids) => ids.map(memberIdText).join()).join(";");
}

function isDowngrade(from: string | null, to: string): boolean {
  const [before, after] = [parseVersion(from ?? ""), parseVersion(to)];
  return before !== undefined && after !== undefined && compareMajorMinor(after, before) < 0;
}
