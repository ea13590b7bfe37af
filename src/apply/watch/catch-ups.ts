/**
 * Manages unsynced watchers. Each is held (paused because its client has too many unread bytes), waiting for a catch-up
 * pass (a shared replay of history), or in a running pass. Waiting watchers are grouped by how far they lag, so that
 * one that needs a few revisions does not wait for one that needs a million.
 */
import type { Clock } from "../../platform/base/index.js";
import { CatchUp, type CatchUpDependencies } from "./catch-up.js";
import type { MatchVisitor, RangeIndex } from "./range-index.js";
import type { WatchStream } from "./watch-stream.js";
import { WatcherState, type WatcherTable } from "./watcher-table.js";
import { emptyList, none, type Watcher } from "./watcher.js";

/** Maximum bytes that a catch-up pass sends per iteration of the apply loop, which takes well under a millisecond. */
const sendBytesMax = 1 << 20;
/** Watchers that lag by at most this many revisions are "near", and catch up separately from the "far" ones. */
const nearRevisions = 10_000;
/** Maximum number of concurrent catch-up passes for watchers that lag by more than `nearRevisions`. */
const farPassesMax = 3;
/** A far pass can last for minutes. With this share, it takes at most a third of a saturated thread. */
const farShare = 0.5;
/** Minimum number of a stream's held watchers that are released together. */
const portionMin = 128;

interface Pass {
  readonly catchUp: CatchUp;
  readonly near: boolean;
  /** Whether its watchers have just fallen behind together. It gets as much time as a near pass. */
  readonly wasSynced?: boolean;
}

/** The iteration of the apply loop in which passes run. */
interface Turn {
  readonly clock: Clock;
  /** Sends the buffered responses if they have grown large. */
  readonly flushIfLarge: () => void;
}

export class CatchUps {
  readonly #dependencies: CatchUpDependencies;
  readonly #watchers: WatcherTable;
  /** Unsynced watchers that wait for a catch-up pass to start, however far they lag. */
  readonly #pending = emptyList();
  readonly #passes: Pass[] = [];
  /** The streams of which only some held watchers have been released, each with the size of its next portion. */
  readonly #nextPortions = new Map<WatchStream, number>();
  /** The streams with a watcher that is held until clients have read enough for the response budget. */
  readonly #deferred = new Set<WatchStream>();
  /**
   * Counter, modulo 2^32, that stamps each watcher when it starts waiting, so that the longest-waiting one is sent
   * events first. It starts just before the wraparound, so that this case is routinely exercised.
   */
  #sequence = 2 ** 32 - 13;
  readonly #turn: Turn;
  /** When this iteration of the apply loop began, or Infinity if no pass was running then. */
  #turnStartMs = Infinity;

  constructor(
    dependencies: Omit<CatchUpDependencies, "held" | "requeued" | "deferred" | "sent" | "waitOrderOf">,
    turn: Turn,
  ) {
    this.#turn = turn;
    this.#watchers = dependencies.watchers;
    const held = (watcher: Watcher): void => this.#holdKeepingOrder(watcher);
    const sent = (watcher: Watcher): void => this.#moveToBack(watcher);
    const requeued = (watcher: Watcher): void => this.#queue(watcher);
    const deferred = (watcher: Watcher): void => {
      held(watcher);
      this.#deferred.add(this.#watchers.stream(watcher));
    };
    this.#dependencies = {
      ...dependencies,
      held,
      requeued,
      deferred,
      sent,
      waitOrderOf: (watcher) => this.#waitOrderOf(watcher),
    };
  }

  get hasWork(): boolean {
    if (this.#isPortionDue() || (this.#deferred.size > 0 && !this.#dependencies.budget.isPressed)) return true;
    // Waiting watchers may be unable to start before a running pass ends. Its prefetch wakes the apply loop.
    if (this.#passes.length === 0) return this.#pending.first !== none;
    return this.#passes.some(({ catchUp }) => !catchUp.isWaiting);
  }
  /** Number of events buffered and not yet sent. */
  get pendingEvents(): number {
    return this.#passes.reduce((sum, { catchUp }) => sum + catchUp.pendingEvents, 0);
  }

  /** Queues the watcher to catch up from its `minRevision`. It may be removed while it waits. */
  enqueue(watcher: Watcher): void {
    this.#moveToBack(watcher);
    this.#queue(watcher);
  }

  /** Pauses the watcher until its client has read what it was sent. It then catches up. */
  hold(watcher: Watcher): void {
    this.#moveToBack(watcher);
    this.#holdKeepingOrder(watcher);
  }

  /**
   * Queues the stream's held watchers for catch-up. Called when its client has read `responses` responses.
   *
   * The stream has room for about as many again, and the other watchers would only be held once more. Releasing all of
   * them each time would take quadratic time, so they are released in growing portions until the stream is full.
   */
  release(stream: WatchStream, responses: number): void {
    this.#releasePortion(stream, Math.max(portionMin, 2 * responses));
  }

  /** Removes a watcher that is waiting for a catch-up pass to start or for its client to read. */
  remove(watcher: Watcher): void {
    const watchers = this.#watchers;
    const isHeld = watchers.state(watcher) === WatcherState.Held;
    watchers.unlink(isHeld ? watchers.stream(watcher).held : this.#pending, watcher);
  }

  /**
   * Starts replaying history from `revision` to all watchers in `group`, in constant time. `wasSynced` means that the
   * watchers had all earlier events, so a later compaction must not cancel any of them.
   */
  startGroup(group: RangeIndex, revision: number, wasSynced: boolean): void {
    this.#passes.push({
      catchUp: new CatchUp(this.#dependencies, group, { main: revision, sub: 0 }, wasSynced),
      near: false,
      wasSynced,
    });
  }

  /**
   * The first revision that compaction must keep because previously synced watchers are still catching up on it, or
   * Infinity if there is none.
   */
  get firstUnread(): number {
    return this.#passes.reduce((first, { catchUp }) => Math.min(first, catchUp.firstKept), Infinity);
  }

  /** Calls `visitor` for each watcher of a key that is in a running pass. */
  match(bytes: Uint8Array, keyStart: number, keyEnd: number, visitor: MatchVisitor): void {
    for (const { catchUp } of this.#passes) catchUp.index.match(bytes, keyStart, keyEnd, visitor);
  }

  restored(): void {
    for (const { catchUp } of this.#passes) catchUp.restored();
  }

  beginTurn(): void {
    this.#turnStartMs = this.#passes.length > 0 ? this.#turn.clock.now() : Infinity;
  }

  /**
   * Runs the catch-up pass for watchers that lag little ("near"), and the next pass, round-robin, for those that lag
   * more ("far"). Each gets at least one time slice. They have to outrun the writes, so together they continue for as
   * long as the rest of the turn has taken. A far pass stops after `farShare` of that time.
   */
  work(): void {
    const nowMs = this.#turnStartMs === Infinity ? -Infinity : this.#turn.clock.now();
    const turnMs = nowMs - this.#turnStartMs;
    if (this.#deferred.size > 0 && !this.#dependencies.budget.poll()) {
      for (const stream of this.#deferred) this.release(stream, 0);
      this.#deferred.clear();
    }
    if (this.#isPortionDue()) this.#releaseNextPortions();
    if (this.#pending.first !== none) this.#startPasses();
    const near = this.#passes.find((pass) => pass.near);
    if (near !== undefined) this.#step(near, nowMs + turnMs);
    const far = this.#passes.find((pass) => !pass.near);
    if (far === undefined) return;
    this.#step(far, nowMs + (far.wasSynced ? 1 : farShare) * turnMs);
    const at = this.#passes.indexOf(far);
    if (at !== -1) this.#passes.push(...this.#passes.splice(at, 1));
  }

  /** Whether the watchers that were released last have caught up, or are in far passes, which can take long. */
  #isPortionDue(): boolean {
    return this.#nextPortions.size > 0 && this.#pending.first === none && !this.#passes.some((pass) => pass.near);
  }

  #releasePortion(stream: WatchStream, size: number): void {
    const { held, fragmented } = stream;
    if (fragmented !== none) {
      // The other watchers are released after its last fragment.
      this.#nextPortions.delete(stream);
      if (this.#watchers.state(fragmented) !== WatcherState.Held) return;
      this.#watchers.unlink(held, fragmented);
      return this.#queue(fragmented);
    }
    for (let left = size; left > 0 && held.first !== none; left--) {
      const watcher = held.first;
      this.#watchers.unlink(held, watcher);
      this.#queue(watcher);
    }
    if (held.first === none) this.#nextPortions.delete(stream);
    else this.#nextPortions.set(stream, 2 * size);
  }

  /** Continues with the streams that their last portion has not filled. The others wait for their clients to read. */
  #releaseNextPortions(): void {
    for (const [stream, size] of this.#nextPortions) {
      if (this.#dependencies.responses.maySend(stream)) this.#releasePortion(stream, size);
      else this.#nextPortions.delete(stream);
    }
  }

  #moveToBack(watcher: Watcher): void {
    this.#watchers.setWaitsSince(watcher, ++this.#sequence);
  }

  /** Returns a rank that is smaller for a watcher that has waited longer, even across a wraparound of the sequence. */
  #waitOrderOf(watcher: Watcher): number {
    return (this.#watchers.waitsSince(watcher) - this.#sequence - 1) >>> 0;
  }

  /**
   * Pauses the watcher until its client has read what it was sent. Unlike with `hold`, the watcher keeps its place in
   * the longest-waiting-first send order.
   */
  #holdKeepingOrder(watcher: Watcher): void {
    const watchers = this.#watchers;
    watchers.setState(watcher, WatcherState.Held);
    watchers.append(watchers.stream(watcher).held, watcher);
  }

  #queue(watcher: Watcher): void {
    this.#watchers.setState(watcher, WatcherState.Pending);
    this.#watchers.append(this.#pending, watcher);
  }

  #startPasses(): void {
    const nearRuns = this.#passes.some((pass) => pass.near);
    const farRuns = this.#passes.filter((pass) => !pass.near).length;
    if (!nearRuns) this.#startPass(true);
    if (farRuns < farPassesMax) this.#startPass(false);
  }

  /**
   * Starts a catch-up pass for the queued watchers that lag by at most `nearRevisions` if `near` is true, or else for
   * those that lag by more.
   */
  #startPass(near: boolean): void {
    const watchers = this.#watchers;
    const { currentRevision } = this.#dependencies.store;
    const group = this.#dependencies.indices.open();
    const from = { main: Infinity, sub: 0 };
    for (let watcher = this.#pending.first, next: Watcher = none; watcher !== none; watcher = next) {
      next = watchers.next(watcher);
      const minRevision = watchers.minRevision(watcher);
      if (currentRevision - minRevision <= nearRevisions !== near) continue;
      watchers.unlink(this.#pending, watcher);
      watchers.setState(watcher, WatcherState.Indexed);
      group.add(watcher);
      if (minRevision > from.main) continue;
      from.sub = Math.min(minRevision < from.main ? Infinity : from.sub, watchers.firstSub(watcher));
      from.main = minRevision;
    }
    if (group.size === 0) return this.#dependencies.indices.close(group);
    this.#passes.push({ catchUp: new CatchUp(this.#dependencies, group, from), near });
  }

  #step(pass: Pass, untilMs: number): void {
    const { catchUp } = pass;
    const { clock, flushIfLarge } = this.#turn;
    while (!catchUp.step(sendBytesMax)) {
      flushIfLarge();
      if (catchUp.isWaiting || catchUp.isQueued || clock.now() >= untilMs) return;
    }
    this.#passes.splice(this.#passes.indexOf(pass), 1);
    catchUp.end();
    this.#dependencies.joined(catchUp.index);
    this.#releaseNextPortions();
  }
}
