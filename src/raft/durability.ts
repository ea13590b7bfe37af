/**
 * Writes the term, the vote and the Raft log to the WAL, and holds back each message that depends on them until they
 * are durable (thesis §3.8). Every message leaves through `send`.
 *
 * Invariants: a write in flight counts only for entries that are still in the Raft log; held messages are in the order
 * of their writes.
 */
import { fail, Fifo, type EntryBatch } from "../platform/base/index.js";
import type { HardState } from "../proto/index.js";
import type { RaftPorts } from "./host.js";
import { noEntries, none, type Acknowledgment, type Message, type Snapshot } from "./message.js";
import type { RaftLog } from "./raft-log.js";

interface Write {
  readonly number: number;
  /** The durable index once this write completes. */
  lastIndex: number;
  /** The value of `commitSavedAhead` once this write completes. */
  readonly commitAhead: number;
}

interface HeldMessage {
  /** The number of the write that releases the message, or `nextWrite`. */
  write: number;
  message: Message;
}

/** Stands for the write that the next `flush` starts, whose number is not known yet. */
const nextWrite = Infinity;

export class Durability {
  readonly #ports: RaftPorts;
  readonly #log: RaftLog;
  #term: number;
  #vote: bigint;
  /** Whether a write has been started for the current term and vote. */
  #isVoteWritten = true;
  /** The last entry, and the commit index, for which a write has been started. */
  #writtenIndex: number;
  #writtenCommit: number;
  /** The last index that was passed to `saveCommitAhead`, and the last one that is durable. */
  #commitAhead = 0;
  #commitSavedAhead = 0;
  #unwrittenSnapshot: Snapshot | null = null;
  /** The writes in flight, except those of the commit index alone, for which nothing waits. */
  readonly #writes = new Fifo<Write>();
  readonly #held = new Fifo<HeldMessage>();

  constructor(ports: RaftPorts, log: RaftLog, recovered: HardState) {
    this.#ports = ports;
    this.#log = log;
    // An entry proves that its term has begun. If that term was not saved, no vote in it was sent either.
    this.#term = Math.max(recovered.term, log.entries.lastTerm);
    this.#vote = this.#term === recovered.term ? recovered.vote : none;
    this.#writtenIndex = log.lastIndex;
    this.#writtenCommit = log.commitIndex;
  }

  get term(): number {
    return this.#term;
  }

  get vote(): bigint {
    return this.#vote;
  }

  get isWriting(): boolean {
    return this.#writes.length > 0;
  }

  /** Whether every change of term, vote and Raft log is durable. */
  get isAllDurable(): boolean {
    return !this.isWriting && !this.#hasUnwritten;
  }

  get holdsMessages(): boolean {
    return this.#held.length > 0;
  }

  get commitSavedAhead(): number {
    return this.#commitSavedAhead;
  }

  get #hasUnwritten(): boolean {
    if (this.#writtenCommit < this.#commitAhead) return true;
    return !this.#isVoteWritten || this.#unwrittenSnapshot !== null || this.#writtenIndex < this.#log.lastIndex;
  }

  enterTerm(term: number): void {
    if (term <= this.#term) fail("term did not advance", { term, current: this.#term });
    this.#term = term;
    this.#vote = none;
    this.#isVoteWritten = false;
  }

  voteFor(candidate: bigint): void {
    if (candidate === this.#vote) return;
    if (this.#vote !== none) fail("second vote in a term", { term: this.#term, vote: this.#vote, candidate });
    this.#vote = candidate;
    this.#isVoteWritten = false;
  }

  /** Drops every entry from `index` on. The caller appends their replacement, whose write drops them from the WAL. */
  truncateFrom(index: number): void {
    this.#log.truncateFrom(index);
    this.#limitWrites(index - 1);
    this.#writtenIndex = Math.min(this.#writtenIndex, index - 1);
  }

  replaceWithSnapshot(snapshot: Snapshot): void {
    this.#limitWrites(this.#log.commitIndex);
    this.#log.replaceWithSnapshot(snapshot);
    this.#writtenIndex = snapshot.index;
    this.#unwrittenSnapshot = snapshot;
  }

  /** Sends a message, at once or when the changes that precede it are durable. */
  send(message: Message): void {
    if (!dependsOnWal(message) || this.isAllDurable) this.#ports.send(message);
    else this.#hold(message, this.#hasUnwritten ? nextWrite : this.#writes.last!.number);
  }

  /** Starts the writes for all changes since the last call, and sends a follower's acknowledgment after them. */
  flush(acknowledgment: Acknowledgment | null): void {
    if (this.#hasUnwritten) {
      const entries = this.#startWrites();
      const write = this.#writes.last!.number;
      for (let i = this.#held.length - 1; i >= 0 && this.#held.at(i)!.write === nextWrite; i--) {
        this.#held.at(i)!.write = write;
      }
      if (acknowledgment !== null && entries.length > 0 && this.#ports.sendWhenDurable(acknowledgment, write, entries))
        return;
    }
    if (acknowledgment !== null) this.send(acknowledgment);
  }

  saveCommit(): void {
    if (this.#hasUnwritten) fail("commit index saved before a flush", { writtenIndex: this.#writtenIndex });
    if (this.#log.commitIndex > this.#writtenCommit) {
      this.#ports.write(this.#takeHardState(this.#log.commitIndex), noEntries);
    }
  }

  /** Makes the next `flush` write a commit index that a quorum has reached, but that the Raft log does not have yet. */
  saveCommitAhead(index: number): void {
    this.#commitAhead = Math.max(this.#commitAhead, index);
  }

  /** Records that all writes up to this number are durable, and sends the messages that waited for them. */
  complete(write: number): void {
    while (this.#writes.length > 0 && this.#writes.first!.number <= write) {
      const { number, lastIndex, commitAhead } = this.#writes.first!;
      this.#writes.dropFirst();
      this.#commitSavedAhead = commitAhead;
      this.#log.markDurable(lastIndex);
      while (this.#held.length > 0 && this.#held.first!.write === number) {
        this.#ports.send(this.#held.first!.message);
        this.#held.dropFirst();
      }
    }
  }

  /** Returns the entries of the last write that it has started. */
  #startWrites(): readonly EntryBatch[] {
    const { lastIndex } = this.#log;
    const commitAhead = this.#commitAhead;
    const commitIndex = Math.max(this.#log.commitIndex, commitAhead);
    const snapshot = this.#unwrittenSnapshot;
    if (snapshot !== null) {
      this.#unwrittenSnapshot = null;
      // A higher commit index would refer to entries that a crash before the next write loses.
      const number = this.#ports.writeSnapshot(this.#takeHardState(snapshot.index), snapshot);
      this.#writes.push({ number, lastIndex: snapshot.index, commitAhead });
      if (!this.#hasUnwritten) return noEntries;
    }
    const entries =
      this.#writtenIndex < lastIndex ? this.#log.entries.slice(this.#writtenIndex + 1, lastIndex) : noEntries;
    this.#writtenIndex = lastIndex;
    this.#writes.push({ number: this.#ports.write(this.#takeHardState(commitIndex), entries), lastIndex, commitAhead });
    return entries;
  }

  /** Returns the hard state for a write, and records that it is written. */
  #takeHardState(commit: number): HardState {
    this.#isVoteWritten = true;
    this.#writtenCommit = commit;
    return { term: this.#term, vote: this.#vote, commit };
  }

  /** Makes the writes in flight count for no entry after `index`. */
  #limitWrites(index: number): void {
    for (let i = this.#writes.length - 1; i >= 0 && this.#writes.at(i)!.lastIndex > index; i--) {
      this.#writes.at(i)!.lastIndex = index;
    }
  }

  /** Keeps one message of each kind and recipient for a write, so that retries do not pile up while the WAL hangs. */
  #hold(message: Message, write: number): void {
    for (let i = this.#held.length - 1; i >= 0 && this.#held.at(i)!.write === write; i--) {
      const held = this.#held.at(i)!;
      if (!isSameKind(held.message, message) || held.message.to !== message.to) continue;
      if (!acknowledgesMore(held.message, message)) held.message = message;
      return;
    }
    this.#held.push({ write, message });
  }
}

/** Returns whether a crash could make the message false, unless the changes that precede it are durable. */
function dependsOnWal(message: Message): boolean {
  switch (message.kind) {
    case "acknowledgment":
    case "rejection":
    case "voteResponse":
      return true;
    case "voteRequest":
      return !message.isPreVote;
    // A leader's term is durable, because a candidate wins only after its own vote is.
    case "append":
    case "heartbeat":
    case "snapshot":
    case "readResponse":
    case "timeoutNow":
      return false;
    case "heartbeatResponse":
    case "proposal":
    case "readRequest":
    case "transferRequest":
      return false;
  }
}

function isSameKind(a: Message, b: Message): boolean {
  return a.kind === "voteResponse" && b.kind === "voteResponse" ? a.isPreVote === b.isPreVote : a.kind === b.kind;
}

function acknowledgesMore(a: Message, b: Message): boolean {
  return a.kind === "acknowledgment" && b.kind === "acknowledgment" && a.term === b.term && a.index > b.index;
}
