/**
 * Automatic compaction (--auto-compaction-mode and --auto-compaction-retention). Every member samples its revision once
 * per step, so that a new leader continues the schedule. Only the leader compacts, and only at a step.
 *
 * Thread: main. Reads no clock; each tick supplies the time.
 */
import { durationText, type LogFields, type Logger } from "../../platform/base/index.js";
import { type AutoCompactionRule } from "../../platform/config/index.js";
import { ErrCorrupt, ErrTimeout, type EtcdError } from "../../proto/errors/index.js";
import { encodeCompactionRequest, RequestField } from "../../proto/index.js";
import { anonymousCaller } from "../requests/callers.js";
import type { Requests } from "../requests/requests.js";

/** The member state on which compaction decisions are based. */
interface CompactionState {
  readonly revision: number;
  readonly compactRevision: number;
  readonly isLeader: boolean;
  /** Whether a CORRUPT alarm is active, in which case the cluster would reject a compaction. */
  readonly isCorrupt: boolean;
}

interface AutoCompactionOptions {
  readonly rule: AutoCompactionRule;
  readonly requests: Pick<Requests, "propose" | "flush">;
  /** Timeout for a proposed compaction to be applied. */
  readonly timeoutMs: number;
  readonly logger: Logger;
}

/** The parameters in which the two modes differ. */
interface Schedule {
  readonly stepMs: number;
  /** Minimum time from the first tick to the first compaction. */
  readonly delayMs: number;
  /** Minimum time from a completed compaction to the next one. */
  readonly pauseMs: number;
  /** The target is the revision of `lagSteps` steps ago, minus `lagRevisions`. */
  readonly lagSteps: number;
  readonly lagRevisions: number;
  readonly logFields: LogFields;
}

const revisionStepMs = 5 * 60_000;
const periodMsMax = 60 * 60_000;
const stepsPerPeriod = 10;

function scheduleOf({ mode, retention }: AutoCompactionRule): Schedule {
  if (mode === "revision") {
    const logFields = { "revision-compaction-retention": retention };
    return {
      stepMs: revisionStepMs,
      delayMs: revisionStepMs,
      pauseMs: 0,
      lagSteps: 0,
      lagRevisions: retention,
      logFields,
    };
  }
  const periodMs = Math.min(retention, periodMsMax);
  return {
    stepMs: periodMs / stepsPerPeriod,
    delayMs: retention,
    pauseMs: periodMs,
    lagSteps: Math.floor((stepsPerPeriod * retention) / periodMs) + 1,
    lagRevisions: 0,
    logFields: { "compact-period": durationText(retention) },
  };
}

/** A compaction that has started, and has neither completed nor failed. */
interface Attempt {
  readonly revision: number;
  readonly startMs: number;
  /** The reason why it could not be proposed, if any. */
  readonly error: EtcdError | null;
}

export class AutoCompaction {
  readonly #options: AutoCompactionOptions;
  readonly #schedule: Schedule;
  /** The revisions at the latest steps, oldest first. */
  readonly #samples: number[] = [];
  #nextStepMs = Number.NEGATIVE_INFINITY;
  /** The earliest time of the next compaction, or null before the first tick. */
  #notBeforeMs: number | null = null;
  #completedRevision = 0;
  #attempt: Attempt | null = null;

  constructor(options: AutoCompactionOptions) {
    this.#options = options;
    this.#schedule = scheduleOf(options.rule);
  }

  tick(nowMs: number, state: CompactionState): void {
    if (nowMs >= this.#nextStepMs) this.#step(nowMs, state);
    if (this.#attempt !== null) this.#settle(this.#attempt, nowMs, state);
  }

  #step(nowMs: number, state: CompactionState): void {
    const { delayMs, lagRevisions, lagSteps, logFields, stepMs } = this.#schedule;
    const { logger, rule } = this.#options;
    // Steps never catch up after a late tick, because a sample could then be younger than the retention.
    this.#nextStepMs = nowMs + stepMs;
    this.#notBeforeMs ??= nowMs + delayMs;
    if (this.#samples.push(state.revision) > lagSteps + 1) this.#samples.shift();
    const revision = this.#samples[0]! - lagRevisions;
    const isDue = state.isLeader && nowMs >= this.#notBeforeMs && this.#attempt === null;
    if (!isDue || revision <= 0 || revision === this.#completedRevision) return;
    logger.info(`starting auto ${rule.mode} compaction`, { revision, ...logFields });
    this.#attempt = { revision, startMs: nowMs, error: this.#propose(revision, state) };
  }

  #propose(revision: number, { compactRevision, isCorrupt }: CompactionState): EtcdError | null {
    if (isCorrupt) return new ErrCorrupt();
    if (compactRevision >= revision) return null;
    const { requests } = this.#options;
    const message = encodeCompactionRequest({ revision });
    const error = requests.propose(RequestField.Compaction, message, 0, message.length, 0, anonymousCaller);
    requests.flush();
    return error;
  }

  /** Ends the attempt if it has completed or failed. */
  #settle({ revision, startMs, error }: Attempt, nowMs: number, { compactRevision }: CompactionState): void {
    const { logFields, pauseMs, stepMs } = this.#schedule;
    const { logger, rule, timeoutMs } = this.#options;
    const tookMs = nowMs - startMs;
    if (error === null && compactRevision >= revision) {
      this.#completedRevision = revision;
      this.#notBeforeMs = nowMs + pauseMs;
      logger.info(`completed auto ${rule.mode} compaction`, { revision, ...logFields, took: durationText(tookMs) });
    } else if (error !== null || tookMs >= timeoutMs) {
      const failure = { "retry-interval": durationText(stepMs), error: (error ?? new ErrTimeout()).message };
      logger.warn(`failed auto ${rule.mode} compaction`, { revision, ...logFields, ...failure });
    } else return;
    this.#attempt = null;
  }
}
