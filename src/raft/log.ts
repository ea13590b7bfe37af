/**
 * The Raft log: the entries in memory, and how far they are durable on this member, committed and applied (paper §5.3).
 * All entries since the last compaction stay in memory, so Raft only writes to storage and never reads from it.
 *
 * Invariants:
 * - prevIndex <= applied <= applying <= committed <= lastIndex, except that `applying` may trail a snapshot that is
 *   being installed.
 * - stable <= inProgress <= lastIndex.
 * - Entries up to `stable` are on this member's disk, and no in-flight write will replace them.
 */
import { type EntryBatch, EntryType, fail } from "../platform/base/index.js";
import { EntryDeque, unknownTerm } from "./entry-deque.js";
import { encodedSize } from "./entry-size.js";
import type { Snapshot } from "./types.js";

export class RaftLog {
  readonly #entries: EntryDeque;
  #committed: number;
  #applying: number;
  #applied: number;
  #stable: number;
  #inProgress: number;
  #snapshot: Snapshot | null = null;
  #snapshotInProgress = false;
  readonly #applyingSizeMax: number;
  #applyingSize = 0;
  #applyingPaused = false;
  /** See `RawNode.setAppliesAhead`. */
  appliesAhead = false;

  /**
   * Creates an empty log that starts after the compacted entry `prevIndex`. Everything up to that entry counts as
   * applied.
   */
  constructor(fields: { prevIndex: number; prevTerm: number; applyingSizeMax: number }) {
    this.#entries = new EntryDeque(fields.prevIndex, fields.prevTerm);
    this.#committed = fields.prevIndex;
    this.#applying = fields.prevIndex;
    this.#applied = fields.prevIndex;
    this.#stable = fields.prevIndex;
    this.#inProgress = fields.prevIndex;
    this.#applyingSizeMax = fields.applyingSizeMax;
  }

  /** Index of the last compacted entry. */
  get prevIndex(): number {
    return this.#entries.prevIndex;
  }

  get firstIndex(): number {
    return this.#entries.prevIndex + 1;
  }

  get lastIndex(): number {
    return this.#entries.lastIndex;
  }

  get lastTerm(): number {
    return this.#entries.lastTerm;
  }

  get committed(): number {
    return this.#committed;
  }

  get applied(): number {
    return this.#applied;
  }

  /** Index of the last entry known to be on this member's disk. */
  get stable(): number {
    return this.#stable;
  }

  /** Adds the entries that were read from this member's disk. Must be called before any other operation. */
  load(entries: readonly EntryBatch[]): void {
    for (const batch of entries) this.#entries.push(batch);
    this.#stable = this.lastIndex;
    this.#inProgress = this.lastIndex;
  }

  /** Returns the term of entry `index`, or 0 if the entry is compacted or does not exist yet. */
  termOrZero(index: number): number {
    const term = this.#entries.termAt(index);
    return term === unknownTerm ? 0 : term;
  }

  /** Returns whether the term of entry `index` is known. An append that follows the entry needs it. */
  hasTerm(index: number): boolean {
    return this.#entries.termAt(index) !== unknownTerm;
  }

  /**
   * Returns whether this log has entry `index` with `term`. If so, all earlier entries match too, by the Log Matching
   * Property (§5.3).
   */
  matches(index: number, term: number): boolean {
    return this.#entries.termAt(index) === term;
  }

  /**
   * Returns whether a log with the given last entry is at least as up to date as this one, as a candidate's must be to
   * win this member's vote (paper §5.4.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  findConflict(entries: readonly EntryBatch[]): number {
    return this.#entries.findConflict(entries);
  }

  findConflictByTerm(index: number, term: number): number {
    return this.#entries.findConflictByTerm(index, term);
  }

  /**
   * Appends those of `entries` whose index is at least `from`, replacing any existing entries from that index on.
   * `entries` may start before `from`.
   */
  append(entries: readonly EntryBatch[], from: number): void {
    if (from <= this.#committed) fail("committed entries never change (§5.4)", { from, committed: this.#committed });
    if (from > this.lastIndex + 1) fail("log gap", { from, lastIndex: this.lastIndex });
    this.#entries.truncateFrom(from);
    this.#stable = Math.min(this.#stable, from - 1);
    this.#inProgress = Math.min(this.#inProgress, from - 1);
    for (const batch of entries) {
      if (batch.lastIndex < from) continue;
      this.#entries.push(batch.firstIndex >= from ? batch : batch.slice(from, batch.lastIndex));
    }
  }

  /** Returns as many entries from `first` on as fit into `bytesMax`, and at least one if any exists. */
  entriesFrom(first: number, bytesMax: number): EntryBatch[] {
    return this.#entries.slice(first, this.lastIndex, bytesMax);
  }

  /** Returns the index up to which to compact so that at most `bytes` of the log remain, but at most `indexMax`. */
  indexBeforeNewest(bytes: number, indexMax?: number): number {
    return this.#entries.indexBeforeNewest(bytes, indexMax);
  }

  /** Advances the commit index. A lower index is ignored. */
  commitTo(index: number): void {
    if (index <= this.#committed) return;
    if (index > this.lastIndex) fail("commit index beyond the log", { index, lastIndex: this.lastIndex });
    this.#committed = index;
  }

  /** Returns whether a configuration change is committed but not yet applied. */
  hasUnappliedConfChange(): boolean {
    return this.#entries.hasType(this.#applied + 1, this.#committed, (type) => type !== EntryType.Normal);
  }

  // Durability: which entries have been handed out for writing, and which are known to be durable.

  /** Whether any entry is not yet known to be durable, including entries already handed out for writing. */
  get hasUnstable(): boolean {
    return this.lastIndex > this.#stable;
  }

  get hasNextUnstable(): boolean {
    return this.lastIndex > this.#inProgress;
  }

  /** Returns the entries that have not yet been handed out for writing. */
  nextUnstable(): EntryBatch[] {
    return this.#entries.slice(this.#inProgress + 1, this.lastIndex, Number.POSITIVE_INFINITY);
  }

  get nextUnstableSnapshot(): Snapshot | null {
    return this.#snapshotInProgress ? null : this.#snapshot;
  }

  get hasPendingSnapshot(): boolean {
    return this.#snapshot !== null;
  }

  /** Marks everything that `nextUnstable` and `nextUnstableSnapshot` return as being written. */
  acceptUnstable(): void {
    this.#inProgress = this.lastIndex;
    this.#snapshotInProgress = this.#snapshot !== null;
  }

  /**
   * Marks the entries up to (index, term) as durable. Returns false if the acknowledgment is stale, for example because
   * those entries have since been replaced. The caller must have checked that the term has not changed since the write
   * was handed out.
   */
  stableTo(index: number, term: number): boolean {
    if (index <= this.#stable || index > this.lastIndex) return false;
    if (!this.matches(index, term)) return false;
    this.#stable = index;
    this.#inProgress = Math.max(this.#inProgress, index);
    return true;
  }

  stableSnapshotTo(index: number): void {
    if (this.#snapshot === null || this.#snapshot.index !== index) return;
    this.#snapshot = null;
    this.#snapshotInProgress = false;
  }

  /** Replaces the whole log with a snapshot (paper §7). */
  restore(snapshot: Snapshot): void {
    const { index, term } = snapshot;
    if (index <= this.#committed)
      fail("snapshot is at or before the commit index", { index, committed: this.#committed });
    this.#entries.reset(index, term);
    this.#committed = index;
    this.#stable = index;
    this.#inProgress = snapshot.index;
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  // Applying committed entries.

  /** Returns the index of the last entry that may be applied now. A pending snapshot must be installed first. */
  #appliableTo(allowUnstable: boolean): number {
    if (allowUnstable || this.#committed <= this.#stable) return this.#committed;
    if (!this.appliesAhead) return this.#stable;
    // A member must not vote or lead under a configuration that its disk could not reproduce after a crash.
    const from = Math.max(this.#applying, this.#stable) + 1;
    const hasConfChange = this.#entries.hasType(from, this.#committed, (type) => type !== EntryType.Normal);
    return hasConfChange ? this.#stable : this.#committed;
  }

  hasNextCommitted(allowUnstable: boolean): boolean {
    if (this.#applyingPaused || this.#snapshot !== null) return false;
    return this.#applying < this.#appliableTo(allowUnstable);
  }

  /** Returns the next committed entries to apply, within the size limit on entries being applied. */
  nextCommitted(allowUnstable: boolean): EntryBatch[] {
    const room = this.#applyingSizeMax - this.#applyingSize;
    if (room <= 0) fail("log: applying although the limit is reached", { applying: this.#applying, room });
    return this.#entries.slice(this.#applying + 1, this.#appliableTo(allowUnstable), room);
  }

  /** Marks `entries` as being applied. */
  acceptApplying(entries: readonly EntryBatch[], allowUnstable: boolean): void {
    const index = entries[entries.length - 1]!.lastIndex;
    if (index > this.#committed)
      fail("only committed entries are applied (§5.3)", { index, committed: this.#committed });
    this.#applying = index;
    this.#applyingSize += encodedSize(entries);
    // Pause at the limit, and also if the next entry would have crossed it, which shows as fewer entries handed out
    // than were available.
    this.#applyingPaused = this.#applyingSize >= this.#applyingSizeMax || index < this.#appliableTo(allowUnstable);
  }

  /** Marks everything up to `index` as applied, and releases `size` bytes that `acceptApplying` counted. */
  appliedTo(index: number, size: number): void {
    if (index < this.#applied || index > this.#committed) {
      fail("applied index out of range", { index, applied: this.#applied, committed: this.#committed });
    }
    this.#applied = index;
    this.#applying = Math.max(this.#applying, index);
    this.#applyingSize = Math.max(0, this.#applyingSize - size);
    this.#applyingPaused = this.#applyingSize >= this.#applyingSizeMax;
  }

  /**
   * Discards the entries up to `index`, which must be applied and durable. Followers that still need them will get a
   * snapshot.
   */
  compact(index: number): void {
    if (index > this.#applied) fail("compaction of entries that are not applied", { index, applied: this.#applied });
    if (index > this.#stable) fail("compaction of entries that are not durable", { index, stable: this.#stable });
    if (index > this.prevIndex) this.#entries.compact(index);
  }
}
