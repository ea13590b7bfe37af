/**
 * Observes the member's storage, its contact with the leader, and how far it lags. A member that may lag
 * makes a ReadIndex request to find out. Time is counted in ticks, so that a suspended process does not find itself sick when it resumes.
 *
 * Thread: main.
 */
import type { ApplyProgress } from "../../apply/index.js";
import { Fifo } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { DiskSpace } from "../disk/disk-space.js";
import { StallClock } from "../member/commit-monitor.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import type { Condition, StorageProblem } from "./health.js";

/** Returns the unit of all durations of withdrawal. */
export const withdrawalPeriodMs = ({ electionTimeout }: Pick<Config, "electionTimeout">): number =>
  Math.max(1000, electionTimeout);

/**
 * Periods after which each storage problem is reported, and after which a follower with watches checks that it misses
 * nothing. Database commits are large, and no request waits for them.
 */
const periods = { wal: 1, database: 3, slowDisk: 3, quiet: 2 } as const;
/** Maximum number of commit indexes that are remembered with their time. */
const commitsMax = 256;

interface SymptomsOptions {
  readonly config: Pick<Config, "heartbeatInterval" | "electionTimeout" | "backendBatchInterval">;
  readonly raft: RaftLoop;
  readonly view: Pick<ClusterView, "isServingLearner">;
  readonly requests: Pick<Requests, "reads" | "confirmLeadership">;
  readonly barriers: Pick<Barriers, "applied">;
  readonly apply: { readonly progress: Readonly<ApplyProgress> };
  readonly disk?: Pick<DiskSpace, "isLow">;
}

export class Symptoms {
  readonly #options: SymptomsOptions;
  readonly #periodMs: number;
  readonly #leader = new StallClock();
  readonly #read = new StallClock();
  readonly #wal = new StallClock();
  readonly #database = new StallClock();
  readonly #apply = new StallClock();
  readonly #quiet = new StallClock();
  readonly #space = new StallClock();
  readonly #outOfSpace = new StallClock();
  /** The commit index when the member last had no space for the leader's entries or snapshot. */
  #noSpaceIndex: number | null = null;
  /** Committed indexes that are not known to be applied, each with the time at which it was first seen. */
  readonly #commits = new Fifo<{ index: number; readonly seenMs: number }>();
  /** The highest index that the apply thread has confirmed on request. */
  #confirmedIndex = 0;
  #isConfirming = false;
  #leaderMessages = 0;
  #slowDiskMs = 0;
  #clockMs = 0;

  constructor(options: SymptomsOptions) {
    this.#options = options;
    this.#periodMs = withdrawalPeriodMs(options.config);
  }

  get condition(): Condition {
    const { apply, raft } = this.#options;
    const storage = this.#storage;
    const storageMs =
      storage === null ? 0 : Math.max(this.#space.stalledMs, this.#wal.stalledMs, this.#databaseStalledMs);
    return {
      storage,
      storageFor: storageMs / this.#periodMs,
      isOutOfMemory: apply.progress.isBackendFull || !raft.hasMemoryForMore,
      cutOffFor: Math.max(this.#leader.stalledMs, this.#read.stalledMs) / this.#periodMs,
      laggingFor: this.#lagMs / this.#periodMs,
      frozenFor: this.#apply.stalledMs / this.#periodMs,
      outOfSpaceFor: this.#outOfSpace.stalledMs / this.#periodMs,
    };
  }

  /** Whether the WAL shows the first signs of a problem. */
  get isWalSlow(): boolean {
    return this.#wal.stalledMs >= this.#periodMs / 5;
  }

  get leaderSilentMs(): number {
    return this.#leader.stalledMs;
  }

  /** Called when the member learns of a leader, and for each further message from it. */
  leaderHeard(): void {
    this.#leaderMessages++;
  }

  /** Called when the member drops the leader's entries or snapshot for lack of disk space. */
  droppedForSpace(): void {
    this.#noSpaceIndex = this.#options.raft.commitIndex;
  }

  /** Must be called once per heartbeat interval. */
  tick(): void {
    const { config, raft, view, requests, apply, disk } = this.#options;
    const tickMs = config.heartbeatInterval;
    const { flushedIndex } = apply.progress;
    this.#clockMs += tickMs;
    this.#leader.tick(tickMs, this.#leaderMessages, !raft.isLeader);
    this.#read.tick(tickMs, requests.reads.confirmedCount, requests.reads.isWaiting);
    this.#wal.tick(tickMs, raft.writes.durableToken, raft.writes.inFlight > 0);
    this.#database.tick(tickMs, flushedIndex, raft.commitIndex > flushedIndex);
    this.#space.tick(tickMs, 0, disk?.isLow === true);
    // A confirmed read proves that a quorum has committed entries without this member.
    const isDropping = raft.commitIndex === this.#noSpaceIndex;
    this.#outOfSpace.tick(tickMs, 0, isDropping && requests.reads.confirmedIndex > raft.commitIndex);
    this.#tickLag(tickMs);
    this.#tickSlowDisk(tickMs);
    // No commit waits for a learner, so it can fall ever further behind while it keeps receiving entries.
    if (view.isServingLearner) this.#quiet.tick(tickMs, requests.reads.confirmedCount, true);
    else this.#quiet.tick(tickMs, raft.commitIndex + requests.reads.confirmedCount, apply.progress.watchStreams > 0);
    const mayBeBehind = isDropping || this.#storage !== null || this.#lagMs >= this.#periodMs / 2;
    // Heartbeats do not tell a follower that it misses entries, so its watches could stay silent without it knowing.
    const isTooQuiet = !raft.isLeader && this.#quiet.stalledMs >= periods.quiet * this.#periodMs;
    if ((mayBeBehind || isTooQuiet) && !requests.reads.isWaiting) requests.confirmLeadership(() => {});
  }

  get #storage(): StorageProblem | null {
    if (this.#space.stalledMs > 0) return "disk-full";
    if (this.#wal.stalledMs >= periods.wal * this.#periodMs) return "wal-stalled";
    if (this.#databaseStalledMs >= periods.database * this.#periodMs) return "database-stalled";
    return this.#slowDiskMs >= periods.slowDisk * this.#periodMs ? "slow-disk" : null;
  }

  get #databaseStalledMs(): number {
    return this.#database.stalledMs - this.#options.config.backendBatchInterval;
  }

  get #lagMs(): number {
    return this.#clockMs - (this.#commits.first?.seenMs ?? this.#clockMs);
  }

  #tickLag(tickMs: number): void {
    const { raft, requests, apply } = this.#options;
    const commits = this.#commits;
    // A follower that has stopped storing entries learns of later commits only through its reads.
    const index = Math.max(raft.commitIndex, requests.reads.confirmedIndex);
    if (commits.length >= commitsMax) commits.last!.index = index;
    else if (index !== commits.last?.index) commits.push({ index, seenMs: this.#clockMs });
    const appliedIndex = Math.max(apply.progress.appliedIndex, this.#confirmedIndex);
    while (commits.first !== undefined && commits.first.index <= appliedIndex) commits.dropFirst();
    this.#apply.tick(tickMs, appliedIndex, commits.length > 0);
    // The apply thread reports its progress lazily, and not at all while the disk is stalled.
    if (commits.length > 0 && (this.#lagMs >= this.#periodMs / 4 || this.#storage !== null)) this.#confirm();
  }

  /** Asks the apply thread to confirm the newest index that it has been given, or else the oldest that it lacks. */
  #confirm(): void {
    if (this.#isConfirming) return;
    const { raft, barriers } = this.#options;
    const index = Math.max(raft.applyingIndex, this.#commits.first!.index);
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
    const committed = raft.commitIndex - raft.node.durableIndex;
    const isSlower = committed > 3 * (raft.lastIndex - raft.commitIndex);
    // An idle WAL shows nothing new, so the verdict fades slowly.
    const change = raft.writes.inFlight === 0 ? -tickMs / 10 : isSlower ? tickMs : -tickMs;
    const limitMs = (periods.slowDisk + 1) * this.#periodMs;
    this.#slowDiskMs = raft.writes.isSlow ? Math.min(limitMs, Math.max(0, this.#slowDiskMs + change)) : 0;
  }
}
