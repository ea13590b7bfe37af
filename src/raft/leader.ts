/**
 * The leader's role in one term: it appends proposals and commits them (thesis §3.5, §3.6), confirms reads (§6.4), and
 * transfers its leadership (§3.10).
 *
 * Invariants: the Raft log only grows; the entries from `#firstIndex` on are exactly those of this term.
 */
import { EntryBatch, EntryType, fail } from "../platform/base/index.js";
import { noSlot } from "./configuration.js";
import { FollowerStream, type StreamMode } from "./follower-stream.js";
import { lastVoters } from "./last-voters.js";
import { hex, type Member, type Outcome } from "./member.js";
import { none, type Acknowledgment, type HeartbeatResponse } from "./message.js";
import { PendingReads, type PendingRead } from "./pending-reads.js";

export interface MemberProgress {
  readonly id: bigint;
  /** For the leader itself: its durable index, and lastIndex + 1. */
  readonly match: number;
  readonly next: number;
  readonly mode: StreamMode;
  readonly isLearner: boolean;
  /** Whether the member has responded within the last election timeout. Always true for the leader itself. */
  readonly isActive: boolean;
}

const noData = new Uint8Array(0);

export class Leader {
  readonly kind = "leader";
  readonly #member: Member;
  /** The index of the empty entry that began this term. */
  readonly #firstIndex: number;
  /** Indexed by slot. The leader's own slot, if it has one, holds null. */
  #streams: (FollowerStream | null)[] = [];
  /** The values of which a quorum is being computed, indexed by slot. */
  readonly #scratchValues: number[] = [];
  #isVoter = true;
  readonly #reads = new PendingReads();
  #transfer: { readonly to: bigint; ticksLeft: number } | null = null;
  #ticksUntilQuorumCheck: number;
  #isHeartbeatDue = false;

  constructor(member: Member) {
    this.#member = member;
    this.#ticksUntilQuorumCheck = member.settings.electionTicks;
    this.#firstIndex = member.log.lastIndex + 1;
    this.#matchStreamsToConfiguration();
    // Committing this entry commits all earlier ones, and tells the leader that its commit index is complete (§6.4).
    this.#appendEmpty(EntryType.Normal);
    this.#leaveJointConfiguration();
  }

  get transferee(): bigint {
    return this.#transfer?.to ?? none;
  }

  /** The last committed entry that every member has acknowledged. */
  get replicatedIndex(): number {
    const { commitIndex, durableIndex } = this.#member.log;
    let index = commitIndex;
    for (let slot = 0; slot < this.#streams.length; slot++) {
      index = Math.min(index, this.#streams[slot]?.matchIndex ?? durableIndex);
    }
    return index;
  }

  /** The index after which the WAL must keep entries for followers that are catching up, or Infinity. */
  get neededIndex(): number {
    let index = Infinity;
    for (let slot = 0; slot < this.#streams.length; slot++) {
      index = Math.min(index, this.#streams[slot]?.catchUp?.neededIndex ?? Infinity);
    }
    return index;
  }

  get delaysCommit(): boolean {
    for (let slot = 0; slot < this.#streams.length; slot++) if (this.#streams[slot]?.canSendCommit) return true;
    return false;
  }

  /** Whether more entries would be committed if the leader's own writes were complete. */
  get commitAwaitsWrite(): boolean {
    const { lastIndex, commitIndex } = this.#member.log;
    return this.#committableIndex(lastIndex) > commitIndex;
  }

  streamTo(id: bigint): FollowerStream | null {
    const slot = this.#member.configuration.slotOf(id);
    return slot === noSlot ? null : this.#streams[slot]!;
  }

  progress(): MemberProgress[] {
    const { configuration, log } = this.#member;
    return configuration.members.map((id) => {
      const stream = this.streamTo(id);
      return {
        id,
        match: stream?.matchIndex ?? log.durableIndex,
        next: stream?.nextIndex ?? log.lastIndex + 1,
        mode: stream?.mode ?? "pipelining",
        isLearner: !configuration.isVoter(id),
        isActive: stream?.isActive ?? true,
      };
    });
  }

  /** Returns false if the leader has lost contact with a quorum, and must step down (§6.2). */
  tick(): boolean {
    const { configuration, settings } = this.#member;
    this.#isHeartbeatDue = true;
    for (const stream of this.#streams) stream?.tick();
    if (this.#transfer !== null && --this.#transfer.ticksLeft === 0) this.#abandonTransfer("it timed out");
    // The successor of a demoted leader ignores the request until it has applied the demotion too.
    if (this.#transfer !== null && !this.#isVoter) this.#handOverIfCaughtUp(this.#transfer.to);
    // The commit of a change may need another transfer.
    if (this.#member.log.hasPendingChange) this.advanceCommit();
    if (--this.#ticksUntilQuorumCheck > 0) return true;
    this.#ticksUntilQuorumCheck = settings.electionTicks;
    return configuration.quorumValue(this.#streams.map((stream) => Number(stream?.isInContact ?? true))) > 0;
  }

  /** Followers write the new entries in parallel with the leader, so the appends go first (§10.2.1). */
  flush(): void {
    for (let slot = 0; slot < this.#streams.length; slot++) this.#streams[slot]?.flush();
    if (this.#reads.length > 0) this.#confirmReads();
    if (this.#isHeartbeatDue || this.#reads.needsNewRound) this.#sendHeartbeats();
    this.#member.durability.flush(null);
  }

  sendCommit(): void {
    for (let slot = 0; slot < this.#streams.length; slot++) this.#streams[slot]?.sendCommit();
  }

  /** Appends all of the entries, or none. */
  propose(batches: readonly EntryBatch[]): Outcome {
    if (this.#transfer !== null) return "transferring";
    if (!this.#isVoter) return "noLeader";
    const { log, term } = this.#member;
    const changes = countChanges(batches);
    if (changes > (log.hasPendingChange ? 0 : 1)) return "changePending";
    if (changes === 0 && !this.#hasRoomFor(batches)) return "overloaded";
    for (let i = 0; i < batches.length; i++) {
      const batch = batches[i]!.at(term, log.lastIndex + 1);
      if (changes === 0) log.appendNormal(batch);
      else log.append(batch);
    }
    return "ok";
  }

  /** `readerTerm` is a term that member `from` had after the read began. */
  read(from: bigint, context: Uint8Array, readerTerm: number): void {
    const { configuration, log, term } = this.#member;
    // A later leader needs the vote of one member of any quorum. None of these had cast it when the read began.
    const witness = readerTerm === term ? this.streamTo(from) : null;
    const values = this.#scratchValues;
    for (let slot = 0; slot < this.#streams.length; slot++) {
      const stream = this.#streams[slot];
      values[slot] = stream === null || stream === witness ? 1 : 0;
    }
    const needsRound = configuration.quorumValue(values) === 0;
    this.#reads.add(from, context, Math.max(log.commitIndex, this.#firstIndex), needsRound);
  }

  onAcknowledgment(acknowledgment: Acknowledgment): Outcome {
    const { from, index } = acknowledgment;
    const { log } = this.#member;
    if (index > log.lastIndex) return "invalid";
    if (!this.streamTo(from)?.onAcknowledgment(acknowledgment)) return "ok";
    if (index > log.commitIndex) this.advanceCommit();
    if (this.#transfer?.to === from) this.#handOverIfCaughtUp(from);
    return "ok";
  }

  onHeartbeatResponse(response: HeartbeatResponse): void {
    const stream = this.streamTo(response.from);
    if (stream === null) return;
    stream.onHeartbeatResponse(response);
    stream.round = Math.max(stream.round, this.#reads.roundOf(response.context));
  }

  onSnapshotEnded(to: bigint, index: number | null): void {
    const { lastIndex } = this.#member.log;
    if (index !== null && index > lastIndex) fail("sent a snapshot beyond the log", { index, lastIndex });
    this.streamTo(to)?.onSnapshotEnded(index);
  }

  /** Commits what a quorum has stored. The leader counts only what it has made durable (§10.2.1). */
  advanceCommit(): void {
    const { id, durability, log } = this.#member;
    const index = this.#committableIndex(log.durableIndex);
    const change = log.uncommittedChange;
    const staying = change <= index ? lastVoters(this.#member, change) : null;
    // The removal of a voter that every quorum needs is committed by one that stays, and first in its WAL.
    if (staying === null || durability.commitSavedAhead >= change) log.commit(index);
    else if (staying.includes(id)) durability.saveCommitAhead(index);
    else this.transferTo(staying[0]!);
  }

  configurationChanged(): void {
    this.#matchStreamsToConfiguration();
    if (this.#transfer !== null && !this.#member.configuration.isVoter(this.#transfer.to)) {
      this.#abandonTransfer("the target is no longer a voter");
    }
    this.#leaveJointConfiguration();
    this.advanceCommit();
  }

  transferTo(to: bigint): void {
    const member = this.#member;
    if (to === this.transferee || !member.configuration.isVoter(to)) return;
    if (to === member.id) return this.#abandonTransfer("the leader is the new target");
    this.#transfer = { to, ticksLeft: member.settings.electionTicks };
    member.info("started a leadership transfer", { target: hex(to) });
    this.#handOverIfCaughtUp(to);
  }

  /** Returns the last entry that a quorum has if the leader has `ownIndex`, or 0 if that commits nothing. */
  #committableIndex(ownIndex: number): number {
    const values = this.#scratchValues;
    for (let slot = 0; slot < this.#streams.length; slot++) values[slot] = this.#streams[slot]?.matchIndex ?? ownIndex;
    const index = this.#member.configuration.quorumValue(values);
    // An entry of an earlier term can still be replaced, however many members have it (§3.6.2).
    return index >= this.#firstIndex ? index : 0;
  }

  #hasRoomFor(batches: readonly EntryBatch[]): boolean {
    const { log, settings } = this.#member;
    let bytes = log.entries.bytesAfter(log.appliedIndex);
    if (bytes === 0) return true;
    for (let i = 0; i < batches.length; i++) bytes += batches[i]!.bytes.length;
    return bytes <= settings.unappliedBytesMax;
  }

  #appendEmpty(type: EntryType): void {
    const { log, term } = this.#member;
    log.append(EntryBatch.single({ term, index: log.lastIndex + 1, type, data: noData }));
  }

  #sendHeartbeats(): void {
    this.#isHeartbeatDue = false;
    const context = this.#reads.takeHeartbeatContext();
    const { replicatedIndex } = this;
    for (let slot = 0; slot < this.#streams.length; slot++)
      this.#streams[slot]?.sendHeartbeat(context, replicatedIndex);
  }

  #confirmReads(): void {
    const { configuration, log } = this.#member;
    // A read's index is either that of the empty entry or an earlier commit index, so this test covers all of them.
    if (log.commitIndex < this.#firstIndex) return;
    const streams = this.#streams;
    const values = this.#scratchValues;
    for (let slot = 0; slot < streams.length; slot++) values[slot] = streams[slot]?.round ?? Infinity;
    const round = configuration.quorumValue(values);
    for (let read = this.#reads.takeConfirmed(round); read !== null; read = this.#reads.takeConfirmed(round)) {
      this.#respond(read);
    }
    if (this.#reads.awaitsRound) return;
    for (let slot = 0; slot < streams.length; slot++) if (streams[slot] !== null) streams[slot]!.round = 0;
  }

  #respond({ from, context, index }: PendingRead): void {
    const member = this.#member;
    if (from === member.id) return member.ports.readConfirmed(context, index);
    // The follower serves the read only once it knows that the index is committed.
    this.streamTo(from)?.sendCommit();
    member.send({ kind: "readResponse", from: member.id, to: from, term: member.term, context, index });
  }

  #matchStreamsToConfiguration(): void {
    const member = this.#member;
    const previous = this.#streams;
    this.#streams = member.configuration.members.map((id) =>
      id === member.id ? null : (previous.find((stream) => stream?.to === id) ?? new FollowerStream(member, id)),
    );
    this.#isVoter = member.configuration.isVoter(member.id);
  }

  /** Appends the entry that ends a joint configuration (§4.3), if that is due and allowed. */
  #leaveJointConfiguration(): void {
    const { configuration, log } = this.#member;
    if (!configuration.isJoint || !configuration.state.autoLeave) return;
    if (!log.hasPendingChange && this.#transfer === null) this.#appendEmpty(EntryType.ConfChangeV2);
  }

  #handOverIfCaughtUp(to: bigint): void {
    const member = this.#member;
    if (this.streamTo(to)?.matchIndex !== member.log.lastIndex) return;
    member.send({ kind: "timeoutNow", from: member.id, to, term: member.term });
  }

  #abandonTransfer(reason: string): void {
    if (this.#transfer === null) return;
    this.#member.info("abandoned a leadership transfer", { target: hex(this.#transfer.to), reason });
    this.#transfer = null;
    this.#leaveJointConfiguration();
  }
}

function countChanges(batches: readonly EntryBatch[]): number {
  let count = 0;
  for (let i = 0; i < batches.length; i++) {
    const { types } = batches[i]!;
    for (let j = 0; j < types.length; j++) if (types[j] !== EntryType.Normal) count++;
  }
  return count;
}
