/**
 * Detects storage that has stopped making progress, for /health and /readyz. Reads are served from memory and keep
 * succeeding during such a stall, so the checks' own reads would not notice that writes hang. The monitor only compares
 * indexes, so it does not depend on the cause, nor on the thread that hangs.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { requestTimeoutMs } from "../requests/requests.js";

/** Extra time while a defragmentation, which pauses commits to replace the file, or a snapshot installation runs. */
const graceMs = { defragmenting: 60_000, installing: 600_000 };

interface CommitMonitorOptions {
  readonly config: Pick<Config, "heartbeatInterval" | "electionTimeout" | "backendBatchInterval">;
  readonly raft: Pick<RaftLoop, "commitIndex" | "lastIndex" | "isInstalling"> & {
    readonly writes: Pick<RaftLoop["writes"], "durableToken" | "inFlight">;
  };
  readonly progress: { readonly flushedIndex: number };
  readonly symptoms: { readonly condition: { readonly laggingFor: number } };
  readonly logger: Logger;
  /** Called when `stall` changes. */
  readonly stateChanged: () => void;
}

/** Measures for how long a position has not advanced although there was work to do. */
export class StallClock {
  stalledMs = 0;
  #position = 0;

  /** Time is counted in ticks, so that a suspended process does not find itself stalled when it resumes. */
  tick(tickMs: number, position: number, hasWork: boolean): void {
    this.stalledMs = hasWork && position === this.#position ? this.stalledMs + tickMs : 0;
    this.#position = position;
  }
}

export class CommitMonitor {
  /** Describes a stall that keeps this member from serving writes; undefined if there is none. */
  stall: string | undefined;
  /** The same for any stall, even one that the member works around from memory. */
  #loggedStall: string | undefined;
  readonly #options: CommitMonitorOptions;
  readonly #backend = new StallClock();
  readonly #wal = new StallClock();
  readonly #commits = new StallClock();
  #isDefragmenting = false;
  #graceMs = 0;

  constructor(options: CommitMonitorOptions) {
    this.#options = options;
  }

  defragmenting(isActive: boolean): void {
    this.#isDefragmenting = isActive;
  }

  /** Must be called once per heartbeat interval. */
  tick(): void {
    const { config, raft, progress, symptoms, stateChanged } = this.#options;
    this.#backend.tick(config.heartbeatInterval, progress.flushedIndex, raft.commitIndex > progress.flushedIndex);
    this.#wal.tick(config.heartbeatInterval, raft.writes.durableToken, raft.writes.inFlight > 0);
    this.#commits.tick(config.heartbeatInterval, raft.commitIndex, raft.lastIndex > raft.commitIndex);
    // The grace lasts until the next commit, which comes only after the operation has ended.
    if (this.#backend.stalledMs === 0) this.#graceMs = 0;
    if (this.#isDefragmenting) this.#graceMs = Math.max(this.#graceMs, graceMs.defragmenting);
    if (raft.isInstalling) this.#graceMs = graceMs.installing;
    this.#log(this.#findStall());
    const areWritesStuck = this.#commits.stalledMs > config.electionTimeout || symptoms.condition.laggingFor >= 1;
    const stall = areWritesStuck ? this.#loggedStall : undefined;
    if (stall === this.stall) return;
    this.stall = stall;
    stateChanged();
  }

  #findStall(): string | undefined {
    const { config } = this.#options;
    const limitMs = requestTimeoutMs(config);
    if (this.#wal.stalledMs > limitMs) return "WAL writes are not completing";
    // A stall that has been reported ends with a commit, not with the start of a defragmentation.
    const extraMs = config.backendBatchInterval + (this.#loggedStall === undefined ? this.#graceMs : 0);
    const isStalled = this.#backend.stalledMs > limitMs + extraMs;
    return isStalled ? "backend commits are not completing" : undefined;
  }

  #log(stall: string | undefined): void {
    if (stall === this.#loggedStall) return;
    const { raft, progress, logger } = this.#options;
    const fields = { "commit-index": raft.commitIndex, "backend-index": progress.flushedIndex };
    if (stall === undefined) logger.info("storage is making progress again", fields);
    else logger.warn("storage has stalled", { reason: stall, ...fields });
    this.#loggedStall = stall;
  }
}
