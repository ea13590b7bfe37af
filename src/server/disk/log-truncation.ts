/**
 * When the Raft log may be cut: the state that LMDB has flushed stands for the log up to there, so a snapshot
 * mark is written to the WAL, older segments are released, and the log in memory keeps only what slow
 * followers may still ask for (--snapshot-count, --snapshot-catchup-entries).
 *
 * Thread: main. Invariant: a mark lies neither above what LMDB has flushed nor above what Raft knows to be applied.
 */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import type { RawNode, Snapshot } from "../../raft/index.js";
import type { ConfState } from "../../proto/index.js";

const noData = new Uint8Array(0);
/**
 * A member without others keeps nothing for slow followers: its log in memory is cut each time that it has so many
 * entries or bytes that LMDB has flushed. A member that joins a young cluster can be sent its whole log all the same.
 */
const singleMemberEntriesMax = 1000;
const singleMemberBytesMax = 2 << 20;

/** What to cut. */
interface Truncation {
  /** null: only memory is cut. */
  readonly mark: { readonly index: number; readonly term: number; readonly confState: ConfState } | null;
  /** Entries up to here leave memory. */
  readonly compactIndex: number;
}

/** Who may ask this member for entries. */
export interface Followers {
  readonly areNone: boolean;
  /** Receivers of a snapshot go on behind this entry; Infinity: there are none. */
  readonly neededIndex: number;
}

interface LogTruncationOptions {
  readonly snapshotCount: number;
  readonly catchupEntries: number;
  /** The log in memory is cut before it grows beyond this, however few its entries. */
  readonly logBytesMax: number;
  /** Likewise, while receivers of a snapshot need what is behind it. */
  readonly receiversBytesMax: number;
}

type LogInMemory = Pick<RawNode, "termOf" | "firstIndex" | "indexBeforeNewest">;

export class LogTruncation {
  readonly #options: LogTruncationOptions;
  /** Configurations by the index that made them, ascending; the first is the one at the last mark. */
  readonly #confStates: { readonly index: number; readonly confState: ConfState }[];
  #markIndex: number;
  /** Entries up to here leave the log as soon as can be. */
  #forcedIndex = 0;
  /** Bytes of entries appended since the last mark that cut them, and since memory was cut last. */
  #bytes = 0;
  #bytesInMemory = 0;

  constructor(options: LogTruncationOptions, start: { index: number; confState: ConfState }) {
    this.#options = options;
    this.#markIndex = start.index;
    this.#confStates = [{ index: start.index, confState: start.confState }];
  }

  /**
   * Members may join now to whom entries up to `index` are not to be sent: one of an older version would end at a version
   * that is too new, one of etcd would make of them what tenants' settings had refused. Once the store holds them on disk,
   * who lacks them gets a snapshot.
   */
  forceTruncationTo(index: number): void {
    this.#forcedIndex = index;
  }

  /** Entries with this many bytes have been appended. */
  appended(bytes: number): void {
    this.#bytes += bytes;
    this.#bytesInMemory += bytes;
  }

  /** The conf change at `index` has been applied; one that a snapshot holds has been overtaken by it. */
  confChanged(index: number, confState: ConfState): void {
    if (index > this.#markIndex) this.#confStates.push({ index, confState });
  }

  /** The log begins anew behind a snapshot from another member. */
  installed(snapshot: { readonly index: number; readonly confState: ConfState }): void {
    this.#markIndex = snapshot.index;
    this.#confStates.splice(0, Infinity, snapshot);
    this.#bytes = 0;
  }

  /**
   * The newest state on the disk, as a snapshot for a follower: what is sent is at least as new. null: there is none,
   * or the log cannot go on from it.
   */
  snapshotAt(flushedIndex: number, node: Pick<RawNode, "termOf">): Snapshot | null {
    const term = node.termOf(flushedIndex);
    if (flushedIndex === 0 || term === 0 || flushedIndex < this.#markIndex) return null;
    const { confState } = this.#confStates.findLast(({ index }) => index <= flushedIndex)!;
    return { index: flushedIndex, term, confState, data: noData };
  }

  /**
   * Whether who has the log up to `index` lacks no more than half of what each cut leaves in memory. Large entries are
   * counted by their bytes: a few of them are as much as thousands of others.
   */
  isNearEnd(index: number, node: Pick<RawNode, "lastIndex" | "indexBeforeNewest">): boolean {
    const { catchupEntries } = this.#options;
    return node.lastIndex - index <= catchupEntries / 2 && index >= node.indexBeforeNewest(this.#keptBytesMin / 2);
  }

  /** Bytes that a log keeps which has grown large: it is not to be cut again at once. */
  get #keptBytesMin(): number {
    return this.#options.logBytesMax / 4;
  }

  /** What to cut now that LMDB has flushed up to `flushedIndex`; null: nothing. */
  next(flushedIndex: number, node: LogInMemory, followers: Followers): Truncation | null {
    const { snapshotCount, logBytesMax } = this.#options;
    const entries = flushedIndex - this.#markIndex;
    const overBytes = this.#bytes > logBytesMax;
    const isForced = this.#forcedIndex > 0 && flushedIndex >= this.#forcedIndex;
    if (entries <= 0 || (entries < snapshotCount && !overBytes && !isForced))
      return this.#nextInMemory(flushedIndex, node, followers);
    while (this.#confStates.length > 1 && this.#confStates[1]!.index <= flushedIndex) this.#confStates.shift();
    this.#markIndex = flushedIndex;
    this.#bytes = this.#bytesInMemory = 0;
    if (isForced) this.#forcedIndex = 0;
    const mark = { index: flushedIndex, term: node.termOf(flushedIndex), confState: this.#confStates[0]!.confState };
    if (followers.areNone || isForced) return { mark, compactIndex: flushedIndex };
    const keptBytes = overBytes ? this.#keptBytesMin : logBytesMax;
    return { mark, compactIndex: this.#unneededIndex(node, followers, keptBytes) };
  }

  /** Between two marks: the next one may be far away. */
  #nextInMemory(flushedIndex: number, node: LogInMemory, followers: Followers): Truncation | null {
    if (followers.areNone) return this.#nextForSingleMember(flushedIndex, node);
    // What was kept for receivers of a snapshot goes once they have caught up. Without them there are fewer bytes.
    const compactIndex = this.#unneededIndex(node, followers, 2 * this.#options.logBytesMax);
    return compactIndex < node.firstIndex ? null : { mark: null, compactIndex };
  }

  /**
   * The last entry that may leave memory, which keeps behind the mark what slow followers may still ask for, and what
   * receivers of a snapshot will, as far as bytes allow. Were the latter cut, a receiver would need another snapshot, and
   * under steady writes never catch up.
   */
  #unneededIndex(node: LogInMemory, { neededIndex }: Followers, keptBytes: number): number {
    const { catchupEntries, receiversBytesMax } = this.#options;
    const bytes = neededIndex === Infinity ? keptBytes : receiversBytesMax;
    const overBytes = Math.min(node.indexBeforeNewest(bytes), this.#markIndex);
    return Math.max(Math.min(this.#markIndex - catchupEntries, neededIndex), overBytes, node.firstIndex - 1);
  }

  #nextForSingleMember(flushedIndex: number, { firstIndex }: Pick<RawNode, "firstIndex">): Truncation | null {
    const entries = flushedIndex - firstIndex + 1;
    if (entries <= 0 || (entries < singleMemberEntriesMax && this.#bytesInMemory < singleMemberBytesMax)) return null;
    this.#bytesInMemory = 0;
    return { mark: null, compactIndex: flushedIndex };
  }
}

/** Whether entry `i` of the batch changes the configuration; an empty one is a change that was dropped. */
export function isConfChange(batch: EntryBatch, i: number): boolean {
  return batch.types[i] !== EntryType.Normal;
}
