/** A client's Watch call: its watchers, each with an ID of this stream. */
import type { Logger } from "../../../platform/base/index.js";
import { ErrCompacted, errorOf, GrpcCode } from "../../../proto/errors/index.js";
import { pendingReplyBytes } from "../../../platform/native/index.js";
import { decodeWatchRequest, encodeWatchResponse, newWatchResponse } from "../../../proto/index.js";
import type { ResponseHeader, WatchCreateRequest, WatchResponse } from "../../../proto/index.js";
import type { ClientCall, StreamEvents } from "./client-call.js";
import { ClientWatcher, type WatcherOwner } from "./client-watcher.js";
import type { MergedWatches } from "./merged-watches.js";

/** A client that has so much to take is sent away; it comes back and goes on where it was. */
const unsentBytesMax = 16 << 20;
/** What all clients together may have to take before the slow among them are sent away. */
const allUnsentBytesMax = 256 << 20;

const invalidId = -1n;

/** As etcd's proxy has it: one key, a range that is none of nothing, or all from a key on. */
function isValidRange({ key, rangeEnd }: WatchCreateRequest): boolean {
  return rangeEnd.length === 0 || Buffer.compare(rangeEnd, key) > 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0);
}

export class WatchStream implements StreamEvents, WatcherOwner {
  readonly #call: ClientCall;
  readonly #watches: MergedWatches;
  readonly #logger: Logger;
  /** How each watcher is given up. */
  readonly #watchers = new Map<bigint, () => void>();
  #nextId = 0n;
  #header: ResponseHeader | undefined;

  constructor(call: ClientCall, watches: MergedWatches, logger: Logger) {
    this.#call = call;
    this.#watches = watches;
    this.#logger = logger;
    call.events = this;
    call.signal.addEventListener("abort", () => this.#close());
  }

  message(message: Uint8Array): void {
    const { requestUnion } = decodeWatchRequest(message);
    if (requestUnion?.case === "createRequest") this.#create(requestUnion.value);
    else if (requestUnion?.case === "cancelRequest") this.#cancel(requestUnion.value.watchId);
    else this.#logger.error("not supported request type by gRPC proxy", { request: requestUnion?.case ?? "" });
  }

  halfClose(): void {
    this.#close();
    this.#call.finish();
  }

  respond(response: WatchResponse): void {
    this.#header = response.header ?? this.#header;
    if (response.canceled) this.#watchers.delete(response.watchId);
    this.#call.send(encodeWatchResponse(response));
    const { unsentBytes } = this.#call;
    const isSlow = unsentBytes > allUnsentBytesMax / 256 && pendingReplyBytes() > allUnsentBytesMax;
    if (unsentBytes > unsentBytesMax || isSlow)
      this.fail(errorOf(GrpcCode.Unavailable, "etcdserver: the client is too slow to receive its watch events"));
  }

  fail(error: unknown): void {
    this.#close();
    this.#call.fail(error);
  }

  #create(request: WatchCreateRequest): void {
    const reject = (cancelReason: string): void =>
      this.respond({
        ...newWatchResponse(),
        header: undefined,
        watchId: invalidId,
        created: true,
        canceled: true,
        cancelReason,
      });
    if (request.startRevision < 0) return reject(ErrCompacted.message);
    if (!isValidRange(request)) return reject("");
    const watcher = new ClientWatcher(this.#nextId++, request, this);
    // The watcher may hear at once that it is canceled.
    this.#watchers.set(watcher.id, () => {});
    const remove = this.#watches.add(watcher, this.#call);
    if (this.#watchers.has(watcher.id)) this.#watchers.set(watcher.id, remove);
    else remove();
  }

  #cancel(watchId: bigint): void {
    const remove = this.#watchers.get(watchId);
    if (remove === undefined) return;
    remove();
    this.respond({ ...newWatchResponse(), header: this.#header, watchId, canceled: true });
  }

  #close(): void {
    for (const remove of this.#watchers.values()) remove();
    this.#watchers.clear();
  }
}
