/**
 * The synced watchers, which have all events so far and are notified of changes as they happen. A watcher becomes
 * unsynced if it cannot be sent an event, because its client has too many unread bytes or this iteration of the apply
 * loop has sent enough. Only the next revision that it needs is kept.
 *
 * Each revision has its own responses, except in a busy turn, which collects the events of several. `sendCollected`
 * must be called after a run of entries, before anything else happens to the watchers.
 */
import { emptyRecordView } from "../../storage/backend/index.js";
import type { ChangeListener, MvccStore, TxnChanges } from "../../storage/mvcc/index.js";
import type { CatchUps } from "./catch-ups.js";
import { EventBatch, type PreviousReads } from "./event-batch.js";
import { LongChanges } from "./long-changes.js";
import type { SendTimes } from "./metrics.js";
import type { MatchVisitor, RangeIndex, RangeIndices } from "./range-index.js";
import type { WatchPermissions } from "./watch-permissions.js";
import type { WatchResponses } from "./watch-responses.js";
import { WatcherState, type WatcherTable } from "./watcher-table.js";
import type { Watcher } from "./watcher.js";

/**
 * Limits on the responses (`deliveries`) and bytes sent to synced watchers per iteration of the apply loop. Later
 * changes are not sent directly: all watchers catch up on them, in fewer responses. Bytes that responses share count for
 * each of them.
 */
const turnMax = { deliveries: 1_000, bytes: 8 << 20 };
/**
 * Higher limits than `turnMax`, which are checked even while the watchers of a single revision are being notified. The
 * remaining watchers then become unsynced one by one, which costs more.
 */
const changeMax = { deliveries: 20_000, bytes: 16 << 20 };
/** A turn collects events once it has sent this part of `turnMax.bytes`, until one watcher has `collectedBytesMax`. */
const busyShare = 1 / 16;
const collectedBytesMax = 256 << 10;
/** A revision with several events is sent in time slices, by a catch-up pass, if they exceed this size. */
const directBytesMax = 4 << 20;

interface SyncedDependencies {
  readonly store: MvccStore;
  readonly watchers: WatcherTable;
  readonly indices: RangeIndices;
  readonly responses: WatchResponses;
  readonly times: SendTimes;
  readonly counts: PreviousReads;
  /** Takes over the watchers that become unsynced. */
  readonly catchUps: CatchUps;
  readonly permissions: Pick<WatchPermissions, "isOutdated" | "work">;
  /** Sends the buffered responses if they have grown large. */
  readonly flushIfLarge: () => void;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
  readonly turnBytesMax: number | undefined;
}

export class SyncedWatchers implements ChangeListener, MatchVisitor {
  readonly #dependencies: SyncedDependencies;
  readonly #watchers: WatcherTable;
  #index: RangeIndex;
  readonly #longChanges: LongChanges;
  /** The events that have not been sent: those of the current transaction, and any that have been collected. */
  readonly #batch: EventBatch;
  readonly #view = emptyRecordView();
  /** The last revision whose events were added to the batch, and the first. */
  #revision = 0;
  #firstRevision = 0;
  #hasFullResponse = false;
  #isDelete = false;
  /** The revision up to which the synced watchers have been notified. */
  #notifiedRevision: number;
  #turn = { deliveries: 0, bytes: 0 };
  readonly #turnMax: typeof turnMax;

  constructor(dependencies: SyncedDependencies) {
    const { store, watchers, indices, counts } = dependencies;
    this.#dependencies = dependencies;
    this.#watchers = watchers;
    this.#turnMax = { ...turnMax, bytes: dependencies.turnBytesMax ?? turnMax.bytes };
    this.#notifiedRevision = store.currentRevision;
    this.#index = indices.open();
    this.#batch = new EventBatch(store, watchers, counts);
    this.#longChanges = new LongChanges(watchers, indices);
    store.changeListener = this;
  }

  get size(): number {
    return this.#index.size;
  }

  /** Differs from the store's revision only while permissions are checked before a notification. */
  get notifiedRevision(): number {
    return this.#notifiedRevision;
  }

  /** Returns true if the watcher has all events up to the current revision, and its start revision has been reached. */
  has(watcher: Watcher): boolean {
    const watchers = this.#watchers;
    if (watchers.group(watcher) !== this.#index.number) return false;
    return (
      !watchers.startsInFuture(watcher) || watchers.minRevision(watcher) <= this.#dependencies.store.currentRevision
    );
  }

  /** Calls `visitor` for each synced watcher of a key. */
  match(bytes: Uint8Array, keyStart: number, keyEnd: number, visitor: MatchVisitor): void {
    this.#index.match(bytes, keyStart, keyEnd, visitor);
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
    if (this.#longChanges.isOpen) return this.#endLongChanges(changes);
    const { permissions } = this.#dependencies;
    if (permissions.isOutdated || changes.count > 1) this.sendCollected();
    // Usually this checks all streams, so that none has to fall behind.
    if (permissions.isOutdated) permissions.work();
    this.#notifiedRevision = changes.revision;
    if (this.#index.size === 0) return;
    if (this.#exceeds(this.#turnMax)) return this.#fallBehind(changes.revision, true);
    const batch = this.#batch;
    const view = this.#view;
    this.#revision = changes.revision;
    if (batch.pending.count === 0) this.#firstRevision = changes.revision;
    for (let i = 0; i < changes.count; i++) {
      changes.read(i, view);
      this.#isDelete = changes.isDelete(i);
      batch.offer(this.#index, this, view.bytes, view.start, view.end, this.#isDelete, this.#revision, i);
      if (batch.length > directBytesMax && i + 1 < changes.count) return this.#leaveToCatchUp(changes.revision);
    }
    const isBusy = this.#turn.bytes >= busyShare * this.#turnMax.bytes;
    const isFull = this.#hasFullResponse || batch.length >= collectedBytesMax || batch.deliveries >= turnMax.deliveries;
    if (!isBusy || isFull) this.sendCollected();
  }

  /** Sends the events of the batch. */
  sendCollected(): void {
    if (this.#batch.pending.count === 0) return;
    this.#notify(this.#revision);
    this.#batch.clear();
    this.#hasFullResponse = false;
  }

  /** Discards the events of a revision that is too large to hold at once. */
  #leaveToCatchUp(revision: number): void {
    const { pending } = this.#batch;
    for (let slot = 0; slot < pending.count; slot++) pending.release(slot);
    this.#batch.clear();
    this.#fallBehind(revision, true);
  }

  /**
   * Called while an open transaction has too many changes to send at once. The affected watchers will catch up on it
   * instead.
   */
  keysChanging(changes: TxnChanges): void {
    this.sendCollected();
    if (this.#longChanges.matchNewChanges(changes, this.#index)) return;
    this.#longChanges.addGroup(this.#index);
    this.#index = this.#dependencies.indices.open();
  }

  #endLongChanges(changes: TxnChanges): void {
    this.#notifiedRevision = changes.revision;
    this.keysChanging(changes);
    for (const group of this.#longChanges.end()) this.#dependencies.catchUps.startGroup(group, changes.revision, true);
    this.#dependencies.wake();
  }

  /** Called for each synced watcher whose range contains the changed key. */
  matched(watcher: Watcher): void {
    const watchers = this.#watchers;
    if (this.#revision < watchers.minRevision(watcher)) return;
    if (!watchers.wants(watcher, this.#isDelete)) return;
    const batch = this.#batch;
    batch.deliver(watcher);
    this.#hasFullResponse ||= batch.pending.bytes(watchers.deliverySlot(watcher)) >= collectedBytesMax;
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
      const isLarge = pending.events(slot) > 1 && pending.bytes(slot) > directBytesMax;
      if (!maySend || isLarge || responses.isOverfull(slot, this.#batch) || this.#exceeds(changeMax)) {
        pending.release(slot);
        watchers.setMinRevision(watcher, pending.firstRevision(slot));
        this.#index.delete(watcher);
        if (maySend) (late ??= this.#dependencies.indices.open()).add(watcher);
        else catchUps.hold(watcher);
        continue;
      }
      this.#turn.deliveries++;
      this.#turn.bytes += responses.sendEvents(slot, this.#batch, revision);
      flushIfLarge();
    }
    if (late !== null) catchUps.startGroup(late, this.#firstRevision, true);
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
