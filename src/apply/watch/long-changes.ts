/**
 * Finds the watchers affected by a transaction with very many changes. Matching is done in parts while the transaction
 * runs. When it ends, the affected watchers catch up from its revision, and all others are not delayed.
 *
 * Matched watchers leave the synced set immediately. They miss nothing, because no other change can complete before
 * this transaction. A watcher that becomes synced during the transaction was not matched against the earlier parts, so
 * it waits with them.
 */
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type TxnChanges } from "../../storage/mvcc/index.js";
import type { MatchVisitor, RangeIndex, RangeIndices } from "./range-index.js";
import { WatcherState, type WatcherTable } from "./watcher-table.js";
import type { Watcher } from "./watcher.js";

/**
 * Maximum number of watchers moved individually out of the synced set per call of `matchNewChanges`, which takes 2–3
 * ms. If more match, all synced watchers wait for the transaction to end.
 */
const movedMax = 4_096;

export class LongChanges implements MatchVisitor {
  readonly #watchers: WatcherTable;
  readonly #indices: RangeIndices;
  readonly #view = emptyRecordView();
  readonly #kv = new KeyValueReader();
  /**
   * Watchers that wait for the large transaction to end. The first index holds those added one by one, and the others
   * were added whole. Empty if no large transaction is open.
   */
  readonly #groups: RangeIndex[] = [];
  #matchedChanges = 0;
  /** Revision and type of the current change. */
  #revision = 0;
  #isDelete = false;
  readonly #found: Watcher[] = [];

  constructor(watchers: WatcherTable, indices: RangeIndices) {
    this.#watchers = watchers;
    this.#indices = indices;
  }

  /** Whether a transaction with very many changes is in progress, and matching them against watchers has started. */
  get isOpen(): boolean {
    return this.#groups.length > 0;
  }

  /**
   * Moves the watchers affected by the changes since the last call out of `synced`. Returns false if there are too
   * many.
   */
  matchNewChanges(changes: TxnChanges, synced: RangeIndex): boolean {
    if (!this.isOpen) this.#groups.push(this.#indices.open());
    const first = this.#matchedChanges;
    this.#matchedChanges = changes.count;
    let moved = 0;
    for (let change = first; change < changes.count && synced.size > 0; change++) {
      this.#found.length = 0;
      this.#match(changes, change, synced);
      moved += this.#found.length;
      if (moved > movedMax) return false;
      this.#moveFound(synced);
    }
    return true;
  }

  /** Adds a watcher that must wait for the transaction to end. */
  add(watcher: Watcher): void {
    this.#watchers.setState(watcher, WatcherState.Indexed);
    this.#groups[0]!.add(watcher);
  }

  /** Adds an entire index of watchers, all of which must wait for the transaction to end. */
  addGroup(group: RangeIndex): void {
    this.#groups.push(group);
  }

  /**
   * Called when the transaction has ended. Returns the indexes of watchers that waited for it and must now catch up.
   */
  end(): RangeIndex[] {
    this.#matchedChanges = 0;
    return this.#groups.splice(0);
  }

  matched(watcher: Watcher): void {
    const watchers = this.#watchers;
    if (this.#revision < watchers.minRevision(watcher)) return;
    if (watchers.wants(watcher, this.#isDelete)) this.#found.push(watcher);
  }

  #match(changes: TxnChanges, change: number, synced: RangeIndex): void {
    const view = this.#view;
    changes.read(change, view);
    this.#kv.read(view.bytes, view.start, view.end);
    this.#revision = changes.revision;
    this.#isDelete = changes.isDelete(change);
    synced.match(view.bytes, this.#kv.keyStart, this.#kv.keyEnd, this);
  }

  #moveFound(synced: RangeIndex): void {
    for (const watcher of this.#found) {
      synced.delete(watcher);
      this.add(watcher);
    }
  }
}
