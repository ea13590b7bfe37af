/**
 * The follower's role in one term: it accepts the leader's entries (thesis §3.5) and snapshots (§5.1), and notices when
 * the leader is gone (§3.4).
 *
 * Invariant: a response is owed only to a known leader.
 */
import type { EntryBatch } from "../platform/base/index.js";
import { Configuration } from "./configuration.js";
import { hex, type Member, type Outcome } from "./member.js";
import {
  lastIndexOf,
  none,
  type Acknowledgment,
  type Append,
  type Heartbeat,
  type Rejection,
  type Snapshot,
  type VoteRequest,
} from "./message.js";

const noIndex = -1;

/** Ticks between the turns of two followers to campaign. Their ticks are not aligned, so one would be too few. */
const turnTicks = 2;

export class Follower {
  readonly kind = "follower";
  readonly #member: Member;
  #leader: bigint;
  /** Ticks since the election timeout was restarted, up to `#timeoutTicks`. */
  #silentTicks = 0;
  #timeoutTicks: number;
  /** The responses for the next `flush`. */
  #owedIndex = noIndex;
  #owedRejection: Rejection | null = null;
  /** The highest index that is acknowledged to this leader, or owed to it. */
  #acknowledgedIndex = noIndex;
  /** Whether an append was rejected since the last report or accepted entry. */
  #hasGap = false;
  #isBacklogReported = false;
  #replicatedIndex = 0;
  #ignoredPreVote: { readonly request: VoteRequest; ticksLeft: number } | null = null;

  constructor(member: Member, leader: bigint) {
    this.#member = member;
    this.#leader = leader;
    this.#timeoutTicks = this.#takesTurns ? this.#turnTimeout() : member.randomTimeout();
  }

  get leader(): bigint {
    return this.#leader;
  }

  get replicatedIndex(): number {
    return this.#replicatedIndex;
  }

  /** Whether the leader was heard within the minimum election timeout (§4.2.3). */
  get hasLiveLeader(): boolean {
    return this.#leader !== none && this.#silentTicks < this.#member.settings.electionTicks;
  }

  get isTimedOut(): boolean {
    return this.#silentTicks >= this.#timeoutTicks;
  }

  get #takesTurns(): boolean {
    return this.#leader !== none && this.#member.settings.preVote;
  }

  tick(): void {
    if (!this.isTimedOut) this.#silentTicks++;
    if (this.#ignoredPreVote !== null && --this.#ignoredPreVote.ticksLeft === 0) this.#ignoredPreVote = null;
  }

  restartTimeout(): void {
    this.#silentTicks = 0;
    if (!this.#takesTurns) this.#timeoutTicks = this.#member.randomTimeout();
  }

  /** Records a message from the leader of the current term. */
  hearFrom(leader: bigint): void {
    this.#silentTicks = 0;
    if (leader === this.#leader) return;
    this.#setLeader(leader);
    this.configurationChanged();
  }

  configurationChanged(): void {
    if (this.#takesTurns) this.#timeoutTicks = this.#turnTimeout();
  }

  keepIgnored(request: VoteRequest): void {
    this.#ignoredPreVote = { request, ticksLeft: this.#member.settings.electionTicks };
  }

  /** Forgets a leader that has exited. Returns the pre-vote request that was ignored for its sake, if any. */
  forgetLeader(): VoteRequest | null {
    if (this.#takesTurns) {
      this.#silentTicks = 0;
      this.#timeoutTicks = turnTicks * this.#rank();
    }
    this.#setLeader(none);
    const request = this.#ignoredPreVote?.request ?? null;
    this.#ignoredPreVote = null;
    return request;
  }

  onAppend(append: Append): void {
    const { log } = this.#member;
    const { commitIndex } = log;
    // Committed entries equal the leader's (§3.6), and may be compacted, so they are not compared.
    if (append.prevIndex < commitIndex) return this.#acknowledge(commitIndex);
    // The consistency check (§3.5).
    if (log.entries.termAt(append.prevIndex) !== append.prevTerm) return this.#reject(append);
    const { entries } = append;
    for (let i = 0; i < entries.length; i++) this.#accept(entries[i]!);
    if (entries.length > 0) this.#hasGap = false;
    // Entries after the append are unchecked, and may differ from the ones that the leader has committed.
    const end = lastIndexOf(append);
    log.commit(Math.min(append.commit, end));
    if (append.commit <= end) log.markComplete(this.#member.settings.catchUpBytesMax);
    const isCommitNotice = entries.length === 0 && log.commitIndex > commitIndex;
    if (!isCommitNotice || end > this.#acknowledgedIndex) this.#acknowledge(end);
  }

  onHeartbeat(heartbeat: Heartbeat): Outcome {
    const { log } = this.#member;
    if (heartbeat.commit > log.lastIndex) return "logLost";
    log.commit(heartbeat.commit);
    this.#replicatedIndex = Math.min(heartbeat.replicatedIndex, log.commitIndex);
    this.#respond(heartbeat.context);
    return "ok";
  }

  #respond(context: Uint8Array | null): void {
    const member = this.#member;
    const { log } = member;
    this.#isBacklogReported = log.isBacklogged(member.settings.catchUpBytesMax);
    const isReporting = member.durability.isWriting && member.ports.wantsEntriesAhead();
    member.send({
      kind: "heartbeatResponse",
      from: member.id,
      to: this.#leader,
      term: member.term,
      context,
      receivedIndex: isReporting ? log.lastIndex : 0,
      receivedTerm: isReporting ? log.entries.lastTerm : 0,
      hasGap: isReporting && this.#hasGap,
      isBacklogged: this.#isBacklogReported,
    });
    if (isReporting) this.#hasGap = false;
  }

  onSnapshot(snapshot: Snapshot): void {
    const member = this.#member;
    const { log } = member;
    const fields = { "snapshot-index": snapshot.index, "snapshot-term": snapshot.term };
    // If the Raft log has the snapshot's last entry, the entries after it may be acknowledged, and must be kept (§5.1).
    if (log.entries.termAt(snapshot.index) === snapshot.term) log.commit(snapshot.index);
    if (snapshot.index > log.commitIndex && new Configuration(snapshot.confState).has(member.id)) {
      member.durability.replaceWithSnapshot(snapshot);
      member.info("accepted a snapshot", fields);
      member.adopt(snapshot.confState);
      this.configurationChanged();
    } else {
      member.info("ignored a snapshot", fields);
    }
    this.#acknowledge(log.commitIndex);
  }

  flush(): void {
    const member = this.#member;
    member.durability.flush(
      this.#owedIndex === noIndex ? null : acknowledgmentOf(member, this.#leader, this.#owedIndex),
    );
    if (this.#owedRejection !== null) member.send(this.#owedRejection);
    this.#owedIndex = noIndex;
    this.#owedRejection = null;
    // Until the next heartbeat, the backlog would keep growing, or apply would run out of entries.
    const isBacklogged = member.log.isBacklogged(member.settings.catchUpBytesMax);
    if (isBacklogged !== this.#isBacklogReported && this.#leader !== none) this.#respond(null);
  }

  /** Adds a batch whose previous entry matches. Only a conflict removes entries, since the append may be an old one. */
  #accept(batch: EntryBatch): void {
    const { log, durability } = this.#member;
    const { firstIndex, lastIndex, term } = batch;
    if (firstIndex > log.lastIndex) return log.append(batch);
    const isKnown = log.entries.termAt(firstIndex) === term;
    const firstNew = isKnown ? log.entries.lastIndexWithTermAtMost(term, lastIndex) + 1 : firstIndex;
    if (firstNew > lastIndex) return;
    if (firstNew <= log.lastIndex) {
      const fields = { leader: hex(this.#leader), "first-index": firstNew, "last-index": log.lastIndex };
      this.#member.info("replaced entries that conflict with the leader's", fields);
      durability.truncateFrom(firstNew);
    }
    log.append(batch.slice(firstNew, lastIndex));
  }

  #acknowledge(index: number): void {
    if (index > this.#owedIndex) this.#owedIndex = index;
    if (index > this.#acknowledgedIndex) this.#acknowledgedIndex = index;
  }

  #reject({ from, prevIndex, prevTerm }: Append): void {
    const { id, term, log } = this.#member;
    // The leader's entries up to `prevIndex` have at most `prevTerm`, so no entry of a later term can match.
    const hintIndex = log.entries.lastIndexWithTermAtMost(prevTerm, prevIndex);
    const hintTerm = Math.max(0, log.entries.termAt(hintIndex));
    this.#owedRejection = { kind: "rejection", from: id, to: from, term, prevIndex, hintIndex, hintTerm };
    this.#hasGap = true;
  }

  #setLeader(leader: bigint): void {
    this.#leader = leader;
    this.#owedIndex = noIndex;
    this.#owedRejection = null;
    this.#acknowledgedIndex = noIndex;
    this.#hasGap = false;
  }

  #rank(): number {
    return this.#member.configuration.rankOf(this.#member.id, this.#leader);
  }

  /** The first turn comes after the other followers have stopped ignoring vote requests. */
  #turnTimeout(): number {
    const { electionTicks } = this.#member.settings;
    return Math.min(electionTicks + turnTicks * (this.#rank() + 1), 2 * electionTicks - 1);
  }
}

export function acknowledgmentOf(member: Member, to: bigint, index: number): Acknowledgment {
  return { kind: "acknowledgment", from: member.id, to, term: member.term, index, canCommitWait: false };
}
