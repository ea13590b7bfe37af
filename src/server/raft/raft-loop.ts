/**
 * The Ready loop: what Raft asks for is written, sent and applied, and what came of it is stepped back in.
 * Append, fsync and apply overlap: Raft runs with asynchronous storage writes, so only entries that are
 * durable here go to apply, and an answer leaves only after that.
 *
 * Thread: main. Owns the RawNode; nobody else touches it.
 * Invariants: storage work is done in the order Raft gave it; its responses are delivered in that order.
 */
import { type EntryBatch, EntryType, fail, type Logger } from "../../platform/base/index.js";
import { printDuration } from "../../platform/config/index.js";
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
import { UnappliedBytes } from "./unapplied-bytes.js";
import { PendingWork } from "./pending-work.js";
import type { SnapshotSender } from "./snapshot-sender.js";

/** Entries of a leader's log that have not come to apply yet, in bytes; above it no more calls are taken. */
const pendingBytesMax = 64 << 20;

/** What goes to the log as one. */
interface LogWork {
  readonly batches: readonly EntryBatch[];
  readonly hardState: HardState | null;
  readonly token: number;
}

/** The log on disk, as this loop uses it (storage/wal's Wal). */
export interface LogWriter {
  append(work: LogWork): void;
  /** May write at once, on this thread; true: all is durable up to the token, and nothing else tells of it. */
  appendInline?(work: LogWork): boolean;
  appendSnapshotMark(mark: SnapshotMark, token: number): void;
  /** Notes that a snapshot is to be installed: all earlier entries are void. */
  appendInstall(mark: SnapshotMark, hardState: HardState, token: number): void;
  release(index: number): void;
}

/** Apply, as this loop uses it (ApplyClient). */
export interface Applier {
  readonly blocked: boolean;
  readonly progress: { readonly appliedIndex: number; readonly flushedIndex: number };
  /** See `ApplyMessageWriter.entries`. */
  entries(batch: EntryBatch, callIds: Uint32Array, raftTerm: number, startMs: number): void;
  /** The snapshot of that entry, whose file is here, is to take the place of the state. Entries behind it may follow. */
  install(index: number, term: number): void;
}

/** Hears what comes of Raft's work while the loop is at it. */
export interface RaftListener {
  /** Leader or role have changed. */
  softStateChanged(state: SoftState, before: SoftState): void;
  readIndexConfirmed(state: ReadState): void;
  /** The first entry of `term` to be committed, and all before it, have gone to apply. */
  committedIn(term: number): void;
}

export interface RaftLoopOptions {
  readonly id: bigint;
  readonly node: RawNode;
  readonly wal: LogWriter;
  readonly apply: Applier;
  readonly network: Pick<PeerNetwork, "send">;
  /** Takes the messages that carry a snapshot. */
  readonly snapshots: Pick<SnapshotSender, "send" | "neededIndex" | "logCut">;
  readonly waiters: Waiters;
  readonly ids: RequestIdGenerator;
  readonly truncation: LogTruncation;
  /** Hears of what the log gets. */
  readonly disk?: Pick<DiskSpace, "appended"> | undefined;
  /** Hears of what goes to apply. */
  readonly backups?: { committed(batch: EntryBatch): void } | undefined;
  readonly listener: RaftListener;
  readonly logger: Logger;
  readonly nowMs: () => number;
}

/** A write of the log that takes longer is told of. */
const slowSyncMs = 1000;

export class RaftLoop {
  readonly #options: RaftLoopOptions;
  readonly #node: RawNode;
  readonly #appends = new PendingWork();
  readonly #applies = new PendingWork();
  readonly #unapplied = new UnappliedBytes();
  /** Snapshots to install once their mark is durable. */
  readonly #installs: { readonly until: number; readonly index: number; readonly term: number }[] = [];
  /** Indexes of conf changes that are with apply, whose outcome Raft must hear of first. */
  readonly #confChanges: number[] = [];
  /** Everything up to the conf change that came back last has been applied, whether apply has said so yet or not. */
  #confChangedIndex = 0;
  #token = 0;
  #durableToken = 0;
  #softState: SoftState = { lead: none, role: Role.Follower };
  #vote = none;
  #term = 0;
  #commitIndex = 0;
  /** Commit index that the WAL does not have yet; it goes with the next append. */
  #commitUnwritten = false;
  /** Index of the last snapshot that was, or is to be, installed. */
  #installIndex = 0;
  /** Of the last entry that has gone to apply. */
  #committedTerm = 0;
  #pumping = false;

  constructor(options: RaftLoopOptions, hardState: { term: number; vote: bigint; commit: number }) {
    this.#options = options;
    this.#node = options.node;
    this.#term = hardState.term;
    this.#vote = hardState.vote;
    this.#commitIndex = hardState.commit;
  }

  /** The leader's member ID; `none`: none is known. */
  get leader(): bigint {
    return this.#softState.lead;
  }
  get isLeader(): boolean {
    return this.#softState.role === Role.Leader;
  }
  /** The last entry known to be committed, and the last of the log. */
  get commitIndex(): number {
    return this.#commitIndex;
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
  /** For /debug/vars, to be written as JSON. */
  status(): object {
    return raftStatusOf(this.#node.status());
  }
  /** No more calls should be taken for now. What a follower's log gets is not its own clients' doing alone. */
  get full(): boolean {
    return (this.isLeader && this.#unapplied.bytes > pendingBytesMax) || this.#options.apply.blocked;
  }
  /** The snapshot of entry `index` is to be installed: the store does not hold it yet. */
  needsSnapshot(index: number): boolean {
    return index === this.#installIndex && index > this.#options.apply.progress.flushedIndex;
  }
  /** Whether a snapshot from the leader has been accepted, but not yet installed. */
  get isInstalling(): boolean {
    return this.needsSnapshot(this.#installIndex);
  }
  /** Increases with every completed WAL write. */
  get durableToken(): number {
    return this.#durableToken;
  }
  /** Everything handed to the WAL is durable. */
  get allDurable(): boolean {
    return this.#durableToken === this.#token;
  }

  /** How long the oldest write of the log has been under way; 0: none is. */
  stalledMs(nowMs: number): number {
    const { oldestMs } = this.#appends;
    return oldestMs === null ? 0 : Math.max(0, nowMs - oldestMs);
  }

  /** Does all that Raft wants done, until it wants nothing more. */
  pump(): void {
    if (this.#pumping) return;
    this.#pumping = true;
    while (this.#node.hasReady()) {
      const ready = this.#node.ready();
      if (ready.softState !== null) this.#softStateChanged(ready.softState);
      if (ready.hardState !== null) this.#commit(ready.hardState.commit);
      if (ready.messages.length > 0) this.#send(ready.messages);
      if (ready.append !== null) this.#append(ready.append);
      if (ready.apply !== null) this.#apply(ready.apply);
      for (const state of ready.readStates) this.#options.listener.readIndexConfirmed(state);
    }
    this.#pumping = false;
  }

  #softStateChanged(state: SoftState): void {
    const before = this.#softState;
    this.#softState = state;
    if (state.lead !== before.lead) this.#options.logger.info(this.#leadText(before.lead, state.lead));
    this.#options.listener.softStateChanged(state, before);
  }

  /** In the words of etcd's Raft. */
  #leadText(before: bigint, now: bigint): string {
    const [own, old, next] = [this.#options.id, before, now].map((id) => id.toString(16));
    const { term } = this.#node;
    if (now === none) return `raft.node: ${own} lost leader ${old} at term ${term}`;
    if (before === none) return `raft.node: ${own} elected leader ${next} at term ${term}`;
    return `raft.node: ${own} changed leader from ${old} to ${next} at term ${term}`;
  }

  /** The WAL has made everything up to `token` durable. */
  durable(token: number): void {
    this.#durableToken = token;
    const tookMs = this.stalledMs(this.#options.nowMs());
    if (tookMs > slowSyncMs) {
      const fields = { took: printDuration(tookMs), "expected-duration": printDuration(slowSyncMs) };
      this.#options.logger.warn("slow fdatasync", fields);
    }
    // The log no longer has what the snapshot holds: the installation is repeated, should it be cut short.
    while (this.#installs.length > 0 && this.#installs[0]!.until <= token) {
      const { index, term } = this.#installs.shift()!;
      this.#options.apply.install(index, term);
    }
    this.#appends.complete(token, (response) => this.#deliver(response));
    this.pump();
  }

  /** Apply has progressed. */
  applied(): void {
    const known = Math.max(this.#options.apply.progress.appliedIndex, this.#confChangedIndex);
    const until = Math.min(known, (this.#confChanges[0] ?? Infinity) - 1);
    this.#node.confChangesApplied(until);
    this.#applies.complete(until, (response) => this.#deliver(response));
    this.pump();
    this.truncateLog();
  }

  /** Apply has judged the conf change at `index`; `apply` puts its outcome in force. */
  confChangeApplied(index: number, apply: (node: RawNode) => ConfState): void {
    const expected = this.#confChanges[0];
    if (index !== expected) fail("conf changes come back out of order", { index, expected });
    this.#confChanges.shift();
    this.#confChangedIndex = index;
    const confState = apply(this.#node);
    this.#options.truncation.confChanged(index, confState);
    this.applied();
  }

  /** Members may join to whom entries up to `index` are not to be sent: of an older version, or of etcd. */
  cutUpTo(index: number): void {
    this.#options.truncation.forceTruncationTo(index);
  }

  /** Writes the commit index that no append has taken along; before a stop. */
  writeCommit(): void {
    if (this.#commitUnwritten) this.#write([]);
  }

  /** The same now and then, but not behind writes that are under way: a disk that hangs gathers no work. */
  writeCommitWhenIdle(): void {
    if (this.allDurable) this.writeCommit();
  }

  #commit(index: number): void {
    if (index <= this.#commitIndex) return;
    this.#commitIndex = index;
    this.#commitUnwritten = true;
  }

  /** Commit alone need not be durable (figure 2), so it waits for the next append and costs no fsync of its own. */
  #append(message: Message): void {
    const voteChanged = message.term !== 0 && (message.term !== this.#term || message.vote !== this.#vote);
    if (voteChanged) {
      this.#term = message.term;
      this.#vote = message.vote;
    }
    if (message.commit > this.#commitIndex) this.#commit(message.commit);
    if (message.snapshot !== null) this.#install(message.snapshot);
    if (message.entries.length === 0 && !voteChanged && message.responses.length === 0) return;
    for (const batch of message.entries) {
      this.#unapplied.appended(batch);
      this.#options.truncation.appended(batch.bytes.length);
      this.#options.disk?.appended(batch);
    }
    if (message.entries.length > 0 || voteChanged) this.#write(message.entries);
    this.#appends.holdUntil(this.#token, message.responses, this.#options.nowMs());
    if (this.#durableToken === this.#token) this.durable(this.#token);
  }

  #write(batches: readonly EntryBatch[]): void {
    const work = { batches, hardState: this.#hardState(), token: ++this.#token };
    const { wal } = this.#options;
    if (wal.appendInline === undefined || !this.#mayWriteSynchronously(batches)) wal.append(work);
    else if (wal.appendInline(work)) this.#durableToken = work.token;
  }

  /** The hard state, to be written now. */
  #hardState(): HardState {
    this.#commitUnwritten = false;
    return { term: this.#term, vote: this.#vote, commit: this.#commitIndex };
  }

  /**
   * Whether this thread may wait for the disk: for a request that is alone, where there is no other member to whom a
   * heartbeat could come late. Then nothing else has to be done meanwhile, and two changes of threads are saved.
   */
  #mayWriteSynchronously(batches: readonly EntryBatch[]): boolean {
    return this.#isOnlyMember && batches.length === 1 && batches[0]!.count === 1;
  }

  /** Whether there is no other member. */
  get #isOnlyMember(): boolean {
    const { voters, learners, votersOutgoing } = this.#node.confState;
    return voters.length === 1 && learners.length === 0 && votersOutgoing.length === 0;
  }

  /** Its file is durable. Raft counts on the snapshot, and tells the leader, as soon as its mark is durable too. */
  #install(snapshot: Snapshot): void {
    const { index, term, confState } = snapshot;
    this.#commit(index);
    this.#options.wal.appendInstall({ index, term, confState }, this.#hardState(), ++this.#token);
    this.#options.truncation.installed({ index, confState });
    this.#unapplied.clear();
    this.#installIndex = index;
    this.#installs.push({ until: this.#token, index, term });
  }

  #send(messages: readonly Message[]): void {
    const { network, snapshots } = this.#options;
    if (messages.every(({ type }) => type !== MessageType.Snap)) return network.send(messages);
    network.send(messages.filter(({ type }) => type !== MessageType.Snap));
    for (const message of messages) if (message.type === MessageType.Snap) snapshots.send(message);
  }

  #apply(message: Message): void {
    const { apply, waiters, ids, backups, listener } = this.#options;
    let lastIndex = 0;
    let lastTerm = 0;
    for (const batch of message.entries) {
      const callIds = new Uint32Array(batch.count);
      let start = 0;
      let startMs = 0;
      for (let i = 0; i < batch.count; i++) {
        const end = batch.ends[i]!;
        if (batch.types[i] === EntryType.Normal) {
          const sequence = ownSequenceOf(batch.bytes, start, end, ids);
          if (sequence !== -1) callIds[i] = waiters.resolve(sequence);
          // A batch is what one wake-up has proposed; where another leader has cut it anew, its first one's counts.
          if (callIds[i] !== 0 && startMs === 0) startMs = waiters.startMs;
        } else if (isConfChange(batch, i)) {
          this.#confChanges.push(batch.firstIndex + i);
        }
        start = end;
      }
      apply.entries(batch, callIds, this.#term, startMs);
      backups?.committed(batch);
      lastIndex = batch.lastIndex;
      lastTerm = batch.term;
    }
    this.#unapplied.releaseUpTo(lastIndex);
    if (lastTerm > this.#committedTerm) {
      this.#committedTerm = lastTerm;
      listener.committedIn(lastTerm);
    }
    this.#applies.holdUntil(lastIndex, message.responses, this.#options.nowMs());
  }

  #deliver(response: Message): void {
    if (response.to === this.#options.id) this.#node.stepStorageResponse(response);
    else this.#send([response]);
  }

  /**
   * Drops what LMDB holds durably from the log in memory and on disk. To be called now and then, too: followers may catch
   * up while there is nothing to apply.
   */
  truncateLog(): void {
    const { apply, truncation, snapshots, wal, logger } = this.#options;
    const node = this.#node;
    // Apply may be in the midst of a batch, or ahead of a conf change whose outcome is not known here yet.
    const flushedIndex = Math.min(apply.progress.flushedIndex, node.appliedIndex);
    const followers = { areNone: this.#isOnlyMember, neededIndex: snapshots.neededIndex(node) };
    const cut = truncation.next(flushedIndex, node, followers);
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

/** Raft's status as go.etcd.io/raft writes it in JSON; `progress` is empty but on a leader. */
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
