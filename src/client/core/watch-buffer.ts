/**
 * The state of one watch, independent of any stream: the revision at which it resumes, and the responses that its
 * consumer has not read yet. It guarantees that events are delivered once, in order, and in whole revisions.
 */
import type { Event, WatchCreateRequestInit, WatchResponse } from "../../proto/index.js";

interface Item {
  readonly response: WatchResponse;
  /** The resume revision after this response. */
  readonly nextRevision: number;
  readonly bytes: number;
}

/** Approximate heap size of an event or response, apart from its keys and values. */
const overheadBytes = 400;

const revisionOf = (event: Event): number => event.kv?.modRevision ?? 0;

function sizeOf({ kv, prevKv }: Event): number {
  return overheadBytes + (kv?.key.length ?? 0) + (kv?.value.length ?? 0) + (prevKv?.value.length ?? 0);
}

const isProgress = ({ created, canceled, events }: WatchResponse): boolean =>
  !created && !canceled && events.length === 0;

export class WatchBuffer {
  readonly #request: WatchCreateRequestInit;
  readonly #bytesMax: number;
  readonly #items: Item[] = [];
  #bytes = 0;
  /** All earlier events have been buffered or consumed. 0 until a watch that starts "now" is created. */
  #nextRevision: number;
  /** The last revision of a fragment, which may continue in the next one. */
  #incomplete: Event[] = [];
  #isCreated = false;

  constructor(request: WatchCreateRequestInit, bytesMax: number) {
    this.#request = request;
    this.#bytesMax = bytesMax;
    this.#nextRevision = request.startRevision ?? 0;
  }

  get key(): Uint8Array | undefined {
    return this.#request.key;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  get isEmpty(): boolean {
    return this.#items.length === 0;
  }

  /** Returns the request that creates or resumes the watch. An incomplete revision will be sent again. */
  restart(): WatchCreateRequestInit {
    this.#incomplete = [];
    return { ...this.#request, startRevision: this.#nextRevision };
  }

  add(response: WatchResponse): void {
    const revision = response.header?.revision ?? 0;
    if (response.canceled) this.#push(response);
    else if (response.created) {
      // The header has the member's current revision. A watch that starts earlier has yet to receive the history.
      if (this.#nextRevision === 0) this.#nextRevision = revision + 1;
      if (!this.#isCreated) this.#push(response);
      this.#isCreated = true;
    } else if (response.events.length > 0) this.#addEvents(response);
    else if (this.#incomplete.length === 0) {
      // A progress notification: there are no further events up to its revision.
      this.#nextRevision = Math.max(this.#nextRevision, revision + 1);
      const last = this.#items.at(-1);
      if (last !== undefined && isProgress(last.response)) this.#bytes -= this.#items.pop()!.bytes;
      this.#push(response);
    }
  }

  take(): Item | undefined {
    const item = this.#items.shift();
    this.#bytes -= item?.bytes ?? 0;
    return item;
  }

  #addEvents(response: WatchResponse): void {
    const events = this.#incomplete;
    for (const event of response.events) if (revisionOf(event) >= this.#nextRevision) events.push(event);
    const last = revisionOf(response.events.at(-1)!);
    this.#incomplete = response.fragment ? events.splice(events.findLastIndex((e) => revisionOf(e) < last) + 1) : [];
    if (events.length === 0) return;
    this.#nextRevision = revisionOf(events.at(-1)!) + 1;
    this.#push({ ...response, events, fragment: false });
  }

  #push(response: WatchResponse): void {
    const bytes = response.events.reduce((sum, event) => sum + sizeOf(event), overheadBytes);
    this.#bytes += bytes;
    this.#items.push({ response, nextRevision: this.#nextRevision, bytes });
  }
}
