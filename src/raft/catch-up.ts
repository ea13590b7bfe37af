/**
 * A leader's state for a follower that is far behind, usually after a snapshot. The WAL keeps the entries that the
 * follower needs, so that neither of the two has to hold them in memory.
 *
 * Invariants: at most one read is in flight; only committed entries are read, so a late result is still correct.
 */
import type { EntryBatch } from "../platform/base/index.js";
import { EntryDeque } from "./entry-deque.js";
import type { EntriesRead } from "./host.js";
import type { Member } from "./member.js";

/** Size of a read, in appends. */
const appendsPerRead = 4;

export class CatchUp {
  /** Whether the follower has reported more unapplied entries than it wants to hold. */
  isBacklogged = false;
  readonly #member: Member;
  readonly #to: bigint;
  /** The follower needs the entries after this index. */
  #keptIndex = Infinity;
  #silentTicks = 0;
  #pendingRead: EntriesRead | null = null;
  /** The result of the last read. */
  #entries: EntryDeque | null = null;

  constructor(member: Member, to: bigint) {
    this.#member = member;
    this.#to = to;
  }

  /** The index after which the WAL must keep entries, or Infinity if it cannot, or no longer has them. */
  get neededIndex(): number {
    const { log, ports, settings } = this.#member;
    const isKept = this.#keptIndex >= log.walPrefix.releasedIndex && this.#silentTicks <= settings.catchUpGraceTicks;
    return isKept && ports.canKeepEntries() ? this.#keptIndex : Infinity;
  }

  /** Whether new entries wait in the WAL. They never wait for a voter, which the quorum may need at any moment. */
  get isPaused(): boolean {
    if (!this.isBacklogged || this.neededIndex === Infinity) return false;
    return !this.#member.configuration.isVoter(this.#to);
  }

  tick(): void {
    this.#silentTicks++;
  }

  /** Records that the follower responds, or is receiving its snapshot. */
  noteAlive(): void {
    this.#silentTicks = 0;
  }

  /** Keeps the entries after `index` too, if the WAL still has them. */
  keepAfter(index: number): void {
    if (index >= this.#member.log.walPrefix.releasedIndex) this.#keptIndex = Math.min(this.neededIndex, index);
  }

  /** Records that the follower has the entries up to `index`. */
  advance(index: number): void {
    this.#keptIndex = Math.max(this.#keptIndex, index);
  }

  /** Returns entries that include `index`, which only the WAL has. If they are not read yet, asks for them. */
  entriesAt(index: number): EntryDeque | null {
    const entries = this.#entries;
    if (entries !== null && entries.prevIndex < index && index <= entries.lastIndex) return entries;
    this.#entries = null;
    if (this.#pendingRead !== null) return null;
    const { log, ports, settings } = this.#member;
    const { term, lastIndex } = log.walPrefix.runAt(index)!;
    const bytes = appendsPerRead * settings.appendBytesMax;
    this.#pendingRead = { to: this.#to, firstIndex: index, lastIndex, term, bytes };
    ports.readEntries(this.#pendingRead);
    return null;
  }

  /** Takes the result of a read. Without the requested entries, the WAL is given up, and a snapshot takes its place. */
  onRead(read: EntriesRead, batches: readonly EntryBatch[]): void {
    if (read !== this.#pendingRead) return;
    this.#pendingRead = null;
    const { log } = this.#member;
    const prevIndex = read.firstIndex - 1;
    if (prevIndex < log.walPrefix.releasedIndex) return;
    if (!isResultOf(read, batches)) return log.walPrefix.release(log.entries.prevIndex);
    this.#entries = new EntryDeque(prevIndex, log.walPrefix.termAt(prevIndex));
    for (const batch of batches) this.#entries.push(batch);
  }
}

/** An index and a term identify an entry (thesis §3.5), so this also rules out the entries that were overwritten. */
function isResultOf({ firstIndex, lastIndex, term }: EntriesRead, batches: readonly EntryBatch[]): boolean {
  let nextIndex = firstIndex;
  for (const batch of batches) {
    if (batch.firstIndex !== nextIndex || batch.term !== term) return false;
    nextIndex = batch.lastIndex + 1;
  }
  return nextIndex > firstIndex && nextIndex <= lastIndex + 1;
}
