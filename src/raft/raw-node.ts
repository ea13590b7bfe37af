/**
 * The interface between Raft and its host, the server that embeds it. The host passes in messages, proposals and ticks,
 * and collects the resulting work with `ready()`.
 *
 * With asynchronous storage writes, as in production, a Ready carries `append` and `apply` messages. The host processes
 * each kind in order, independently of the other kind. When a message's work is done (for `append`: durable), the host
 * delivers its responses in order: those for this member through `stepStorageResponse`, the rest over the network. It
 * keeps calling `ready()` in the meantime.
 *
 * With synchronous writes, the host persists `hardState`, `entries` and `snapshot`, sends `messages`, applies
 * `committed`, and calls `advance()` before the next `ready()`.
 *
 * Thread: a single one; nothing here is reentrant. The host may keep the arrays and batches of a Ready, but must not
 * modify them.
 */
import { assert, EntryBatch, EntryType, fail } from "../platform/base/index.js";
import { checkConfig, type RawNodeConfig } from "./config.js";
import { ConfChangeTransition, type ConfChangeV2 } from "./conf-change.js";
import { leaderExited, startCampaign } from "./election.js";
import { applyConfChange } from "./membership.js";
import {
  blankMessage,
  localAppendThread,
  localApplyThread,
  message,
  MessageType,
  noMessages,
  type Message,
} from "./message.js";
import { Raft, type StepResult } from "./raft.js";
import type { Progress } from "./progress.js";
import { step, tick } from "./step.js";
import { none, Role, type ReadState, type Snapshot, type SoftState } from "./types.js";
import { validateMessage } from "./validate.js";
import { ConfChangeType, type ConfState, type HardState } from "../proto/index.js";

/** The work that the host must do. Each item is handed out only once. */
export interface Ready {
  /** The new soft state if the leader or the role changed, otherwise null. */
  readonly softState: SoftState | null;
  /** The new hard state if it changed, otherwise null. */
  readonly hardState: HardState | null;
  readonly readStates: readonly ReadState[];
  /** Entries to append to the WAL. They replace any existing entries from their first index on. */
  readonly entries: readonly EntryBatch[];
  /** A snapshot to install in place of the state machine and the log. */
  readonly snapshot: Snapshot | null;
  /** Committed entries to apply, in order. */
  readonly committed: readonly EntryBatch[];
  /**
   * Messages for peers. In asynchronous mode, send them immediately. In synchronous mode, send them after the rest is
   * durable.
   */
  readonly messages: readonly Message[];
  /**
   * Asynchronous mode only: the WAL write. It carries `hardState`, `entries`, `snapshot` and the responses to deliver
   * afterward.
   */
  readonly append: Message | null;
  /** Asynchronous mode only: carries `committed` and the response to deliver once those entries are applied. */
  readonly apply: Message | null;
  /**
   * Whether the write must be synced to disk. True for entries, a new term or a new vote, but not for a new commit
   * index alone.
   */
  readonly mustSync: boolean;
}

/** A member's Raft state at one moment, for status requests and tests. */
export interface Status {
  readonly id: bigint;
  readonly hardState: HardState;
  readonly softState: SoftState;
  readonly applied: number;
  readonly leadTransferee: bigint;
  readonly confState: ConfState;
  /**
   * On a leader, every member's progress by ascending ID; otherwise empty. The objects are live, so read them before
   * the next call to the node.
   */
  readonly progress: readonly Progress[];
}

const noReadStates: readonly ReadState[] = Object.freeze([]);
const noBatches: readonly EntryBatch[] = Object.freeze([]);

export class RawNode {
  readonly #raft: Raft;
  readonly #async: boolean;
  #lastSoftState: SoftState;
  #lastHardState: HardState;
  /** Synchronous mode only: the messages that `advance` will step. */
  #onAdvance: readonly Message[] = noMessages;

  /** Throws `RaftConfigError` if the config is invalid, and `RaftStateError` if the initial state is inconsistent. */
  constructor(config: RawNodeConfig) {
    checkConfig(config);
    this.#raft = new Raft(config);
    this.#async = config.asyncStorageWrites;
    this.#lastSoftState = this.#raft.softState;
    this.#lastHardState = this.#raft.hardState;
  }

  /**
   * Initializes the empty log on the first start of a new cluster. `entries` holds one configuration change per voter,
   * all in term 1. They are marked committed without a vote, and are later applied like any other entries.
   */
  bootstrap(entries: EntryBatch, voters: readonly bigint[]): void {
    const raft = this.#raft;
    const { term, firstIndex, count } = entries;
    const { lastIndex } = raft.log;
    if (lastIndex !== 0) fail("bootstrap of a log that is not empty", { lastIndex });
    if (term !== 1 || firstIndex !== 1) fail("bootstrap entries must start at term 1, index 1", { term, firstIndex });
    if (count !== voters.length) fail("bootstrap needs one entry per voter", { count, voters: voters.length });
    this.#lastHardState = { term: 0, vote: none, commit: 0 };
    raft.becomeFollower(1, none);
    raft.log.append([entries], 1);
    raft.log.commitTo(entries.lastIndex);
    for (const nodeId of voters) {
      const changes = [{ type: ConfChangeType.AddNode, nodeId }];
      applyConfChange(raft, { transition: ConfChangeTransition.Auto, changes });
    }
  }

  tick(): void {
    tick(this.#raft);
  }

  /** Starts a campaign immediately. */
  campaign(): void {
    startCampaign(this.#raft);
  }

  /** Reports that the leader's process appears to have exited, so that an election can start early. */
  leaderExited(): void {
    leaderExited(this.#raft);
  }

  /** Proposes entries that have no log position yet (term 0, index 0). A follower forwards them to the leader. */
  propose(batch: EntryBatch): StepResult {
    return this.#stepLocal(MessageType.Prop, [batch]);
  }

  /**
   * Proposes an encoded configuration change. If another change is pending, the leader replaces this one with an empty
   * entry.
   */
  proposeConfChange(type: EntryType, data: Uint8Array): StepResult {
    assert(type !== EntryType.Normal, "not a configuration change");
    return this.propose(EntryBatch.single({ term: 0, index: 0, type, data }));
  }

  /**
   * Whether this member is the leader and would currently replace a proposed configuration change with an empty entry.
   */
  get hasPendingConfChange(): boolean {
    return this.#raft.hasPendingConfChange;
  }

  /**
   * Requests an index at which reads are linearizable. The result is a `ReadState` with this context, unless the
   * request is dropped.
   */
  readIndex(context: Uint8Array): void {
    this.#stepLocal(MessageType.ReadIndex, [
      EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: context }),
    ]);
  }

  #stepLocal(type: MessageType, entries: readonly EntryBatch[]): StepResult {
    const request = blankMessage(type, this.#raft.id, none, 0);
    request.entries = entries;
    return step(this.#raft, request);
  }

  /** Validates and processes a message from a peer. */
  step(m: Message): StepResult {
    const result = validateMessage(this.#raft, m);
    if (result === "ok") return step(this.#raft, m);
    if (result === "invalidMessage") {
      this.#raft.logger.warn("rejected an invalid message", { type: m.type, from: m.from.toString(16), term: m.term });
    }
    return result;
  }

  /** Processes one of the responses of an `append` or `apply` message. It must be addressed to this member. */
  stepStorageResponse(m: Message): StepResult {
    const raft = this.#raft;
    if (m.to !== raft.id) fail("response for another member", { to: m.to.toString(16), id: raft.id.toString(16) });
    const fromStorage = m.from === localAppendThread || m.from === localApplyThread;
    if (!fromStorage && m.from !== raft.id) {
      fail("response from another member", { from: m.from.toString(16), id: raft.id.toString(16) });
    }
    // This member may have been removed from the configuration since the work was handed out.
    if (!fromStorage && raft.tracker.progressOf(raft.id) === undefined) return "unknownPeer";
    return step(raft, m);
  }

  /** Reports that messages to `id` were lost. */
  reportUnreachable(id: bigint): void {
    step(this.#raft, message({ type: MessageType.Unreachable, to: this.#raft.id, from: id }));
  }

  /** Reports whether the snapshot for `id` was delivered. */
  reportSnapshot(id: bigint, delivered: boolean): void {
    step(this.#raft, message({ type: MessageType.SnapStatus, to: this.#raft.id, from: id, reject: !delivered }));
  }

  /** Asks the leader to transfer leadership to `to`. */
  transferLeader(to: bigint): void {
    step(this.#raft, message({ type: MessageType.TransferLeader, to: this.#raft.id, from: to }));
  }

  /**
   * Makes a leader step down within the same term, because its host cannot do a leader's work. Does nothing in other
   * roles.
   */
  stepDown(): void {
    const raft = this.#raft;
    if (raft.role !== Role.Leader) return;
    raft.logger.info("stepping down at the server's request", { term: raft.term });
    raft.becomeFollower(raft.term, none);
  }

  /** Makes a follower forget its leader, so that it may vote for another member immediately. */
  forgetLeader(): void {
    step(this.#raft, message({ type: MessageType.ForgetLeader, to: this.#raft.id, from: this.#raft.id }));
  }

  /**
   * Applies the committed configuration change of entry `index`. Must be called for every change, in order. A host that
   * rejects a change passes it with node IDs set to 0. If the change is invalid for the current configuration, throws
   * `ConfChangeError` and changes nothing.
   */
  applyConfChange(change: ConfChangeV2, index: number): ConfState {
    const raft = this.#raft;
    const { committed } = raft.log;
    if (index > committed) fail("only committed changes are applied", { index, committed });
    // A snapshot arrived while this entry was being applied, and its configuration is newer.
    if (index <= raft.confIndex) return raft.tracker.confState;
    const confState = applyConfChange(raft, change);
    raft.confIndex = index;
    return confState;
  }

  /**
   * Reports that the entries up to `index` are applied, including their configuration changes. The next change can then
   * be proposed without waiting for the remaining entries of the same Ready, which may be slow to apply.
   */
  confChangesApplied(index: number): void {
    if (index >= this.#raft.pendingConfIndex) this.#raft.pendingConfIndex = 0;
  }

  /**
   * Sets whether committed entries are handed out before they are durable on this member. They are durable on a quorum.
   * The host must not make their effects durable beyond `stableIndex`.
   */
  setAppliesAhead(appliesAhead: boolean): void {
    this.#raft.log.appliesAhead = appliesAhead;
  }

  /**
   * Sets whether a follower's heartbeat responses state its last entry, even if that is not durable. The leader then
   * keeps sending entries instead of waiting for acknowledgments, so the host must have memory for more.
   */
  setReportsReceived(reportsReceived: boolean): void {
    this.#raft.reportsReceived = reportsReceived;
  }

  /** Discards the log up to `index`, which must be applied and durable. */
  compact(index: number): void {
    this.#raft.log.compact(index);
  }

  /**
   * Whether Raft could make progress now if it learned that its pending log writes are durable. If not, the host may
   * delay reporting them until the next input. A follower's acknowledgments are the host's concern.
   */
  get awaitsOwnLog(): boolean {
    const { id, role, log, tracker } = this.#raft;
    if (log.committed > log.stable) return true;
    if (role !== Role.Leader) return role !== Role.Follower;
    const { members, confState } = tracker;
    const ownMatch = tracker.progressOf(id)?.match ?? 0;
    for (let i = 0; i < members.length; i++) if (members[i]!.match > ownMatch) return true;
    return confState.voters.length === 1;
  }

  hasReady(): boolean {
    const raft = this.#raft;
    const { log } = raft;
    return (
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      raft.readStates.length > 0 ||
      log.hasNextUnstable ||
      log.hasNextCommitted(!this.#async) ||
      log.nextUnstableSnapshot !== null ||
      this.#softStateChanged() ||
      this.#hardStateChanged()
    );
  }

  #softStateChanged(): boolean {
    return this.#raft.lead !== this.#lastSoftState.lead || this.#raft.role !== this.#lastSoftState.role;
  }

  #hardStateChanged(): boolean {
    return this.#mustSyncHardState() || this.#raft.log.committed !== this.#lastHardState.commit;
  }

  #mustSyncHardState(): boolean {
    return this.#raft.term !== this.#lastHardState.term || this.#raft.vote !== this.#lastHardState.vote;
  }

  /** Returns all pending work and marks it as handed out. */
  ready(): Ready {
    if (this.#onAdvance.length > 0) fail("ready() again without advance()", { messages: this.#onAdvance.length });
    const raft = this.#raft;
    const { log } = raft;
    const entries = log.hasNextUnstable ? log.nextUnstable() : noBatches;
    const committed = log.hasNextCommitted(!this.#async) ? log.nextCommitted(!this.#async) : noBatches;
    const snapshot = log.nextUnstableSnapshot;
    const softState = this.#softStateChanged() ? raft.softState : null;
    const hardState = this.#hardStateChanged() ? raft.hardState : null;
    const readStates = raft.readStates.length > 0 ? raft.readStates : noReadStates;
    const mustSync = entries.length > 0 || this.#mustSyncHardState();
    const appendResponse = this.#storageAppendResponse(snapshot);
    let apply = committed.length > 0 ? this.#applyMessage(committed) : null;
    let append: Message | null = null;
    let messages = raft.messages.length > 0 ? raft.messages : noMessages;
    const afterAppend = raft.messagesAfterAppend;
    if (raft.messages.length > 0) raft.messages = [];
    if (!this.#async) {
      raft.messagesAfterAppend = [];
      messages = [...messages, ...afterAppend.filter((m) => m.to !== raft.id)];
      this.#onAdvance = [
        ...afterAppend.filter((m) => m.to === raft.id),
        ...(appendResponse === null ? noMessages : [appendResponse]),
        ...(apply === null ? noMessages : apply.responses),
      ];
      apply = null;
    } else if (entries.length > 0 || hardState !== null || snapshot !== null || afterAppend.length > 0) {
      raft.messagesAfterAppend = [];
      if (appendResponse !== null) afterAppend.push(appendResponse);
      append = this.#appendMessage(entries, hardState, snapshot, afterAppend);
    }
    if (softState !== null) this.#lastSoftState = softState;
    if (hardState !== null) this.#lastHardState = hardState;
    if (readStates.length > 0) raft.readStates = [];
    log.acceptUnstable();
    if (committed.length > 0) log.acceptApplying(committed, !this.#async);
    return { softState, hardState, readStates, entries, snapshot, committed, messages, append, apply, mustSync };
  }

  #appendMessage(
    entries: readonly EntryBatch[],
    hardState: HardState | null,
    snapshot: Snapshot | null,
    responses: readonly Message[],
  ): Message {
    const append = blankMessage(MessageType.StorageAppend, this.#raft.id, localAppendThread, 0);
    append.entries = entries;
    append.snapshot = snapshot;
    append.responses = responses;
    if (hardState === null) return append;
    append.term = hardState.term;
    append.vote = hardState.vote;
    append.commit = hardState.commit;
    return append;
  }

  /**
   * Builds the response that reports all currently unstable entries as durable. It carries the last index of the whole
   * log and the current term, not only what this Ready hands out, so that it makes up for any earlier response that a
   * term change invalidated. If the term changes again, this response is ignored as well, because an in-flight write
   * may replace the entries.
   */
  #storageAppendResponse(snapshot: Snapshot | null): Message | null {
    const { log, term, id } = this.#raft;
    if (!log.hasUnstable && snapshot === null) return null;
    const response = blankMessage(MessageType.StorageAppendResp, localAppendThread, id, term);
    response.snapshot = snapshot;
    if (!log.hasUnstable) return response;
    response.index = log.lastIndex;
    response.logTerm = log.lastTerm;
    return response;
  }

  #applyMessage(entries: readonly EntryBatch[]): Message {
    const response = blankMessage(MessageType.StorageApplyResp, localApplyThread, this.#raft.id, 0);
    response.entries = entries;
    const apply = blankMessage(MessageType.StorageApply, this.#raft.id, localApplyThread, 0);
    apply.entries = entries;
    apply.responses = [response];
    return apply;
  }

  /** Synchronous mode only: reports that the last Ready's work is durable and applied. */
  advance(): void {
    assert(!this.#async, "advance() with asynchronous storage writes");
    const steps = this.#onAdvance;
    this.#onAdvance = noMessages;
    for (const m of steps) step(this.#raft, m);
  }

  get term(): number {
    return this.#raft.term;
  }

  get role(): Role {
    return this.#raft.role;
  }

  /** The leader's ID, or 0 if no leader is known. */
  get lead(): bigint {
    return this.#raft.lead;
  }

  get softState(): SoftState {
    return this.#raft.softState;
  }

  get hardState(): HardState {
    return this.#raft.hardState;
  }

  get confState(): ConfState {
    return this.#raft.tracker.confState;
  }

  /** Index of the entry or snapshot that the active configuration comes from. */
  get confIndex(): number {
    return this.#raft.confIndex;
  }

  get commitIndex(): number {
    return this.#raft.log.committed;
  }

  get appliedIndex(): number {
    return this.#raft.log.applied;
  }

  /** Index of the last entry known to be on this member's disk. */
  get stableIndex(): number {
    return this.#raft.log.stable;
  }

  /**
   * Index of the last committed entry that every member, including learners, had on disk at the last heartbeat, or 0 if
   * that is unknown. It is only a hint for log compaction: a member that joins later lacks these entries.
   */
  get replicatedIndex(): number {
    return this.#raft.replicatedIndex;
  }

  /** Whether this member is a leader that is transferring its leadership. */
  get isTransferring(): boolean {
    return this.#raft.leadTransferee !== none;
  }

  get firstIndex(): number {
    return this.#raft.log.firstIndex;
  }

  get lastIndex(): number {
    return this.#raft.log.lastIndex;
  }

  /** Returns the term of an entry in the log or of the last compacted entry, and 0 for any other index. */
  termOf(index: number): number {
    return this.#raft.log.termOrZero(index);
  }

  /** Returns the index up to which to compact so that at most `bytes` of the log remain, but at most `indexMax`. */
  indexBeforeNewest(bytes: number, indexMax?: number): number {
    return this.#raft.log.indexBeforeNewest(bytes, indexMax);
  }

  status(): Status {
    const raft = this.#raft;
    return {
      id: raft.id,
      hardState: raft.hardState,
      softState: raft.softState,
      applied: raft.log.applied,
      leadTransferee: raft.leadTransferee,
      confState: raft.tracker.confState,
      progress: raft.role === Role.Leader ? raft.tracker.members : [],
    };
  }

  /**
   * Overrides the election timeout until it is next randomized. Scenario tests use this to choose which member
   * campaigns.
   */
  setRandomizedElectionTimeout(ticks: number): void {
    this.#raft.randomizedElectionTimeout = ticks;
  }
}
