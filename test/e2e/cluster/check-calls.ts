/**
 * Checks all calls of a load against the store's history, as reported by a watch. etcd numbers its changes, so every
 * response identifies its position in the total order and no search is needed. The checker verifies that:
 * - each revision was made by exactly one complete write, and each write made at most one revision;
 * - each response is what a single copy of the data would have returned at that position;
 * - a call that ended before another began is positioned before it. Together with the above, this is linearizability.
 */
import assert from "node:assert/strict";
import { History, type HistoryEvent } from "../history.js";
import type { CallResponse, Call } from "./call.js";

interface CheckResult {
  readonly history: History;
  /** HashKV of the model at each revision. It equals a member's as long as nothing was compacted. */
  readonly hashes: readonly number[];
  readonly stats: Readonly<Record<string, number>>;
}

type CompletedCall = Call & { readonly response: CallResponse };

const isCompleted = (call: Call): call is CompletedCall => call.response !== null;

const eventsByRevision = (events: readonly HistoryEvent[]): HistoryEvent[][] => {
  const groups: HistoryEvent[][] = [];
  for (const event of events) {
    if (groups.at(-1)?.[0]?.revision === event.revision) groups.at(-1)!.push(event);
    else groups.push([event]);
  }
  return groups;
};

/** Returns a signature that matches an event to the write that caused it. */
const signatureOf = (key: string, value: string | undefined): string => `${key}=${value ?? ""}`;

class Replay {
  readonly history = new History();
  readonly hashes: number[] = [0, this.history.hash];
  /**
   * Position of each call in the total order. The write of revision r is at r, and reads of that state are at r + ½.
   */
  readonly positions = new Map<Call, number>();
  readonly #writes = new Map<number, CompletedCall>();
  /** Calls that made no change, by the revision in their response. */
  readonly #reads = new Map<number, CompletedCall[]>();
  /**
   * Writes without a response, by the signature of the first event that they would cause. Deletes of the same key are
   * indistinguishable.
   */
  readonly #indeterminate = new Map<string, Call[]>();
  unansweredButDone = 0;

  constructor(calls: readonly Call[]) {
    for (const call of calls) {
      if (!isCompleted(call)) this.#addIndeterminate(call);
      else if (call.response.hasChanged) this.#addWrite(call);
      else this.#reads.set(call.response.revision, [...(this.#reads.get(call.response.revision) ?? []), call]);
    }
    this.#checkReads();
  }

  /** Applies the next revision, for which a watch reported `events`. */
  apply(events: readonly HistoryEvent[]): void {
    const { history } = this;
    const { revision } = events[0]!;
    assert.equal(revision, history.revision + 1, "the watch on all keys reports every revision");
    const write = this.#writes.get(revision) ?? this.#claimIndeterminate(events[0]!);
    this.#writes.delete(revision);
    const { guard, changes, id } = write;
    if (guard !== null) assert.equal(this.#modRevision(guard.key), guard.revision, `${id}: its guard at ${revision}`);
    const before = history.events.length;
    assert.ok(history.apply(changes), `${id} changes nothing at revision ${revision}`);
    assert.deepEqual(events, history.events.slice(before), `${id} at revision ${revision}`);
    this.positions.set(write, revision);
    this.hashes.push(history.hash);
    this.#checkReads();
  }

  /** Fails if any response refers to a revision that is not in the history. */
  checkNoneLost(): void {
    for (const { id, port, response } of [...this.#writes.values(), ...[...this.#reads.values()].flat()]) {
      const what = response.hasChanged ? "a write" : "a read";
      assert.fail(
        `${id}, ${what} served by ${port} at ${response.revision}, is lost: the last revision is ${this.history.revision}`,
      );
    }
  }

  #addWrite(call: CompletedCall): void {
    const { revision } = call.response;
    const other = this.#writes.get(revision);
    assert.equal(other, undefined, `revision ${revision} was assigned to both ${call.id} and ${other?.id}`);
    this.#writes.set(revision, call);
  }

  #addIndeterminate(call: Call): void {
    const [first] = call.changes;
    if (first === undefined) return;
    const signature = signatureOf(first.key, first.kind === "put" ? first.value : undefined);
    this.#indeterminate.set(signature, [...(this.#indeterminate.get(signature) ?? []), call]);
  }

  #claimIndeterminate({ revision, key, state }: HistoryEvent): Call {
    const signature = signatureOf(key, state?.value);
    const call = this.#indeterminate.get(signature)?.shift();
    assert.ok(
      call,
      `revision ${revision} was made by ${signature.slice(0, 60)}: no call requested it, or it was applied twice`,
    );
    this.unansweredButDone++;
    return call;
  }

  #modRevision(key: string): number {
    return this.history.get(key)?.mod ?? 0;
  }

  #checkReads(): void {
    const { revision } = this.history;
    for (const call of this.#reads.get(revision) ?? []) {
      this.#checkRead(call);
      if (!call.isSerializable) this.positions.set(call, revision + 0.5);
    }
    this.#reads.delete(revision);
  }

  /**
   * Checks a call that was served from the current state: a read, a write whose guard failed, or a delete of a missing
   * key.
   */
  #checkRead({ id, port, guard, changes, reads, response }: CompletedCall): void {
    const { history } = this;
    const where = `${id}, served by ${port} at revision ${response.revision}`;
    if (guard !== null) assert.notEqual(this.#modRevision(guard.key), guard.revision, `${where}: its guard held`);
    if (reads === null) return assert.ok(!history.has(changes[0]!.key), `${where}: it should have deleted its key`);
    const { key, isPrefix } = reads;
    const keys = isPrefix ? history.keys().filter((each) => each.startsWith(key)) : history.has(key) ? [key] : [];
    const expected = keys.map((each) => history.get(each)!);
    assert.deepEqual(response.found, expected, `${where}, read of ${key}`);
  }
}

/** Checks real-time order: no call is positioned before one that had already ended when it began. */
const checkRealTimeOrder = (positions: ReadonlyMap<Call, number>): void => {
  const byBegin = [...positions].toSorted(([a], [b]) => a.begin - b.begin);
  const byEnd = [...positions].filter(([{ response }]) => response !== null).toSorted(([a], [b]) => a.end - b.end);
  let ended = 0;
  let newest = byEnd[0];
  for (const [call, position] of byBegin) {
    for (; ended < byEnd.length && byEnd[ended]![0].end < call.begin; ended++)
      if (byEnd[ended]![1] > newest![1]) newest = byEnd[ended];
    if (ended === 0 || position >= newest![1]) continue;
    const [before, at] = newest!;
    const pauseMs = (call.begin - before.end).toFixed(1);
    assert.fail(
      `${call.id} at ${call.port} took effect at ${position}, though it began ${pauseMs} ms after the end of ` +
        `${before.id} at ${before.port}, which took effect at ${at}`,
    );
  }
};

/**
 * Throws unless `calls` are linearizable and consistent with `watchedEvents`, which must hold every event since the
 * store was created.
 */
export function checkCalls(calls: readonly Call[], watchedEvents: readonly HistoryEvent[]): CheckResult {
  const replay = new Replay(calls);
  for (const events of eventsByRevision(watchedEvents)) replay.apply(events);
  replay.checkNoneLost();
  checkRealTimeOrder(replay.positions);
  const { history, hashes, unansweredButDone } = replay;
  const unanswered = calls.filter(({ response }) => response === null).length;
  return {
    history,
    hashes,
    stats: { calls: calls.length, revisions: history.revision, unanswered, unansweredButDone },
  };
}
