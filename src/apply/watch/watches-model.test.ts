/**
 * Model test with random changes, watches, cancellations, compactions, progress requests and stalled clients. Checks
 * against a full history that every watcher gets each event of its range once, in order, and in whole revisions.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeeds } from "../../platform/base/seed.test-support.js";
import type { Event, WatchResponse } from "../../proto/index.js";
import { defaultLongLimits, type LongLimits } from "./long-response.js";
import { textOf, WatchHarness } from "./harness.test-support.js";

const seeds = chooseSeeds(6);
const steps = 2500;
/** Limits under which nearly every response is built in slices. */
const tinyLimits: LongLimits = {
  shortEvents: 2,
  shortBytes: 1000,
  shortPrevious: 1,
  events: 50,
  bytes: 10_000,
};

/** A received event, in the form that the checks compare. */
interface Seen {
  readonly revision: number;
  readonly text: string;
}

interface Watch {
  readonly callId: number;
  readonly id: bigint;
  readonly key: string;
  readonly end: string;
  readonly from: number;
  readonly startRevision: number;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly prevKv: boolean;
  readonly seen: Seen[];
  /** True if the last response was a fragment, so that its revision is not complete yet. */
  fragmented: boolean;
  /** True once the client has asked to cancel the watch. */
  isCanceling: boolean;
  state: "open" | "compacted" | "canceled";
  /** The events that the watch should get from the first `scanned` changes of the history. */
  readonly expected: Change[];
  scanned: number;
}

interface Kv {
  create: number;
  version: number;
  value: string;
  mod: number;
}

interface Change {
  readonly revision: number;
  readonly key: string;
  readonly isDelete: boolean;
  readonly kv: Kv | null;
  readonly before: Kv | null;
}

function holds({ key: start, end }: Watch, key: string): boolean {
  return end === "" ? key === start : key >= start && (end === "\0" || key < end);
}

class Run {
  readonly harness: WatchHarness;
  readonly prng: SeededPrng;
  /** All changes with their previous values, in revision order. */
  readonly history: Change[] = [];
  readonly live = new Map<string, Kv>();
  readonly watches: Watch[] = [];
  /** Per stream, the callbacks of requests that await a response, in order. */
  readonly pendingRequests = new Map<number, ((response: WatchResponse) => void)[]>();
  compactRevision = 0;
  progressSeen = 0;
  compactedSeen = 0;
  #nextCall = 1;

  constructor(harness: WatchHarness, seed: number) {
    this.harness = harness;
    this.prng = new SeededPrng(seed);
  }

  key(): string {
    return "abcdefgh"[this.prng.below(8)]! + ["", "1", "\xff"][this.prng.below(3)]!;
  }

  change(): void {
    const { harness, prng } = this;
    const revision = harness.store.currentRevision + 1;
    const many = prng.below(40) === 0 ? 1500 : 1 + prng.below(3);
    const used = new Set<string>();
    harness.txn(() => {
      for (let i = 0; i < many; i++) {
        const key = many > 3 ? `z${i}` : this.key();
        if (i > 900 && prng.below(100) === 0) this.#interleave();
        if (used.has(key)) continue;
        used.add(key);
        if (prng.below(3) === 0) this.#remove(key, revision);
        else this.#put(key, "x".repeat(many < 4 && prng.below(10) === 0 ? 20_000 : prng.below(50)), revision);
      }
    });
  }

  /** Performs a random action between two slices of a long transaction. */
  #interleave(): void {
    const callId = this.anyCall();
    const choice = this.prng.below(4);
    if (choice === 0) this.harness.turn();
    else if (choice === 1) this.cancel();
    else if (callId !== undefined && this.watches.length < 400) this.create(callId);
    this.harness.watches.flush();
    this.checkResponses();
  }

  #put(key: string, value: string, revision: number): void {
    const before = this.live.get(key) ?? null;
    const kv = { create: before?.create ?? revision, version: (before?.version ?? 0) + 1, value, mod: revision };
    this.harness.putOne(key, value);
    this.live.set(key, kv);
    this.history.push({ revision, key, isDelete: false, kv, before });
  }

  #remove(key: string, revision: number): void {
    const before = this.live.get(key);
    if (this.harness.removeSome(key) === 0) return;
    this.live.delete(key);
    this.history.push({ revision, key, isDelete: true, kv: null, before: before! });
  }

  open(): void {
    const callId = this.#nextCall++;
    this.harness.open(callId).slow = this.prng.below(3) === 0;
    this.pendingRequests.set(callId, []);
  }

  anyCall(): number | undefined {
    const calls = [...this.harness.clients.keys()];
    return calls.length === 0 ? undefined : calls[this.prng.below(calls.length)];
  }

  create(callId: number): void {
    const { harness, prng } = this;
    const current = harness.store.currentRevision;
    const startRevision = [0, 1 + prng.below(current), current + 1 + prng.below(20)][prng.below(3)]!;
    const request = {
      key: this.key(),
      end: ["", "\0", "f", "zz"][prng.below(4)]!,
      startRevision,
      filters: [[], [0], [1]][prng.below(3)]!,
      prevKv: prng.below(2) === 0,
      fragment: prng.below(2) === 0,
    };
    this.pendingRequests.get(callId)!.push((response) => {
      assert.ok(response.created, "expected the response to a create request");
      if (response.canceled) {
        assert.equal(response.cancelReason, "mvcc: watcher range is empty");
        return assert.ok(request.end !== "" && request.end !== "\0" && request.key >= request.end);
      }
      assert.equal(Number(response.header!.revision), current);
      this.watches.push({
        callId,
        id: response.watchId,
        key: request.key,
        end: request.end,
        startRevision,
        from: startRevision === 0 ? current + 1 : startRevision,
        noPut: request.filters.includes(0),
        noDelete: request.filters.includes(1),
        prevKv: request.prevKv,
        seen: [],
        fragmented: false,
        isCanceling: false,
        state: "open",
        expected: [],
        scanned: 0,
      });
    });
    harness.create(callId, request);
  }

  cancel(): void {
    const open = this.watches.filter(({ isCanceling, callId }) => !isCanceling && this.harness.clients.has(callId));
    const watch = open[this.prng.below(Math.max(1, open.length))];
    if (watch === undefined) return;
    watch.isCanceling = true;
    this.pendingRequests.get(watch.callId)!.push((response) => {
      assert.ok(response.canceled && response.watchId === watch.id && response.compactRevision === 0, "a cancel");
      if (watch.state === "open") this.#checkHeader(watch, response.header!.revision);
      watch.state = "canceled";
    });
    this.harness.cancel(watch.callId, watch.id);
    this.harness.watches.flush();
    this.checkResponses();
  }

  compact(): void {
    const { currentRevision } = this.harness.store;
    const revision = this.compactRevision + 1 + this.prng.below(Math.max(1, currentRevision - this.compactRevision));
    if (revision > currentRevision) return;
    this.harness.compact(revision);
    this.compactRevision = revision;
  }

  /** Checks all responses received so far. */
  checkResponses(): void {
    for (const [callId, client] of this.harness.clients) {
      assert.equal(client.end, null);
      for (const response of client.drainResponses()) this.#response(callId, response);
    }
  }

  #response(callId: number, response: WatchResponse): void {
    const revision = Number(response.header!.revision);
    const watch = this.watches.find(
      (each) => each.callId === callId && each.id === response.watchId && each.state !== "canceled",
    );
    const fragmented = this.watches.find((each) => each.callId === callId && each.fragmented && each.state === "open");
    // Once a watch has ended, the responses that waited for its last fragment precede the one that says so.
    const hasEnded =
      fragmented?.isCanceling === true || (fragmented?.seen.at(-1)?.revision ?? 0) < this.compactRevision;
    if (fragmented !== undefined && fragmented !== watch)
      assert.ok(hasEnded && response.events.length === 0, "a response between the fragments of another watch");
    if (response.compactRevision !== 0) {
      assert.ok(watch !== undefined && watch.state === "open" && response.canceled && !response.created);
      assert.equal(revision, 0);
      watch.state = "compacted";
      this.compactedSeen++;
      const next = this.#expected(watch)[watch.seen.length]?.revision ?? this.harness.store.currentRevision + 1;
      assert.ok(Math.max(watch.from, watch.seen.at(-1)?.revision ?? 0) < response.compactRevision);
      assert.ok(next >= watch.from);
    } else if (response.created || response.canceled) this.pendingRequests.get(callId)!.shift()!(response);
    else if (response.events.length === 0) this.#progress(callId, response, revision);
    else {
      assert.ok(watch !== undefined && watch.state === "open", "events of a watch that is not open");
      this.#events(watch, response, revision);
    }
  }

  /** Checks that all events up to a progress response's revision have arrived. */
  #progress(callId: number, response: WatchResponse, revision: number): void {
    assert.equal(response.watchId, -1n);
    this.progressSeen++;
    for (const watch of this.watches) {
      if (watch.callId !== callId || watch.state === "canceled") continue;
      assert.equal(watch.state, "open", "a compacted watch has no progress");
      assert.ok(watch.startRevision <= revision, "progress before the start");
      const expected = this.#expected(watch).filter((event) => event.revision <= revision);
      assert.deepEqual(watch.seen.length, expected.length, "progress overtook events");
    }
  }

  #checkHeader(watch: Watch, revision: number): void {
    const unsent = this.#expected(watch)[watch.seen.length];
    assert.ok(unsent === undefined || unsent.revision > revision, "a header overtook events");
  }

  #events(watch: Watch, { events, fragment }: WatchResponse, revision: number): void {
    const first = Number(events[0]!.kv!.modRevision);
    if (!watch.fragmented) assert.ok(first > (watch.seen.at(-1)?.revision ?? 0), "a revision was split");
    for (const event of events) {
      const mod = Number(event.kv!.modRevision);
      assert.ok(fragment || mod <= revision, "an event above its header");
      watch.seen.push({ revision: mod, text: describe(event, watch.prevKv) });
    }
    watch.fragmented = fragment;
    this.#checkHeader(watch, revision);
    const at = watch.seen.length - events.length;
    const expected = this.#expected(watch).slice(at, watch.seen.length);
    assert.equal(expected.length, events.length);
    expected.forEach((wanted, i) => {
      const got = watch.seen[at + i]!;
      assert.equal(got.revision, wanted.revision);
      const texts = this.#texts(wanted, watch.prevKv);
      assert.ok(texts.includes(got.text), `${got.text} is not ${texts.join(" or ")}`);
    });
  }

  /** Returns all events that the watch should get from the history so far. */
  #expected(watch: Watch): Change[] {
    for (; watch.scanned < this.history.length; watch.scanned++) {
      const change = this.history[watch.scanned]!;
      if (change.revision < watch.from || !holds(watch, change.key)) continue;
      if (change.isDelete ? !watch.noDelete : !watch.noPut) watch.expected.push(change);
    }
    return watch.expected;
  }

  /** Returns the acceptable descriptions of an event. Its previous value may be missing after a compaction. */
  #texts({ revision, key, isDelete, kv, before }: Change, prevKv: boolean): string[] {
    const plain = isDelete ? `D ${key} ${revision}` : `P ${key} ${kvText(kv!)}`;
    const full = before === null || !prevKv ? plain : `${plain} < ${kvText(before)}`;
    return revision - 1 < this.compactRevision ? [full, plain] : [full];
  }

  /** Lets all clients read until idle, and checks that no event is missing. */
  finish(): void {
    for (const client of this.harness.clients.values()) client.slow = false;
    this.harness.settle();
    this.checkResponses();
    for (const watch of this.watches) {
      if (watch.state !== "open" || !this.harness.clients.has(watch.callId)) continue;
      assert.equal(watch.seen.length, this.#expected(watch).length, "events are missing");
    }
  }
}

function kvText({ create, version, value, mod }: Kv): string {
  return `${create} ${mod} ${version} ${value.length}`;
}

function describe(event: Event, prevKv: boolean): string {
  const { type, kv, prevKv: before } = event;
  const number = (n: number | bigint): number => Number(n);
  const key = textOf(kv!.key);
  const text = (each: typeof kv): string =>
    `${number(each!.createRevision)} ${number(each!.modRevision)} ${number(each!.version)} ${each!.value.length}`;
  const plain = type === 1 ? `D ${key} ${number(kv!.modRevision)}` : `P ${key} ${text(kv)}`;
  if (!prevKv) assert.equal(before, undefined);
  return before === undefined ? plain : `${plain} < ${text(before)}`;
}

for (const seed of seeds) {
  test(`each watcher gets every event of its range once and in order under random operations (SEED=${seed})`, async () => {
    const longLimits = seed % 2 === 0 ? tinyLimits : defaultLongLimits;
    let faults = 0;
    const majorPageFaults = (): number => (seed % 3 === 0 ? faults++ : 0);
    const run = new Run(await WatchHarness.open({ fragmentBytesMax: 30_000, longLimits, majorPageFaults }), seed);
    const { prng, harness } = run;
    const fetches: ((hasWaited: boolean) => void)[] = [];
    const finishFetches = (): void => fetches.splice(0).forEach((finish) => finish(true));
    harness.backend.prefetchRecords = (_revisions, finish) => fetches.push(finish) > 0;
    for (let step = 0; step < steps; step++) {
      const choice = prng.below(100);
      const callId = run.anyCall();
      if (choice < 50) run.change();
      else if (choice < 53 && harness.clients.size < 12) run.open();
      else if (callId === undefined) continue;
      else if (choice < 63 && run.watches.length < 400) run.create(callId);
      else if (choice < 66) run.cancel();
      else if (choice < 70) harness.progress(callId);
      else if (choice < 71) run.compact();
      else if (choice < 72) harness.close(callId);
      else if (choice < 76) harness.read(callId);
      else if (choice < 77) harness.clients.get(callId)!.slow = prng.below(2) === 0;
      else harness.turn();
      if (step % 5 === 0) finishFetches();
      harness.watches.flush();
      run.checkResponses();
      for (const client of harness.clients.values())
        assert.ok(client.unreadBytes < 1_000_000, "a stalled client has a bounded number of unread bytes");
    }
    harness.backend.prefetchRecords = () => false;
    finishFetches();
    run.finish();
    assert.ok(run.progressSeen > 0 && run.compactedSeen > 0 && run.watches.length > 50);
    for (const callId of [...harness.clients.keys()]) harness.close(callId);
    harness.turn();
    const { streams, watchers, slowWatchers, pendingEvents } = harness.watches;
    assert.deepEqual({ streams, watchers, slowWatchers }, { streams: 0, watchers: 0, slowWatchers: 0 });
    harness.turn();
    harness.turn();
    assert.equal(harness.watches.pendingEvents, 0, String(pendingEvents));
  });
}
