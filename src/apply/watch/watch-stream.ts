/** One Watch call: its watchers by ID, and its flow control state. */
import { type BucketLinks, Buckets } from "./buckets.js";
import { emptyList, none, type WatchId, type Watcher } from "./watcher.js";

/** The part of `WatcherTable` that finds a watcher by its ID. */
interface WatchIdIndex {
  readonly byId: BucketLinks;
  hashOfId(id: WatchId): number;
  hasId(watcher: Watcher, id: WatchId): boolean;
}

/** A response without events. */
export interface ControlResponse {
  /** Revision for the header, or 0 to omit it. */
  readonly revision: number;
  readonly watchId: WatchId;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly cancelReason?: string;
}

export class WatchStream {
  readonly callId: number;
  /** This stream's index in the watcher table. */
  number = 0;
  readonly #table: WatchIdIndex;
  /** The stream's watchers, hashed by ID. */
  readonly watchers: Buckets;
  /** Watchers that are paused until the client has read what it was sent, longest-waiting first. */
  readonly held = emptyList();
  /** True once the call has ended. Its watchers remain for some turns, but nothing is sent to them. */
  isClosed = false;
  /** The user that has created the stream's latest watcher, or "" for a client without credentials. */
  user = "";
  /** The `AuthStore.generation` for which the stream's watchers have been authorized. */
  authGeneration = 0;
  /** The `Rights.readableText` that allows all of its watchers, or against which they are being checked, if known. */
  checkedRights: string | undefined = undefined;
  /**
   * The watcher that has been sent a fragment but not the last one, or −1, and the sub revision at which it
   * continues. Clients join fragments per stream, so nothing else may be sent in between.
   */
  fragmented: Watcher = none;
  fragmentedSub = 0;
  /** Size of the fragments so far. */
  fragmentedBytes = 0;
  /** The responses without events that wait for the last fragment. */
  readonly deferred: ControlResponse[] = [];
  #nextId = 0;
  /**
   * True while the stream waits for a Writable record, by which the network front end reports that the stream's send
   * buffer has nearly drained.
   */
  writableRequested = false;
  /**
   * Bytes sent since the network front end last reported that the stream's send buffer had nearly drained, or since the
   * stream opened.
   */
  unreadBytes = 0;
  /** Number of responses in `unreadBytes`. */
  unreadResponses = 0;
  /** The part of `unreadBytes` that consists of responses without events. */
  unreadControlBytes = 0;
  /** Number of watchers with progress_notify. */
  progressWatchers = 0;
  /** Time of the stream's next periodic progress notification, and the period between notifications. */
  progressAt = 0;
  progressEveryMs = 0;

  constructor(callId: number, table: WatchIdIndex) {
    this.callId = callId;
    this.#table = table;
    this.watchers = new Buckets(table.byId);
  }

  /** Returns the watcher with this ID, or −1. */
  find(id: WatchId): Watcher {
    const table = this.#table;
    let watcher = this.watchers.first(table.hashOfId(id));
    while (watcher !== none && !table.hasId(watcher, id)) watcher = table.byId.next(watcher);
    return watcher;
  }

  /** Returns the next unused automatic ID. */
  allocateId(): number {
    while (this.find(this.#nextId) !== none) this.#nextId++;
    return this.#nextId++;
  }
}
