/**
 * Simulated watch clients. Each has one stream with one watcher, and resumes from its last revision when the stream
 * breaks. Every response is checked against the oracle: each event in the range must arrive exactly once and in order,
 * revisions must not be split, and no header after the creation may have the revision of an event that has not arrived.
 */
import {
  decodeWatchResponse,
  encodeWatchRequest,
  type Event,
  type WatchRequestInit,
  type WatchResponse,
  watchRpc,
} from "../../src/proto/index.js";
import { isNoLeader } from "./calls.js";
import { memberFor } from "./lease-clients.js";
import { describeKeyValue, type OracleEvent } from "./oracle.js";
import type { WatchSpec } from "./scenario.js";
import { StreamCall } from "./streams.js";
import type { World } from "./world.js";

const eventDelete = 1;
const filterNoPut = 0;
const filterNoDelete = 1;
const noWatchId = -1n;

const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

export class WatchClients {
  readonly #world: World;
  readonly #watchers: WatchClient[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  schedule(specs: readonly WatchSpec[]): void {
    for (const spec of specs) {
      this.#world.timeline.at(spec.atMs, () => {
        const watcher = new WatchClient(this.#world, spec);
        this.#watchers.push(watcher);
        watcher.open();
      });
    }
  }

  get counts(): {
    watches: number;
    watchEvents: number;
    progressed: number;
    resumed: number;
    leaderlessStreams: number;
  } {
    const sum = (of: (watcher: WatchClient) => number): number => this.#watchers.reduce((n, each) => n + of(each), 0);
    return {
      watches: this.#watchers.length,
      watchEvents: sum(({ received }) => received),
      progressed: sum(({ progressed }) => progressed),
      resumed: sum(({ resumed }) => resumed),
      leaderlessStreams: sum(({ leaderless }) => leaderless),
    };
  }

  /** Whether every watcher has received all of its events. */
  get done(): boolean {
    return this.#watchers.every(({ isComplete }) => isComplete);
  }

  describe(): string {
    return this.#watchers.flatMap((each) => (each.isComplete ? [] : [each.describe()])).join("; ");
  }
}

class WatchClient {
  readonly #world: World;
  readonly #spec: WatchSpec;
  #stream: StreamCall | null = null;
  #watchId = noWatchId;
  #created = false;
  #cancelled = false;
  /** Whether the member has reported a compaction on the current stream. */
  #isCompacted = false;
  /**
   * Lowest revision that the next event may have. 0 until the creation response, for a watch that starts at the current
   * revision.
   */
  #nextRevision: number;
  /** Position in the oracle's events from which to search for the next expected one. */
  #eventCursor = 0;
  received = 0;
  progressed = 0;
  resumed = 0;
  /** Number of streams that were rejected or ended because the member knew of no leader. */
  leaderless = 0;

  constructor(world: World, spec: WatchSpec) {
    this.#world = world;
    this.#spec = spec;
    const { observedRevision } = world.clients;
    this.#nextRevision = spec.start === null ? 0 : Math.max(1, observedRevision + spec.start);
    if (spec.cancelAfterMs !== null) world.timeline.after(spec.cancelAfterMs, () => this.#cancel());
    if (spec.progressEveryMs !== null) this.#requestProgress(spec.progressEveryMs);
  }

  /** Whether the watcher has received all of its events or has been canceled. */
  get isComplete(): boolean {
    return this.#cancelled || (this.#created && this.#nextExpected() === null);
  }

  describe(): string {
    const { key, rangeEnd } = this.#spec;
    const missing = this.#nextExpected();
    return `watch of ${key} to ${rangeEnd} from ${this.#nextRevision}: ${this.#created ? "" : "not created; "}${missing?.formatted.slice(0, 80) ?? ""}`;
  }

  open(): void {
    if (this.#cancelled) return;
    const at = memberFor(this.#world, this.#spec.member + this.resumed);
    if (at === null) return this.#reconnect();
    const readMs = (): number => (this.#world.healed ? 0 : this.#spec.slowMs);
    this.#created = this.#isCompacted = false;
    const stream = new StreamCall(
      this.#world,
      at,
      { rpc: watchRpc.Watch, needsLeader: this.#spec.needsLeader === true, readMs },
      {
        message: (bytes) => {
          if (this.#stream === stream) this.#received(decodeWatchResponse(bytes), at.name);
        },
        ended: (reply) => {
          if (isNoLeader(reply)) this.leaderless++;
          if (this.#stream === stream) this.#reconnect();
        },
      },
    );
    this.#stream = stream;
    stream.send(encodeWatchRequest(this.#createRequest()));
  }

  #createRequest(): WatchRequestInit {
    const { key, rangeEnd, prevKv, noPut, noDelete, progressNotify, watchId } = this.#spec;
    const filters = [...(noPut ? [filterNoPut] : []), ...(noDelete ? [filterNoDelete] : [])];
    const value = {
      key: bytesOf(key),
      rangeEnd: bytesOf(rangeEnd),
      startRevision: this.#nextRevision,
      filters,
      prevKv,
      progressNotify,
      fragment: true,
      watchId: BigInt(watchId),
    };
    return { requestUnion: { case: "createRequest", value } };
  }

  /** Abandons the current stream and opens a new one after a short delay. */
  #reconnect(): void {
    this.#stream = null;
    this.#created = false;
    // Rewind the cursor, because the member resends a revision that was only partly received in fragments.
    this.#eventCursor = 0;
    this.resumed++;
    this.#world.timeline.after(this.#world.netRandom.around(50), () => this.open());
  }

  /** Closes the stream with several watchers, which the member then removes over several turns. */
  #abandon(stream: StreamCall): void {
    this.#stream = null;
    for (let i = 0; i < 4; i++) stream.send(encodeWatchRequest(this.#createRequest()));
    this.#world.timeline.after(this.#world.netRandom.around(5), () => stream.close());
  }

  #cancel(): void {
    if (this.#stream !== null && this.#world.scenario.applyLimits?.watches !== undefined) this.#abandon(this.#stream);
    else if (this.#created) {
      const value = { watchId: this.#watchId };
      this.#stream?.send(encodeWatchRequest({ requestUnion: { case: "cancelRequest", value } }));
    }
    this.#cancelled = true;
  }

  #requestProgress(everyMs: number): void {
    this.#world.timeline.after(everyMs, () => {
      if (this.#cancelled || this.#world.healed) return;
      this.#stream?.send(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
      this.#requestProgress(everyMs);
    });
  }

  #received(response: WatchResponse, from: string): void {
    const revision = response.header?.revision ?? 0;
    if (response.created) return this.#wasCreated(response, revision, from);
    if (response.canceled) return this.#wasCancelled(response, from);
    if (!this.#created) this.#fail(from, "received a response before the creation response");
    if (response.watchId !== this.#watchId && response.watchId !== noWatchId)
      this.#fail(from, `received a response for watch ${response.watchId}`);
    if (response.events.length === 0) return this.#progress(revision, from);
    for (const event of response.events) this.#event(event, from);
    const last = response.events.at(-1)!.kv!.modRevision;
    this.#checkHeader(revision, from);
    if (response.fragment) return;
    if (revision < last) this.#fail(from, `received an event of ${last} under the header revision ${revision}`);
    if (this.#nextExpected()?.revision === last) this.#fail(from, "received an incomplete revision");
    this.#nextRevision = last + 1;
  }

  #wasCreated(response: WatchResponse, revision: number, from: string): void {
    if (response.canceled) this.#fail(from, `creation rejected: ${response.cancelReason}`);
    this.#created = true;
    this.#watchId = response.watchId;
    if (this.#spec.watchId !== 0 && response.watchId !== BigInt(this.#spec.watchId)) this.#fail(from, "wrong watch ID");
    if (this.#nextRevision === 0) this.#nextRevision = revision + 1;
  }

  #wasCancelled({ header, compactRevision }: WatchResponse, from: string): void {
    if (compactRevision === 0 && !this.#isCompacted) this.#checkHeader(header?.revision ?? 0, from);
    this.#isCompacted = compactRevision !== 0;
    if (this.#cancelled) return;
    const { oracle } = this.#world.checker;
    if (compactRevision === 0 || compactRevision > oracle.compactRevision || this.#nextRevision > compactRevision)
      this.#fail(from, `canceled at ${this.#nextRevision}, compacted to ${compactRevision}`);
    // The compacted events are lost, so resume after the compaction revision on a new stream.
    this.#nextRevision = compactRevision + 1;
    this.#stream?.close();
    this.#reconnect();
  }

  #progress(revision: number, from: string): void {
    this.progressed++;
    this.#checkHeader(revision, from);
    this.#nextRevision = Math.max(this.#nextRevision, revision + 1);
  }

  #checkHeader(revision: number, from: string): void {
    const missing = this.#nextExpected();
    if (missing !== null && missing.revision <= revision)
      this.#fail(from, `progress to ${revision} before ${missing.formatted.slice(0, 80)}`);
  }

  #event(event: Event, from: string): void {
    const expected = this.#nextExpected();
    const formatted = describeEvent(event);
    if (expected === null || formatted !== expected.formatted)
      this.#fail(from, `${formatted.slice(0, 80)}, not ${expected?.formatted.slice(0, 80) ?? "nothing"}`);
    const before = event.prevKv === undefined ? "" : describeKeyValue(event.prevKv);
    // The previous value may be absent if it has been compacted.
    const isRight = this.#spec.prevKv
      ? before === expected.before ||
        (before === "" && expected.revision <= this.#world.checker.oracle.compactRevision + 1)
      : before === "";
    if (!isRight) this.#fail(from, `${formatted} was ${before}, not ${expected.before}`);
    this.received++;
    this.#nextRevision = expected.revision;
    this.#eventCursor++;
  }

  /**
   * Returns the first expected event that has not been received, or null if there is none. Advances `#eventCursor` to
   * it.
   */
  #nextExpected(): OracleEvent | null {
    const { events } = this.#world.checker.oracle;
    if (this.#nextRevision === 0) return null;
    while (this.#eventCursor < events.length && !this.#wants(events[this.#eventCursor]!)) this.#eventCursor++;
    return events[this.#eventCursor] ?? null;
  }

  #wants({ revision, key, isDelete }: OracleEvent): boolean {
    const { key: first, rangeEnd, noPut, noDelete } = this.#spec;
    if (revision < this.#nextRevision || (isDelete ? noDelete : noPut)) return false;
    if (rangeEnd === "") return key === first;
    return key >= first && (rangeEnd === "\0" || key < rangeEnd);
  }

  #fail(from: string, what: string): never {
    const { key, rangeEnd } = this.#spec;
    const range = rangeEnd === "" ? key : `${key} to ${JSON.stringify(rangeEnd)}`;
    return this.#world.fail(
      "watchers see each event once in order",
      `${from}, ${range} at ${this.#nextRevision}: ${what}`,
    );
  }
}

function describeEvent({ type, kv }: Event): string {
  if (kv === undefined) return "an event without a key";
  if (type === eventDelete) return `${textOf(kv.key)} deleted at ${kv.modRevision}`;
  return describeKeyValue(kv);
}
