/**
 * Decides when this member withdraws, so that its clients move to the other members, and when it returns. See
 * docs/withdrawal.md. A withdrawn member still votes and replicates; api/ turns its clients away.
 *
 * Invariant: a member withdraws only on recent evidence that a quorum works without it, and returns when that evidence
 * lapses. A member that is sick, withdrawn or about to be drained gives no such evidence, so a majority never
 * withdraws. The exceptions are the ones that an operator asks for: a drain lasts, and an isolated member has no evidence.
 *
 * Thread: main.
 */
import type { PeerHealth } from "../../peer/index.js";
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { ErrTimeoutLeaderTransfer, ErrUnhealthy, ErrWithdrawn, type EtcdError } from "../../proto/errors/index.js";
import { memberIdText, quorumOf } from "../../state/membership/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import type { PeerStatus, PeerSurvey } from "./peer-survey.js";
import type { Symptom, Symptoms } from "./symptoms.js";

export const withdrawalReasons = [
  "disk-full",
  "cut-off",
  "isolated",
  "wal-stalled",
  "database-stalled",
  "lagging",
  "drained",
] as const;
type WithdrawalReason = (typeof withdrawalReasons)[number];

/** Returns the unit of all durations here. Moving clients is not worth it for a shorter problem. */
export const withdrawalPeriodMs = ({ electionTimeout }: Pick<Config, "electionTimeout">): number =>
  Math.max(1000, electionTimeout);

/** Durations in periods. */
const periods = {
  poll: 0.25,
  /** A withdrawn member keeps relying on a peer's response for this long, which outlasts an election. */
  evidence: 3,
  /** A full member relies on a sick peer for this long. After that, the cluster may be unable to commit without it. */
  sickPeer: 10,
  /** A member with recent storage trouble reports itself as slow, so that equally slow members do not take turns. */
  recovery: 3,
  /** How long a member must be healthy before it returns. It doubles with each relapse. */
  probationMin: 5,
  probationMax: 80,
  /** A withdrawal this soon after a return is a relapse. */
  relapse: 300,
  /** Minimum time between two leadership transfers for a slow disk. */
  slowTransfer: 30,
  /** The same for a withdrawn leader. Writes wait during a transfer, and a failed one takes a period. */
  transfer: 2,
  drain: 4,
} as const;

interface WithdrawalOptions {
  readonly config: Pick<Config, "autoWithdraw" | "withdrawWhenIsolated" | "electionTimeout">;
  readonly symptoms: Pick<Symptoms, "current" | "emerging" | "canServe" | "isStorageSlow" | "isSlowLeader">;
  readonly survey: PeerSurvey;
  readonly view: Pick<ClusterView, "voters">;
  readonly raft: Pick<RaftLoop, "isLeader" | "node">;
  readonly requests: Pick<Requests, "reads" | "flush" | "confirmLeadership">;
  readonly barriers: Pick<Barriers, "linearizable">;
  readonly publisher: { readonly isPublished: boolean };
  readonly logger: Logger;
  readonly nowMs: () => number;
  readonly stateChanged: () => void;
}

export class Withdrawal {
  readonly #options: WithdrawalOptions;
  readonly #periodMs: number;
  /** The reason for an automatic withdrawal. */
  #reason: WithdrawalReason | null = null;
  #canServe = true;
  #isDrained = false;
  /** The drain requests that wait for the peers' responses, or for another leader. */
  #drain: { readonly startMs: number; readonly waiters: ((error: EtcdError | null) => void)[] } | null = null;
  #probation: number = periods.probationMin;
  /** When the current survey began, or null if there is none. */
  #surveyMs: number | null = null;
  #polledMs = -Infinity;
  #sickMs = -Infinity;
  #storageSickMs = -Infinity;
  #returnedMs = -Infinity;
  #transferMs = -Infinity;

  constructor(options: WithdrawalOptions) {
    this.#options = options;
    this.#periodMs = withdrawalPeriodMs(options.config);
  }

  /** Why the member is withdrawn, or null if it is in service. */
  get reason(): WithdrawalReason | null {
    return this.#reason ?? (this.#isDrained ? "drained" : null);
  }

  /** Whether a withdrawn member could serve requests, for a client that has no other endpoint. */
  get canServe(): boolean {
    return this.#canServe;
  }

  /** Whether a member whose disk has just become low may still withdraw for that, because its peers have yet to respond. */
  get isUndecided(): boolean {
    const { config, survey } = this.#options;
    if (!config.autoWithdraw || this.#reason === "disk-full") return false;
    // The next tick updates the reason.
    if (this.#reason !== null) return true;
    const possible = survey.voters.filter(
      ({ health }) => health !== "full" && health !== "withdrawn" && health !== "unreachable",
    );
    return possible.length >= this.#quorum && (this.#surveyMs === null || this.#isWithin(2, this.#surveyMs));
  }

  /** Withdraws until `undrain` or a restart. Calls `done` once another member leads, or with the reason for a failure. */
  drain(done: (error: EtcdError | null) => void): void {
    this.#drain ??= { startMs: this.#options.nowMs(), waiters: [] };
    this.#drain.waiters.push(done);
  }

  undrain(): void {
    this.#endDrain(new ErrUnhealthy());
    this.#change(() => (this.#isDrained = false));
  }

  /** Responds to a peer's survey. A healthy member proves with a linearizable read that it follows a working quorum. */
  reportHealth(done: (health: PeerHealth) => void): void {
    if (this.#health !== "healthy" && this.#health !== "slow") done(this.#health);
    else this.#options.barriers.linearizable((error) => done(error === null ? this.#health : "sick"));
  }

  /** Must be called once per heartbeat interval, after `Symptoms.tick`. */
  tick(): void {
    const { config, symptoms, raft, publisher, nowMs } = this.#options;
    const { emerging } = symptoms;
    if (emerging !== null) this.#sickMs = nowMs();
    if (symptoms.isStorageSlow) this.#storageSickMs = nowMs();
    // A member that is still starting has no clients, but must not raise an alarm for its full disk.
    const isAutomatic =
      config.autoWithdraw && (publisher.isPublished || emerging === "disk-full" || this.#reason !== null);
    const isSlowLeader = isAutomatic && symptoms.isSlowLeader;
    const isSick = isAutomatic && emerging !== null;
    if (!isSick && !isSlowLeader && this.reason === null && this.#drain === null) return this.#endSurvey();
    this.#poll();
    this.#change(() => {
      if (isAutomatic) this.#setReason(this.#nextReason(symptoms.current));
      if (this.#drain !== null) this.#continueDrain(this.#drain.startMs);
      this.#canServe = symptoms.canServe;
    });
    if (raft.isLeader && this.reason !== null) this.#transferLeadership(this.reason, periods.transfer);
    else if (isSlowLeader) this.#transferLeadership("slow-disk", periods.slowTransfer);
  }

  get #health(): PeerHealth {
    const { symptoms, publisher } = this.#options;
    if (this.reason !== null || this.#drain !== null) return "withdrawn";
    if (symptoms.emerging === "disk-full") return "full";
    if (symptoms.emerging !== null || !publisher.isPublished) return "sick";
    return this.#isWithin(periods.recovery, this.#storageSickMs) ? "slow" : "healthy";
  }

  get #quorum(): number {
    return quorumOf(this.#options.view.voters.length);
  }

  #isWithin(count: number, timeMs: number): boolean {
    return this.#options.nowMs() - timeMs < count * this.#periodMs;
  }

  #isWorking({ health, workingMs }: PeerStatus): boolean {
    return (health === "healthy" || health === "slow") && this.#isWithin(1, workingMs);
  }

  /** Returns whether the peer's responses show that it can do this member's share of the work. */
  #canTakeOver(peer: PeerStatus, symptom: Symptom | null): boolean {
    if (symptom === "disk-full") {
      // The alternative is to stop all writes, so even a sick peer will do, once it must know that it cannot withdraw.
      const isKnown = this.#reason !== null || peer.hadSpaceMs >= this.#surveyMs! + this.#periodMs;
      const mayRecover = this.#isWithin(periods.sickPeer, Math.max(peer.workingMs, this.#surveyMs!));
      return this.#isWorking(peer) || (isKnown && mayRecover && this.#isWithin(periods.evidence, peer.hadSpaceMs));
    }
    if (this.#reason !== null) return this.#isWithin(periods.evidence, peer.workingMs);
    return this.#isWorking(peer) && (peer.health === "healthy" || symptom === "cut-off");
  }

  #poll(): void {
    const { survey, requests, symptoms, nowMs } = this.#options;
    if (this.#isWithin(periods.poll, this.#polledMs)) return;
    this.#surveyMs ??= nowMs();
    this.#polledMs = nowMs();
    survey.poll();
    // Without clients, only its own reads show a withdrawn member whether it has caught up.
    if (this.#reason !== null && symptoms.emerging !== "cut-off" && !requests.reads.isWaiting)
      requests.confirmLeadership(() => {});
  }

  #endSurvey(): void {
    if (this.#surveyMs === null) return;
    this.#surveyMs = null;
    this.#options.survey.reset();
  }

  #nextReason(symptom: Symptom | null): WithdrawalReason | null {
    const { config, survey } = this.#options;
    const { voters } = survey;
    const isWithdrawn = this.#reason !== null;
    if (symptom === null && !(isWithdrawn && this.#isWithin(this.#probation, this.#sickMs))) return null;
    if (voters.filter(({ health }) => health !== "withdrawn").length < this.#quorum) return null;
    const healthy = voters.filter((peer) => this.#canTakeOver(peer, symptom));
    if (healthy.length >= this.#quorum) return symptom ?? this.#reason;
    const wasCutOff = this.#reason === "cut-off" || this.#reason === "isolated";
    // After a partition, the requests to the peers that it hid must first time out.
    if (symptom === null) return wasCutOff && this.#isWithin(periods.evidence, this.#sickMs) ? this.#reason : null;
    if (symptom !== "cut-off") return null;
    // One peer's read proves a quorum, and this member cannot have been part of it.
    if (healthy.length > 0) return symptom;
    const isIsolated = !voters.some(({ respondedMs }) => this.#isWithin(periods.evidence, respondedMs));
    return isIsolated && config.withdrawWhenIsolated ? "isolated" : null;
  }

  #setReason(reason: WithdrawalReason | null): void {
    if (this.#reason === null && reason !== null) {
      const isRelapse = this.#isWithin(periods.relapse, this.#returnedMs);
      this.#probation = isRelapse ? Math.min(2 * this.#probation, periods.probationMax) : periods.probationMin;
      if (reason === "cut-off" || reason === "isolated") this.#options.requests.reads.failCalls(ErrWithdrawn);
    } else if (this.#reason !== null && reason === null) this.#returnedMs = this.#options.nowMs();
    this.#reason = reason;
  }

  #continueDrain(startMs: number): void {
    const { survey, raft } = this.#options;
    const { voters } = survey;
    const healthy = voters.filter((peer) => this.#isWorking(peer) && peer.workingMs >= startMs);
    this.#isDrained ||= healthy.length >= this.#quorum;
    if (this.#isDrained && !raft.isLeader) return this.#endDrain(null);
    const possible = voters.filter(({ health }) => health !== "withdrawn" && health !== "unreachable");
    if (possible.length >= this.#quorum && this.#isWithin(periods.drain, startMs)) return;
    this.#endDrain(this.#isDrained ? new ErrTimeoutLeaderTransfer() : new ErrUnhealthy());
    this.#isDrained = false;
  }

  #endDrain(error: EtcdError | null): void {
    const waiters = this.#drain?.waiters ?? [];
    this.#drain = null;
    for (const done of waiters) done(error);
  }

  /** Runs `update`, and reports what it has changed. */
  #change(update: () => void): void {
    const { logger, stateChanged } = this.#options;
    const { reason, canServe } = this;
    update();
    if (this.reason !== reason) {
      if (this.reason === null) logger.info("returned to service", { "previous-reason": reason });
      else logger.warn("withdrew from service; clients are sent to the other members", { reason: this.reason });
    }
    if (this.reason !== reason || this.canServe !== canServe) stateChanged();
  }

  /** Transfers leadership to the healthy voter with the longest log, unless that was tried within `pause` periods. */
  #transferLeadership(reason: string, pause: number): void {
    const { raft, survey, requests, logger, nowMs } = this.#options;
    if (this.#isWithin(pause, this.#transferMs)) return;
    const isEligible = (peer: PeerStatus): boolean =>
      this.#isWorking(peer) && (peer.health === "healthy" || this.reason !== null);
    const peers = raft.node.status().progress.toSorted((a, b) => b.match - a.match);
    const successor =
      peers.find(({ id }) => isEligible(survey.statusOf(id))) ??
      // A leader must store every entry, so a full one hands over even to a sick peer.
      peers.find(({ id }) => reason === "disk-full" && this.#canTakeOver(survey.statusOf(id), reason));
    if (successor === undefined) return;
    this.#transferMs = nowMs();
    logger.warn("transferring leadership to a healthier member", { reason, to: memberIdText(successor.id) });
    raft.node.transferLeader(successor.id);
    requests.flush();
  }
}
