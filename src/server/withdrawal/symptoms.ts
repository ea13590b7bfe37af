/**
 * Observes whether this member can serve requests promptly. A healthy member sends no messages for that. Time is counted
 * in ticks, so that a suspended process does not find itself sick when it resumes.
 *
 * Thread: main.
 */
import type { ApplyProgress } from "../../apply/index.js";
import type { Config } from "../../platform/config/index.js";
import { none } from "../../raft/index.js";
import type { DiskSpace } from "../disk/disk-space.js";
import { StallClock } from "../member/commit-monitor.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";

export type Symptom = "disk-full" | "cut-off" | "wal-stalled" | "database-stalled" | "lagging";

/** The database may make no progress for this many periods. Its commits are large, and no request waits for them. */
const databasePeriods = 3;
/** Number of periods for which a leader's disk must be the slower one before it counts as slow. */
const slowDiskPeriods = 3;

interface SymptomsOptions {
  readonly config: Pick<Config, "heartbeatInterval" | "backendBatchInterval">;
  /** How long a problem must last to be a symptom. */
  readonly periodMs: number;
  readonly raft: RaftLoop;
  readonly requests: Pick<Requests, "reads">;
  readonly barriers: Pick<Barriers, "applied">;
  readonly apply: { readonly progress: Readonly<ApplyProgress> };
  readonly disk?: Pick<DiskSpace, "isLow">;
}

export class Symptoms {
  readonly #options: SymptomsOptions;
  readonly #leader = new StallClock();
  readonly #read = new StallClock();
  readonly #wal = new StallClock();
  readonly #database = new StallClock();
  readonly #apply = new StallClock();
  /** An index that was committed in the cluster when `#apply` last restarted. */
  #awaitedIndex = 0;
  /** The highest index that the apply thread has confirmed on request. */
  #confirmedIndex = 0;
  #isConfirming = false;
  #leaderMessages = 0;
  #slowDiskMs = 0;

  constructor(options: SymptomsOptions) {
    this.#options = options;
  }

  /** The most fundamental problem that has lasted for a whole period, or null. */
  get current(): Symptom | null {
    return this.#lasting(this.#options.periodMs);
  }

  /** The problem that has lasted for half a period, or null. */
  get emerging(): Symptom | null {
    return this.#lasting(this.#options.periodMs / 2);
  }

  /** Whether the WAL, the database or the apply thread shows the first signs of a problem. */
  get isStorageSlow(): boolean {
    return this.#wal.stalledMs >= this.#options.periodMs / 5 || (this.emerging ?? "cut-off") !== "cut-off";
  }

  /** Whether requests succeed. They do with a stalled disk, for as long as the changes fit in memory. */
  get canServe(): boolean {
    return this.current !== "disk-full" && this.current !== "cut-off" && this.#apply.stalledMs < this.#options.periodMs;
  }

  /** Whether this member leads, and its WAL has long been much slower than those of a quorum of its peers. */
  get isSlowLeader(): boolean {
    return this.#slowDiskMs >= slowDiskPeriods * this.#options.periodMs;
  }

  /** Called for each message from the leader. */
  leaderHeard(): void {
    this.#leaderMessages++;
  }

  /** Must be called once per heartbeat interval. */
  tick(): void {
    const { config, raft, requests, apply } = this.#options;
    const tickMs = config.heartbeatInterval;
    const { flushedIndex } = apply.progress;
    this.#leader.tick(tickMs, this.#leaderMessages, !raft.isLeader);
    this.#read.tick(tickMs, requests.reads.confirmedCount, requests.reads.isWaiting && raft.leader !== none);
    this.#wal.tick(tickMs, raft.durableToken, !raft.allDurable);
    this.#database.tick(tickMs, flushedIndex, raft.commitIndex > flushedIndex);
    this.#tickApply(tickMs);
    this.#tickSlowDisk(tickMs);
  }

  #lasting(durationMs: number): Symptom | null {
    const { config, disk, periodMs } = this.#options;
    if (disk?.isLow === true) return "disk-full";
    if (Math.max(this.#leader.stalledMs, this.#read.stalledMs) >= durationMs) return "cut-off";
    if (this.#wal.stalledMs >= durationMs) return "wal-stalled";
    const databaseMs = durationMs + (databasePeriods - 1) * periodMs + config.backendBatchInterval;
    if (this.#database.stalledMs >= databaseMs) return "database-stalled";
    return this.#apply.stalledMs >= durationMs ? "lagging" : null;
  }

  #tickApply(tickMs: number): void {
    const { raft, requests, apply, barriers, periodMs } = this.#options;
    const index = this.#awaitedIndex;
    const isBehind = Math.max(apply.progress.appliedIndex, this.#confirmedIndex) < index;
    if (!isBehind) this.#awaitedIndex = Math.max(raft.commitIndex, requests.reads.confirmedIndex);
    this.#apply.tick(tickMs, this.#awaitedIndex, isBehind);
    if (this.#apply.stalledMs < periodMs / 4 || this.#isConfirming) return;
    // The apply thread reports its progress lazily, so the index may already be applied.
    this.#isConfirming = true;
    barriers.applied((error) => {
      this.#isConfirming = false;
      if (error === null) this.#confirmedIndex = index;
    }, index);
  }

  /**
   * Of the entries that wait for the leader's WAL, three quarters are already committed if that WAL takes four times as
   * long as replication. That needs nothing from the peers, so it also works with etcd members.
   */
  #tickSlowDisk(tickMs: number): void {
    const { raft } = this.#options;
    const committed = raft.commitIndex - raft.node.stableIndex;
    const isSlower = committed > 3 * (raft.lastIndex - raft.commitIndex);
    if (!raft.isLeader || !raft.isWalSlow) this.#slowDiskMs = 0;
    else if (!raft.allDurable) this.#slowDiskMs = Math.max(0, this.#slowDiskMs + (isSlower ? tickMs : -tickMs));
  }
}
