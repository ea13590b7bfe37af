/**
 * The synced watchers, which have all events so far and are notified of changes as they happen. A watcher becomes
 * unsynced if it cannot be sent an event, because its client has too many unread bytes or this iteration of the apply
 * loop has sent enough. Only the next revision that it needs is kept.
 */
import { emptyRecordView } from "../../storage/backend/index.js";
import type { ChangeListener, MvccStore, TxnChanges } from "../../storage/mvcc/index.js";
import type { CatchUps } from "./catch-ups.js";
import { EventBatch, type PreviousReads } from "./event-batch.js";
import { LongChanges } from "./long-changes.js";
import type { SendTimes } from "./metrics.js";
import type { MatchVisitor, RangeIndex, RangeIndices } from "./range-index.js";
import type { WatchResponses } from "./watch-responses.js";
import { WatcherState, type WatcherTable } from "./watcher-table.js";
import type { Watcher } from "./watcher.js";

/**
 * Limits on the responses (`deliveries`) and bytes sent to synced watchers per iteration of the apply loop, about 1 ms
 * of work. Later changes are not sent directly: all watchers catch up on them, in fewer responses.
 */
const turnMax = { deliveries: 1_000, bytes: 512 << 10 };
/**
 * Higher limits than `turnMax`, which are checked even while the watchers of a single revision are being notified. The
 * remaining watchers then become unsynced one by one, which costs more.
 */
const changeMax = { deliveries: 20_000, bytes: 16 << 20 };

interface SyncedDependencies {
  readonly store: MvccStore;
  readonly watchers: WatcherTable;
  readonly indices: RangeIndices;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly counts: PreviousReads;
  /** Takes over the watchers that become unsynced. */
  readonly catchUps: CatchUps;
  /** Sends the buffered responses if they have grown large. */
  readonly flushIfLarge: () => void;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
}

export class SyncedWatchers implements ChangeListener, MatchVisitor {
  readonly #dependencies: SyncedDependencies;
  readonly #watchers: WatcherTable;
  #index: RangeIndex;
  readonly #longChanges: LongChanges;
  /** Events of the current transaction. */
  readonly #batch: EventBatch;
  readonly #view = emptyRecordView();
  #revision = 0;
  #isDelete = false;
  /** The revision up to which the synced watchers have been notified. */
  #notifiedRevision: number;
  #turn = { deliveries: 0, bytes: 0 };

  constructor(dependencies: SyncedDependencies) {
    const { store, watchers, indices, counts } = dependencies;
    this.#dependencies = dependencies;
    this.#watchers = watchers;
    this.#notifiedRevision = store.currentRevision;
    this.#index = indices.open();
    this.#batch = new EventBatch(store, watchers, counts);
    this.#longChanges = new LongChanges(watchers, indices);
    store.changeListener = this;
  }

  get size(): number {
    return this.#index.size;
  }

  /** Returns true if the watcher has all events up to the current revision, and its start revision has been reached. */
  has(watcher: Watcher): boolean {
    const watchers = this.#watchers;
    if (watchers.group(watcher) !== this.#index.number) return false;
    return (
      !watchers.startsInFuture(watcher) || watchers.minRevision(watcher) <= this.#dependencies.store.currentRevision
    );
  }

  /** Returns whether a synced watcher of this key has asked for previous values. */
  wantsPrevious(bytes: Uint8Array, keyStart: number, keyEnd: number): boolean {
    let isWanted = false;
    this.#index.match(bytes, keyStart, keyEnd, {
      matched: (watcher) => void (isWanted ||= this.#watchers.prevKv(watcher)),
    });
    return isWanted;
  }

  beginTurn(): void {
    this.#turn = { deliveries: 0, bytes: 0 };
  }

  add(watcher: Watcher): void {
    if (this.#longChanges.isOpen) return this.#longChanges.add(watcher);
    this.#watchers.setState(watcher, WatcherState.Indexed);
    this.#index.add(watcher);
  }

  /**
   * Merges an index of watchers that have caught up into the synced watchers. The smaller index is moved into the
   * larger.
   */
  join(group: RangeIndex): void {
    if (this.#longChanges.isOpen) return this.#longChanges.addGroup(group);
    let [large, small] = [this.#index, group];
    if (large.size < small.size) [large, small] = [small, large];
    for (const watcher of small.all()) large.add(watcher);
    this.#dependencies.indices.close(small);
    this.#index = large;
  }

  /** Called when a snapshot has replaced the store. See `Watches.restored`. */
  restored(): void {
    // The new store may already be compacted beyond this revision, so the records cannot be retained.
    this.#fallBehind(this.#notifiedRevision + 1, false);
    this.#notifiedRevision = this.#dependencies.store.currentRevision;
  }

  /** Notifies the watchers of a transaction that has just ended. */
  keysChanged(changes: TxnChanges): void {
    this.#notifiedRevision = changes.revision;
    if (this.#longChanges.isOpen) return this.#endLongChanges(changes);
    if (this.#index.size === 0) return;
    if (this.#exceeds(turnMax)) return this.#fallBehind(changes.revision, true);
    const batch = this.#batch;
    const view = this.#view;
    this.#revision = changes.revision;
    for (let i = 0; i < changes.count; i++) {
      changes.read(i, view);
      this.#isDelete = changes.isDelete(i);
      batch.offer(this.#index, this, view.bytes, view.start, view.end, this.#isDelete, this.#revision);
    }
    if (batch.pending.count > 0) this.#notify(changes.revision);
    batch.clear();
  }

  /**
   * Called while an open transaction has too many changes to send at once. The affected watchers will catch up on it
   * instead.
   */
  keysChanging(changes: TxnChanges): void {
    if (this.#longChanges.matchNewChanges(changes, this.#index)) return;
    this.#longChanges.addGroup(this.#index);
    this.#index = this.#dependencies.indices.open();
  }

  #endLongChanges(changes: TxnChanges): void {
    this.keysChanging(changes);
    for (const group of this.#longChanges.end()) this.#dependencies.catchUps.startGroup(group, changes.revision, true);
    this.#dependencies.wake();
  }

  /** Called for each synced watcher whose range contains the changed key. */
  matched(watcher: Watcher): void {
    const watchers = this.#watchers;
    if (this.#revision < watchers.minRevision(watcher)) return;
    if (!watchers.wants(watcher, this.#isDelete)) return;
    this.#batch.deliver(watcher);
  }

  #exceeds(limits: typeof turnMax): boolean {
    return this.#turn.deliveries >= limits.deliveries || this.#turn.bytes >= limits.bytes;
  }

  /** Runs within an iteration of the apply loop, which then sends the responses and checks for catch-up work. */
  #notify(revision: number): void {
    const { responses, times, catchUps, flushIfLarge } = this.#dependencies;
    const watchers = this.#watchers;
    times.begin();
    const { pending } = this.#batch;
    let late: RangeIndex | null = null;
    for (let slot = 0; slot < pending.count; slot++) {
      const watcher = pending.watcher(slot);
      const maySend = responses.maySend(watchers.stream(watcher));
      if (!maySend || this.#exceeds(changeMax)) {
        pending.release(slot);
        watchers.setMinRevision(watcher, revision);
        this.#index.delete(watcher);
        if (maySend) (late ??= this.#dependencies.indices.open()).add(watcher);
        else catchUps.hold(watcher);
        continue;
      }
      this.#turn.deliveries++;
      this.#turn.bytes += responses.sendEvents(slot, this.#batch, revision);
      flushIfLarge();
    }
    if (late !== null) catchUps.startGroup(late, revision, true);
    times.eventsSent();
  }

  /** Makes all synced watchers catch up from `revision`, in constant time. */
  #fallBehind(revision: number, wasSynced: boolean): void {
    if (this.#index.size === 0) return;
    this.#dependencies.catchUps.startGroup(this.#index, revision, wasSynced);
    this.#index = this.#dependencies.indices.open();
    this.#dependencies.wake();
  }
}
