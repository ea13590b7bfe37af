/**
 * The Raft Ready loop: writes, sends and applies what Raft requests, and steps the results back into Raft. Appends,
 * fsync and apply overlap because Raft runs with asynchronous storage writes. A committed entry goes to the apply
 * thread once it is durable locally, or at once if the WAL is slow. The database then waits for the WAL (`commitLimit`),
 * because a restart needs every applied entry in the Raft log.
 *
 * At low load, waking a thread costs more than the work that it then does, so wake-ups are avoided where nothing waits
 * for them. The WAL's thread sends a follower's acknowledgments itself, and wakes this thread only if Raft can make
 * progress; otherwise the next message or tick finds the write complete. `ApplyDemand` does the same for apply.
 *
 * Thread: main. Owns the RawNode.
 *
 * Invariant: storage work completes, and its responses are delivered, in the order in which Raft issued it.
 */
import {
  bufferBytes,
  durationText,
  EntryType,
  fail,
  memoryBudget,
  type EntryBatch,
  type Logger,
} from "../../platform/base/index.js";
import {
  MessageType,
  none,
  progressStateNames,
  Role,
  roleNames,
  type Message,
  type RawNode,
  type ReadState,
  type Snapshot,
  type SoftState,
  type Status,
} from "../../raft/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { ConfState, HardState, SnapshotMark } from "../../proto/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { DiskSpace } from "../disk/disk-space.js";
import { isConfChange, type LogTruncation } from "../disk/log-truncation.js";
import { ownSequenceOf } from "../requests/request-header.js";
import type { RequestIdGenerator } from "../requests/request-id.js";
import type { Waiters } from "../requests/waiters.js";
import { ApplyDemand } from "./apply-demand.js";
import { UnappliedBytes } from "./unapplied-bytes.js";
import { PendingWork } from "./pending-work.js";
import type { SnapshotSender } from "./snapshot-sender.js";

/** Maximum bytes of a leader's entries not yet passed to the apply thread. Above it, no more calls are accepted. */
const pendingBytesMax = bufferBytes(64 << 20);
/** The same for a follower's entries, which come from the backlogs of all members. */
const backlogBytesMax = 4 * memoryBudget().backlogBytesMax;

/** Estimated memory of a pending WAL write, in addition to its entries. */
const pendingWriteBytes = 1024;

/** One WAL append. */
interface LogWork {
  readonly batches: readonly EntryBatch[];
  readonly hardState: HardState | null;
  readonly token: number;
}

/** The part of the WAL (`Wal` in storage/wal) that this loop uses. */
export interface LogWriter {
  append(work: LogWork): void;
  /** While the WAL is quiet, completed writes are reported only from `poll`. */
  setQuiet(isQuiet: boolean): void;
  /** Reports completed writes synchronously. */
  poll(): void;
  appendSnapshotMark(mark: SnapshotMark, token: number): void;
  /** Records that a snapshot is to be installed, which invalidates all earlier entries. */
  appendInstall(mark: SnapshotMark, hardState: HardState, token: number): void;
  release(index: number): void;
}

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

/** Receives Raft events synchronously while the loop is processing a Ready. */
export interface RaftListener {
  /** Called when the leader or this member's role has changed. */
  softStateChanged(state: SoftState, before: SoftState): void;
  readIndexConfirmed(state: ReadState): void;
  /** Called when the first committed entry of `term`, and all before it, have been passed to the apply thread. */
  committedIn(term: number): void;
}

export interface RaftLoopOptions {
  readonly id: bigint;
  readonly node: RawNode;
  readonly wal: LogWriter;
  readonly apply: Applier;
  readonly network: Pick<PeerNetwork, "send" | "acknowledgeWhenDurable">;
  /** Sends the messages that carry a snapshot. */
  readonly snapshots: Pick<SnapshotSender, "send" | "neededIndex" | "logCut">;
  readonly waiters: Waiters;
  readonly ids: RequestIdGenerator;
  readonly truncation: LogTruncation;
  /** Notified of each batch appended to the WAL, and asked whether the WAL must reuse its segments early. */
  readonly disk?: Pick<DiskSpace, "appended" | "walReleaseIndex"> | undefined;
  /** Both are notified of each batch passed to the apply thread. */
  readonly backups?: { committed(batch: EntryBatch): void } | undefined;
  readonly history?: { add(batch: EntryBatch): void };
  readonly listener: RaftListener;
  readonly logger: Logger;
  readonly nowMs: () => number;
}

/** WAL writes that take longer than this are logged as slow. */
const slowSyncMs = 1000;
/** Requests do not wait for a WAL whose writes take longer than this. */
const slowWalMs = 20;

export class RaftLoop {
  readonly #options: RaftLoopOptions;
  readonly #node: RawNode;
  readonly #appends = new PendingWork();
  readonly #applies = new PendingWork();
  readonly #unapplied = new UnappliedBytes();
  readonly #demand: ApplyDemand;
  /** Snapshots from the leader that will be installed once their WAL record, the write numbered `until`, is durable. */
  readonly #installs: { readonly until: number; readonly index: number; readonly term: number }[] = [];
  /**
   * Indexes of conf changes sent to the apply thread. Raft must learn each outcome before it counts the entry as
   * applied.
   */
  readonly #confChanges: number[] = [];
  /**
   * Index of the last applied conf change. Everything up to it is applied, even if the progress report has not arrived
   * yet.
   */
  #confChangedIndex = 0;
  #token = 0;
  #durableToken = 0;
  /** The last WAL write whose completion must wake this thread, whatever Raft's state. */
  #urgentToken = 0;
  #isWalQuiet = false;
  /** The last WAL write as of the previous `writeCommitWhenIdle`. */
  #tokenAtIdleCheck = 0;
  #softState: SoftState = { lead: none, role: Role.Follower };
  #vote = none;
  #term = 0;
  #commitIndex = 0;
  /** Whether the commit index has advanced since it was last written to the WAL. The next append includes it. */
  #commitUnwritten = false;
  /** Index of the last snapshot that was, or is to be, installed. */
  #installIndex = 0;
  /** Term of the last entry passed to the apply thread. */
  #committedTerm = 0;
  /** Duration of the last WAL write, and the time at which it completed. */
  #lastWriteMs = 0;
  #lastDurableMs = 0;
  #applyingIndex = 0;
  #commitLimit = Infinity;
  #pumping = false;

  constructor(options: RaftLoopOptions, hardState: { term: number; vote: bigint; commit: number }) {
    this.#options = options;
    this.#node = options.node;
    this.#demand = new ApplyDemand(options.apply.progress);
    this.#term = hardState.term;
    this.#vote = hardState.vote;
    this.#commitIndex = hardState.commit;
  }

  /** The leader's member ID, or `none` if no leader is known. */
  get leader(): bigint {
    return this.#softState.lead;
  }
  get isLeader(): boolean {
    return this.#softState.role === Role.Leader;
  }
  get isTransferring(): boolean {
    return this.#node.isTransferring;
  }
  /** Index of the last entry known to be committed. */
  get commitIndex(): number {
    return this.#commitIndex;
  }
  /** Index of the last entry that was passed to the apply thread. */
  get applyingIndex(): number {
    return this.#applyingIndex;
  }
  get lastIndex(): number {
    return this.#node.lastIndex;
  }
  get term(): number {
    return this.#term;
  }
  get node(): RawNode {
    return this.#node;
  }
  /** Returns Raft's status for /debug/vars, ready to be serialized as JSON. */
  status(): object {
    return raftStatusOf(this.#node.status());
  }
  /**
   * Whether new client requests should be held back, because the apply thread's mailbox is full or too many entries are
   * unapplied. Unapplied bytes count only on the leader, because a follower's entries mostly do not come from its own
   * clients.
   */
  get full(): boolean {
    return (this.isLeader && this.#unapplied.bytes > pendingBytesMax) || this.#options.apply.blocked;
  }
  /** Whether more entries would exceed the memory limit, because earlier ones still wait for apply or the WAL. */
  get isBacklogged(): boolean {
    return (
      this.#unapplied.bytes > backlogBytesMax &&
      this.commitIndex > Math.min(this.#options.apply.progress.appliedIndex, this.#commitLimit)
    );
  }
  /** Returns whether the snapshot at `index` has been accepted but is not yet durable in the store. */
  needsSnapshot(index: number): boolean {
    return index === this.#installIndex && index > this.#options.apply.progress.flushedIndex;
  }
  /** Whether a snapshot from the leader has been accepted, but not yet installed. */
  get isInstalling(): boolean {
    return this.needsSnapshot(this.#installIndex);
  }
  /** Sequence number of the last WAL write that is durable. It increases with every completed write. */
  get durableToken(): number {
    return this.#durableToken;
  }
  /** Whether all WAL writes so far are durable. */
  get allDurable(): boolean {
    return this.#durableToken === this.#token;
  }

  /**
   * Returns for how long the WAL has had writes pending without completing one, or 0 if none is pending. A long queue of
   * writes is not a stall as long as the disk works through it.
   */
  stalledMs(nowMs: number): number {
    return Math.min(this.#oldestWriteAgeMs(nowMs), nowMs - this.#lastDurableMs);
  }

  /** Returns how long the oldest pending WAL write has waited, including its time in the queue, or 0 if there is none. */
  #oldestWriteAgeMs(nowMs: number): number {
    const { oldestMs } = this.#appends;
    return oldestMs === null ? 0 : Math.max(0, nowMs - oldestMs);
  }

  /** Whether the last WAL write was slow, or the one in flight is. */
  get isWalSlow(): boolean {
    return this.#lastWriteMs > slowWalMs || this.#oldestWriteAgeMs(this.#options.nowMs()) > slowWalMs;
  }

  /** Processes Readys until Raft has no more work. */
  pump(): void {
    if (this.#pumping) return;
    this.#pumping = true;
    const isWalBehind = this.#node.commitIndex > this.#node.stableIndex;
    const isAhead = isWalBehind && this.isWalSlow;
    this.#node.setAppliesAhead(isAhead);
    this.#node.setReportsReceived(isAhead && this.hasMemoryForMore);
    while (this.#node.hasReady()) {
      const ready = this.#node.ready();
      if (ready.softState !== null) this.#softStateChanged(ready.softState);
      if (ready.hardState !== null) this.#commit(ready.hardState.commit);
      if (ready.messages.length > 0) this.#send(ready.messages);
      if (ready.append !== null) this.#append(ready.append);
      if (ready.apply !== null) this.#apply(ready.apply);
      for (let i = 0; i < ready.readStates.length; i++) this.#options.listener.readIndexConfirmed(ready.readStates[i]!);
    }
    this.#pumping = false;
    // Raft counts a snapshot as stable before its WAL record is durable.
    if (this.#commitLimit !== Infinity && this.#installs.length === 0) this.#followWal();
    if (!this.allDurable) this.#updateWalQuiet();
  }

  /** Whether more entries fit in memory next to those that wait for the WAL or the apply thread. */
  get hasMemoryForMore(): boolean {
    return this.#unapplied.bytes + this.#appends.count * pendingWriteBytes < pendingBytesMax;
  }

  /** Keeps the database from committing entries that the WAL lacks. Those still count toward the memory limit. */
  #followWal(): void {
    const { stableIndex } = this.#node;
    this.#unapplied.releaseUpTo(Math.min(this.#applyingIndex, stableIndex));
    const limit = this.#applyingIndex > stableIndex ? stableIndex : Infinity;
    if (limit === this.#commitLimit) return;
    this.#commitLimit = limit;
    this.#options.apply.commitLimit(limit);
  }

  #updateWalQuiet(): void {
    const isQuiet = this.#urgentToken <= this.#durableToken && !this.#node.awaitsOwnLog;
    if (isQuiet === this.#isWalQuiet) return;
    this.#isWalQuiet = isQuiet;
    this.#options.wal.setQuiet(isQuiet);
  }

  /** Processes the WAL writes that have completed without a wake-up. Must be called before messages are stepped. */
  pollWal(): void {
    if (this.#isWalQuiet && !this.allDurable) this.#options.wal.poll();
  }

  /** Must be called once per heartbeat interval, before Raft's own tick. Bounds the delay of every skipped wake-up. */
  tick(): void {
    this.pollWal();
    this.#urgentToken = this.#token;
    const { apply } = this.#options;
    // A mailbox that was full of reads empties without a progress report, so nothing else would send the held messages.
    if (this.#demand.tick() || apply.blocked) apply.wake();
  }

  /** Called when a read or another call is sent to the apply thread. */
  noteApplyCall(): void {
    this.#demand.noteCall();
  }

  #softStateChanged(state: SoftState): void {
    const before = this.#softState;
    this.#softState = state;
    if (state.lead !== before.lead) this.#options.logger.info(this.#leadText(before.lead, state.lead));
    this.#options.listener.softStateChanged(state, before);
  }

  /** Returns the log message for a leader change, worded as in etcd's Raft. */
  #leadText(before: bigint, now: bigint): string {
    const [own, old, next] = [this.#options.id, before, now].map((id) => id.toString(16));
    const { term } = this.#node;
    if (now === none) return `raft.node: ${own} lost leader ${old} at term ${term}`;
    if (before === none) return `raft.node: ${own} elected leader ${next} at term ${term}`;
    return `raft.node: ${own} changed leader from ${old} to ${next} at term ${term}`;
  }

  /** Called when all WAL writes up to the sequence number `token` are durable. */
  durable(token: number): void {
    if (token !== this.#durableToken) this.#noteWriteCompleted();
    this.#durableToken = token;
    // A snapshot is installed only once its WAL record is durable and has invalidated the earlier entries, so an
    // interrupted installation is repeated at the next startup.
    while (this.#installs.length > 0 && this.#installs[0]!.until <= token) {
      const { index, term } = this.#installs.shift()!;
      this.#options.apply.install(index, term);
    }
    this.#appends.complete(token, this.#deliver);
    this.pump();
  }

  #noteWriteCompleted(): void {
    const now = this.#options.nowMs();
    // A quiet write may have completed long before it is noticed. A slow one stops being quiet at the next tick.
    this.#lastWriteMs = this.#isWalQuiet ? 0 : this.#oldestWriteAgeMs(now);
    const syncMs = this.#isWalQuiet ? 0 : this.stalledMs(now);
    this.#lastDurableMs = now;
    if (syncMs <= slowSyncMs) return;
    const fields = { took: durationText(syncMs), "expected-duration": durationText(slowSyncMs) };
    this.#options.logger.warn("slow fdatasync", fields);
  }

  /** Called when the apply thread reports progress. */
  applied(): void {
    const known = Math.max(this.#options.apply.progress.appliedIndex, this.#confChangedIndex);
    const until = Math.min(known, (this.#confChanges[0] ?? Infinity) - 1);
    this.#node.confChangesApplied(until);
    this.#applies.complete(until, this.#deliver);
    this.pump();
    this.truncateLog();
  }

  /**
   * Called when the apply thread has accepted or rejected the conf change at `index`. `apply` passes the outcome to
   * Raft.
   */
  confChangeApplied(index: number, apply: (node: RawNode) => ConfState): void {
    const expected = this.#confChanges[0];
    if (index !== expected) fail("conf changes come back out of order", { index, expected });
    this.#confChanges.shift();
    this.#confChangedIndex = index;
    const confState = apply(this.#node);
    this.#options.truncation.confChanged(index, confState);
    this.applied();
  }

  /**
   * Requests truncation of the Raft log up to `index`, so that those entries are never sent to a joining member that
   * runs etcd or an older version.
   */
  cutUpTo(index: number): void {
    this.#options.truncation.forceTruncationTo(index);
  }

  /** Writes the commit index to the WAL if no append has included it yet. Called before shutdown. */
  writeCommit(): void {
    if (this.#commitUnwritten) this.#write([]);
  }

  /**
   * Writes the commit index to the WAL if no append has included it yet. Called periodically. It does nothing while
   * appends keep coming, or while a write is in flight, so that writes do not pile up on a hung disk.
   */
  writeCommitWhenIdle(): void {
    if (this.allDurable && this.#token === this.#tokenAtIdleCheck) this.writeCommit();
    this.#tokenAtIdleCheck = this.#token;
  }

  #commit(index: number): void {
    if (index <= this.#commitIndex) return;
    this.#commitIndex = index;
    this.#commitUnwritten = true;
  }

  /**
   * Writes entries, term and vote to the WAL. The commit index need not be durable (Raft paper, figure 2), so a change
   * to it alone waits for the next append and costs no fsync.
   */
  #append(message: Message): void {
    const voteChanged = message.term !== 0 && (message.term !== this.#term || message.vote !== this.#vote);
    if (voteChanged) {
      this.#term = message.term;
      this.#vote = message.vote;
    }
    if (message.commit > this.#commitIndex) this.#commit(message.commit);
    if (message.snapshot !== null) this.#install(message.snapshot);
    const { entries } = message;
    if (entries.length === 0 && !voteChanged && message.responses.length === 0) return;
    if (entries.length > 0 || voteChanged) this.#write(entries);
    if (voteChanged) this.#urgentToken = this.#token;
    for (let i = 0; i < entries.length; i++) {
      const batch = entries[i]!;
      this.#unapplied.appended(batch);
      this.#options.truncation.appended(batch.bytes.length);
      this.#options.disk?.appended(batch);
    }
    this.#appends.holdUntil(this.#token, this.#handOverAcknowledgments(message), this.#options.nowMs());
    if (this.#durableToken === this.#token) this.durable(this.#token);
  }

  /**
   * Hands the acknowledgments of a WAL append to the network, which sends them once it is durable. Returns the responses
   * that this thread must deliver then.
   */
  #handOverAcknowledgments({ entries, snapshot, responses }: Message): readonly Message[] {
    const { id, network } = this.#options;
    // Without new entries there would be no bound on their number while the disk hangs.
    const mayHandOver = entries.length > 0 && snapshot === null;
    const kept: Message[] = [];
    for (let i = 0; i < responses.length; i++) {
      const response = responses[i]!;
      if (response.to !== id) {
        const isEligible = mayHandOver && response.type === MessageType.AppResp && !response.reject;
        if (isEligible && network.acknowledgeWhenDurable(response, this.#token, this.#canCommitWait(entries))) continue;
        this.#urgentToken = this.#token;
      }
      kept.push(response);
    }
    return kept;
  }

  /** Returns whether no client of this member is waiting for these entries to be committed. */
  #canCommitWait(batches: readonly EntryBatch[]): boolean {
    if (this.#options.waiters.open > 0) return false;
    for (let i = 0; i < batches.length; i++) if (!this.#demand.canWait(batches[i]!)) return false;
    return true;
  }

  #write(batches: readonly EntryBatch[]): void {
    this.#options.wal.append({ batches, hardState: this.#hardState(), token: ++this.#token });
  }

  /** Returns the current HardState and marks the commit index as written. The caller must write it. */
  #hardState(): HardState {
    this.#commitUnwritten = false;
    return { term: this.#term, vote: this.#vote, commit: this.#commitIndex };
  }

  /** Whether this is the cluster's only member. */
  get #isOnlyMember(): boolean {
    const { voters, learners, votersOutgoing } = this.#node.confState;
    return voters.length === 1 && learners.length === 0 && votersOutgoing.length === 0;
  }

  /**
   * Writes a WAL record for a snapshot from the leader, whose file is already durable. Raft relies on the snapshot, and
   * acknowledges it to the leader, once this record is durable too.
   */
  #install(snapshot: Snapshot): void {
    const { index, term, confState } = snapshot;
    this.#commit(index);
    this.#options.wal.appendInstall({ index, term, confState }, this.#hardState(), ++this.#token);
    this.#options.truncation.installed({ index, confState });
    this.#unapplied.clear();
    this.#installIndex = index;
    this.#urgentToken = this.#token;
    this.#installs.push({ until: this.#token, index, term });
  }

  #send(messages: readonly Message[]): void {
    const { network, snapshots } = this.#options;
    if (!messages.some(isSnapshot)) return network.send(messages);
    network.send(messages.filter((message) => !isSnapshot(message)));
    for (const message of messages) if (isSnapshot(message)) snapshots.send(message);
  }

  #apply(message: Message): void {
    const { apply, waiters, ids, backups, history, listener } = this.#options;
    const { lastIndex, term: lastTerm } = message.entries[message.entries.length - 1]!;
    this.#applyingIndex = lastIndex;
    this.#followWal();
    for (const batch of message.entries) {
      const callIds = new Uint32Array(batch.count);
      let start = 0;
      let startMs = 0;
      let hasWaiter = false;
      for (let i = 0; i < batch.count; i++) {
        const end = batch.ends[i]!;
        if (batch.types[i] === EntryType.Normal) {
          const sequence = ownSequenceOf(batch.bytes, start, end, ids);
          if (sequence !== -1) callIds[i] = waiters.resolve(sequence);
          // The entries of a batch were normally proposed together and share a start time. If another leader has
          // regrouped them, use the start time of the first one that a local client waits for.
          if (callIds[i] !== 0 && !hasWaiter) startMs = waiters.startMs;
          hasWaiter ||= callIds[i] !== 0;
        } else if (isConfChange(batch, i)) {
          this.#confChanges.push(batch.firstIndex + i);
        }
        start = end;
      }
      apply.entries(batch, callIds, this.#term, startMs, this.#demand.tryDelay(batch, hasWaiter));
      backups?.committed(batch);
      history?.add(batch);
    }
    if (lastTerm > this.#committedTerm) {
      this.#committedTerm = lastTerm;
      listener.committedIn(lastTerm);
    }
    this.#applies.holdUntil(lastIndex, message.responses, 0);
  }

  readonly #deliver = (response: Message): void => {
    if (response.to === this.#options.id) this.#node.stepStorageResponse(response);
    else this.#send([response]);
  };

  /**
   * Truncates the in-memory Raft log and the WAL up to what is durable in LMDB. Must also be called periodically,
   * because followers can catch up while there is nothing to apply.
   */
  truncateLog(): void {
    const { apply, truncation, snapshots, wal, disk, logger } = this.#options;
    const node = this.#node;
    // The apply thread may be in the middle of a batch, or past a conf change whose outcome has not arrived yet.
    const flushedIndex = Math.min(apply.progress.flushedIndex, node.appliedIndex);
    const followers = { areNone: this.#isOnlyMember, neededIndex: snapshots.neededIndex(node) };
    const needsSegment = flushedIndex >= (disk?.walReleaseIndex ?? Infinity);
    const cut = truncation.next(flushedIndex, node, followers, needsSegment);
    // The last mark may already cover the segment, after a restart or a snapshot from the leader.
    if (needsSegment) wal.release(flushedIndex);
    if (cut === null) return;
    snapshots.logCut(cut.compactIndex);
    if (cut.mark !== null) {
      wal.appendSnapshotMark(cut.mark, ++this.#token);
      wal.release(cut.mark.index);
      // The database is the snapshot, and has been flushed up to here.
      logger.info("saved snapshot to disk", { "snapshot-index": cut.mark.index });
    }
    node.compact(cut.compactIndex);
  }
}

const isSnapshot = ({ type }: Message): boolean => type === MessageType.Snap;

/** Returns Raft's status in the JSON form of go.etcd.io/raft. `progress` is empty except on the leader. */
export function raftStatusOf({ id, hardState, softState, applied, progress, leadTransferee }: Status): object {
  const members = progress.map(
    ({ id: member, match, next, state }) =>
      [memberIdText(member), { match, next, state: progressStateNames[state] }] as const,
  );
  return {
    id: memberIdText(id),
    term: hardState.term,
    vote: memberIdText(hardState.vote),
    commit: hardState.commit,
    lead: memberIdText(softState.lead),
    raftState: roleNames[softState.role],
    applied,
    progress: Object.fromEntries(members),
    leadtransferee: memberIdText(leadTransferee),
  };
}
