/**
 * One simulation run: the members, network, clients and faults of a scenario, on one timeline. In the first phase,
 * faults are injected. They then heal, possibly on a quorum first, and all outstanding requests must complete (liveness). At the end, all members
 * must have equal state and the clients' history must be linearizable.
 */
import { EntryType } from "../../src/platform/base/index.js";
import { makeConfig, type Config, type OptionName } from "../../src/platform/config/index.js";
import {
  clusterIdOf,
  diskAlarmIdOf,
  memberIdOf,
  replacementOf,
  type Member,
} from "../../src/state/membership/index.js";
import { AlarmType, type AlarmRequest } from "../../src/proto/index.js";
import type { Message, Outcome as RaftOutcome } from "../../src/raft/index.js";
import { requestTimeoutMs } from "../../src/server/index.js";
import { lmdbBackendDefaults, smallBuckets } from "../../src/storage/backend/index.js";
import { checkAllKeys } from "./all-keys.js";
import { AuthClients } from "./auth-clients.js";
import { QuorumLiveness } from "./quorum-liveness.js";
import { Random } from "./random.js";
import { Checker, SimulationFailure } from "./checker.js";
import { Clients } from "./clients.js";
import { FaultInjector } from "./faults.js";
import { FaultCounts } from "./fault-counts.js";
import { checkKvHistory, describeCall, type KvCall } from "./kv-model.js";
import { LeaseChecks } from "./lease-checks.js";
import { LeaseClients } from "./lease-clients.js";
import { ListClients } from "./list-clients.js";
import type { Call } from "./linearizability.js";
import { healthyDisk, SimulatedMember } from "./member.js";
import { Network } from "./network.js";
import { Operator } from "./operator.js";
import type { Scenario } from "./scenario.js";
import { backendDigest } from "./state-digest.js";
import { scheduleTenantCalls } from "./tenant-calls.js";
import { Timeline } from "./timeline.js";
import type { Trace } from "./trace.js";
import { WatchClients } from "./watch-clients.js";

/** Time after healing within which all requests must complete. etcd's own request timeout is 7 s. */
const finishMs = 30_000;
/** After healing, clients skip queued operations older than this. An hour's backlog would never finish in time. */
const backlogMs = 10_000;
/** Interval of the apply thread's progress reports on a healthy disk. */
const progressReportMs = lmdbBackendDefaults.batchIntervalMs + healthyDisk.flushMs;
/** Time for members that were down to start after healing. */
const startedMs = 100;
/** Time within which a new write must succeed on every member. */
const writeMs = 30_000;
const retryMs = 100;
/** Time within which a diverged member must have compared its state with its peers'. */
const quarantineMs = 30_000;
/** Time within which a member that has lost its data must be a voter again. */
const recoveryMs = 60_000;
/** Time within which watchers must receive all events and members must finish compacting. */
const catchUpMs = 15_000;
/** Extra time allowed for a lease to expire after its TTL. */
const expirySlackMs = 5_000;
/** Time within which all members must apply all committed entries. */
const convergeMs = 20_000;

/** The result of a run. */
export interface Outcome {
  readonly failure: SimulationFailure | null;
  readonly simulatedMs: number;
  readonly events: number;
  readonly counts: Readonly<Record<string, number>>;
  /** Number of faults that took effect, by kind. */
  readonly faultCounts: Readonly<Record<string, number>>;
}

export class World {
  readonly scenario: Scenario;
  readonly timeline = new Timeline();
  readonly config: Config;
  readonly clusterId: bigint;
  readonly founders: readonly Member[];
  /** All members, in the order in which they joined. */
  readonly members: SimulatedMember[];
  readonly network = new Network(this);
  readonly checker: Checker;
  readonly clients: Clients;
  readonly operator = new Operator(this);
  readonly leaseChecks = new LeaseChecks(this);
  readonly leaseClients = new LeaseClients(this);
  readonly watchClients = new WatchClients(this);
  readonly netRandom: Random;
  readonly diskRandom: Random;
  readonly threadRandom: Random;
  readonly raftRandom: Random;
  readonly faultRandom: Random;
  readonly trace: Trace | null;
  readonly faults: FaultInjector;
  readonly faultCounts = new FaultCounts();
  readonly #byId = new Map<bigint, SimulatedMember>();
  /** Whether the fault phase is over. */
  healed = false;
  crashes = 0;
  refusals = 0;
  /** Number of snapshots that members have installed. */
  installs = 0;
  #failure: SimulationFailure | null = null;
  #finalWrites = 0;
  /** Number of forwarded proposals that a leader has dropped as overloaded since the faults healed. */
  #droppedProposals = 0;

  constructor(scenario: Scenario, trace: Trace | null = null) {
    this.scenario = scenario;
    this.trace = trace;
    const streams = [0, 1, 2, 3, 4].map((stream) => new Random(scenario.seed, stream));
    [this.netRandom, this.diskRandom, this.threadRandom, this.raftRandom, this.faultRandom] = streams as [
      Random,
      Random,
      Random,
      Random,
      Random,
    ];
    this.config = configOf(scenario);
    this.founders = Array.from({ length: scenario.members }, (_, i) => founder(i));
    this.clusterId = clusterIdOf(this.founders.map(({ id }) => id));
    this.members = this.founders.map((each, i) => new SimulatedMember(this, i, each));
    for (const member of this.members) this.#byId.set(member.id, member);
    this.checker = new Checker(
      () => this.members,
      (kind, detail) => this.fail(kind, detail),
    );
    this.checker.bootstrapIndex = this.founders.length;
    this.checker.proposed = ({ id }, entry) =>
      this.leaseChecks.proposed(this.memberOf(id)!, entry, this.checker.leaderOf(entry.term));
    this.checker.committed = (index, term) => this.leaseChecks.committed(index, term);
    this.checker.jointChangeProposed = ({ id }) => this.#checkSwap(this.memberOf(id)!);
    this.checker.voterRemoved = (id) => this.operator.checkRemoval(id);
    this.checker.oracle.alarmRaised = (request) => this.#checkAlarm(request);
    this.network.conditions = scenario.weather;
    this.clients = new Clients(this, scenario.operations);
    this.faults = new FaultInjector(this);
    if (trace !== null) trace.now = () => this.timeline.now;
  }

  /** Adds a new member to the world and starts it. */
  join(member: SimulatedMember): void {
    this.members.push(member);
    this.#byId.set(member.id, member);
    member.start();
  }

  memberOf(id: bigint): SimulatedMember | undefined {
    return this.#byId.get(id);
  }

  /** The leader of the newest term, or the first member if there is no leader. */
  get leader(): SimulatedMember {
    let found = this.members[0]!;
    for (const member of this.members) {
      const core = member.process?.core;
      if (core?.isLeader === true && core.term > (found.process?.core?.isLeader === true ? found.process.core.term : 0))
        found = member;
    }
    return found;
  }

  /** Fails the run with an invariant violation. */
  fail(kind: string, detail: string): never {
    this.#failure ??= new SimulationFailure(kind, detail);
    throw this.#failure;
  }

  /** Records an exception as the run's failure, unless it has already failed. */
  failed(error: unknown, where: string): void {
    if (this.#failure !== null) return;
    if (error instanceof SimulationFailure) this.#failure = error;
    else {
      const { message, stack } = error instanceof Error ? error : new Error(String(error));
      this.#failure = new SimulationFailure(`panic: ${message}`, `${where}: ${stack ?? ""}`);
    }
  }

  /** Checks the outcome with which a member's Raft processed a message. */
  received(member: SimulatedMember, message: Message, outcome: RaftOutcome): void {
    if (!isAllowed(outcome, message, this.scenario))
      this.fail("valid messages are accepted", `${member.name}: ${outcome} for ${message.kind}`);
    if (outcome === "overloaded" && this.healed) this.#droppedProposals++;
  }

  /** Checks that a leader exchanges a voter only for a member that has applied the Raft log, and reaches the leader. */
  #checkSwap(leader: SimulatedMember): void {
    const replacement = replacementOf(new Map(this.checker.membership.map((member) => [member.id, member])));
    if (replacement?.stage !== "catchingUp") return;
    const successor = this.memberOf(replacement.newId)!;
    if (!this.checker.hasAppliedOwnAddition(successor.id) || !this.network.hasDelivered(successor, leader))
      this.fail("a successor is ready to vote", `${leader.name} swaps a voter for ${successor.name}`);
  }

  /** Checks that an alarm has a cause: the member's quota, or full disks in every quorum. */
  #checkAlarm({ alarm, memberID }: AlarmRequest): void {
    const { name, hadQuota } = this.memberOf(memberID) ?? this.memberOf(diskAlarmIdOf(memberID))!;
    const hasSpace = !hadQuota && this.checker.hasAlwaysBeenQuorum((id) => this.memberOf(id)?.hasBeenFull !== true);
    if (alarm !== AlarmType.NOSPACE || hasSpace) this.fail("no false alarm", `alarm ${alarm} for ${name}`);
    this.faultCounts.note("NOSPACE raised");
  }

  /** Checks that the last event has left no message in a queue, where it would wait for an unrelated event. */
  #checkFlushed(): void {
    for (const { name, process } of this.members) {
      const message = process?.peers.unflushed;
      if (message !== undefined) this.fail("messages are flushed", `${name} has not flushed ${message.kind}`);
    }
  }

  /** Runs the scenario to completion. Nothing else may run in this process at the same time. */
  async run(): Promise<Outcome> {
    try {
      await this.#runAll();
    } catch (error) {
      this.failed(error, "run");
    }
    this.trace?.note(null, "end", this.#failure?.message ?? "");
    for (const member of this.members) member.process?.kill();
    const { timeline, clients, network, crashes, refusals, checker } = this;
    const counts = {
      ...clients.counts,
      changes: this.operator.done,
      refusedChanges: this.operator.rejected,
      messages: network.sent,
      snapshots: network.snapshots,
      installs: this.installs,
      lost: network.lost,
      crashes,
      refusals,
      elections: checker.elections,
      entries: checker.committedIndex,
      ...this.leaseClients.counts,
      renewed: this.leaseChecks.renewed,
      expired: this.leaseChecks.expired,
      checkpoints: this.leaseChecks.checkpoints,
      ...this.watchClients.counts,
    };
    const faultCounts = this.faultCounts.counts;
    return { failure: this.#failure, simulatedMs: timeline.now, events: timeline.count, counts, faultCounts };
  }

  async #runAll(): Promise<void> {
    // Continue in a microtask, so that `settled` waits for all microtasks regardless of the caller's context.
    await settled();
    for (const member of this.members) member.start();
    await settled();
    this.clients.start();
    const { leases = [], watches = [], compactions = [], tenantCalls = [] } = this.scenario;
    this.leaseClients.schedule(leases, compactions);
    this.watchClients.schedule(watches);
    scheduleTenantCalls(this, tenantCalls);
    if (this.scenario.authenticates === true) new AuthClients(this).start();
    if (this.scenario.fetchMs !== undefined) new ListClients(this).start();
    this.faults.schedule();
    await this.#until(this.scenario.durationMs, () => false);
    this.faults.end();
    this.operator.startReconciling();
    await settled();
    if (this.scenario.healsQuorumFirst === true) await new QuorumLiveness(this).check();
    this.#heal();
    // Members that were down may know of members that no other member knows of.
    await this.#until(this.timeline.now + startedMs, () => false);
    await this.#finishRequests();
    await this.expect("a diverged member is quarantined", quarantineMs, () =>
      this.members.every(({ hasDiverged, process }) => !hasDiverged || process?.core?.isQuarantined === true),
    );
    if (this.scenario.recovers === true) await this.#checkRecovery();
    await this.expectWrites("liveness: a new write succeeds", () => true);
    await this.#checkLeasesExpire();
    await this.expect("liveness: watchers see everything", catchUpMs, () => this.watchClients.done);
    await this.expect("liveness: members converge", convergeMs + this.#replayMs(), () => this.#converged());
    await this.expect("equal state", catchUpMs, () => this.#areEqual());
    await this.#checkKeys();
    await this.#checkStableLeader();
    await this.expect("liveness: members return to service", convergeMs, () => this.#areInService());
    this.#checkHistory();
  }

  /** Runs events until `time`, or until `done` returns true. Returns whether it did. */
  async #until(time: number, done: () => boolean): Promise<boolean> {
    const { timeline } = this;
    while (timeline.nextAt <= time) {
      timeline.step();
      await settled();
      if (this.#failure !== null) throw this.#failure;
      this.#checkFlushed();
      if (done()) return true;
    }
    timeline.skipTo(time);
    return done();
  }

  /** Runs events until `done` returns true, and fails after `withinMs` plus `extraMs`, which may increase. */
  async expect(kind: string, withinMs: number, done: () => boolean, extraMs = (): number => 0): Promise<void> {
    const endMs = this.timeline.now + withinMs;
    do {
      if (done() || (await this.#until(endMs + extraMs(), done))) return;
    } while (this.timeline.now < endMs + extraMs());
    this.fail(kind, `not reached within ${withinMs + extraMs()} ms: ${this.#describe()}`);
  }

  #describe(): string {
    const watches = this.watchClients.describe();
    const members = this.members
      .map(({ name, process, loss, exitReason, up, isFrozen }) => {
        if (loss !== null) return `${name} without data (${exitReason})`;
        if (process === null || !up) return `${name} down`;
        const { term, commitIndex, leader } = process.core!;
        const open = `${process.edge.openCalls} calls open, ${process.core!.withdrawal.health.state}${isFrozen ? ", not healed" : ""}`;
        return `${name} term ${term} leader ${this.memberOf(leader)?.name ?? "none"} commit ${commitIndex} applied ${process.appliedIndex} ${open}`;
      })
      .join("; ");
    return watches === "" ? members : `${members}; ${watches}`;
  }

  /** Ends all faults and restarts every member that can start. */
  #heal(): void {
    this.trace?.note(null, "heal");
    this.healed = true;
    this.network.heal();
    this.clients.dropOperationsBefore(this.timeline.now - backlogMs);
    for (const member of this.members) member.heal();
  }

  /**
   * Waits for the clients' remaining operations. A tiny `unappliedBytesMax` does not heal, and a single client can reach
   * it between two progress reports of the apply thread. The leader then drops a forwarded proposal, whose client waits
   * for the request timeout. A leader that accepts nothing at all fails `expectWrites`, which gets no extra time.
   */
  async #finishRequests(): Promise<void> {
    const done = (): boolean =>
      this.clients.done && this.members.every(({ process }) => process === null || process.edge.openCalls === 0);
    const timeouts = (): number => Math.min(this.#droppedProposals, this.scenario.operations.length);
    await this.expect("liveness: requests finish", finishMs, done, () => timeouts() * requestTimeoutMs(this.config));
  }

  /** Checks that each founder's host runs a voter again. The operator moves the data of a quarantined one away. */
  async #checkRecovery(): Promise<void> {
    for (const member of this.members) {
      if (member.storeCorruption !== null && member.up) readAll(member);
      if (!member.isQuarantined) continue;
      member.restartAfter(0);
      member.disk.flipBit(this.diskRandom);
      await this.#until(this.timeline.now + 10 * startedMs, () => false);
      member.restartAfter(0);
      member.loseVolume();
    }
    const isSettled = ({ current }: SimulatedMember): boolean => {
      const { membership } = this.checker;
      const listed = membership.find(({ peerURLs }) => peerURLs.includes(current.firstUrl));
      return current.up && listed?.id === current.id && !listed.isLearner;
    };
    const founders = this.members.filter(({ joins }) => !joins);
    await this.expect("liveness: members recover", recoveryMs, () => founders.every(isSettled));
  }

  /** Checks that a write and a linearizable read succeed on each member that `mustServe`, and that no alarm remains. */
  async expectWrites(
    kind: string,
    mustServe: (member: SimulatedMember, hasAnyServed: boolean) => boolean,
  ): Promise<void> {
    const missing = new Set(this.members);
    const count = missing.size;
    // A membership change that is still in flight may yet remove or promote a member.
    const isMissing = (member: SimulatedMember): boolean =>
      missing.has(member) && mustServe(member, missing.size < count) && !member.rejectsWrites && this.isActive(member);
    const write = (member: SimulatedMember): void => {
      const retry = (): void => this.timeline.after(retryMs, () => write(member));
      if (isMissing(member) && member.isListening)
        this.#writeAt(member, (success) => (success ? missing.delete(member) : retry()));
      else if (missing.has(member)) retry();
    };
    for (const member of missing) write(member);
    const withinMs = writeMs + this.#backlog() * progressReportMs;
    await this.expect(kind, withinMs, () => !this.members.some(isMissing) && this.checker.oracle.noSpaceIds.size === 0);
    missing.clear();
  }

  /**
   * Returns the largest number of committed entries that any member has yet to apply. If `applyingBytesMax` admits only
   * one entry at a time, each must wait for the apply thread's progress report on the previous one, which comes with
   * each flush.
   */
  #backlog(): number {
    const { committedIndex } = this.checker;
    const behind = (member: SimulatedMember): number => committedIndex - (member.process?.appliedIndex ?? 0);
    return Math.max(0, ...this.members.filter((member) => this.isActive(member)).map(behind));
  }

  /**
   * Returns the time for the backlog under limits that admit one entry at a time. With a window of one append, each entry
   * may take two round trips. A learner that may have no backlog gets its next entry only after a flush.
   */
  #replayMs(): number {
    const { limits, weather } = this.scenario;
    const windowMs = limits.windowAppendsMax === 1 ? 4 * weather.delayMs : 0;
    return this.#backlog() * (windowMs + (limits.catchUpBytesMax === 0 ? progressReportMs : 0));
  }

  #writeAt(at: SimulatedMember, done: (success: boolean) => void): void {
    const member = this.members.indexOf(at);
    const fields = { atMs: 0, client: -1, keys: [`final-${member}`], timeoutMs: 8000, needsLeader: member % 2 === 1 };
    this.clients.perform({ ...fields, member, kind: "put", value: `final-${this.#finalWrites++}` }, (success) =>
      success && at.isListening
        ? this.clients.perform({ ...fields, member, kind: "get", value: "" }, done)
        : done(false),
    );
  }

  #converged(): boolean {
    const { committedIndex } = this.checker;
    return this.members.every((member) => {
      const { up, process, backend } = member;
      if (!this.isActive(member)) return true;
      if (!up || process!.core!.cluster.view.replacement !== null) return false;
      return process!.appliedIndex === committedIndex && backend.flushedIndex === committedIndex;
    });
  }

  /** Returns whether the member has its data, and is neither diverged nor removed. */
  isActive({ loss, hasDiverged, removed, id }: SimulatedMember): boolean {
    if (loss !== null || hasDiverged || removed) return false;
    return this.members.every(({ process }) => process?.core?.cluster.view.removed.has(id) !== true);
  }

  /**
   * Returns whether all active members follow the same active leader. A late removal may have removed the leader
   * itself.
   */
  #agreeOnLeader(): boolean {
    const active = this.members.filter((member) => this.isActive(member));
    const leaders = new Set(active.map(({ process }) => process?.core?.leader ?? 0n));
    return active.length === 0 || (leaders.size === 1 && active.some(({ id }) => leaders.has(id)));
  }

  /** Checks that the leader does not change while there are no faults, except for a drain or a higher priority. */
  async #checkStableLeader(): Promise<void> {
    const agreement = (): Promise<void> =>
      this.expect("liveness: members converge", convergeMs, () => this.#agreeOnLeader());
    await agreement();
    // Compare only the newest term, because a member that was added late may start during the check.
    const newestTerm = (): number => {
      const members = this.members.filter((member) => this.isActive(member));
      return Math.max(...members.map(({ process }) => process?.core?.term ?? 0));
    };
    const before = newestTerm();
    const { config, process } = this.leader;
    await this.#until(this.timeline.now + 3 * this.config.electionTimeout, () => false);
    const after = newestTerm();
    await agreement();
    const mayMove =
      this.leader.config.leaderPriority > config.leaderPriority || process?.core?.withdrawal.reason === "drained";
    if (after !== before && !mayMove) this.fail("liveness: the leader stays", `term ${before}, then ${after}`);
  }

  /** Simulated clients also use a member that has withdrawn, and the other checks skip one that believes it is removed. */
  #areInService(): boolean {
    return this.checker.membership.every(({ id }) => {
      const member = this.memberOf(id);
      if (member?.recovery === "exit" || member?.hasDiverged === true) return true;
      const state = member?.process?.core?.withdrawal.health.state;
      return (state === "serving" || state === "drained") && this.isActive(member!);
    });
  }

  /** Returns whether all members store byte-identical data, which must hold once they have all finished compacting. */
  #areEqual(): boolean {
    // Reading a corrupt backend in full, as HashKV does, must detect the corruption.
    for (const member of this.members) if (member.storeCorruption !== null && this.isActive(member)) readAll(member);
    const [first, ...others] = this.members.filter((member) => this.isActive(member));
    if (first === undefined) return true;
    const expected = backendDigest(first.backend, smallBuckets);
    return others.every(
      (other) =>
        describeMembers(other) === describeMembers(first) && backendDigest(other.backend, smallBuckets) === expected,
    );
  }

  async #checkKeys(): Promise<void> {
    let isDone = false;
    const active = this.members.filter((member) => this.isActive(member));
    checkAllKeys(this, active, () => (isDone = true));
    await this.expect("liveness: all keys are read", catchUpMs, () => isDone);
  }

  /** Checks that all leases expire on time now that no client renews them. */
  async #checkLeasesExpire(): Promise<void> {
    const { leases } = this.checker.oracle;
    const ttlMax = Math.max(0, ...[...leases.values()].map(({ ttl }) => ttl));
    const withinMs = 1000 * ttlMax + 2 * this.config.electionTimeout + expirySlackMs;
    await this.expect("liveness: leases end", withinMs, () => leases.size === 0);
  }

  #checkHistory(): void {
    const verdict = checkKvHistory(this.clients.history);
    if (verdict.result === "undecided") this.fail("linearizability is decided", "the search has reached its limit");
    if (verdict.result !== "violation") return;
    const show = (calls: readonly Call<KvCall>[]): string => calls.slice(-5).map(describeCall).join("; ");
    this.fail("linearizability", `after ${show(verdict.order)} none of ${show(verdict.stuck)} can be next`);
  }
}

/** Returns whether Raft may have this outcome for a message from a correct peer. */
function isAllowed(outcome: RaftOutcome, message: Message, { limits }: Scenario): boolean {
  if (outcome === "ok") return true;
  if (message.kind !== "proposal") return false;
  if (outcome === "changePending") return message.entries.some(({ types }) => types.includes(EntryType.ConfChange));
  if (outcome === "overloaded") return limits.unappliedBytesMax !== undefined;
  return outcome === "noLeader" || outcome === "transferring";
}

/** Resolves once no microtasks are pending, so that promise callbacks run as part of the event that triggered them. */
function settled(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve));
}

function readAll(member: SimulatedMember): void {
  try {
    backendDigest(member.backend, smallBuckets);
  } catch (error) {
    member.processFailed(member.process!, error);
  }
}

/** Formats the cluster's membership as a member's main thread sees it. */
function describeMembers({ process }: SimulatedMember): string {
  const { members } = process!.core!.cluster.view;
  return [...members.values()].map(({ id, isLearner, peerURLs }) => `${id} ${isLearner} ${peerURLs.join()}`).join("; ");
}

function founder(i: number): Member {
  const peerURLs = [`http://m${i}:2380`];
  return { id: memberIdOf(peerURLs, "simulation"), name: `m${i}`, peerURLs, clientURLs: [], isLearner: false };
}

function configOf(scenario: Scenario): Config {
  const given: [OptionName, unknown][] = [
    ["heartbeat-interval", scenario.heartbeatMs],
    ["election-timeout", scenario.electionMs],
    ["initial-cluster-token", "simulation"],
    ["initial-cluster-state", "existing"],
    // Without probes, no member would learn the ID of the lineage.
    ["divergence-check", scenario.probes === true],
    ["pre-vote", scenario.preVote],
    ["auto-withdraw", scenario.autoWithdraw ?? true],
    ["strict-reconfig-check", scenario.strict ?? true],
    ["snapshot-count", scenario.snapshotCount],
    ["snapshot-catchup-entries", scenario.catchupEntries],
    ["auto-compaction-mode", scenario.autoCompaction?.[0] ?? "periodic"],
    ["auto-compaction-retention", scenario.autoCompaction?.[1] ?? "0"],
    ["watch-progress-notify-interval", scenario.watchProgressMs],
    ["feature-gates", scenario.leaseCheckpointMs === undefined ? "" : "LeaseCheckpoint=true"],
  ];
  return makeConfig(new Map(given));
}
