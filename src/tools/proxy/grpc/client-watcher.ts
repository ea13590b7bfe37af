/** One client's watcher, served by an upstream watch that may be shared with other clients. */
import { EventType, FilterType } from "../../../proto/index.js";
import type { Event, WatchCreateRequest, WatchResponse } from "../../../proto/index.js";

/** The client stream that a watcher belongs to. */
export interface WatcherOwner {
  respond(response: WatchResponse): void;
  /** Called when the upstream watch has failed. */
  fail(error: unknown): void;
}

export class ClientWatcher {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  readonly owner: WatcherOwner;
  /**
   * First revision whose events have not been delivered yet. 0 means "from now", until the first response gives the
   * revision.
   */
  nextRevision: number;

  constructor(id: bigint, request: WatchCreateRequest, owner: WatcherOwner) {
    this.id = id;
    this.request = request;
    this.owner = owner;
    this.nextRevision = request.startRevision;
  }

  /** Handles a response of the shared watch, skipping events that this watcher has already received. */
  handleResponse(response: WatchResponse): void {
    const { header, created, canceled, compactRevision } = response;
    const isStateChange = created || canceled || compactRevision !== 0;
    if (response.events.length === 0 && !isStateChange && !this.request.progressNotify) return;
    if (this.nextRevision === 0) this.nextRevision = (header?.revision ?? 0) + 1;
    const events = response.events.filter((event) => this.#wants(event)).map((event) => this.#stripPrevKv(event));
    // All events of a revision arrive in the same response.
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
