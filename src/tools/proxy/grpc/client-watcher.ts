/** A watch as one client has asked for it, served by a watch that others may share. */
import { EventType, FilterType } from "../../../proto/index.js";
import type { Event, WatchCreateRequest, WatchResponse } from "../../../proto/index.js";

/** The client's stream. */
export interface WatcherOwner {
  respond(response: WatchResponse): void;
  /** The cluster does not watch any more. */
  fail(error: unknown): void;
}

export class ClientWatcher {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  readonly owner: WatcherOwner;
  /** The first one whose events are still to come; 0: those of now on, whenever that is. */
  nextRevision: number;

  constructor(id: bigint, request: WatchCreateRequest, owner: WatcherOwner) {
    this.id = id;
    this.request = request;
    this.owner = owner;
    this.nextRevision = request.startRevision;
  }

  /** Takes a response of the shared watch, which may have events that this one has had already. */
  handleResponse(response: WatchResponse): void {
    const { header, created, canceled, compactRevision } = response;
    const isStateChange = created || canceled || compactRevision !== 0;
    if (response.events.length === 0 && !isStateChange && !this.request.progressNotify) return;
    if (this.nextRevision === 0) this.nextRevision = (header?.revision ?? 0) + 1;
    const events = response.events.filter((event) => this.#wants(event)).map((event) => this.#stripPrevKv(event));
    // Events of one revision come in one response.
    const last = response.events.at(-1)?.kv?.modRevision ?? 0;
    this.nextRevision = Math.max(this.nextRevision, last + 1);
    if (events.length === 0 && response.events.length > 0 && !isStateChange) return;
    this.owner.respond({ ...response, watchId: this.id, events });
  }

  #wants({ type, kv }: Event): boolean {
    const unwanted = type === EventType.PUT ? FilterType.NOPUT : FilterType.NODELETE;
    return (kv?.modRevision ?? 0) >= this.nextRevision && !this.request.filters.includes(unwanted);
  }

  #stripPrevKv(event: Event): Event {
    return this.request.prevKv ? event : { ...event, prevKv: undefined };
  }
}
