/**
 * The Raft log: its entries, its four positions, and its configuration changes that are not applied yet.
 *
 * Invariants:
 * - prevIndex <= appliedIndex <= applyingIndex <= commitIndex <= lastIndex, and none of the first four decreases.
 * - durableIndex <= lastIndex. It may be below any other position.
 */
import { EntryType, fail, type EntryBatch } from "../platform/base/index.js";
import { EntryDeque } from "./entry-deque.js";
import type { RecoveredState } from "./host.js";
import { type Committed, noEntries } from "./message.js";
import { WalPrefix } from "./wal-prefix.js";

/** Thrown if the state that a member has recovered from disk is inconsistent. */
export class RaftStateError extends Error {
  override readonly name = "RaftStateError";
}

export class RaftLog {
  /** Other classes only read it. */
  readonly entries: EntryDeque;
  readonly walPrefix: WalPrefix;
  #durableIndex: number;
  #commitIndex: number;
  #applyingIndex: number;
  /** The highest index that the host has reported as applied. It may be ahead of the outcome of a change. */
  #reportedIndex: number;
  /** The indexes of the configuration changes whose outcome is outstanding, in ascending order. */
  #changes: number[] = [];
  #isSnapshotDurable = true;
  /** The applied index at the start, or that of the last snapshot, until the member has caught up. Then Infinity. */
  #catchUpIndex: number;

  constructor(recovered: RecoveredState) {
    checkRecovered(recovered);
    const { appliedIndex } = recovered;
    this.entries = new EntryDeque(recovered.prevIndex, recovered.prevTerm);
    this.walPrefix = new WalPrefix(recovered.prevIndex);
    for (const batch of recovered.entries) this.append(batch);
    this.#changes = this.#changes.filter((index) => index > appliedIndex);
    this.#durableIndex = this.lastIndex;
    this.#commitIndex = Math.max(recovered.hardState.commit, appliedIndex);
    this.#applyingIndex = appliedIndex;
    this.#reportedIndex = appliedIndex;
    this.#catchUpIndex = appliedIndex;
  }

  get lastIndex(): number {
    return this.entries.lastIndex;
  }

  /** The last entry that is neither in memory, nor can be read from the WAL. */
  get compactedIndex(): number {
    return Math.min(this.entries.prevIndex, this.walPrefix.releasedIndex);
  }

  get durableIndex(): number {
    return this.#durableIndex;
  }

  get commitIndex(): number {
    return this.#commitIndex;
  }

  get applyingIndex(): number {
    return this.#applyingIndex;
  }

  get appliedIndex(): number {
    return this.hasPendingChange ? Math.min(this.#reportedIndex, this.#changes[0]! - 1) : this.#reportedIndex;
  }

  get hasPendingChange(): boolean {
    return this.#changes.length > 0;
  }

  /** Whether a configuration change is committed, but not applied. */
  get hasCommittedChange(): boolean {
    return this.hasPendingChange && this.#changes[0]! <= this.#commitIndex;
  }

  /** The index of the first pending configuration change if it is not committed, and otherwise Infinity. */
  get uncommittedChange(): number {
    return this.hasPendingChange && !this.hasCommittedChange ? this.#changes[0]! : Infinity;
  }

  get committed(): Committed {
    return { index: this.#commitIndex, term: this.entries.termAt(this.#commitIndex) };
  }

  /** False from when a snapshot replaces the Raft log until its write completes. */
  get isSnapshotDurable(): boolean {
    return this.#isSnapshotDurable;
  }

  /** Returns the term of entry `index`, also if only the WAL has it, or `unknownTerm`. */
  termAt(index: number): number {
    return index < this.entries.prevIndex ? this.walPrefix.termAt(index) : this.entries.termAt(index);
  }

  /** Like `EntryDeque.lastIndexWithTermAtMost`, including the entries that only the WAL has. */
  lastIndexWithTermAtMost(termMax: number, indexMax: number): number {
    const index = this.entries.lastIndexWithTermAtMost(termMax, indexMax);
    return index < this.entries.prevIndex ? Math.min(index, this.walPrefix.lastIndexWithTermAtMost(termMax)) : index;
  }

  /** Returns whether the member is catching up, and more than `bytesMax` of committed entries wait for apply or the WAL. */
  isBacklogged(bytesMax: number): boolean {
    if (this.#catchUpIndex === Infinity) return false;
    const doneIndex = Math.min(this.appliedIndex, this.#durableIndex);
    return this.entries.bytesAfter(doneIndex) - this.entries.bytesAfter(this.#commitIndex) > bytesMax;
  }

  /** Records that the member has all committed entries. It has caught up once it also applies them, without a backlog. */
  markComplete(bytesMax: number): void {
    if (this.#reportedIndex > this.#catchUpIndex && !this.isBacklogged(bytesMax)) this.#catchUpIndex = Infinity;
  }

  /** Returns whether a Raft log that ends with this entry is at least as up to date as this one (thesis §3.6.1). */
  isCoveredBy(last: { readonly lastIndex: number; readonly lastTerm: number }): boolean {
    const { lastIndex, lastTerm } = this.entries;
    return last.lastTerm === lastTerm ? last.lastIndex >= lastIndex : last.lastTerm > lastTerm;
  }

  append(batch: EntryBatch): void {
    this.entries.push(batch);
    const { types } = batch;
    for (let i = 0; i < types.length; i++) if (types[i] !== EntryType.Normal) this.#changes.push(batch.firstIndex + i);
  }

  /** Appends a batch that the caller has already found to hold no configuration change. */
  appendNormal(batch: EntryBatch): void {
    this.entries.push(batch);
  }

  /** Drops every entry from `index` on. Call it through `Durability`, which knows the writes in flight. */
  truncateFrom(index: number): void {
    if (index <= this.#commitIndex) fail("truncation of committed entries", { index, commitIndex: this.#commitIndex });
    this.entries.truncateFrom(index);
    this.#changes = this.#changes.filter((change) => change < index);
    this.#durableIndex = Math.min(this.#durableIndex, index - 1);
  }

  /** Replaces all entries with a snapshot. Call it through `Durability`, which knows the writes in flight. */
  replaceWithSnapshot({ index, term }: { readonly index: number; readonly term: number }): void {
    if (index <= this.#commitIndex) fail("snapshot of committed entries", { index, commitIndex: this.#commitIndex });
    this.entries.reset(index, term);
    this.walPrefix.release(index);
    this.#catchUpIndex = index;
    this.#changes = [];
    // Only the committed entries in the WAL are known to agree with the snapshot.
    this.#durableIndex = Math.min(this.#durableIndex, this.#commitIndex);
    this.#isSnapshotDurable = false;
    this.#commitIndex = index;
    this.#applyingIndex = index;
    this.#reportedIndex = index;
  }

  markDurable(index: number): void {
    if (index > this.lastIndex) fail("durable index beyond the log", { index, lastIndex: this.lastIndex });
    this.#durableIndex = Math.max(this.#durableIndex, index);
    // Nothing is applied or compacted after a snapshot that is not durable, so `prevIndex` is still its index.
    if (index >= this.entries.prevIndex) this.#isSnapshotDurable = true;
  }

  /** Raises the commit index to `index`, if it is lower. */
  commit(index: number): void {
    if (index > this.lastIndex) fail("commit index beyond the log", { index, lastIndex: this.lastIndex });
    if (index > this.#commitIndex) this.#commitIndex = index;
  }

  /** Returns the next entries to apply, so that at most `bytesMax`, or one entry, are being applied. */
  takeCommitted(isAheadOfWal: boolean, bytesMax: number): readonly EntryBatch[] {
    const first = this.#applyingIndex + 1;
    const available = Math.min(this.#commitIndex, isAheadOfWal ? this.#limitAheadOfWal() : this.#durableIndex);
    if (available < first) return noEntries;
    const { entries, appliedIndex } = this;
    const fitting = Math.max(appliedIndex + 1, entries.lastIndexWithin(appliedIndex + 1, bytesMax, 0));
    const last = Math.min(available, fitting);
    if (last < first) return noEntries;
    this.#applyingIndex = last;
    return entries.slice(first, last);
  }

  markApplied(index: number): void {
    if (index > this.#applyingIndex) fail("applied an entry not taken", { index, applyingIndex: this.#applyingIndex });
    if (index > this.#reportedIndex) this.#reportedIndex = index;
  }

  /** Records that the change at `index` has its outcome. Returns false if a snapshot already covers it. */
  markChangeApplied(index: number): boolean {
    if (index <= this.appliedIndex) return false;
    if (index !== this.#changes[0]) fail("outcome of an unexpected change", { index, expected: this.#changes[0] });
    this.markApplied(index);
    this.#changes.shift();
    return true;
  }

  compact(index: number, releasedIndex: number): void {
    if (index > this.entries.prevIndex) {
      const { appliedIndex } = this;
      if (index > appliedIndex) fail("compaction of unapplied entries", { index, appliedIndex });
      if (releasedIndex < index) this.walPrefix.extend(this.entries, index);
      this.entries.compact(index);
    }
    this.walPrefix.release(releasedIndex);
  }

  /** Returns the last entry that may be applied, once it is committed, without waiting for the WAL. */
  #limitAheadOfWal(): number {
    if (!this.#isSnapshotDurable) return this.#durableIndex;
    for (let i = 0; i < this.#changes.length; i++) {
      if (this.#changes[i]! > this.#durableIndex) return this.#changes[i]! - 1;
    }
    return this.lastIndex;
  }
}

function checkRecovered({ hardState, prevIndex, prevTerm, entries, appliedIndex }: RecoveredState): void {
  let index = prevIndex;
  let term = prevTerm;
  for (const batch of entries) {
    if (batch.firstIndex !== index + 1) {
      throw new RaftStateError(`the Raft log has a gap: entry ${batch.firstIndex} follows entry ${index}`);
    }
    if (batch.term < term) {
      throw new RaftStateError(`the term decreases from ${term} to ${batch.term} at entry ${batch.firstIndex}`);
    }
    index = batch.lastIndex;
    term = batch.term;
  }
  if (hardState.commit > index) {
    throw new RaftStateError(`commit index ${hardState.commit} is beyond the Raft log, which ends at ${index}`);
  }
  if (appliedIndex > index) {
    throw new RaftStateError(`applied index ${appliedIndex} is beyond the Raft log, which ends at ${index}`);
  }
  if (appliedIndex < prevIndex) {
    throw new RaftStateError(`applied index ${appliedIndex} is before the Raft log, which starts after ${prevIndex}`);
  }
}
