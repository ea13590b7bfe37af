/** The watches on one Watch stream: creates and cancels them, and routes responses to them. */
import { ErrAuthOldRevision, ErrInvalidAuthToken, ErrUserEmpty, type EtcdError } from "../../proto/errors/index.js";
import { encodeWatchRequest, type WatchCreateRequestInit, type WatchResponse } from "../../proto/index.js";
import type { GrpcStream } from "./grpc-stream.js";

export interface WatchReceiver {
  /** Returns the request with which to create the watch on a stream. */
  restart(): WatchCreateRequestInit;
  receive(response: WatchResponse): void;
}

/** One incarnation of a watch on the stream. */
interface Slot {
  readonly receiver: WatchReceiver;
  readonly request: WatchCreateRequestInit;
  /** The ID that was proposed, and after creation the one that the server assigned. */
  id: bigint;
  /** Number of progress requests sent before the create request. Their responses say nothing about this watch. */
  readonly earlierProgressRequests: number;
}

/** The watch ID of rejections, and of progress notifications for the whole stream. */
const noWatchId = -1n;
/** Far from the IDs that a server assigns by itself, so that an echo of the proposed ID is recognizable. */
const firstWatchId = 1n << 32n;

/** Returns the error in a watch's cancel reason, if a new token would cure it. */
export function tokenErrorOf({ cancelReason }: WatchResponse): EtcdError | undefined {
  const found = [ErrInvalidAuthToken, ErrAuthOldRevision, ErrUserEmpty].find((e) => cancelReason.endsWith(e.message));
  return found === undefined ? undefined : new found();
}

export class WatchStream {
  /** The highest revision that the member has reported. */
  revision = 0;
  /** Number of responses without events. */
  emptyResponses = 0;
  readonly #stream: GrpcStream;
  readonly #unsent = new Set<WatchReceiver>();
  /** Create requests without a response, oldest first, by proposed ID. */
  readonly #pending = new Map<bigint, Slot>();
  readonly #created = new Map<bigint, Slot>();
  /** The current slot of each receiver that has not been removed. */
  readonly #slots = new Map<WatchReceiver, Slot>();
  #nextId = firstWatchId;
  #progressRequests = 0;
  #progressResponses = 0;
  #acceptsIds = false;

  constructor(stream: GrpcStream) {
    this.#stream = stream;
  }

  /**
   * Whether the server uses the watch IDs that it is given. etcd's gRPC proxy does not, and may confirm watches out of
   * order, so until this is known they are created one at a time.
   */
  get acceptsIds(): boolean {
    return this.#acceptsIds;
  }

  get bytesRead(): number {
    return this.#stream.bytesRead;
  }

  add(receiver: WatchReceiver): void {
    this.#unsent.add(receiver);
    this.#sendCreates();
  }

  remove(receiver: WatchReceiver): void {
    const slot = this.#slots.get(receiver);
    this.#unsent.delete(receiver);
    this.#slots.delete(receiver);
    if (slot !== undefined && this.#created.get(slot.id) === slot) this.#cancel(slot);
  }

  requestProgress(): void {
    this.#progressRequests++;
    this.#stream.send(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
  }

  /**
   * Makes the server respond, by creating a watch that is canceled at once. A progress request does not, because etcd
   * ignores it while any watch is replaying or starts after the current revision.
   */
  probe(): void {
    // The user is allowed to read the key of an existing watch.
    const key = this.#slots.values().next().value?.request.key;
    const receiver = { restart: () => ({ key }), receive: () => {} };
    this.add(receiver);
    this.remove(receiver);
  }

  /** Returns whether this is the result of a create request that no receiver waits for, such as a probe. */
  isUnwanted({ created }: WatchResponse): boolean {
    const slot = this.#pending.values().next().value;
    return created && slot !== undefined && this.#slots.get(slot.receiver) !== slot;
  }

  handle(response: WatchResponse): void {
    this.revision = Math.max(this.revision, response.header?.revision ?? 0);
    if (response.events.length === 0) this.emptyResponses++;
    if (response.created) this.#handleCreation(response);
    else if (response.watchId !== noWatchId) this.#created.get(response.watchId)?.receiver.receive(response);
    else if (!response.canceled) {
      // A server may ignore a progress request, so this responds to the next request or to a later one.
      this.#progressResponses++;
      for (const { receiver, earlierProgressRequests } of this.#created.values())
        if (this.#progressResponses > earlierProgressRequests) receiver.receive(response);
    }
  }

  #handleCreation(response: WatchResponse): void {
    const slot = this.#pending.get(response.watchId) ?? this.#pending.values().next().value;
    if (slot === undefined) return;
    this.#pending.delete(slot.id);
    const isWanted = this.#slots.get(slot.receiver) === slot;
    if (!response.canceled) {
      this.#acceptsIds = response.watchId === slot.id;
      slot.id = response.watchId;
      if (isWanted) this.#created.set(slot.id, slot);
      else this.#cancel(slot);
    }
    if (isWanted) slot.receiver.receive(response);
    this.#sendCreates();
  }

  #sendCreates(): void {
    for (const receiver of this.#unsent) {
      if (!this.#acceptsIds && this.#pending.size > 0) return;
      const slot = {
        receiver,
        request: receiver.restart(),
        id: this.#nextId++,
        earlierProgressRequests: this.#progressRequests,
      };
      this.#unsent.delete(receiver);
      this.#pending.set(slot.id, slot);
      this.#slots.set(receiver, slot);
      const value = { ...slot.request, watchId: slot.id };
      this.#stream.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
    }
  }

  #cancel({ id: watchId }: Slot): void {
    this.#created.delete(watchId);
    this.#stream.send(encodeWatchRequest({ requestUnion: { case: "cancelRequest", value: { watchId } } }));
  }
}
