/**
 * The watchers that have all there is: they are told of changes as they are made. One that cannot be sent an event (its
 * stream has not taken what it was sent, or the turn has sent enough) leaves them with nothing but the revision that it
 * wants next.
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

/** After about 1 ms of responses and bytes a turn tells of no further change: all are read up from there, in fewer. */
const turnMax = { deliveries: 1_000, bytes: 512 << 10 };
/** Likewise within one change, whose watchers then go one by one, which costs more. */
const changeMax = { deliveries: 20_000, bytes: 16 << 20 };

interface SyncedDependencies {
  readonly store: MvccStore;
  readonly watchers: WatcherTable;
  readonly indices: RangeIndices;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly counts: PreviousReads;
  /** For those who fall behind. */
  readonly catchUps: CatchUps;
  /** Hands over what is written when that has become much. */
  readonly flushIfLarge: () => void;
  /** A turn is wanted. */
  readonly wake: () => void;
}

export class SyncedWatchers implements ChangeListener, MatchVisitor {
  readonly #dependencies: SyncedDependencies;
  readonly #watchers: WatcherTable;
  #index: RangeIndex;
  readonly #longChanges: LongChanges;
  /** Of the transaction in hand. */
  readonly #batch: EventBatch;
  readonly #view = emptyRecordView();
  #revision = 0;
  #isDelete = false;
  /** The revision up to which they have been told. */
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

  /** Whether the watcher has had all up to the current revision, and that is not before its start. */
  has(watcher: Watcher): boolean {
    const watchers = this.#watchers;
    if (watchers.group(watcher) !== this.#index.number) return false;
    return (
      !watchers.startsInFuture(watcher) || watchers.minRevision(watcher) <= this.#dependencies.store.currentRevision
    );
  }

  beginTurn(): void {
    this.#turn = { deliveries: 0, bytes: 0 };
  }

  add(watcher: Watcher): void {
    if (this.#longChanges.isOpen) return this.#longChanges.add(watcher);
    this.#watchers.setState(watcher, WatcherState.Indexed);
    this.#index.add(watcher);
  }

  /** The group has all there is: it joins the synced watchers, or they join it when they are fewer. */
  join(group: RangeIndex): void {
    if (this.#longChanges.isOpen) return this.#longChanges.addGroup(group);
    let [large, small] = [this.#index, group];
    if (large.size < small.size) [large, small] = [small, large];
    for (const watcher of small.all()) large.add(watcher);
    this.#dependencies.indices.close(small);
    this.#index = large;
  }

  /** The store holds another, later state than they were told of: see `Watches.restored`. */
  restored(): void {
    // The store may have been compacted since.
    this.#fallBehind(this.#notifiedRevision + 1, false);
    this.#notifiedRevision = this.#dependencies.store.currentRevision;
  }

  /** Tells the watchers of a transaction that has just ended. */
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

  /** The open transaction has made more changes than can be told at once: whom they concern is read up from it. */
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

  /** A synced watcher's range holds the changed key. */
  matched(watcher: Watcher): void {
    const watchers = this.#watchers;
    if (this.#revision < watchers.minRevision(watcher)) return;
    if (!watchers.wants(watcher, this.#isDelete)) return;
    this.#batch.deliver(watcher);
  }

  #exceeds(limits: typeof turnMax): boolean {
    return this.#turn.deliveries >= limits.deliveries || this.#turn.bytes >= limits.bytes;
  }

  #notify(revision: number): void {
    const { responses, times, catchUps, flushIfLarge, wake } = this.#dependencies;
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
    wake();
  }

  /** All synced watchers are to be read up from `revision` on; costs nothing for each. */
  #fallBehind(revision: number, wasSynced: boolean): void {
    if (this.#index.size === 0) return;
    this.#dependencies.catchUps.startGroup(this.#index, revision, wasSynced);
    this.#index = this.#dependencies.indices.open();
    this.#dependencies.wake();
  }
}
