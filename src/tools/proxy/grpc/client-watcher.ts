/** One client's watcher, served by an upstream watch that may be shared with other clients. */
import { EventType, FilterType } from "../../../proto/index.js";
import type { Event, ResponseHeader, WatchCreateRequest, WatchResponse } from "../../../proto/index.js";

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
  /** The client has, or does not want, all events before this revision. */
  #nextRevision: number;

  constructor(id: bigint, request: WatchCreateRequest, owner: WatcherOwner) {
    this.id = id;
    this.request = request;
    this.owner = owner;
    this.#nextRevision = request.startRevision;
  }

  /**
   * Sends the client its part of an upstream response, after which that watch continues at `nextRevision`. The upstream
   * watch may be at an earlier revision than this watcher.
   */
  deliver(response: WatchResponse, nextRevision: number): void {
    const { prevKv, progressNotify } = this.request;
    const wanted = response.events.filter((event) => this.#wants(event));
    const isProgress = response.events.length === 0 && (response.header?.revision ?? 0) + 1 >= this.#nextRevision;
    this.#nextRevision = Math.max(this.#nextRevision, nextRevision);
    if (!(wanted.length > 0 || response.created || isLast(response) || (isProgress && progressNotify))) return;
    const events = prevKv ? wanted : wanted.map((event) => ({ ...event, prevKv: undefined }));
    const header = response.created ? response.header : this.limitHeader(response.header);
    this.owner.respond({ ...response, header, watchId: this.id, events });
  }

  /**
   * Lowers a header's revision to the last one of which the client has all events. An etcd member sends each part of
   * the history under its current revision.
   */
  limitHeader(header: ResponseHeader | undefined): ResponseHeader | undefined {
    const revision = this.#nextRevision - 1;
    return header !== undefined && revision >= 0 && revision < header.revision ? { ...header, revision } : header;
  }

  #wants({ type, kv }: Event): boolean {
    const filter = type === EventType.DELETE ? FilterType.NODELETE : FilterType.NOPUT;
    return (kv?.modRevision ?? 0) >= this.#nextRevision && !this.request.filters.includes(filter);
  }
}

/** Returns whether a response ends its watch. */
export const isLast = ({ canceled, compactRevision }: WatchResponse): boolean => canceled || compactRevision !== 0;
