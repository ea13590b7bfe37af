/**
 * Applies the policy of health.ts: gathers its observations, and publishes the resulting state.
 * api/ acts on the state. A member votes and replicates in every state, so a wrong one never costs the quorum.
 *
 * Thread: main.
 */
import type { PeerHealth } from "../../peer/index.js";
import type { AlarmBoard, EntryBatch, Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { ErrTimeoutLeaderTransfer, ErrUnhealthy, type EtcdError } from "../../proto/errors/index.js";
import { AlarmType, RequestField } from "../../proto/index.js";
import { memberIdText, quorumOf } from "../../state/membership/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { LeaderTransfer } from "../cluster/leader-transfer.js";
import type { Ailment } from "../cluster/leadership-policy.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import { hasWithdrawn, nextHealth, type Condition, type Health, type Observations } from "./health.js";
import type { PeerSurvey } from "./peer-survey.js";
import { withdrawalPeriodMs, type Symptoms } from "./symptoms.js";

/** Durations in periods. */
const periods = {
  /** A problem that has lasted this long starts a survey of the peers. */
  suspicion: 0.5,
  poll: 0.25,
  /** A full member holds its clients' writes for at most this long while it waits for its peers' reports. */
  firstResponse: 1,
  /** A peer's response counts for this long, which outlasts an election. */
  evidence: 2.5,
  /** A member with recent storage trouble reports itself as slow, so that equally slow members do not take turns. */
  recovery: 3,
  drain: 4,
  /** A leader that has committed nothing for this long stops waiting for its full followers. */
  blocked: 2,
  /** Minimum time between two reports of that. */
  blockedReport: 30,
} as const;

interface WithdrawalOptions {
  readonly config: Pick<Config, "autoWithdraw" | "withdrawWhenIsolated" | "electionTimeout">;
  readonly symptoms: Pick<Symptoms, "condition" | "isWalSlow">;
  readonly survey: PeerSurvey;
  readonly view: Pick<ClusterView, "voters" | "isServingLearner">;
  readonly transfer: Pick<LeaderTransfer, "isCommitting" | "needsSurvey">;
  readonly raft: Pick<RaftLoop, "isLeader" | "node">;
  readonly barriers: Pick<Barriers, "linearizable">;
  readonly publisher: { readonly isPublished: boolean };
  readonly alarmBoard?: Pick<AlarmBoard, "read"> | undefined;
  readonly logger: Logger;
  readonly nowMs: () => number;
  readonly stateChanged: () => void;
}

/** The drain requests that wait for the peers' responses, or for another leader. */
interface PendingDrain {
  readonly startMs: number;
  readonly wasDrained: boolean;
  readonly waiters: ((error: EtcdError | null) => void)[];
}

export class Withdrawal {
  readonly #options: WithdrawalOptions;
  readonly #periodMs: number;
  #health: Health = { state: "serving" };
  #isDrained = false;
  #drain: PendingDrain | null = null;
  /** When the current survey began, or Infinity if there is none. */
  #surveyMs = Infinity;
  #polledMs = -Infinity;
  /** Since when a peer has been known to work, or Infinity if none is. */
  #peersWorkingMs = Infinity;
  #slowMs = -Infinity;
  /** When the member last had no contact with a leader. */
  #cutOffMs = -Infinity;
  /** Since when this member has been a leader that commits none of its entries, or Infinity. */
  #blockedMs = Infinity;
  #blockedReportMs = -Infinity;
  #arePeersFull = false;

  constructor(options: WithdrawalOptions) {
    this.#options = options;
    this.#periodMs = withdrawalPeriodMs(options.config);
  }

  get health(): Health {
    return this.#health;
  }

  get isOffline(): boolean {
    return this.#health.state === "offline";
  }

  /** Why the member is drained, withdrawn, stale or offline, or null if it is in service. */
  get reason(): string | null {
    const health = this.#health;
    return health.state === "serving" || health.state === "degraded" ? null : health.reason;
  }

  /** Why another member should lead, or null if there is no reason. */
  get ailment(): Ailment | null {
    const { storage, laggingFor } = this.#options.symptoms.condition;
    const reason = this.#isDrained ? "drained" : (storage ?? (laggingFor >= 1 ? "lagging" : null));
    return reason === null ? null : { reason, hasWithdrawn: hasWithdrawn(this.#health) };
  }

  /** Whether the member is in service, is not being drained, and has not recently been slow or cut off. */
  get isFitToLead(): boolean {
    const isRecovering = this.#isWithin(periods.recovery, this.#slowMs) || this.#isWithin(periods.poll, this.#cutOffMs);
    return this.#health.state === "serving" && this.#drain === null && !isRecovering;
  }

  /**
   * For a member whose disk is full, whether so many voters are full that every quorum includes one. Only a peer's own
   * report counts, because one that does not respond may have plenty of space. Null until the first responses are in.
   */
  get isQuorumFull(): boolean | null {
    const { survey, view } = this.#options;
    const { voters } = survey;
    // No quorum needs a learner, and the voters raise their own alarms.
    if (voters.length === view.voters.length) return false;
    const notFull = voters.filter(({ health }) => health !== "full");
    if (notFull.length < this.#quorum) return true;
    const isSettled = notFull.filter(({ health }) => health !== null).length >= this.#quorum;
    return isSettled || !this.#isWithin(periods.firstResponse, this.#surveyMs) ? false : null;
  }

  /** Whether every quorum includes a peer that reports a full disk, however much space this member has. */
  get arePeersFull(): boolean {
    return this.#arePeersFull;
  }

  /** Drains the member until `undrain` or a restart. Calls `done` once another member leads, or with an error. */
  drain(done: (error: EtcdError | null) => void): void {
    this.#drain ??= { startMs: this.#options.nowMs(), wasDrained: this.#isDrained, waiters: [] };
    this.#drain.waiters.push(done);
  }

  undrain(): void {
    this.#endDrain(new ErrUnhealthy());
    this.#isDrained = false;
    this.#update(this.#options.symptoms.condition);
  }

  /** Responds to a peer's survey. A member proves with a linearizable read that it follows a working quorum. */
  reportHealth(done: (health: PeerHealth) => void): void {
    const { symptoms, publisher, barriers } = this.#options;
    const { storage, outOfSpaceFor } = symptoms.condition;
    if (storage === "disk-full" || outOfSpaceFor > 0) return done("full");
    const isStalled = storage === "wal-stalled";
    if (!publisher.isPublished || (isStalled && hasWithdrawn(this.#health))) return done("sick");
    if (!isStalled && (this.reason !== null || this.#drain !== null)) return done("withdrawn");
    const health = isStalled ? "stalled" : this.#isWithin(periods.recovery, this.#slowMs) ? "slow" : "healthy";
    barriers.linearizable((error) => done(error === null ? health : "sick"));
  }

  /** Must be called once per heartbeat interval, after `Symptoms.tick`. */
  tick(): void {
    const { symptoms, raft, transfer, nowMs } = this.#options;
    const { condition } = symptoms;
    const isBehind = condition.laggingFor >= periods.suspicion || condition.storage !== null;
    const isLeaving = this.#drain !== null || (this.#isDrained && raft.isLeader) || transfer.needsSurvey;
    if (condition.cutOffFor >= periods.suspicion) this.#cutOffMs = nowMs();
    if (isBehind || symptoms.isWalSlow) this.#slowMs = nowMs();
    this.#blockedMs = raft.isLeader && !transfer.isCommitting ? Math.min(this.#blockedMs, nowMs()) : Infinity;
    if (isBehind || isLeaving || this.#mayPeersBeFull || condition.cutOffFor >= periods.suspicion) this.#poll();
    else if (this.#surveyMs !== Infinity) this.#endSurvey();
    this.#arePeersFull = this.#surveyMs !== Infinity && this.#hasFullPeerInEveryQuorum;
    if (this.#drain !== null) this.#continueDrain(this.#drain, condition);
    this.#update(condition);
    if (raft.isLeader) this.#reportBlockingFollowers();
  }

  get #mayPeersBeFull(): boolean {
    const hasAlarm = this.#options.alarmBoard?.read().includes(AlarmType.NOSPACE) === true;
    return hasAlarm || this.#arePeersFull || !this.#isWithin(periods.suspicion, this.#blockedMs);
  }

  get #hasFullPeerInEveryQuorum(): boolean {
    const { survey, view } = this.#options;
    const full = survey.voters.filter(({ health }) => health === "full");
    return full.length > 0 && view.voters.length - full.length < this.#quorum;
  }

  get #quorum(): number {
    return quorumOf(this.#options.view.voters.length);
  }

  #isWithin(count: number, timeMs: number): boolean {
    return this.#options.nowMs() - timeMs < count * this.#periodMs;
  }

  #poll(): void {
    const now = this.#options.nowMs();
    if (this.#isWithin(periods.poll, this.#polledMs)) return;
    this.#surveyMs = Math.min(this.#surveyMs, now);
    this.#polledMs = now;
    this.#options.survey.poll();
  }

  #endSurvey(): void {
    this.#surveyMs = Infinity;
    this.#options.survey.reset();
  }

  get #peers(): Observations["peers"] {
    const { voters } = this.#options.survey;
    if (voters.some(({ workingMs }) => this.#isWithin(periods.evidence, workingMs))) return "working";
    const isSilent = voters.every(({ respondedMs }) => !this.#isWithin(periods.evidence, respondedMs));
    // The voters that a remote learner reaches may be a minority, while the others continue to commit.
    return isSilent || this.#options.view.isServingLearner ? "silent" : "failing";
  }

  #update(condition: Condition): void {
    const { config, view, publisher, logger, nowMs, stateChanged } = this.#options;
    const previous = this.#health;
    const peers = this.#surveyMs === Infinity ? "failing" : this.#peers;
    this.#peersWorkingMs = peers === "working" ? Math.min(this.#peersWorkingMs, nowMs()) : Infinity;
    const health = nextHealth(previous, {
      peers,
      peersWorkingFor: Math.max(0, nowMs() - this.#peersWorkingMs) / this.#periodMs,
      isBypassed: condition.storage === "disk-full" && this.isQuorumFull !== true,
      isDrained: this.#isDrained,
      // A member that is still starting has no clients.
      mayWithdraw: config.autoWithdraw && publisher.isPublished,
      mayWithdrawIsolated: config.withdrawWhenIsolated || view.isServingLearner,
      ...condition,
    });
    const [before, reason] = [reasonOf(previous), reasonOf(health)];
    if (health.state === previous.state && reason === before) return;
    this.#health = health;
    if (health.state === "serving") logger.info("returned to service", { "previous-reason": before });
    else if (health.state === "degraded") logger.warn("storage is degraded; still serving clients", { reason });
    else if (health.state === "offline")
      logger.error("closing the client listeners until this member has disk space and has caught up", { reason });
    else if (health.state === "stale")
      logger.warn("ending watches, because this member receives no changes", { reason });
    else logger.warn("withdrew from service", { reason });
    stateChanged();
  }

  /** Decides by the responses to all requests since the drain began, however long they took. */
  #continueDrain({ startMs, wasDrained }: PendingDrain, condition: Condition): void {
    const { survey, raft } = this.#options;
    const { voters } = survey;
    const working = voters.filter(
      ({ health, workingMs }) => (health === "healthy" || health === "slow") && workingMs >= startMs,
    );
    this.#isDrained ||= working.length >= this.#quorum;
    this.#update(condition);
    if (this.#isDrained && !raft.isLeader) return this.#endDrain(null);
    const possible = voters.filter((peer) => peer.unavailableMs < startMs || working.includes(peer));
    if (possible.length >= this.#quorum && this.#isWithin(periods.drain, startMs)) return;
    this.#endDrain(this.#isDrained ? new ErrTimeoutLeaderTransfer() : new ErrUnhealthy());
    this.#isDrained = wasDrained;
  }

  #endDrain(error: EtcdError | null): void {
    const waiters = this.#drain?.waiters ?? [];
    this.#drain = null;
    for (const done of waiters) done(error);
  }

  /** The full followers, unless they hold up only alarms. Those would block the next leader too, and do not block reads. */
  get blockingFollowers(): readonly bigint[] {
    const full = this.#fullFollowers;
    return full.length > 0 && this.#options.raft.node.uncommittedEntries().every(hasOnlyAlarms) ? [] : full;
  }

  /** If this leader has committed nothing for some time, the followers that have no space for its entries. */
  get #fullFollowers(): readonly bigint[] {
    if (this.#isWithin(periods.blocked, this.#blockedMs)) return [];
    const { survey, raft } = this.#options;
    const behind = raft.node.progress().filter(({ match }) => match < raft.node.log.lastIndex);
    return behind.map(({ id }) => id).filter((id) => survey.statusOf(id).health === "full");
  }

  /** Reports full followers if another leader cannot be elected, or would not help. */
  #reportBlockingFollowers(): void {
    const { logger, nowMs } = this.#options;
    const full = this.#fullFollowers;
    if (
      full.length === 0 ||
      this.blockingFollowers.length >= this.#quorum ||
      this.#isWithin(periods.blockedReport, this.#blockedReportMs)
    )
      return;
    this.#blockedReportMs = nowMs();
    logger.error("cannot commit writes until a full member has disk space, or a missing one returns", {
      "full-member-ids": full.map(memberIdText),
    });
  }
}

const hasOnlyAlarms = (batch: EntryBatch): boolean =>
  batch.types.every((_, i) => batch.dataOf(batch.firstIndex + i)[0] === RequestField.Alarm * 8 + 2);

const reasonOf = (health: Health): string | null => (health.state === "serving" ? null : health.reason);
