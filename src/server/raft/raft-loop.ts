/**
 * Raft's host: connects `RaftNode` to the WAL, the peers and the apply thread. Writes, replication and apply overlap.
 * A committed entry goes to the apply thread once it is durable locally, or at once if the WAL is slow. The database
 * then waits for the WAL (`commitLimit`), because a restart needs every applied entry in the Raft log.
 *
 * Inputs go to `node`, and must be followed by `pump`.
 *
 * Thread: main.
 */
import { bufferBytes, EntryType, Fifo, memoryBudget, type EntryBatch, type Logger } from "../../platform/base/index.js";
import type { LoopTimer } from "../../platform/native/index.js";
import {
  none,
  RaftNode,
  type Acknowledgment,
  type EntriesRead,
  type RaftPorts,
  type RaftSettings,
  type RecoveredState,
  type Snapshot,
} from "../../raft/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { ConfState, HardState } from "../../proto/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { DiskSpace } from "../disk/disk-space.js";
import type { LogTruncation } from "../disk/log-truncation.js";
import { ownSequenceOf } from "../requests/request-header.js";
import type { RequestIdGenerator } from "../requests/request-id.js";
import type { Waiters } from "../requests/waiters.js";
import { ApplyDemand } from "./apply-demand.js";
import type { SnapshotSender } from "./snapshot-sender.js";
import { WalWrites, type LogWriter } from "./wal-writes.js";

/** Maximum bytes of a leader's entries not yet passed to the apply thread. Above it, no more calls are accepted. */
const pendingBytesMax = bufferBytes("pendingEntries");
/** The same for a follower's entries, which come from the backlogs of all members. */
const backlogBytesMax = 4 * memoryBudget().backlogBytesMax;
/** Estimated memory of a WAL write in flight, in addition to its entries. */
const pendingWriteBytes = 1024;
/** Maximum time for which a leader delays a commit index that no follower waits for. */
const commitDelayMs = 10;

/** The part of `ApplyClient` that this loop uses. */
export interface Applier {
  readonly blocked: boolean;
  readonly progress: { readonly appliedIndex: number; readonly flushedIndex: number; readonly watchStreams: number };
  /** See `ApplyMessageWriter.entries`. With `canWait`, the thread is not woken until the next message or `wake`. */
  entries(batch: EntryBatch, callIds: Uint32Array, raftTerm: number, startMs: number, canWait: boolean): void;
  wake(): void;
  /** See `Backend.setCommitLimit`. */
  commitLimit(index: number): void;
  /**
   * Replaces the state with the snapshot at `index` and `term`, whose file is already on disk. Later entries may follow
   * at once.
   */
  install(index: number, term: number): void;
}

/** Receives Raft's events during `pump`. Proposals and reads that it starts are part of the same `pump`. */
export interface RaftListener {
  leaderChanged(leader: bigint, before: bigint): void;
  readConfirmed(context: Uint8Array, index: number): void;
  /** Called when the first committed entry of `term`, and all before it, have been passed to the apply thread. */
  committedIn(term: number): void;
}

export interface RaftLoopOptions {
  readonly wal: LogWriter;
  readonly apply: Applier;
  readonly network: Pick<PeerNetwork, "send" | "flush" | "hasRoom" | "acknowledgeWhenDurable">;
  readonly snapshots: Pick<SnapshotSender, "send">;
  readonly waiters: Waiters;
  readonly ids: RequestIdGenerator;
  readonly truncation: LogTruncation;
  /** Notified of each batch appended to the WAL, and asked whether the WAL must reuse its segments early. */
  readonly disk?: Pick<DiskSpace, "appended" | "walReleaseIndex" | "canKeepEntries"> | undefined;
  /** Both are notified of each batch passed to the apply thread. */
  readonly backups?: { committed(batch: EntryBatch): void } | undefined;
  readonly history?: { add(batch: EntryBatch): void };
  readonly listener: RaftListener;
  readonly logger: Logger;
  readonly nowMs: () => number;
  readonly createTimer: (callback: () => void) => LoopTimer;
}

export class RaftLoop {
  readonly node: RaftNode;
  readonly writes: WalWrites;
  readonly #options: RaftLoopOptions;
  readonly #demand: ApplyDemand;
  readonly #commitTimer: LoopTimer;
  #isCommitTimerRunning = false;
  /** Snapshots from the leader that will be installed once their WAL write is durable. */
  readonly #installs = new Fifo<{ readonly token: number; readonly index: number; readonly term: number }>();
  /** Index of the last snapshot that was, or is to be, installed. */
  #installIndex = 0;
  /** Index of the last snapshot whose installation the apply thread has reported. */
  #installedIndex = 0;
  readonly #confirmedReads = new Fifo<{ readonly context: Uint8Array; readonly index: number }>();
  /** The leader that the listener knows of. */
  #leader = none;
  #isLeader = false;
  /** Index and term of the last entry passed to the apply thread. */
  #applyingIndex = 0;
  #applyingTerm = 0;
  #commitLimit = Infinity;
  /** Bytes of the entries that wait for the WAL, or have not been passed to the apply thread. */
  #pendingBytes = 0;
  #isPumping = false;
  #mustSaveCommit = false;
  /** The index up to which the WAL has been released. */
  #releasedIndex = 0;
  #isStopped = false;

  constructor(options: RaftLoopOptions, settings: RaftSettings, recovered: RecoveredState) {
    const { network, wal, apply, nowMs, logger } = options;
    const ports: RaftPorts = {
      write: (hardState, entries) => this.#write(hardState, entries),
      writeSnapshot: (hardState, snapshot) => this.#writeSnapshot(hardState, snapshot),
      send: (message) => network.send(message),
      sendWhenDurable: (acknowledgment, token, entries) =>
        network.acknowledgeWhenDurable(this.#withDemand(acknowledgment, entries), token),
      hasRoom: (id) => network.hasRoom(id),
      sendSnapshot: (to, term) =>
        options.snapshots.send(to, term, Math.max(this.#flushedIndex, this.node.log.prevIndex)),
      readEntries: (read) => void this.#readEntries(read),
      canKeepEntries: () => options.disk?.canKeepEntries ?? true,
      wantsEntriesAhead: () => this.writes.isSlow && this.hasMemoryForMore,
      readConfirmed: (context, index) => this.#confirmedReads.push({ context, index }),
    };
    this.#options = options;
    this.writes = new WalWrites(wal, nowMs, logger);
    this.node = new RaftNode(settings, ports, recovered);
    this.#demand = new ApplyDemand(apply.progress);
    this.#commitTimer = options.createTimer(() => this.sendCommit());
  }

  /** The leader's member ID, or `none` if no leader is known. */
  get leader(): bigint {
    return this.#leader;
  }
  get isLeader(): boolean {
    return this.#isLeader;
  }
  get isTransferring(): boolean {
    return this.node.transferee !== none;
  }
  get commitIndex(): number {
    return this.node.commitIndex;
  }
  /** Index of the last entry that was passed to the apply thread. */
  get applyingIndex(): number {
    return this.#applyingIndex;
  }
  get lastIndex(): number {
    return this.node.log.lastIndex;
  }
  get term(): number {
    return this.node.term;
  }
  /**
   * Whether new client requests should be held back, because the apply thread's mailbox is full or too many entries are
   * unapplied. Unapplied bytes count only on the leader, because a follower's entries mostly do not come from its own
   * clients.
   */
  get full(): boolean {
    return (this.isLeader && this.#pendingBytes > pendingBytesMax) || this.#options.apply.blocked;
  }
  /** Whether more entries would exceed the memory limit, because earlier ones still wait for apply or the WAL. */
  get isBacklogged(): boolean {
    return (
      this.#pendingBytes > backlogBytesMax &&
      this.commitIndex > Math.min(this.#options.apply.progress.appliedIndex, this.#commitLimit)
    );
  }
  /** Whether more entries fit in memory next to those that wait for the WAL or the apply thread. */
  get hasMemoryForMore(): boolean {
    return this.#pendingBytes + this.writes.inFlight * pendingWriteBytes < pendingBytesMax;
  }
  /** Returns whether the snapshot at `index` has been accepted but is not yet durable in the store. */
  needsSnapshot(index: number): boolean {
    return index === this.#installIndex && index > this.#options.apply.progress.flushedIndex;
  }
  /** Whether a snapshot from the leader has been accepted, but not yet installed. `ClusterView` then lags Raft. */
  get isInstalling(): boolean {
    return this.#installedIndex < this.#installIndex || this.needsSnapshot(this.#installIndex);
  }

  /** Does all the work that results from the inputs so far. */
  pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    const { node, writes } = this;
    do {
      node.flush();
      this.#options.network.flush();
    } while (this.#reportLeader() || this.#reportResults());
    this.#isPumping = false;
    if (this.#mustSaveCommit) {
      this.#mustSaveCommit = false;
      node.saveCommit();
      writes.awaitAll();
    }
    this.#pendingBytes = node.log.bytesAfter(Math.min(node.applyingIndex, node.durableIndex));
    if (node.delaysCommit !== this.#isCommitTimerRunning) {
      this.#isCommitTimerRunning = !this.#isCommitTimerRunning;
      if (this.#isCommitTimerRunning) this.#commitTimer.start(commitDelayMs);
      else this.#commitTimer.stop();
    }
    if (writes.inFlight > 0) writes.setAwaited(node.awaitsWrite || this.#commitLimit !== Infinity);
  }

  /** Tells the listener if the leader has changed, and returns whether it has. */
  #reportLeader(): boolean {
    const { id, leader, term } = this.node;
    const before = this.#leader;
    if (leader === before) return false;
    this.#leader = leader;
    this.#isLeader = leader === id;
    const [own, old, next] = [id, before, leader].map(memberIdText);
    const replacement = before === none ? `elected leader ${next}` : `changed leader from ${old} to ${next}`;
    // Tools read these lines of etcd's.
    this.#options.logger.info(
      `raft.node: ${own} ${leader === none ? `lost leader ${old}` : replacement} at term ${term}`,
    );
    this.#options.listener.leaderChanged(leader, before);
    return true;
  }

  /** Passes on committed entries and confirmed reads. Returns whether the listener was called. */
  #reportResults(): boolean {
    const { node } = this;
    const batches = node.takeCommitted(node.commitIndex > node.durableIndex && this.writes.isSlow);
    if (batches.length > 0) this.#applyingIndex = batches[batches.length - 1]!.lastIndex;
    // The database must not commit entries that the WAL lacks.
    const limit = this.#applyingIndex > node.durableIndex ? node.durableIndex : Infinity;
    if (limit !== this.#commitLimit) {
      this.#commitLimit = limit;
      this.#options.apply.commitLimit(limit);
    }
    const termBefore = this.#applyingTerm;
    if (batches.length > 0) this.#apply(batches);
    const reads = this.#confirmedReads;
    if (reads.length === 0) return this.#applyingTerm !== termBefore;
    for (let read = reads.first; read !== undefined; read = reads.first) {
      reads.dropFirst();
      this.#options.listener.readConfirmed(read.context, read.index);
    }
    return true;
  }

  #apply(batches: readonly EntryBatch[]): void {
    const { apply, waiters, ids, backups, history, listener } = this.#options;
    for (const batch of batches) {
      const callIds = new Uint32Array(batch.count);
      let startMs = 0;
      let hasWaiter = false;
      for (let i = 0, start = 0; i < batch.count && waiters.open > 0; start = batch.ends[i++]!) {
        if (batch.types[i] !== EntryType.Normal) continue;
        const sequence = ownSequenceOf(batch.bytes, start, batch.ends[i]!, ids);
        if (sequence !== -1) callIds[i] = waiters.resolve(sequence);
        // The entries of a batch were normally proposed together and share a start time. If another leader has
        // regrouped them, use the start time of the first one that a local client waits for.
        if (callIds[i] !== 0 && !hasWaiter) startMs = waiters.startMs;
        hasWaiter ||= callIds[i] !== 0;
      }
      apply.entries(batch, callIds, this.term, startMs, this.#demand.tryDelay(batch, hasWaiter));
      backups?.committed(batch);
      history?.add(batch);
    }
    const { term } = batches[batches.length - 1]!;
    if (term === this.#applyingTerm) return;
    this.#applyingTerm = term;
    listener.committedIn(term);
  }

  /** Must be called once per heartbeat interval, before Raft's own tick. Bounds the delay of every skipped wake-up. */
  tick(): void {
    const { apply } = this.#options;
    // Under load, the next append carries the commit index. On a hung disk, further writes would only pile up.
    if (this.writes.tick()) {
      this.pump();
      this.node.saveCommit();
      this.writes.awaitAll();
    }
    // A mailbox that was full of reads empties without a progress report, so nothing else would send the held messages.
    if (this.#demand.tick() || apply.blocked) apply.wake();
  }

  /** Called when a read or another call is sent to the apply thread. */
  noteApplyCall(): void {
    this.#demand.noteCall();
  }

  /** Called when all WAL writes up to the number `token` are durable. */
  durable(token: number): void {
    const installs = this.#installs;
    this.writes.completed(token);
    // A snapshot is installed only once its WAL record is durable and has invalidated the earlier entries, so an
    // interrupted installation is repeated at the next startup.
    for (; installs.first !== undefined && installs.first.token <= token; installs.dropFirst())
      this.#options.apply.install(installs.first.index, installs.first.term);
    this.node.durable(token);
    this.pump();
  }

  /**
   * Index of the last entry that is both in the store and in the WAL. Raft's own applied index already includes a
   * snapshot that is still being installed.
   */
  get storedIndex(): number {
    return Math.min(this.#options.apply.progress.appliedIndex, this.node.durableIndex);
  }

  /** Called when the main thread has adopted the state of the snapshot at `index`. */
  installed(index: number): void {
    this.#installedIndex = index;
    this.applied();
  }

  /** Called when the apply thread reports progress. */
  applied(): void {
    this.node.applied(this.#options.apply.progress.appliedIndex);
    this.pump();
    this.truncateLog();
  }

  /** Called when the apply thread has accepted or rejected the conf change at `index`. */
  confChangeApplied(index: number, confState: ConfState): void {
    this.node.confChangeApplied(index, confState);
    this.#options.truncation.confChanged(index, confState);
    // An etcd leader commits its own removal, and may be the only other member that knows of it.
    this.#mustSaveCommit = true;
    this.applied();
  }

  /** Sends the commit index to the followers that lack it. Must also be called before the network is closed. */
  sendCommit(): void {
    this.#isCommitTimerRunning = false;
    this.node.sendCommit();
    this.pump();
  }

  /** Writes any unwritten commit index. Must be called before the WAL is closed. */
  stop(): void {
    this.#isStopped = true;
    this.#commitTimer.close();
    this.pump();
    this.node.saveCommit();
  }

  #write(hardState: HardState, batches: readonly EntryBatch[]): number {
    const { network, wal, truncation, disk } = this.#options;
    // The followers' writes take longer than this one, by a round trip.
    network.flush();
    const token = this.writes.start();
    wal.append({ batches, hardState, token });
    for (let i = 0; i < batches.length; i++) {
      truncation.appended(batches[i]!.bytes.length);
      disk?.appended(batches[i]!);
    }
    return token;
  }

  /** Writes the WAL record for a snapshot from the leader, whose file is already durable. */
  #writeSnapshot(hardState: HardState, { index, term, confState }: Snapshot): number {
    const token = this.writes.start();
    this.#options.wal.appendInstall({ index, term, confState }, hardState, token);
    this.#options.truncation.installed({ index, confState });
    this.#installIndex = index;
    this.#installs.push({ token, index, term });
    return token;
  }

  async #readEntries(read: EntriesRead): Promise<void> {
    const { wal, logger } = this.#options;
    if (this.#isStopped) return;
    const batches = await wal.read(read).catch((error: unknown) => {
      const fields = { "remote-peer-id": memberIdText(read.to), index: read.firstIndex, error: String(error) };
      logger.warn("failed to read entries for a follower from the WAL", fields);
      return [];
    });
    if (this.#isStopped) return;
    this.node.entriesRead(read, batches);
    this.pump();
  }

  /** Lets the leader delay the commit index of these entries, unless a client of this member may be waiting for it. */
  #withDemand(acknowledgment: Acknowledgment, batches: readonly EntryBatch[]): Acknowledgment {
    if (this.#options.waiters.open > 0) return acknowledgment;
    for (let i = 0; i < batches.length; i++) if (!this.#demand.canWait(batches[i]!)) return acknowledgment;
    return { ...acknowledgment, canCommitWait: true };
  }

  /** The database may have flushed a conf change whose outcome has not arrived yet. */
  get #flushedIndex(): number {
    return Math.min(this.#options.apply.progress.flushedIndex, this.node.appliedIndex);
  }

  /**
   * Requests truncation of the Raft log up to `index`, so that those entries are never sent to a joining member that
   * runs etcd.
   */
  cutUpTo(index: number): void {
    this.#options.truncation.forceTruncationTo(index);
  }

  /**
   * Truncates the in-memory Raft log and the WAL up to what is durable in LMDB. Must also be called periodically,
   * because followers can catch up while there is nothing to apply.
   */
  truncateLog(): void {
    const { truncation, wal, disk, logger } = this.#options;
    const { node } = this;
    const { voters, learners, votersOutgoing } = node.confState;
    const flushedIndex = this.#flushedIndex;
    const followers = {
      areNone: voters.length === 1 && learners.length === 0 && votersOutgoing.length === 0,
      replicatedIndex: node.replicatedIndex,
    };
    const needsSegment = flushedIndex >= (disk?.walReleaseIndex ?? Infinity);
    const cut = truncation.next(flushedIndex, node.log, followers, needsSegment);
    // The last mark may already cover the segment, after a restart or a snapshot from the leader.
    if (needsSegment) wal.release(flushedIndex);
    const mark = cut?.mark ?? null;
    if (mark !== null) {
      wal.appendSnapshotMark(mark, this.writes.start());
      // The database is the snapshot, and has been flushed up to here.
      logger.info("saved snapshot to disk", { "snapshot-index": mark.index });
    }
    this.#compact(cut?.compactIndex ?? node.log.prevIndex, needsSegment ? Infinity : node.neededIndex);
    if (mark !== null) this.writes.awaitAll();
  }

  /** Drops the entries up to `index` from memory, and those up to the mark from the WAL, unless they follow `neededIndex`. */
  #compact(index: number, neededIndex: number): void {
    const { truncation, wal } = this.#options;
    const { markIndex, withheldIndex } = truncation;
    const unneededIndex = Math.max(withheldIndex, Math.min(neededIndex, Math.max(markIndex, index)));
    this.node.compact(index, unneededIndex);
    // The mark of a snapshot from the leader is ahead of the database until that is installed.
    const releasedIndex = Math.min(unneededIndex, markIndex, this.#flushedIndex);
    if (releasedIndex <= this.#releasedIndex) return;
    this.#releasedIndex = releasedIndex;
    wal.release(releasedIndex);
  }
}
