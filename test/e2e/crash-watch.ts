/**
 * Watchers that run during the crash test's load. When the server is back, each resumes after the last revision that it
 * received in full, as real clients do. Its events are then checked against the history: every event in its range
 * exactly once, in order, with the correct previous value; no event after a progress notification for its revision; and
 * no event that the server lost in the crash.
 */
import assert from "node:assert/strict";
import { base64, decodeMessage, encodeMessage, GrpcStream, type Json, type JsonObject } from "../support/index.js";
import type { History, HistoryEvent, KeyState } from "./history.js";

const text = (value: Json | undefined): string => Buffer.from(String(value ?? ""), "base64").toString();

/** Interval at which an idle stream is checked for having closed. */
const pollMs = 500;

/** The key range, start revision and options of a watch. */
export interface WatchOptions {
  readonly key: string;
  readonly end?: string;
  /** Start revision. 0 watches only changes made after the watch is created. */
  readonly start: number;
  readonly noPut?: boolean;
  readonly fragment?: boolean;
  readonly progressNotify?: boolean;
}

const stateOf = (kv: JsonObject): KeyState => ({
  key: text(kv["key"]),
  value: text(kv["value"]),
  create: Number(kv["create_revision"]),
  mod: Number(kv["mod_revision"]),
  version: Number(kv["version"]),
});

const eventOf = (event: JsonObject): HistoryEvent => {
  const kv = event["kv"] as JsonObject;
  const previous = event["prev_kv"] === undefined ? undefined : stateOf(event["prev_kv"] as JsonObject);
  const revision = Number(kv["mod_revision"]);
  if (event["type"] === 1) return { revision, key: text(kv["key"]), state: undefined, previous };
  return { revision, key: text(kv["key"]), state: stateOf(kv), previous };
};

const isWatched = ({ key, end, noPut }: WatchOptions, event: HistoryEvent): boolean => {
  if (noPut === true && event.state !== undefined) return false;
  if (end === undefined) return event.key === key;
  return event.key >= key && (end === "\0" || event.key < end);
};

/** Returns the events that a watch with these options must receive, from revision `from` to the history's latest. */
export const expectedEvents = (history: History, options: WatchOptions, from: number): HistoryEvent[] =>
  history.events.filter((event) => event.revision >= from && isWatched(options, event));

/** Throws unless exactly the expected events were received. */
export const checkEvents = (
  received: readonly HistoryEvent[],
  expected: readonly HistoryEvent[],
  what: string,
): void => {
  for (let i = 0; i < Math.max(received.length, expected.length); i++) {
    assert.deepEqual(
      received[i],
      expected[i],
      `${what}: event ${i} of ${received.length}, ${expected.length} expected`,
    );
  }
};

export class CrashWatcher {
  readonly #options: WatchOptions;
  /**
   * First revision of the events that the next check expects. For a watch from the current revision, it is 0 until the
   * create response arrives.
   */
  #from: number;
  /** First revision that has not been received in full. */
  #next: number;
  /** Highest revision seen in a progress notification. */
  #progressRevision = 0;
  #received: HistoryEvent[] = [];
  /** Events of a fragmented response whose last fragment has not arrived yet. */
  #fragments: HistoryEvent[] = [];
  #stream: GrpcStream | null = null;
  #isFollowing = false;

  constructor(options: WatchOptions) {
    this.#options = options;
    this.#from = this.#next = options.start;
  }

  /** Opens the watch on a server, resuming from where it left off. */
  open(port: number): void {
    const { key, end, noPut, fragment, progressNotify } = this.#options;
    this.#stream = new GrpcStream(port, "/etcdserverpb.Watch/Watch");
    this.#send({
      create_request: {
        key: base64(key),
        range_end: end === undefined ? "" : base64(end),
        start_revision: String(this.#next),
        prev_kv: true,
        fragment: fragment === true,
        progress_notify: progressNotify === true,
        filters: noPut === true ? [0] : [],
      },
    });
  }

  /** Keeps the watch open until `unfollow` is called, reconnecting to `nextPort()` whenever the stream closes. */
  async follow(nextPort: () => number): Promise<void> {
    for (this.#isFollowing = true; this.#isFollowing; this.close()) {
      this.open(nextPort());
      const stream = this.#stream!;
      while (stream.isOpen && this.#isFollowing) {
        await stream.changed(pollMs);
        this.#handleMessages(stream.drainMessages());
      }
    }
  }

  unfollow(): void {
    this.#isFollowing = false;
  }

  /** Events received since the last check. */
  get received(): readonly HistoryEvent[] {
    return this.#received;
  }

  /** Processes the responses that have arrived and closes the stream. */
  close(): void {
    this.#handleMessages(this.#stream?.drainMessages() ?? []);
    this.#stream?.close();
    this.#stream = null;
    this.#fragments = [];
  }

  /**
   * Waits until events or a progress notification cover everything up to `revision`. Returns immediately if the watch
   * resumed above that revision, because a watch gets no progress notification before its start revision exists.
   */
  async settle(revision: number): Promise<void> {
    const stream = this.#stream;
    if (stream === null) throw new Error("the watcher is not open");
    while (this.#next === 0 || this.#next <= revision)
      this.#handleMessages(await stream.next(() => this.#send({ progress_request: {} })));
  }

  /** Compares the events received since the last check with the history, and discards them. Returns their number. */
  check(history: History): number {
    const expected = expectedEvents(history, this.#options, this.#from);
    checkEvents(this.#received, expected, this.#name);
    this.#from = this.#next = history.revision + 1;
    this.#received = [];
    return expected.length;
  }

  get #name(): string {
    return `watch ${JSON.stringify(this.#options)}`;
  }

  #send(request: JsonObject): void {
    this.#stream?.send(encodeMessage("etcdserverpb.WatchRequest", request));
  }

  #handleMessages(messages: readonly Buffer[]): void {
    for (const bytes of messages) this.#handleResponse(decodeMessage("etcdserverpb.WatchResponse", bytes).plain);
  }

  #handleResponse(response: JsonObject): void {
    const revision = Number((response["header"] as JsonObject)["revision"]);
    assert.equal(response["canceled"], undefined, `${this.#name}: canceled: ${JSON.stringify(response)}`);
    if (response["created"] === true) {
      if (this.#next === 0) this.#from = this.#next = revision + 1;
      return;
    }
    const events = ((response["events"] ?? []) as JsonObject[]).map(eventOf);
    if (events.length === 0) {
      assert.equal(this.#fragments.length, 0, `${this.#name}: a progress notification between fragments`);
      this.#progressRevision = Math.max(this.#progressRevision, revision);
      this.#next = Math.max(this.#next, revision + 1);
      return;
    }
    for (const { revision: eventRevision } of events) {
      assert.ok(
        eventRevision >= this.#next,
        `${this.#name}: received revision ${eventRevision} after everything below ${this.#next}`,
      );
      assert.ok(
        eventRevision > this.#progressRevision,
        `${this.#name}: received revision ${eventRevision} after a progress notification for ${this.#progressRevision}`,
      );
    }
    this.#fragments.push(...events);
    if (response["fragment"] === true) return;
    this.#received.push(...this.#fragments);
    this.#fragments = [];
    this.#next = this.#received.at(-1)!.revision + 1;
  }
}
