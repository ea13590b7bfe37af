/**
 * Automatic compaction, as configured by --auto-compaction-mode and --auto-compaction-retention. Only the leader
 * compacts.
 *
 * - periodic: samples the revision ten times per retention period, or per hour if that is shorter. Compacts to the
 *   oldest sample after the first full period, and then once per period or hour.
 * - revision: every five minutes, compacts to the current revision minus the retention.
 *
 * A failed compaction is retried at the next sampling time.
 *
 * Thread: main. Has no clock of its own; `tick` receives the time.
 */
import { durationText, type Logger } from "../../platform/base/index.js";
import { type AutoCompactionRule } from "../../platform/config/index.js";
import { ErrCorrupt, ErrTimeout, type EtcdError } from "../../proto/errors/index.js";
import { encodeCompactionRequest, RequestField } from "../../proto/index.js";
import { anonymousCaller } from "../requests/callers.js";
import type { Requests } from "../requests/requests.js";

const hourMs = 3_600_000;
const samplesPerInterval = 10;
const revisionIntervalMs = 5 * 60_000;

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

/** A compaction that has been proposed but not yet applied. */
interface PendingCompaction {
  readonly revision: number;
  readonly startMs: number;
}

export class AutoCompaction {
  readonly #options: AutoCompactionOptions;
  /** Interval between revision samples or, in revision mode, between compactions. */
  readonly #intervalMs: number;
  readonly #samplesMax: number;
  #samples: number[] = [];
  #dueMs = -1;
  #lastMs = 0;
  #lastRevision = 0;
  /** Minimum time between compactions. The first one waits for the full retention period. */
  #waitMs: number;
  #pending: PendingCompaction | null = null;

  constructor(options: AutoCompactionOptions) {
    this.#options = options;
    const { mode, retention } = options.rule;
    const periodic = Math.min(retention, hourMs) / samplesPerInterval;
    this.#intervalMs = mode === "periodic" ? periodic : revisionIntervalMs;
    this.#samplesMax =
      mode === "periodic" ? Math.floor((samplesPerInterval * retention) / Math.min(retention, hourMs)) + 1 : 0;
    this.#waitMs = mode === "periodic" ? retention : 0;
  }

  tick(nowMs: number, state: CompactionState): void {
    if (this.#dueMs === -1) {
      this.#lastMs = nowMs;
      this.#recordSample(nowMs, state.revision);
      return;
    }
    if (this.#pending !== null) this.#checkPending(nowMs, this.#pending, state);
    if (nowMs < this.#dueMs) return;
    if (state.isLeader && this.#pending === null) this.#compact(nowMs, state);
    this.#recordSample(nowMs, state.revision);
  }

  #recordSample(nowMs: number, revision: number): void {
    this.#dueMs = nowMs + this.#intervalMs;
    if (this.#options.rule.mode !== "periodic") return;
    this.#samples.push(revision);
    if (this.#samples.length > this.#samplesMax) this.#samples.shift();
  }

  #compact(nowMs: number, state: CompactionState): void {
    const { mode, retention } = this.#options.rule;
    const revision = mode === "periodic" ? this.#samples[0]! : state.revision - retention;
    if (revision <= 0 || revision === this.#lastRevision || nowMs - this.#lastMs < this.#waitMs) return;
    if (mode === "periodic") this.#waitMs = Math.min(retention, hourMs);
    this.#options.logger.info(`starting auto ${mode} compaction`, this.#fields(revision));
    this.#pending = { revision, startMs: nowMs };
    // If another compaction has already reached this revision, this one counts as complete.
    const isAlreadyCompacted = state.compactRevision >= revision;
    let error: EtcdError | null = null;
    if (state.isCorrupt) error = new ErrCorrupt();
    else if (!isAlreadyCompacted) error = this.#propose(encodeCompactionRequest({ revision }));
    if (error !== null) this.#failed(error.message);
    else this.#checkPending(nowMs, this.#pending, state);
  }

  #propose(message: Uint8Array): EtcdError | null {
    const { requests } = this.#options;
    const error = requests.propose(RequestField.Compaction, message, 0, message.length, 0, anonymousCaller);
    requests.flush();
    return error;
  }

  #checkPending(nowMs: number, { revision, startMs }: PendingCompaction, { compactRevision }: CompactionState): void {
    const { rule, logger, timeoutMs } = this.#options;
    if (compactRevision >= revision) {
      logger.info(`completed auto ${rule.mode} compaction`, {
        ...this.#fields(revision),
        took: durationText(nowMs - startMs),
      });
      this.#lastRevision = revision;
      this.#lastMs = nowMs;
      this.#pending = null;
    } else if (nowMs - startMs >= timeoutMs) this.#failed(ErrTimeout.message);
  }

  #failed(error: string): void {
    const { rule, logger } = this.#options;
    logger.warn(`failed auto ${rule.mode} compaction`, {
      ...this.#fields(this.#pending!.revision),
      "retry-interval": durationText(this.#intervalMs),
      error,
    });
    this.#pending = null;
  }

  #fields(revision: number): Record<string, unknown> {
    const { mode, retention } = this.#options.rule;
    return mode === "periodic"
      ? { revision, "compact-period": durationText(retention) }
      : { revision, "revision-compaction-retention": retention };
  }
}
