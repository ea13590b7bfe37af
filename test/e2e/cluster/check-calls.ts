/**
 * Holds all calls of a load against what the store went through, as a watch has told it: etcd numbers its changes, so
 * every answer names its place in their order, and nothing has to be searched for. Then
 * - each revision was made by one write, whole, and each write made one revision at most;
 * - each answer is what a single copy of the data would have given at its place;
 * - what ended before another call began has its place before it: with the former, this is linearizability.
 */
import assert from "node:assert/strict";
import { History, type HistoryEvent } from "../history.js";
import type { CallResponse, Call } from "./load.js";

interface CheckResult {
  readonly history: History;
  /** HashKV of the model at each revision, which is a member's where nothing was compacted. */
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

/** By what an event shows of the write that made it. */
const signatureOf = (key: string, value: string | undefined): string => `${key}=${value ?? ""}`;

class Replay {
  readonly history = new History();
  readonly hashes: number[] = [0, this.history.hash];
  /** The write of revision r is at r, what was answered from that state at r + ½. */
  readonly positions = new Map<Call, number>();
  readonly #writes = new Map<number, CompletedCall>();
  /** Answered with a revision that they have not made. */
  readonly #reads = new Map<number, CompletedCall[]>();
  /** Writes without an answer, by the first event that they would make; deletes of one key are alike. */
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

  /** Applies the next revision, of which a watch was told `events`. */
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

  /** No answer may tell of a revision that is not there. */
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

  /** What was answered from the state that is now: a read, a write whose guard did not hold, a delete of nothing. */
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

/** No call has its place before that of one which had ended when it began. */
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

/** `told`: every event since the store was new. */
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
