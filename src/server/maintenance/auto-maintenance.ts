/**
 * Automatic maintenance (--auto-maintenance): defragments this member's database and disarms NOSPACE, as
 * `maintenance-policy.ts` decides. It never compacts. Peers are contacted only while there is something to do.
 *
 * A member without the flag takes no action, but still reports its state to its peers.
 *
 * Thread: main.
 */
import { defaultQuotaBytes, type DatabaseSizes } from "../../apply/index.js";
import type { MaintenanceReport, PeerNetwork, PeerRpcResponse } from "../../peer/index.js";
import { bytesText, durationText, type Logger, type Prng } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import { AlarmAction, AlarmType, encodeAlarmRequest, RequestField } from "../../proto/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import { freeBytesForRebuild, type BackendSizes, type VolumeSpace } from "../../storage/backend/index.js";
import type { DiskSpace } from "../disk/disk-space.js";
import type { CancelTimer, MemberClock } from "../member/clock.js";
import type { MemberCore } from "../member/member-core.js";
import type { ApplyClient } from "../requests/apply-client.js";
import type { Defragmentations } from "./defragmentations.js";
import {
  copyPaceFor,
  decideDefragmentation,
  decideDisarm,
  hasEnoughFreePages,
  isDefragmentationDue,
  regrowthsAfter,
  retryDelayMs,
  type ClusterSurvey,
  type Decision,
  type LocalState,
  type MemberView,
} from "./maintenance-policy.js";
import { MaintenanceMetrics } from "./metrics.js";
import { scrapeStorageSize } from "./scraped-size.js";

/** Time between checks. Up to half as much again is added at random, so that members do not keep colliding. */
const checkIntervalMs = 1000;
/** Time before a blocked action is tried again, unless the need for a defragmentation changes. */
const blockedIntervalMs = 5000;
/** Minimum time between two attempts to disarm NOSPACE, in case the alarm keeps returning. */
const disarmPauseMs = 30_000;

interface AutoMaintenanceOptions {
  readonly config: Config;
  readonly localId: bigint;
  readonly core: MemberCore;
  readonly apply: Pick<ApplyClient, "progress" | "sizes" | "defragment">;
  readonly defragmentations: Defragmentations;
  readonly disk: Pick<DiskSpace, "onPoll">;
  readonly network: Pick<PeerNetwork, "sendRequest" | "activeSince">;
  readonly volumeSpace: () => Promise<VolumeSpace>;
  readonly clock: MemberClock;
  readonly prng: Prng;
  readonly registry: Registry;
  readonly logger: Logger;
}

export class AutoMaintenance {
  readonly #options: AutoMaintenanceOptions;
  /** Null without --auto-maintenance. */
  readonly #metrics: MaintenanceMetrics | null;
  #cancelCheck: CancelTimer | undefined;
  #isStopped = false;
  #isDiskLow = false;
  #isDue = false;
  /** Whether this member has announced a defragmentation to its peers. See `decideDefragmentation`. */
  #hasClaim = false;
  /** Whether any defragmentation is running, including one that a client requested. */
  #isDefragmenting = false;
  /** Revisions of the last compaction that `#isDue` reflects, and of the last before a successful defragmentation. */
  #checkedCompaction = 0;
  #defragmentedCompaction = 0;
  #attemptMs = -Infinity;
  #failures = 0;
  #regrowths = 0;
  #disarmMs = -Infinity;
  #blockedReason: string | null = null;
  #decidedMs = -Infinity;

  constructor(options: AutoMaintenanceOptions) {
    this.#options = options;
    options.disk.onPoll((isLow) => (this.#isDiskLow = isLow));
    options.defragmentations.subscribe({ defragmenting: (isActive) => (this.#isDefragmenting = isActive) });
    this.#metrics = options.config.autoMaintenance ? new MaintenanceMetrics(options.registry) : null;
    if (options.config.autoMaintenance) void options.core.ready.then(() => this.#schedule());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelCheck?.();
  }

  /** Returns this member's state, for its own decisions and those of its peers. */
  async report(): Promise<MaintenanceReport> {
    const { config, localId, core, apply } = this.#options;
    const { total, compactRevision } = await apply.sizes();
    // The members finish a compaction at different times. This one keeps its turn until it knows whether it is due.
    const isUndecided = config.autoMaintenance && compactRevision > this.#checkedCompaction;
    return {
      memberId: localId,
      leaderId: core.leader,
      appliedIndex: apply.progress.appliedIndex,
      totalBytes: total,
      quotaBytes: this.#quotaBytes,
      isDiskLow: this.#isDiskLow,
      isEnabled: config.autoMaintenance,
      isDue: this.#isDue || isUndecided,
      isActive: this.#hasClaim || this.#isDefragmenting,
    };
  }

  get #nowMs(): number {
    return this.#options.clock.nowMs();
  }

  get #quotaBytes(): number {
    return this.#options.config.quotaBackendBytes || defaultQuotaBytes;
  }

  get #noSpaceMemberIds(): bigint[] {
    const alarms = this.#options.core.alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE);
    return alarms.map(({ memberId }) => memberId);
  }

  #schedule(): void {
    if (this.#isStopped) return;
    const run = (): void => {
      void this.#check()
        .catch((error: unknown): Decision => ({ kind: "blocked", reason: String(error) }))
        .then((decision) => {
          this.#setBlocked(decision.kind === "blocked" ? decision.reason : null);
          this.#schedule();
        });
    };
    const { clock, prng } = this.#options;
    this.#cancelCheck = clock.after(checkIntervalMs + prng.below(checkIntervalMs / 2), run);
  }

  async #check(): Promise<Decision> {
    const sizes = await this.#options.apply.sizes();
    const hasNoSpaceAlarm = this.#noSpaceMemberIds.length > 0;
    const local = {
      totalBytes: sizes.total,
      inUseBytes: sizes.inUse,
      isCompacting: sizes.isCompacting,
      hasCompacted: sizes.compactRevision > this.#defragmentedCompaction,
      quotaBytes: this.#quotaBytes,
      isDiskLow: this.#isDiskLow,
      hasNoSpaceAlarm,
      sinceAttemptMs: this.#nowMs - this.#attemptMs,
      failures: this.#failures,
      regrowths: this.#regrowths,
    };
    const isWanted = isDefragmentationDue(local);
    // A member without room for the copy is not due, so that it does not hold up the members after it.
    const shortage = isWanted ? await this.#diskShortage(sizes) : null;
    const wasDue = this.#isDue;
    this.#isDue = isWanted && shortage === null;
    if (!sizes.isCompacting) this.#checkedCompaction = sizes.compactRevision;
    const isRecent = this.#isDue === wasDue && this.#nowMs - this.#decidedMs < blockedIntervalMs;
    if (this.#blockedReason !== null && isRecent) return { kind: "blocked", reason: this.#blockedReason };
    this.#decidedMs = this.#nowMs;
    if (this.#isDefragmenting) return { kind: "wait" };
    if (this.#isDue) return this.#tryToDefragment(sizes, local);
    const { isServingLearner } = this.#options.core.cluster.view;
    const mayDisarm = hasNoSpaceAlarm && !isServingLearner && this.#nowMs - this.#disarmMs >= disarmPauseMs;
    const decision: Decision = mayDisarm ? await this.#tryToDisarm() : { kind: "wait" };
    return shortage ?? decision;
  }

  async #diskShortage({ inUseOnDisk }: BackendSizes): Promise<Decision | null> {
    const { freeBytes, volumeBytes } = await this.#options.volumeSpace();
    if (freeBytes >= freeBytesForRebuild(inUseOnDisk, volumeBytes)) return null;
    return { kind: "blocked", reason: "there is not enough free disk space for a copy of the database" };
  }

  async #tryToDefragment(sizes: DatabaseSizes, local: LocalState): Promise<Decision> {
    // Ask once without a claim, because the claims of waiting members would obstruct the one whose turn it is.
    const outlook = decideDefragmentation(await this.#survey());
    if (outlook.kind !== "proceed") return outlook;
    this.#hasClaim = true;
    try {
      const decision = decideDefragmentation(await this.#survey());
      if (decision.kind === "proceed" && !this.#isStopped && !this.#isDefragmenting)
        await this.#defragment(sizes, local);
      return decision;
    } finally {
      this.#hasClaim = false;
    }
  }

  async #defragment(before: DatabaseSizes, local: LocalState): Promise<void> {
    const { apply, defragmentations, logger } = this.#options;
    const pace = copyPaceFor(local);
    const startMs = this.#nowMs;
    this.#setBlocked(null);
    logger.info("starting automatic defragmentation", { ...sizeFields(before), pace });
    const failure = await defragmentations.runInternal(apply, pace);
    const after = await apply.sizes();
    // Repeating a defragmentation that has no effect would only wear the disk.
    const isIneffective = hasEnoughFreePages(local) && after.total - after.inUse > (before.total - before.inUse) / 2;
    const error = failure ?? (isIneffective ? "less than half of the free space was reclaimed" : null);
    if (error === null) this.#defragmentedCompaction = before.compactRevision;
    this.#isDue = false;
    this.#attemptMs = this.#nowMs;
    this.#regrowths = regrowthsAfter(local);
    this.#failures = error === null ? 0 : this.#failures + 1;
    this.#metrics?.defragmented(error === null);
    const fields = { ...sizeFields(after), took: durationText(this.#attemptMs - startMs) };
    if (error === null)
      return logger.info("finished automatic defragmentation", { ...fields, regrowths: this.#regrowths });
    const delay = durationText(retryDelayMs(this.#failures));
    logger.warn("automatic defragmentation failed", { ...fields, error, "retry-after": delay });
  }

  async #tryToDisarm(): Promise<Decision> {
    const { config, core, logger } = this.#options;
    const survey = await this.#survey((member) => scrapeStorageSize(member, config));
    const decision = decideDisarm(survey);
    if (decision.kind !== "proceed" || this.#isStopped) return decision;
    this.#disarmMs = this.#nowMs;
    for (const memberID of this.#noSpaceMemberIds) {
      logger.info("disarming NOSPACE alarm; every member is below its quota", { "member-id": memberIdText(memberID) });
      const request = encodeAlarmRequest({ action: AlarmAction.DEACTIVATE, memberID, alarm: AlarmType.NOSPACE });
      core.requests.proposeInternal(RequestField.Alarm, request);
      this.#metrics?.disarmed();
    }
    return decision;
  }

  /** Asks all members for their reports. `sizeOf` determines the size of a member that makes none. */
  async #survey(sizeOf?: (member: Member) => Promise<MemberView["size"]>): Promise<ClusterSurvey> {
    const { core, localId } = this.#options;
    const { leader: leaderId, commitIndex } = core;
    // A learner that has never started has neither a vote nor a database.
    const started = [...core.cluster.view.members.values()].filter(({ name, isLearner }) => name !== "" || !isLearner);
    const members = await Promise.all(
      started.map(async (member): Promise<MemberView> => {
        const { id, name, isLearner } = member;
        const report = id === localId ? await this.report() : await this.#reportOf(member);
        const size = report === "unsupported" ? await sizeOf?.(member) : report === "unreachable" ? null : report;
        return { id, name: name || memberIdText(id), isLearner, report, size: size ?? null };
      }),
    );
    return { localId, leaderId, commitIndex, isCorrupt: core.space.isCorrupt, members };
  }

  async #reportOf(member: Member): Promise<MemberView["report"]> {
    const { network } = this.#options;
    const response = await new Promise<PeerRpcResponse<"maintenance">>((resolve) =>
      network.sendRequest(member, { topic: "maintenance" }, resolve),
    );
    if (response === null || "error" in response) return "unreachable";
    if (response.value === null) return network.activeSince(member.id) === null ? "unreachable" : "unsupported";
    return response.value.memberId === member.id ? response.value : "unreachable";
  }

  #setBlocked(reason: string | null): void {
    if (reason !== null && reason !== this.#blockedReason && !this.#isStopped)
      this.#options.logger.warn("automatic maintenance is blocked", { reason });
    this.#blockedReason = reason;
    this.#metrics?.setBlocked(reason !== null);
  }
}

function sizeFields({ total, inUse }: BackendSizes): Record<string, string> {
  return { "current-db-size": bytesText(total), "current-db-size-in-use": bytesText(inUse) };
}
