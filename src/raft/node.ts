/**
 * One member's Raft state machine: the interface to the host, the rules for terms (thesis §3.3) and votes (§3.4), and
 * the changes of role. docs/internals/raft.md specifies it.
 *
 * Inputs may send messages, but appends and WAL writes wait for `flush`.
 *
 * Invariant: a role never outlives the term in which it was entered.
 */
import { fail, type EntryBatch } from "../platform/base/index.js";
import type { ConfState } from "../proto/index.js";
import { Candidate, type Attempt } from "./candidate.js";
import type { EntryDeque } from "./entry-deque.js";
import { acknowledgmentOf, Follower } from "./follower.js";
import type { EntriesRead, RaftPorts, RaftSettings, RecoveredState } from "./host.js";
import { Leader, type MemberProgress } from "./leader.js";
import { hex, Member, type Outcome } from "./member.js";
import {
  none,
  type Append,
  type Heartbeat,
  type Committed,
  type Message,
  type Proposal,
  type ReadRequest,
  type SnapshotMessage,
  type VoteRequest,
  type VoteResponse,
} from "./message.js";
import { isValidMessage } from "./validate.js";

export type { MemberProgress } from "./leader.js";
export type { Outcome } from "./member.js";
export { RaftStateError } from "./raft-log.js";

type MessageInTerm = Exclude<Message, Proposal | ReadRequest>;
type LeaderMessage = Append | Heartbeat | SnapshotMessage;

export class RaftNode {
  readonly id: bigint;
  /** A read-only view of the Raft log in memory. */
  readonly log: Pick<EntryDeque, "prevIndex" | "lastIndex" | "termAt" | "indexBeforeNewest" | "bytesAfter">;
  readonly #member: Member;
  #role: Follower | Candidate | Leader;
  /** What followers needed when this member last led. It may lead again before they have caught up. */
  #formerNeed: { readonly index: number; ticksLeft: number } | null = null;

  /** Throws `RaftStateError` if the recovered state is inconsistent. */
  constructor(settings: RaftSettings, ports: RaftPorts, recovered: RecoveredState) {
    const { id, electionTicks } = settings;
    if (id === none) fail("invalid member ID", { id });
    if (electionTicks < 2) fail("election timeout too short", { electionTicks });
    this.id = id;
    this.#member = new Member(settings, ports, recovered);
    this.log = this.#member.log.entries;
    this.#role = new Follower(this.#member, none);
    this.#member.info("became follower");
  }

  get role(): "follower" | "preCandidate" | "candidate" | "leader" {
    const role = this.#role;
    return role.kind === "candidate" && role.isPreVote ? "preCandidate" : role.kind;
  }

  get leader(): bigint {
    const role = this.#role;
    if (role.kind === "follower") return role.leader;
    return role.kind === "leader" ? this.id : none;
  }

  get term(): number {
    return this.#member.term;
  }

  get vote(): bigint {
    return this.#member.durability.vote;
  }

  get commitIndex(): number {
    return this.#member.log.commitIndex;
  }

  get durableIndex(): number {
    return this.#member.log.durableIndex;
  }

  /** Whether every change of term, vote and Raft log is durable. */
  get isAllDurable(): boolean {
    return this.#member.durability.isAllDurable;
  }

  /** The last entry that `takeCommitted` has returned, or that an accepted snapshot covers. */
  get applyingIndex(): number {
    return this.#member.log.applyingIndex;
  }

  /** Never decreases, never passes a change whose outcome is outstanding, and jumps to an accepted snapshot's index. */
  get appliedIndex(): number {
    return this.#member.log.appliedIndex;
  }

  /** The last committed entry that every member has, or 0 if that is unknown. */
  get replicatedIndex(): number {
    return this.#role.kind === "candidate" ? 0 : this.#role.replicatedIndex;
  }

  /** The last entry that no follower can be sent, because it is neither in memory nor can be read from the WAL. */
  get compactedIndex(): number {
    return this.#member.log.compactedIndex;
  }

  /** The index after which the WAL should keep entries for followers that are catching up, or Infinity. */
  get neededIndex(): number {
    const index = this.#leading?.neededIndex ?? Infinity;
    if (this.#formerNeed === null || !this.#member.ports.canKeepEntries()) return index;
    return Math.min(index, this.#formerNeed.index);
  }

  get confState(): ConfState {
    return this.#member.configuration.state;
  }

  /** Whether the Raft log holds a configuration change that is not applied yet. Valid in every role. */
  get hasPendingConfChange(): boolean {
    return this.#member.log.hasPendingChange;
  }

  /** The target of a leadership transfer in progress, or `none`. */
  get transferee(): bigint {
    return this.#leading?.transferee ?? none;
  }

  /** Valid after `flush`. Whether the completion of a pending write would let Raft send, commit or apply something. */
  get awaitsWrite(): boolean {
    const { durability, log } = this.#member;
    if (!durability.isWriting) return false;
    if (durability.holdsMessages || !log.isSnapshotDurable) return true;
    if (log.commitIndex > Math.max(log.durableIndex, log.applyingIndex)) return true;
    const role = this.#role;
    return role.kind === "leader" ? role.commitAwaitsWrite : role.kind === "candidate" && role.awaitsOwnVote;
  }

  /** Valid after `flush`. Whether `sendCommit` has something to send. */
  get delaysCommit(): boolean {
    return this.#leading?.delaysCommit ?? false;
  }

  get #leading(): Leader | null {
    return this.#role.kind === "leader" ? this.#role : null;
  }

  /** Returns the entries after `index` that the Raft log still holds. */
  entriesAfter(index: number): readonly EntryBatch[] {
    const { entries } = this.#member.log;
    const first = Math.max(index, entries.prevIndex) + 1;
    return first > entries.lastIndex ? [] : entries.slice(first, entries.lastIndex);
  }

  /** On a leader, returns every member of the configuration in ascending order of ID. Otherwise returns none. */
  progress(): MemberProgress[] {
    return this.#leading?.progress() ?? [];
  }

  uncommittedEntries(): EntryBatch[] {
    const { entries, commitIndex, lastIndex } = this.#member.log;
    return commitIndex < lastIndex ? entries.slice(commitIndex + 1, lastIndex) : [];
  }

  receive(message: Message): Outcome {
    const outcome = isValidMessage(message, this.id) ? this.#route(message) : "invalid";
    if (outcome === "invalid") {
      this.#member.warn("rejected an invalid message", { kind: message.kind, from: hex(message.from) });
    }
    return outcome;
  }

  /** The batch has term 0 and first index 0. */
  propose(batch: EntryBatch): Outcome {
    return this.#propose(this.id, [batch]);
  }

  /** Asks for a read index, which arrives through `readConfirmed` unless the request is lost. */
  read(context: Uint8Array): void {
    this.#read(this.id, context, this.term);
  }

  tick(): void {
    if (this.#formerNeed !== null && --this.#formerNeed.ticksLeft <= 0) this.#formerNeed = null;
    const role = this.#role;
    if (role.kind !== "leader") {
      role.tick();
      if (role.isTimedOut) this.campaign();
    } else if (!role.tick()) {
      this.#member.warn("stepping down because a quorum has not responded");
      this.#follow(none);
    }
  }

  /** Reports that all writes up to this number are durable. The number may be that of one of the host's own writes. */
  durable(write: number): void {
    this.#member.durability.complete(write);
    const role = this.#role;
    if (role.kind === "leader") role.advanceCommit();
    else if (role.kind === "candidate") this.#concludeElection(role);
  }

  /** Reports that everything up to `index` is applied. It may be stale, or ahead of `confChangeApplied`. */
  applied(index: number): void {
    this.#member.log.markApplied(index);
  }

  /** Reports that the change at `index` was applied or rejected, with this result. Implies `applied(index)`. */
  confChangeApplied(index: number, confState: ConfState): void {
    if (!this.#member.log.markChangeApplied(index)) return;
    const role = this.#role;
    if (role.kind === "candidate") fail("campaigned before a committed change was applied", { index });
    // This is the last chance to tell a member that its removal is committed.
    this.sendCommit();
    this.#member.adopt(confState);
    role.configurationChanged();
  }

  /** Starts an election, if this member may. */
  campaign(): void {
    this.#campaign(this.#member.settings.preVote ? "preVote" : "election");
  }

  transferLeadership(to: bigint): void {
    this.#leading?.transferTo(to);
  }

  /** Steps down, and has `to` campaign at once. Unlike a transfer, this gives up the uncommitted entries that it lacks. */
  abdicate(to: bigint): void {
    if (this.#role.kind !== "leader") return;
    this.#member.send({ kind: "timeoutNow", from: this.id, to, term: this.term });
    this.stepDown();
  }

  /** Makes this member a follower without a leader, in the same term. */
  stepDown(): void {
    if (this.#role.kind !== "follower" || this.#role.leader !== none) this.#follow(none);
  }

  leaderExited(): void {
    const role = this.#role;
    if (role.kind !== "follower" || role.leader === none) return;
    const ignored = role.forgetLeader();
    if (ignored !== null) this.#considerVote(ignored);
    if (this.#member.settings.preVote && role.isTimedOut) this.campaign();
  }

  unreachable(id: bigint): void {
    this.#leading?.streamTo(id)?.onUnreachable();
  }

  /** `index` is that of the snapshot that was delivered, or null if the transfer failed. */
  snapshotEnded(to: bigint, term: number, index: number | null): void {
    if (term === this.term) this.#leading?.onSnapshotEnded(to, index);
  }

  /** Reports the outcome of `readEntries`. There are no batches if it failed. */
  entriesRead(read: EntriesRead, batches: readonly EntryBatch[]): void {
    this.#leading?.streamTo(read.to)?.onEntriesRead(read, batches);
  }

  /**
   * Drops the entries up to `index`, which must be applied and durable, from memory, and reads none up to
   * `releasedIndex` from the WAL. Entries that are gone already stay so.
   */
  compact(index: number, releasedIndex = index): void {
    this.#member.log.compact(index, releasedIndex);
  }

  /** Ends a group of inputs: sends what it has made due, and starts its WAL write. */
  flush(): void {
    this.#role.flush();
  }

  /** Returns the next entries to apply, possibly none. Call it only after `flush`. */
  takeCommitted(isAheadOfWal: boolean): readonly EntryBatch[] {
    return this.#member.log.takeCommitted(isAheadOfWal, this.#member.settings.applyingBytesMax);
  }

  /** Sends every commit index that is being delayed, at once. */
  sendCommit(): void {
    this.#leading?.sendCommit();
  }

  /** Writes the commit index if it has advanced since the last write. Call it only after `flush`. */
  saveCommit(): void {
    this.#member.durability.saveCommit();
  }

  // Terms (§3.3).

  #route(message: Message): Outcome {
    if (message.kind === "proposal") return this.#propose(message.from, message.entries);
    if (message.kind === "readRequest") return this.#read(message.from, message.context, message.readerTerm);
    if (isResponse(message) && !this.#member.configuration.has(message.from)) return "ok";
    if ("committed" in message) this.#learnOfCommit(message.committed);
    // A member that is still in term 0 refuses pre-votes in that term. No other valid message has it.
    if (message.term < this.term && message.term !== 0) return this.#onEarlierTerm(message);
    if (message.term > this.term) {
      if (message.kind === "voteRequest" && this.#ignoresCandidate(message)) return "ok";
      if (!hasProposedTerm(message)) {
        this.#member.durability.enterTerm(message.term);
        this.#follow(isFromLeader(message) ? message.from : none);
      }
    }
    return this.#dispatch(message);
  }

  /** Tells a stale leader or candidate of the current term, which it might otherwise never learn. */
  #onEarlierTerm(message: MessageInTerm): Outcome {
    if (message.kind === "append" || message.kind === "heartbeat") {
      this.#member.send(acknowledgmentOf(this.#member, message.from, 0));
    } else if (message.kind === "voteRequest") {
      this.#sendVote(message, false);
    }
    return "ok";
  }

  #dispatch(message: MessageInTerm): Outcome {
    switch (message.kind) {
      case "append":
      case "heartbeat":
      case "snapshot":
        return this.#onLeaderMessage(message);
      case "acknowledgment":
        return this.#leading?.onAcknowledgment(message) ?? "ok";
      case "rejection":
        this.#leading?.streamTo(message.from)?.onRejection(message);
        break;
      case "heartbeatResponse":
        this.#leading?.onHeartbeatResponse(message);
        break;
      case "voteRequest":
        this.#considerVote(message);
        break;
      case "voteResponse":
        this.#countVote(message);
        break;
      case "timeoutNow":
        this.#campaign("transfer");
        break;
      case "transferRequest":
        this.transferLeadership(message.from);
        break;
      case "readResponse":
        if (this.#role.kind !== "leader") this.#member.ports.readConfirmed(message.context, message.index);
        break;
    }
    return "ok";
  }

  #onLeaderMessage(message: LeaderMessage): Outcome {
    const role = this.#role;
    // A term has at most one leader.
    if (role.kind === "leader") return "invalid";
    const follower = role.kind === "follower" ? role : this.#follow(message.from);
    follower.hearFrom(message.from);
    if (message.kind === "heartbeat") return follower.onHeartbeat(message);
    if (message.kind === "append") follower.onAppend(message);
    else follower.onSnapshot(message.snapshot);
    return "ok";
  }

  // Requests of clients, which go to the leader (§6.2).

  #propose(from: bigint, entries: readonly EntryBatch[]): Outcome {
    if (this.#role.kind === "leader") {
      if (from !== this.id) this.#role.streamTo(from)?.onProposal();
      return this.#role.propose(entries);
    }
    const to = this.leader;
    if (to === none) return "noLeader";
    this.#member.send({ kind: "proposal", from, to, entries });
    return "ok";
  }

  #read(from: bigint, context: Uint8Array, readerTerm: number): Outcome {
    const to = this.leader;
    if (this.#role.kind === "leader") this.#role.read(from, context, readerTerm);
    else if (to !== none) this.#member.send({ kind: "readRequest", from, to, context, readerTerm });
    return "ok";
  }

  // Voting (§3.4).

  /** Returns whether a request of a later term is ignored, because it would disrupt a live leader (§4.2.3). */
  #ignoresCandidate(request: VoteRequest): boolean {
    const role = this.#role;
    if (request.isTransfer || role.kind === "candidate") return false;
    if (role.kind === "follower") {
      if (!role.hasLiveLeader) return false;
      if (request.isPreVote) role.keepIgnored(request);
    }
    this.#member.info("ignored a vote request because the leader is alive", voteFields(request));
    return true;
  }

  /** Responds to a request of the current term, or a pre-vote request of a later one. */
  #considerVote(request: VoteRequest): void {
    const { from, term, isPreVote } = request;
    const isFree = term > this.term || this.vote === from || (this.vote === none && this.leader === none);
    const isGranted = isFree && this.#member.log.isCoveredBy(request);
    const role = this.#role;
    if (isGranted && !isPreVote) {
      this.#member.durability.voteFor(from);
      if (role.kind !== "leader") role.restartTimeout();
    }
    this.#sendVote(request, isGranted);
    // Two pre-candidates that both went on would split the vote.
    if (isGranted && isPreVote && this.role === "preCandidate" && from < this.id) this.#follow(none);
  }

  #sendVote(request: VoteRequest, isGranted: boolean): void {
    const { from: to, isPreVote } = request;
    const term = isGranted ? request.term : this.term;
    this.#member.info(isGranted ? "granted a vote request" : "refused a vote request", voteFields(request));
    const { configuration, log } = this.#member;
    const hint = !isGranted && configuration.state.learners.includes(this.id) && { committed: log.committed };
    this.#member.send({ kind: "voteResponse", from: this.id, to, term, isPreVote, isGranted, ...hint });
  }

  /**
   * Commits a pending configuration change that a peer knows to be committed. Otherwise the member with the longest
   * Raft log could wait forever for a vote that only its outdated configuration needs, or never campaign.
   */
  #learnOfCommit({ index, term }: Committed): void {
    const { log } = this.#member;
    if (this.#role.kind === "leader" || !log.hasPendingChange) return;
    if (index <= log.commitIndex || index > log.lastIndex || log.entries.termAt(index) !== term) return;
    log.commit(index);
    if (this.#role.kind === "candidate" && log.hasCommittedChange) this.#follow(none);
  }

  #countVote(response: VoteResponse): void {
    const role = this.#role;
    if (role.kind !== "candidate") return;
    role.count(response);
    this.#concludeElection(role);
  }

  // Changes of role (figure 3.3).

  #follow(leader: bigint): Follower {
    const index = this.#leading?.neededIndex ?? Infinity;
    if (index !== Infinity) this.#formerNeed = { index, ticksLeft: this.#member.settings.catchUpGraceTicks };
    const follower = new Follower(this.#member, leader);
    this.#role = follower;
    this.#member.info("became follower");
    return follower;
  }

  #campaign(attempt: Attempt): void {
    const role = this.#role;
    if (role.kind === "leader" || (role.kind === "candidate" && role.awaitsOwnVote)) return;
    const { configuration, log } = this.#member;
    // Otherwise the member might count votes in a configuration that is more than one change old.
    if (!configuration.isVoter(this.id) || log.hasCommittedChange || !log.isSnapshotDurable) return;
    this.#member.info("starting a new election");
    this.#askForVotes(attempt);
  }

  #askForVotes(attempt: Attempt): void {
    const member = this.#member;
    if (attempt !== "preVote") {
      member.durability.enterTerm(this.term + 1);
      member.durability.voteFor(this.id);
    }
    member.info(attempt === "preVote" ? "became pre-candidate" : "became candidate");
    const candidate = new Candidate(member, attempt);
    this.#role = candidate;
    this.#concludeElection(candidate);
  }

  #concludeElection({ result, isPreVote }: Candidate): void {
    if (result === "open") return;
    if (result === "lost") {
      this.#follow(none);
    } else if (isPreVote) {
      this.#askForVotes("election");
    } else {
      this.#role = new Leader(this.#member);
      this.#member.info("became leader");
    }
  }
}

function isFromLeader({ kind }: Message): boolean {
  return kind === "append" || kind === "heartbeat" || kind === "snapshot";
}

function isResponse({ kind }: Message): boolean {
  return (
    kind === "acknowledgment" ||
    kind === "heartbeatResponse" ||
    kind === "readResponse" ||
    kind === "rejection" ||
    kind === "voteResponse"
  );
}

/** Returns whether the message states a term that a pre-candidate has only proposed (§9.6). */
function hasProposedTerm(message: Message): boolean {
  if (message.kind === "voteRequest") return message.isPreVote;
  return message.kind === "voteResponse" && message.isPreVote && message.isGranted;
}

function voteFields({ from, term, isPreVote }: VoteRequest): Record<string, unknown> {
  return { candidate: hex(from), "candidate-term": term, "pre-vote": isPreVote };
}
