/**
 * The Raft state of one member, and the transitions between its roles (paper figure 4). Message handling for each role
 * is in follower.ts, candidate.ts and leader.ts; this file only keeps the state consistent. Nothing here blocks, reads
 * a clock or does I/O.
 *
 * Invariants: the term never decreases; a member votes at most once per term; a leader's log only grows.
 */
import { assert, fail, silentLogger, type EntryBatch, type Logger, type Prng } from "../platform/base/index.js";
import { restoreConfState } from "./conf-change.js";
import { RaftStateError, type RawNodeConfig } from "./config.js";
import { RaftLog } from "./log.js";
import { blankMessage, messageFrom, MessageType, type Message, type MessageFields } from "./message.js";
import { ReadOnly } from "./read-only.js";
import { Tracker } from "./tracker.js";
import { none, Role, roleNames, type ReadState, type SoftState } from "./types.js";
import type { HardState } from "../proto/index.js";

/**
 * The outcome of stepping a message or proposal. Every result except "ok" and "commitBeyondLog" leaves the state
 * unchanged.
 */
export type StepResult =
  | "ok"
  /** The proposal was dropped because no leader is known. */
  | "noLeader"
  /** The proposal was dropped because the leader is no longer in the configuration. */
  | "notMember"
  /** The proposal was dropped because a leadership transfer is in progress. */
  | "leaderTransfer"
  /** The proposal was dropped because it exceeds the limit on uncommitted data. */
  | "uncommittedLimit"
  /** The proposal was dropped because this follower is configured not to forward proposals. */
  | "forwardingDisabled"
  /** A local-only message arrived from the network. */
  | "localMessage"
  /** A response arrived from a member that is not in the configuration. */
  | "unknownPeer"
  /** The message's fields contradict each other or its type. */
  | "invalidMessage"
  /**
   * The leader believes that this member has entries that it does not have, so its disk has lost data. The member must
   * stop.
   */
  | "commitBeyondLog";

export class Raft {
  readonly id: bigint;
  readonly config: RawNodeConfig;
  readonly logger: Logger;
  readonly log: RaftLog;
  readonly tracker: Tracker;
  readonly readOnly = new ReadOnly();
  readonly #prng: Prng;

  #term = 0;
  #vote = none;
  #role: Role = Role.Follower;
  lead = none;

  /**
   * Outgoing messages that may be sent immediately, before anything is durable. They are never addressed to this
   * member.
   */
  messages: Message[] = [];
  /**
   * Outgoing messages that may be sent only once all currently unstable state is durable (paper §5.1; thesis §3.8,
   * §10.2.1).
   */
  messagesAfterAppend: Message[] = [];
  readStates: ReadState[] = [];
  /** ReadIndex requests that wait for this leader's first commit (thesis §6.4, step 1). */
  earlyReads: Message[] = [];

  /** The target of the leadership transfer in progress, or `none` (thesis §3.10). */
  leadTransferee = none;
  /** The leader that asked this candidate to campaign, or `none`. */
  predecessor = none;
  /**
   * Upper bound on the index of the last configuration change in the log. No other change may be proposed until this
   * index is applied.
   */
  pendingConfIndex = 0;
  /** The index up to which the active configuration includes all changes. */
  confIndex = 0;
  /** The index of this follower's last acknowledgment in the current term, or 0. */
  acknowledgedIndex = 0;
  /** See `RawNode.setReportsReceived`. */
  reportsReceived = false;
  /** Whether this follower has rejected an append since its last heartbeat response. */
  hasRejectedAppend = false;
  /** See `RawNode.replicatedIndex`. */
  replicatedIndex = 0;
  /** Approximate payload bytes in this leader's log that are not applied yet. */
  uncommittedSize = 0;

  /**
   * The last pre-vote request that was ignored because of the leader's lease, and the number of ticks for which its
   * sender still waits for a response.
   */
  ignoredPreVote: { readonly message: Message; ticksLeft: number } | null = null;

  electionElapsed = 0;
  heartbeatElapsed = 0;
  randomizedElectionTimeout = 0;

  constructor(config: RawNodeConfig) {
    const { initialState } = config;
    this.id = config.id;
    this.config = config;
    this.logger = config.logger ?? silentLogger;
    this.#prng = config.prng;
    this.log = new RaftLog({
      prevIndex: initialState.prevIndex,
      prevTerm: initialState.prevTerm,
      applyingSizeMax: Math.max(1, config.maxApplyingSize ?? config.maxSizePerMessage),
    });
    this.tracker = new Tracker({
      inflightMessagesMax: config.maxInflightMessages,
      inflightBytesMax: config.maxInflightBytes ?? Number.POSITIVE_INFINITY,
    });
    this.#loadLog();
    const confState = restoreConfState(initialState.confState);
    this.tracker.switchTo({ confState, fresh: new Set() }, this.log.lastIndex);
    this.#loadHardState();
    this.becomeFollower(this.#term, none);
  }

  #loadLog(): void {
    const { entries, prevIndex, prevTerm } = this.config.initialState;
    let index = prevIndex;
    let term = prevTerm;
    for (const batch of entries) {
      if (batch.firstIndex !== index + 1) throw new RaftStateError(`log gap after entry ${index}`);
      if (batch.term < term) throw new RaftStateError(`term decreases at entry ${batch.firstIndex}`);
      index = batch.lastIndex;
      term = batch.term;
    }
    this.log.load(entries);
  }

  #loadHardState(): void {
    const { hardState, applied } = this.config.initialState;
    const { log } = this;
    if (applied < log.prevIndex) {
      throw new RaftStateError(`applied to ${applied}, but the log starts after ${log.prevIndex}`);
    }
    // Applied entries were committed. The commit index on disk may be lower, because it is written lazily.
    const commit = Math.max(hardState?.commit ?? 0, applied, log.prevIndex);
    if (commit > log.lastIndex) {
      throw new RaftStateError(`committed to ${commit}, but the log ends at ${log.lastIndex}`);
    }
    this.#term = hardState?.term ?? 0;
    this.#vote = hardState?.vote ?? none;
    log.commitTo(commit);
    if (applied > log.applied) log.appliedTo(applied, 0);
    this.confIndex = log.applied;
  }

  get term(): number {
    return this.#term;
  }

  get vote(): bigint {
    return this.#vote;
  }

  get role(): Role {
    return this.#role;
  }

  get softState(): SoftState {
    return { lead: this.lead, role: this.#role };
  }

  get hardState(): HardState {
    return { term: this.#term, vote: this.#vote, commit: this.log.committed };
  }

  /** Whether this member may become leader: it is a voter and is not installing a snapshot. */
  get promotable(): boolean {
    const own = this.tracker.progressOf(this.id);
    return own !== undefined && !own.isLearner && !this.log.hasPendingSnapshot;
  }

  /**
   * Whether an entry of the current term is committed. Only then is the local commit index known to be up to date
   * (§5.4.2, thesis §6.4).
   */
  get committedInTerm(): boolean {
    return this.log.termOrZero(this.log.committed) === this.#term;
  }

  becomeFollower(term: number, lead: bigint): void {
    this.#reset(term);
    this.lead = lead;
    this.#role = Role.Follower;
    this.#logRole("became follower");
  }

  /** Enters the pre-vote phase, which polls the voters without starting a new term (thesis §9.6). */
  becomePreCandidate(): void {
    assert(this.#role !== Role.Leader, "leader cannot become pre-candidate");
    this.tracker.resetVotes();
    this.lead = none;
    this.#role = Role.PreCandidate;
    this.#logRole("became pre-candidate");
  }

  /** Starts a term and votes for itself (paper §5.2). */
  becomeCandidate(): void {
    assert(this.#role !== Role.Leader, "leader cannot become candidate");
    this.#reset(this.#term + 1);
    this.#vote = this.id;
    this.#role = Role.Candidate;
    this.#logRole("became candidate");
  }

  /** Whether the log may hold an unapplied configuration change. While it does, a leader accepts no other change. */
  get hasPendingConfChange(): boolean {
    return this.pendingConfIndex > this.log.applied;
  }

  /** Becomes leader. The caller must append the new term's empty entry (thesis §6.4). */
  becomeLeader(): void {
    if (this.#role !== Role.Candidate) fail("only a candidate becomes leader (§5.2)", { role: roleNames[this.#role] });
    if (this.#vote !== this.id) fail("a leader has its own vote", { vote: this.#vote.toString(16) });
    this.#reset(this.#term);
    this.lead = this.id;
    this.#role = Role.Leader;
    const own = this.tracker.progressOf(this.id);
    assert(own !== undefined, "a leader is a member");
    own.becomeReplicate();
    own.recentActive = true;
    // The unapplied part of the log may hold a configuration change. Scanning for one could be slow, and it is harmless
    // to wait until all of it is applied.
    this.pendingConfIndex = this.log.lastIndex;
    this.#logRole("became leader");
  }

  #logRole(text: string): void {
    this.logger.info(text, { member: this.id.toString(16), term: this.#term });
  }

  /** Resets the state that belongs to one term or role. */
  #reset(term: number): void {
    if (term < this.#term) fail("the term never goes back (§5.1)", { term, currentTerm: this.#term });
    if (term !== this.#term) {
      this.#term = term;
      this.#vote = none;
    }
    this.lead = none;
    this.ignoredPreVote = null;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.resetRandomizedElectionTimeout();
    this.leadTransferee = none;
    this.predecessor = none;
    this.tracker.resetVotes();
    for (const member of this.tracker.members) {
      member.reset(this.log.lastIndex + 1);
      if (member.id === this.id) member.match = this.log.lastIndex;
    }
    this.pendingConfIndex = 0;
    this.acknowledgedIndex = 0;
    this.uncommittedSize = 0;
    this.readOnly.reset();
    this.earlyReads = [];
  }

  /**
   * Picks a random election timeout in [electionTicks, 2 * electionTicks - 1], so that split votes are rare (paper
   * §5.2).
   */
  resetRandomizedElectionTimeout(): void {
    this.randomizedElectionTimeout = this.config.electionTicks + this.#prng.below(this.config.electionTicks);
  }

  castVote(candidate: bigint): void {
    if (this.#vote !== none && this.#vote !== candidate) {
      fail("a member votes once per term (§5.2)", { vote: this.#vote.toString(16), candidate: candidate.toString(16) });
    }
    this.#vote = candidate;
  }

  /** Queues a message of the current term that may be sent immediately. */
  send(fields: MessageFields): void {
    assert(fields.to !== this.id, "message addressed to this member itself");
    this.messages.push(messageFrom(this.id, this.#term, fields));
  }

  /**
   * Queues a vote request, vote or acknowledgment. It promises state that must survive a crash, so it is sent only after
   * that state is durable (paper §5.1; thesis §3.8). Rejections wait too, because they may depend on state that is not
   * durable yet. The recipient may be this member.
   */
  sendAfterAppend(fields: MessageFields): void {
    this.messagesAfterAppend.push(messageFrom(this.id, this.#term, fields));
  }

  /** Queues the acknowledgment that this member's log matches the leader's up to `index`. See `sendAfterAppend`. */
  acknowledge(leader: bigint, index: number): void {
    const acknowledgment = blankMessage(MessageType.AppResp, this.id, leader, this.#term);
    acknowledgment.index = index;
    this.acknowledgedIndex = index;
    this.messagesAfterAppend.push(acknowledgment);
  }

  /**
   * Appends entries as the leader, assigning their term and index. The leader acknowledges them to itself once they are
   * durable (thesis §10.2.1).
   */
  appendAsLeader(batches: readonly EntryBatch[]): void {
    if (this.#role !== Role.Leader) fail("only a leader appends new entries", { role: roleNames[this.#role] });
    const stamped: EntryBatch[] = [];
    let next = this.log.lastIndex + 1;
    for (const batch of batches) {
      stamped.push(batch.at(this.#term, next));
      next += batch.count;
    }
    this.log.append(stamped, this.log.lastIndex + 1);
    this.acknowledge(this.id, this.log.lastIndex);
  }

  /**
   * Advances a leader's commit index to the highest entry of its term that a quorum has. Returns whether it advanced
   * (paper §5.3, §5.4.2).
   */
  maybeCommit(): boolean {
    if (this.#role !== Role.Leader) fail("only a leader counts acknowledgements", { role: roleNames[this.#role] });
    const index = this.tracker.committedIndex();
    if (index <= this.log.committed) return false;
    // An entry of an earlier term is never committed by counting replicas. It is committed indirectly, with a later
    // entry of this term.
    if (!this.log.matches(index, this.#term)) return false;
    this.log.commitTo(index);
    return true;
  }
}
