/**
 * Lets a follower send its proposals to the leader again after a connection has failed. Raft would append a duplicated
 * proposal twice, so the follower numbers them, and the leader accepts each number once.
 *
 * A heartbeat states the leader's session, and the lowest number that it still expects. A proposal states the session,
 * its number, and the lowest number that the follower retains.
 *
 * A session is a random ID of one `ProposalFilter`. A leader that has restarted does not know what it accepted before,
 * and therefore drops the proposals of other sessions.
 *
 * Thread: main. Has no I/O or timers. Invariant: a numbered proposal is accepted at most once.
 */
import { bufferBytes, Fifo } from "../platform/base/index.js";
import type { Heartbeat, Proposal } from "../raft/index.js";

/** Limits on the proposals that a follower retains. Beyond them, the oldest can no longer be resent. */
const retainedMax = 1 << 16;
const retainedBytesMax = bufferBytes("resendableProposals");

interface Retained {
  readonly proposal: Proposal;
  readonly number: number;
  readonly bytes: number;
  readonly sentMs: number;
}

/** The follower's side: numbers proposals, and retains them until the leader confirms that they have arrived. */
export class ProposalSender {
  readonly #retained = new Fifo<Retained>();
  readonly #timeoutMs: number;
  #retainedBytes = 0;
  /** The leader's session, or 0 if it has none, as etcd members do not. */
  #session = 0;
  /** Whether the peer has reconnected since its last heartbeat. */
  #mayHaveRestarted = false;
  #term = 0;
  #next = 0;

  /** `timeoutMs` is the time after which no call waits for a proposal any longer. */
  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** The proposals that may not have arrived. */
  get unconfirmed(): Proposal[] {
    return Array.from({ length: this.#retained.length }, (_, i) => this.#retained.at(i)!.proposal);
  }

  /** When the oldest of those was first sent, or Infinity if there is none. */
  get oldestSentMs(): number {
    return this.#retained.first?.sentMs ?? Infinity;
  }

  /** Returns the message to send for a proposal of this member. */
  number(proposal: Proposal, nowMs: number): Proposal {
    if (this.#session === 0 || this.#mayHaveRestarted) return proposal;
    const bytes = proposal.entries.reduce((sum, batch) => sum + batch.bytes.length, 0);
    this.#dropWhile(() => this.#retained.length >= retainedMax || this.#retainedBytes + bytes > retainedBytesMax);
    const number = this.#next++;
    const retainedFrom = this.#retained.first?.number ?? number;
    const numbering = { session: this.#session, number, retainedFrom };
    const numbered: Proposal = {
      kind: "proposal",
      from: proposal.from,
      to: proposal.to,
      entries: proposal.entries,
      numbering,
    };
    this.#retained.push({ proposal: numbered, number, bytes, sentMs: nowMs });
    this.#retainedBytes += bytes;
    return numbered;
  }

  /**
   * Called when the peer opens a new stream. If it has restarted, it would drop a numbered proposal, but holds any other
   * until there is a leader. New proposals are therefore sent once, without a number, until its next heartbeat.
   */
  noteReconnect(): void {
    this.#mayHaveRestarted = true;
  }

  /** Must be called with the term of each append and heartbeat from the peer, before Raft receives that message. */
  noteTerm(term: number): void {
    if (term <= this.#term) return;
    this.#term = term;
    // The peer may have restarted and been elected again. Its first append precedes its first heartbeat.
    this.#startSession(0);
  }

  /** Must be called for each heartbeat from the peer, after `noteTerm`. */
  noteHeartbeat({ term, link }: Heartbeat, nowMs: number): void {
    if (term < this.#term || link === undefined || link.session === 0) return;
    const { session, expectedNumber: expected } = link;
    this.#mayHaveRestarted = false;
    // A late proposal from before this member's restart can raise the expected number above all of this run's.
    if (session !== this.#session || expected > this.#next) {
      this.#startSession(session);
      // Skip the numbers that this member may have used before it restarted.
      this.#next = Math.max(this.#next, expected + 2 * retainedMax);
    }
    this.#dropWhile(({ number, sentMs }) => number < expected || nowMs - sentMs > this.#timeoutMs);
  }

  #startSession(session: number): void {
    this.#session = session;
    this.#dropWhile(() => true);
  }

  #dropWhile(shouldDrop: (oldest: Retained) => boolean): void {
    for (let oldest = this.#retained.first; oldest !== undefined && shouldDrop(oldest); oldest = this.#retained.first) {
      this.#retainedBytes -= oldest.bytes;
      this.#retained.dropFirst();
    }
  }
}

/** The leader's side: drops the duplicates among one follower's proposals. */
export class ProposalFilter {
  readonly #session: number;
  /** Every lower number has been accepted, or will not be. */
  #expected = 0;
  /** The accepted numbers above `#expected`. */
  readonly #accepted = new Set<number>();

  /** `session` must be positive, and differ from that of every earlier filter for this follower. */
  constructor(session: number) {
    this.#session = session;
  }

  /** Returns a heartbeat that tells the follower which proposals have arrived, and whether the direct link is broken. */
  confirmIn({ kind, from, to, term, commit, context, replicatedIndex }: Heartbeat, isBroken: boolean): Heartbeat {
    const link = { isBroken, session: this.#session, expectedNumber: this.#expected };
    // With a spread, each copy would get its own hidden class in Node.js 20, which slows all code that reads messages.
    return { kind, from, to, term, commit, context, replicatedIndex, link };
  }

  /** Returns the proposal without its number, or null if it must be dropped. */
  accept(proposal: Proposal): Proposal | null {
    if (proposal.numbering === undefined) return proposal;
    const { session, number, retainedFrom } = proposal.numbering;
    if (session !== this.#session || number < this.#expected || this.#accepted.has(number)) return null;
    if (number - retainedFrom >= retainedMax) return null;
    this.#accepted.add(number);
    if (retainedFrom > this.#expected) {
      this.#expected = retainedFrom;
      for (const earlier of this.#accepted) if (earlier < retainedFrom) this.#accepted.delete(earlier);
    }
    while (this.#accepted.delete(this.#expected)) this.#expected++;
    return { kind: "proposal", from: proposal.from, to: proposal.to, entries: proposal.entries };
  }
}
