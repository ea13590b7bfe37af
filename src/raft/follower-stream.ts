/**
 * A leader's stream of appends to one other member (thesis §3.5, §10.2.2).
 *
 * Invariants: matchIndex < nextIndex <= lastIndex + 1, and `matchIndex` never decreases. While probing, `nextIndex`
 * stays at the start of the probe.
 */
import { Fifo, type EntryBatch } from "../platform/base/index.js";
import { CatchUp } from "./catch-up.js";
import type { EntryDeque } from "./entry-deque.js";
import type { EntriesRead } from "./host.js";
import { hex, type Member } from "./member.js";
import { noEntries, type Acknowledgment, type HeartbeatResponse, type Rejection } from "./message.js";

/** Allowance for the term, index, type and length of an entry on the wire. */
const entryFramingBytes = 32;

/** The value of `#overdueIndex` once the check of the current tick is used. */
const checked = -1;

export type StreamMode = "pipelining" | "probing" | "snapshot";

/** Election timeouts for which proposals replace responses. They do not prove that the follower hears the leader. */
const delayedTimeoutsMax = 3;

export class FollowerStream {
  readonly to: bigint;
  /** The latest round of heartbeats that the follower has responded to while reads wait, or 0. */
  round = 0;
  readonly #member: Member;
  #mode: StreamMode = "pipelining";
  #matchIndex = 0;
  #nextIndex: number;
  /** The window: the last index and the size of each append with entries that is on its way. */
  readonly #windowEnds = new Fifo<number>();
  readonly #windowSizes = new Fifo<number>();
  #windowBytes = 0;
  /** Whether the next `flush` sends an append even if it has no entries for it. */
  #due: "probe" | "check" | null = null;
  /** The last entry that was sent before the current tick and is unacknowledged, or 0, or `checked`. */
  #overdueIndex = 0;
  /** The commit index that the follower has once it receives what was sent. */
  #sentCommit = 0;
  /** The last entry whose commit the follower waits to hear of, or 0. */
  #awaitedCommit = 0;
  /** Ticks since the last response, up to `delayedTimeoutsMax` election timeouts. */
  #silentTicks = 0;
  /** Ticks for which the last forwarded proposal still counts as contact. */
  #proposalTicksLeft = 0;
  /** Set from a snapshot, a read or a report of a backlog until the follower has all committed entries. */
  #catchUp: CatchUp | null = null;

  /** The stream starts at the end of the Raft log. If the follower lacks that entry, it rejects the first append. */
  constructor(member: Member, to: bigint) {
    this.#member = member;
    this.to = to;
    this.#nextIndex = member.log.lastIndex + 1;
  }

  get mode(): StreamMode {
    return this.#mode;
  }

  get matchIndex(): number {
    return this.#matchIndex;
  }

  get nextIndex(): number {
    return this.#nextIndex;
  }

  get catchUp(): Pick<CatchUp, "neededIndex"> | null {
    return this.#catchUp;
  }

  get isActive(): boolean {
    return this.#silentTicks < this.#member.settings.electionTicks;
  }

  /** Whether the follower responds, or forwards proposals after which its responses may be queued. */
  get isInContact(): boolean {
    return this.isActive || (this.#proposalTicksLeft > 0 && this.#mayBeDelayed);
  }

  get #mayBeDelayed(): boolean {
    return this.#silentTicks < delayedTimeoutsMax * this.#member.settings.electionTicks;
  }

  /** Whether an empty append would advance the follower's commit index, and can be sent now. */
  get canSendCommit(): boolean {
    const commit = Math.min(this.#member.log.commitIndex, this.#nextIndex - 1);
    return this.#mode === "pipelining" && commit > this.#sentCommit && this.#canAppend();
  }

  get #needsSnapshot(): boolean {
    return this.#nextIndex <= this.#member.log.compactedIndex;
  }

  tick(): void {
    this.#catchUp?.tick();
    if (this.#mayBeDelayed) this.#silentTicks++;
    if (this.#proposalTicksLeft > 0) this.#proposalTicksLeft--;
    if (this.#mode === "snapshot" || this.isActive) this.#catchUp?.noteAlive();
    const sentIndex = this.#nextIndex - 1;
    this.#overdueIndex = this.#mode === "pipelining" && sentIndex > this.#matchIndex ? sentIndex : 0;
  }

  flush(): void {
    if (this.#mode === "pipelining" && this.#catchUp?.isPaused !== true) {
      const { lastIndex } = this.#member.log;
      while (this.#nextIndex <= lastIndex && this.#windowHasRoom() && this.#canAppend()) {
        const entries = this.#nextEntries();
        if (entries === null) break;
        this.#nextIndex = this.#sendEntries(entries) + 1;
      }
    }
    if (this.#due !== null && this.#canAppend()) {
      if (this.#due === "probe" && this.#nextIndex <= this.#member.log.lastIndex) this.#sendProbe();
      else this.#sendEmpty();
    }
    if (this.#awaitedCommit > 0) this.sendCommit();
  }

  sendCommit(): void {
    if (this.canSendCommit) this.#sendEmpty();
  }

  sendHeartbeat(context: Uint8Array | null, replicatedIndex: number): void {
    const member = this.#member;
    // A heartbeat has no consistency check, so it may commit only entries that are known to match.
    const commit = Math.min(member.log.commitIndex, this.#matchIndex);
    member.send({
      kind: "heartbeat",
      from: member.id,
      to: this.to,
      term: member.term,
      commit,
      context,
      replicatedIndex,
    });
    if (commit > this.#sentCommit) this.#recordCommit(commit);
  }

  onProposal(): void {
    this.#proposalTicksLeft = this.#member.settings.electionTicks;
  }

  /** Returns whether `matchIndex` has advanced. */
  onAcknowledgment({ index, canCommitWait }: Acknowledgment): boolean {
    this.#silentTicks = 0;
    const hasAdvanced = index > this.#matchIndex;
    if (hasAdvanced) this.#matchIndex = index;
    if (!canCommitWait && index > this.#sentCommit && index > this.#awaitedCommit) this.#awaitedCommit = index;
    if (this.#overdueIndex > 0 && index >= this.#overdueIndex) this.#overdueIndex = 0;
    this.#freeWindow(index);
    if (this.#mode === "snapshot" && index >= this.#member.log.compactedIndex) {
      this.#restart("pipelining", index);
    } else if (this.#mode === "probing" && index >= this.#nextIndex - 1) {
      this.#onProbeMatched(index);
    }
    if (this.#nextIndex <= index) this.#nextIndex = index + 1;
    this.#catchUp?.advance(index);
    this.#endCatchUpIfDone();
    return hasAdvanced;
  }

  onRejection({ prevIndex, hintIndex, hintTerm }: Rejection): void {
    this.#silentTicks = 0;
    if (this.#mode === "snapshot" || prevIndex <= this.#matchIndex || prevIndex >= this.#nextIndex) return;
    if (this.#mode === "probing" && prevIndex !== this.#nextIndex - 1) return;
    // The follower's entries up to the hint have at most its term, so no entry of a later term can match. Old versions
    // of etcd send no term.
    const indexMax = Math.min(hintIndex, prevIndex - 1);
    const { log } = this.#member;
    this.#restart("probing", hintTerm === 0 ? indexMax : log.lastIndexWithTermAtMost(hintTerm, indexMax));
    if (this.#needsSnapshot) this.#startSnapshot();
    else this.#due = "probe";
  }

  onHeartbeatResponse({ receivedIndex, receivedTerm, hasGap, isBacklogged }: HeartbeatResponse): void {
    this.#silentTicks = 0;
    if (this.#mode === "snapshot") return;
    if (isBacklogged) this.#keepUnacknowledged();
    if (this.#catchUp !== null) this.#catchUp.isBacklogged = isBacklogged;
    this.#endCatchUpIfDone();
    if (receivedIndex > 0 && this.#member.log.termAt(receivedIndex) === receivedTerm) {
      if (this.#mode === "probing" || this.#nextIndex <= receivedIndex || hasGap)
        this.#restart("pipelining", receivedIndex);
      else this.#freeWindow(receivedIndex);
    }
    this.#checkForLoss();
  }

  onUnreachable(): void {
    if (this.#mode !== "pipelining" || this.#matchIndex === this.#nextIndex - 1) return;
    this.#restart("probing", this.#nextIndex - 1);
    this.#due = "probe";
  }

  /** `index` is that of the delivered snapshot, or null. Either way, an acknowledgment or a check comes next. */
  onSnapshotEnded(index: number | null): void {
    if (this.#mode !== "snapshot") return;
    this.#restart("probing", index ?? this.#nextIndex - 1);
    if (index === null) this.#catchUp = null;
    else this.#catchUp?.advance(index);
  }

  onEntriesRead(read: EntriesRead, batches: readonly EntryBatch[]): void {
    this.#catchUp?.onRead(read, batches);
  }

  #endCatchUpIfDone(): void {
    if (this.#catchUp?.isBacklogged === false && this.#matchIndex >= this.#member.log.commitIndex) this.#catchUp = null;
  }

  #keepUnacknowledged(): CatchUp {
    this.#catchUp ??= new CatchUp(this.#member, this.to);
    this.#catchUp.keepAfter(this.#matchIndex);
    return this.#catchUp;
  }

  /** A follower that is short of memory acknowledges empty appends but drops entries. It must not get a full window. */
  #onProbeMatched(index: number): void {
    if (index >= this.#nextIndex || index === this.#member.log.lastIndex) {
      this.#mode = "pipelining";
      this.#due = null;
      // The probe may still be on its way, if this acknowledges an earlier append.
      this.#nextIndex = (this.#windowEnds.last ?? index) + 1;
    } else if (this.#windowEnds.length === 0) {
      this.#due = "probe";
    }
  }

  /** The follower is alive, so whatever it has left unacknowledged may be lost. Acts at most once in a tick. */
  #checkForLoss(): void {
    if (this.#overdueIndex === checked) return;
    if (this.#needsSnapshot) {
      this.#startSnapshot();
    } else if (this.#mode === "probing") {
      // The check takes the place of the probe, whose entries are sent again after it.
      this.#freeWindow(Infinity);
      this.#due ??= "check";
    } else if (this.#overdueIndex > 0) {
      this.#due = "check";
    } else {
      return;
    }
    this.#overdueIndex = checked;
  }

  #startSnapshot(): void {
    const member = this.#member;
    this.#restart("snapshot", this.#nextIndex - 1);
    if (this.#catchUp !== null) {
      member.warn("the WAL no longer has the entries for a follower that was catching up", { follower: hex(this.to) });
    }
    this.#catchUp = new CatchUp(member, this.to);
    // No snapshot is older than this.
    this.#catchUp.keepAfter(Math.max(member.log.entries.prevIndex, member.log.walPrefix.releasedIndex));
    member.ports.sendSnapshot(this.to, member.term);
  }

  /** Gives up on the appends on their way, and continues after `index`, or after the last acknowledged entry. */
  #restart(mode: StreamMode, index: number): void {
    this.#mode = mode;
    this.#nextIndex = Math.max(index, this.#matchIndex) + 1;
    this.#due = null;
    if (this.#overdueIndex > 0) this.#overdueIndex = 0;
    this.#freeWindow(Infinity);
  }

  #canAppend(): boolean {
    return !this.#needsSnapshot && this.#member.ports.hasRoom(this.to);
  }

  #windowHasRoom(): boolean {
    const { windowAppendsMax, windowBytesMax } = this.#member.settings;
    const { length } = this.#windowEnds;
    return length === 0 || (length < windowAppendsMax && this.#windowBytes < windowBytesMax);
  }

  #freeWindow(index: number): void {
    while (this.#windowEnds.length > 0 && this.#windowEnds.first! <= index) {
      this.#windowBytes -= this.#windowSizes.first!;
      this.#windowEnds.dropFirst();
      this.#windowSizes.dropFirst();
    }
  }

  /** Returns entries that include the next one, or null until they have been read from the WAL. */
  #nextEntries(): EntryDeque | null {
    const { entries } = this.#member.log;
    if (this.#nextIndex > entries.prevIndex) return entries;
    const catchUp = this.#keepUnacknowledged();
    catchUp.keepAfter(this.#nextIndex - 1);
    return catchUp.entriesAt(this.#nextIndex);
  }

  #sendProbe(): void {
    const entries = this.#nextEntries();
    if (entries !== null) this.#sendEntries(entries);
  }

  /** Sends one append with at least one entry, and returns its last index. */
  #sendEntries(entries: EntryDeque): number {
    const { settings } = this.#member;
    const first = this.#nextIndex;
    const inAppend = entries.lastIndexWithin(first, settings.appendBytesMax, entryFramingBytes);
    const inWindow = entries.lastIndexWithin(first, settings.windowBytesMax - this.#windowBytes, 0);
    const last = Math.max(first, Math.min(inAppend, inWindow));
    const bytes = entries.bytesAfter(first - 1) - entries.bytesAfter(last);
    this.#windowEnds.push(last);
    this.#windowSizes.push(bytes);
    this.#windowBytes += bytes;
    this.#sendAppend(entries.slice(first, last), last);
    return last;
  }

  #sendEmpty(): void {
    this.#sendAppend(noEntries, this.#nextIndex - 1);
  }

  /** Any append serves as the probe or the check that is due, since the follower tests its previous entry. */
  #sendAppend(entries: readonly EntryBatch[], lastIndex: number): void {
    const member = this.#member;
    const prevIndex = this.#nextIndex - 1;
    const prevTerm = member.log.termAt(prevIndex);
    const commit = member.log.commitIndex;
    member.send({
      kind: "append",
      from: member.id,
      to: this.to,
      term: member.term,
      prevIndex,
      prevTerm,
      entries,
      commit,
    });
    this.#due = null;
    this.#recordCommit(Math.min(commit, lastIndex));
  }

  #recordCommit(commit: number): void {
    this.#sentCommit = commit;
    if (this.#awaitedCommit <= commit) this.#awaitedCommit = 0;
  }
}
