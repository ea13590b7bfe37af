/**
 * Decides when to truncate the Raft log. The state that LMDB has flushed replaces the log up to that index. So a
 * snapshot mark is written to the WAL, older segments are released, and the in-memory log keeps only the entries that
 * slow followers may still need (--snapshot-count, --snapshot-catchup-entries). Entries that every member has may leave
 * memory before the next mark.
 *
 * Thread: main. Invariant: a mark is never above the index that LMDB has flushed, nor above the index that Raft knows
 * to be applied.
 */
import type { RaftNode } from "../../raft/index.js";
import type { ConfState } from "../../proto/index.js";

/**
 * A member without peers keeps no entries for slow followers. Its in-memory log is compacted whenever it holds this
 * many entries or bytes that LMDB has flushed. The thresholds still let a member that joins a young cluster receive the
 * whole log.
 */
const singleMemberEntriesMax = 1000;
const singleMemberBytesMax = 2 << 20;
/**
 * Share of `logBytesMax` that stays in memory even if every member has the entries. It lets a member that joins a young
 * cluster receive the whole log.
 */
const replicatedShare = 1 / 16;

/** A truncation to perform. */
interface Truncation {
  /** The snapshot mark to write to the WAL, or null to compact only the in-memory log. */
  readonly mark: { readonly index: number; readonly term: number; readonly confState: ConfState } | null;
  /** Entries up to this index are dropped from memory. */
  readonly compactIndex: number;
}

/** Describes the peers that may need entries from this member. */
export interface Followers {
  readonly areNone: boolean;
  /** The last entry that every member has. */
  readonly replicatedIndex: number;
}

interface LogTruncationOptions {
  readonly snapshotCount: number;
  readonly catchupEntries: number;
  /** Maximum size of the in-memory log. It is truncated at this size regardless of its entry count. */
  readonly logBytesMax: number;
}

type LogInMemory = RaftNode["log"];

export class LogTruncation {
  readonly #options: LogTruncationOptions;
  /**
   * Configurations in ascending order of the index that created them. The first is the one in effect at the last mark.
   */
  readonly #confStates: { readonly index: number; readonly confState: ConfState }[];
  #markIndex: number;
  /** Entries up to this index must be removed from the log as soon as possible. 0 if there are none. */
  #forcedIndex = 0;
  #withheldIndex = 0;
  /** Bytes of entries appended since the last mark, and since the in-memory log was last compacted. */
  #bytes = 0;
  #bytesInMemory = 0;

  constructor(options: LogTruncationOptions, start: { index: number; confState: ConfState }) {
    this.#options = options;
    this.#markIndex = start.index;
    this.#confStates = [{ index: start.index, confState: start.confState }];
  }

  get markIndex(): number {
    return this.#markIndex;
  }

  /** The last entry of a forced truncation that has taken place. Up to it, no entry may be sent from the WAL either. */
  get withheldIndex(): number {
    return this.#withheldIndex;
  }

  /**
   * Forces truncation up to `index`, because members may now join that must not be sent those entries. An older member
   * would exit on seeing a newer cluster version, and an etcd member would apply writes that tenant settings had
   * rejected, or fail on a joint configuration. Once the store has flushed the entries, a member that lacks them gets a
   * snapshot instead.
   */
  forceTruncationTo(index: number): void {
    this.#forcedIndex = Math.max(this.#forcedIndex, index);
  }

  /** Records that entries of this many bytes have been appended. */
  appended(bytes: number): void {
    this.#bytes += bytes;
    this.#bytesInMemory += bytes;
  }

  /**
   * Records the configuration change applied at `index`. A change that an installed snapshot already includes is
   * ignored.
   */
  confChanged(index: number, confState: ConfState): void {
    if (index > this.#markIndex) this.#confStates.push({ index, confState });
  }

  /** Records that the log restarts after a snapshot from a peer. */
  installed(snapshot: { readonly index: number; readonly confState: ConfState }): void {
    this.#markIndex = snapshot.index;
    this.#confStates.splice(0, Infinity, snapshot);
    this.#bytes = 0;
  }

  /**
   * Bytes to keep when the log is truncated for its size. This is well below the limit, so that the next truncation
   * does not follow immediately.
   */
  get #keptBytesMin(): number {
    return this.#options.logBytesMax / 4;
  }

  /**
   * Returns the truncation to perform now that LMDB has flushed up to `flushedIndex`, or null if none is due.
   * `needsSegment` makes a mark due, because the WAL is short of disk space.
   */
  next(flushedIndex: number, log: LogInMemory, followers: Followers, needsSegment = false): Truncation | null {
    const { snapshotCount, logBytesMax } = this.#options;
    const entries = flushedIndex - this.#markIndex;
    const overBytes = this.#bytes > logBytesMax;
    const isForced = this.#forcedIndex > 0 && flushedIndex >= this.#forcedIndex;
    // A follower that has the forced entries must not need a snapshot, so later entries stay.
    const forcedIndex = isForced ? this.#forcedIndex : 0;
    if (isForced) this.#forcedIndex = 0;
    if (forcedIndex > this.#withheldIndex) this.#withheldIndex = forcedIndex;
    if (entries <= 0 && forcedIndex > log.prevIndex) return { mark: null, compactIndex: forcedIndex };
    if (entries <= 0 || (entries < snapshotCount && !overBytes && !isForced && !needsSegment))
      return this.#nextInMemory(flushedIndex, log, followers);
    while (this.#confStates.length > 1 && this.#confStates[1]!.index <= flushedIndex) this.#confStates.shift();
    this.#markIndex = flushedIndex;
    this.#bytes = this.#bytesInMemory = 0;
    const mark = { index: flushedIndex, term: log.termAt(flushedIndex), confState: this.#confStates[0]!.confState };
    if (followers.areNone) return { mark, compactIndex: flushedIndex };
    const keptBytes = overBytes ? this.#keptBytesMin : logBytesMax;
    return { mark, compactIndex: Math.max(forcedIndex, this.#unneededIndex(log, keptBytes)) };
  }

  /** Returns an in-memory compaction to perform between marks, because the next mark may be far away. */
  #nextInMemory(flushedIndex: number, log: LogInMemory, followers: Followers): Truncation | null {
    if (followers.areNone) return this.#nextForSingleMember(flushedIndex, log);
    const unneededIndex = this.#unneededIndex(log, 2 * this.#options.logBytesMax);
    const compactIndex = Math.max(unneededIndex, this.#replicatedIndex(flushedIndex, log, followers));
    return compactIndex <= log.prevIndex ? null : { mark: null, compactIndex };
  }

  /**
   * Returns the last index that may be dropped from memory because no member lacks it. With large values, new entries
   * then reuse that memory, instead of faulting in hundreds of megabytes.
   */
  #replicatedIndex(flushedIndex: number, log: LogInMemory, { replicatedIndex }: Followers): number {
    const indexMax = Math.min(replicatedIndex, flushedIndex);
    return log.indexBeforeNewest(replicatedShare * this.#options.logBytesMax, indexMax);
  }

  /**
   * Returns the last index that may be dropped from memory. Within the byte limit, this keeps the entries before the
   * mark that slow followers may still need.
   */
  #unneededIndex(log: LogInMemory, keptBytes: number): number {
    const overBytes = Math.min(log.indexBeforeNewest(keptBytes), this.#markIndex);
    return Math.max(this.#markIndex - this.#options.catchupEntries, overBytes, log.prevIndex);
  }

  #nextForSingleMember(flushedIndex: number, { prevIndex }: LogInMemory): Truncation | null {
    const entries = flushedIndex - prevIndex;
    if (entries <= 0 || (entries < singleMemberEntriesMax && this.#bytesInMemory < singleMemberBytesMax)) return null;
    this.#bytesInMemory = 0;
    return { mark: null, compactIndex: flushedIndex };
  }
}
