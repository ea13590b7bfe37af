/**
 * The decisions of automatic maintenance (docs/maintenance.md), as pure functions of what the members report.
 *
 * No member commands another. Each decides only about its own database, so a leader change interrupts nothing, and
 * etcd members and members without --auto-maintenance are never defragmented.
 */
import type { MaintenanceReport, StorageSize } from "../../peer/index.js";
import type { CopyPace } from "../../storage/backend/index.js";

/** Share of the quota from which a defragmentation is urgent. */
const nearQuotaShare = 0.8;
/** Share of the quota that no member may exceed when NOSPACE is disarmed. */
const safeQuotaShare = 0.9;
/** Share of the file that must be free: normally, when space is short, and when writes are already rejected. */
const freeShareMin = { routine: 0.5, urgent: 0.1, alarm: 0.05 };
/** Free bytes below which a defragmentation is not worth its I/O. */
const freeBytesMin = { routine: 100e6, urgent: 100e3 };
/** Minimum time between two defragmentations of a member. */
const pauseMs = { routine: 3_600_000, urgent: 30_000 };
/** A defragmentation had no lasting gain if the next one starts within this time after its pause. */
const lastingGainMs = 600_000;
/** The delay after a failure doubles from the first value up to the second. */
const retryMs = { min: 60_000, max: 3_600_000 };
/** Number of committed entries that a healthy voter may have left to apply. */
const lagEntriesMax = 5000;

/** This member's database, and its past defragmentations. */
export interface LocalState extends StorageSize {
  readonly inUseBytes: number;
  readonly isCompacting: boolean;
  /** Whether there has been a compaction since the last successful attempt or, without one, at all. */
  readonly hasCompacted: boolean;
  readonly isDiskLow: boolean;
  readonly hasNoSpaceAlarm: boolean;
  /** Time since the last attempt ended, or Infinity. */
  readonly sinceAttemptMs: number;
  /** Number of consecutive attempts that failed. */
  readonly failures: number;
  /** Number of consecutive defragmentations after which the file soon grew back. */
  readonly regrowths: number;
}

/** What is known about one member, which may be the local one. */
export interface MemberView {
  readonly id: bigint;
  readonly name: string;
  readonly isLearner: boolean;
  /** "unsupported" stands for a connected member that makes no reports, as etcd does. */
  readonly report: MaintenanceReport | "unsupported" | "unreachable";
  /** Null if the size could not be determined. */
  readonly size: StorageSize | null;
}

export interface ClusterSurvey {
  readonly localId: bigint;
  /** The leader and the commit index, as the local member knew them before it asked the others. */
  readonly leaderId: bigint;
  readonly commitIndex: number;
  readonly isCorrupt: boolean;
  readonly members: readonly MemberView[];
}

/** "wait" is the normal order of turns. "blocked" needs the attention of an operator if it lasts. */
export type Decision = { readonly kind: "proceed" | "wait" } | { readonly kind: "blocked"; readonly reason: string };

const exceeds = ({ totalBytes, quotaBytes }: StorageSize, share: number): boolean =>
  quotaBytes > 0 && totalBytes > share * quotaBytes;

type Space = Pick<LocalState, "totalBytes" | "quotaBytes" | "isDiskLow">;

const urgencyOf = (local: Space): "urgent" | "routine" =>
  local.isDiskLow || exceeds(local, nearQuotaShare) ? "urgent" : "routine";

/** When space is short, finishing soon matters more than the latency of requests. */
export const copyPaceFor = (local: Space): CopyPace => (urgencyOf(local) === "urgent" ? "normal" : "gentle");

/** Returns how long to wait after this many consecutive failures. */
export function retryDelayMs(failures: number): number {
  return failures === 0 ? 0 : Math.min(retryMs.max, retryMs.min * 2 ** (failures - 1));
}

/** Under churn, writes reuse the free pages, so releasing them again is urgent only if writes have stopped. */
function pauseMsOf(local: LocalState): number {
  const regrowths = local.hasNoSpaceAlarm || local.isDiskLow ? 0 : local.regrowths;
  return Math.min(pauseMs.routine, pauseMs[urgencyOf(local)] * 4 ** regrowths);
}

/** Returns the value of `regrowths` after a defragmentation that starts in this state. */
export function regrowthsAfter(local: LocalState): number {
  if (local.failures > 0) return local.regrowths;
  return urgencyOf(local) === "urgent" && local.sinceAttemptMs < pauseMsOf(local) + lastingGainMs
    ? local.regrowths + 1
    : 0;
}

/** Returns whether the local database should be defragmented, if the cluster allows it. */
export function isDefragmentationDue(local: LocalState): boolean {
  const { sinceAttemptMs, failures } = local;
  // A defragmentation would suspend the compaction, and copy records that are about to be removed.
  if (local.isCompacting) return false;
  if (sinceAttemptMs < (failures > 0 ? retryDelayMs(failures) : pauseMsOf(local))) return false;
  // A page that a compaction has left half empty still counts as in use, so only a copy shows how much can be gained.
  const isLastResort = local.hasNoSpaceAlarm && local.hasCompacted && exceeds(local, safeQuotaShare);
  return isLastResort || hasEnoughFreePages(local);
}

/** Returns whether the free pages alone justify a defragmentation. */
export function hasEnoughFreePages(local: LocalState): boolean {
  const { totalBytes, inUseBytes } = local;
  const urgency = urgencyOf(local);
  const share = freeShareMin[urgency === "urgent" && local.hasNoSpaceAlarm ? "alarm" : urgency];
  return totalBytes - inUseBytes >= Math.max(share * totalBytes, freeBytesMin[urgency]);
}

/** Returns why the cluster is not healthy, or null. NOSPACE does not count, because maintenance is its remedy. */
function healthProblem({ leaderId, commitIndex, isCorrupt, members }: ClusterSurvey): string | null {
  if (isCorrupt) return "a CORRUPT alarm is active";
  if (leaderId === 0n) return "there is no leader";
  for (const { name, isLearner, report } of members) {
    if (isLearner || report === "unsupported") continue;
    if (report === "unreachable") return `member ${name} is unreachable`;
    if (report.leaderId !== leaderId) return `member ${name} does not follow the same leader`;
    if (commitIndex - report.appliedIndex > lagEntriesMax) return `member ${name} is lagging`;
  }
  return null;
}

/**
 * Decides whether the local member, which is due, may defragment now. Followers go in the order of their IDs, and the
 * leader goes last.
 *
 * The caller must report itself as active from before the survey until it is done. Of two members that try at the same
 * time, at least one then sees the other and waits.
 */
export function decideDefragmentation(survey: ClusterSurvey): Decision {
  const reason = healthProblem(survey);
  if (reason !== null) return { kind: "blocked", reason };
  const { localId, leaderId, members } = survey;
  const goesFirst = (id: bigint): boolean => id !== leaderId && (localId === leaderId || id < localId);
  const mustWait = members.some(({ id, isLearner, report }) => {
    if (id === localId || typeof report === "string") return false;
    // A learner may be cut off from the cluster indefinitely, so no member waits for it to start.
    return report.isActive || (report.isDue && !isLearner && goesFirst(id));
  });
  return { kind: mustWait ? "wait" : "proceed" };
}

/** Decides whether the local member disarms NOSPACE. That is the task of the enabled voter with the lowest ID. */
export function decideDisarm(survey: ClusterSurvey): Decision {
  const reason = healthProblem(survey);
  if (reason !== null) return { kind: "blocked", reason };
  const { localId, members } = survey;
  const isLocalLearner = members.some(({ id, isLearner }) => id === localId && isLearner);
  const mustWait = members.some(({ id, isLearner, report }) => {
    if (typeof report === "string") return false;
    const isResponsible = report.isEnabled && !isLearner && (isLocalLearner || id < localId);
    return isResponsible || report.isActive || report.isDue;
  });
  if (mustWait) return { kind: "wait" };
  const problem = members.map(spaceProblem).find((text) => text !== null);
  return problem === undefined ? { kind: "proceed" } : { kind: "blocked", reason: problem };
}

function spaceProblem({ name, report, size }: MemberView): string | null {
  if (size === null) return `the database size of member ${name} is unknown`;
  if (exceeds(size, safeQuotaShare)) return `member ${name} is above ${100 * safeQuotaShare}% of its quota`;
  return typeof report !== "string" && report.isDiskLow ? `the disk of member ${name} is nearly full` : null;
}
