/** A client's Watch stream and its watchers, whose IDs are local to the stream. */
import type { Logger } from "../../../platform/base/index.js";
import { ErrCompacted, errorOf, GrpcCode } from "../../../proto/errors/index.js";
import { pendingReplyBytes } from "../../../platform/native/index.js";
import { decodeWatchRequest, encodeWatchResponse, newWatchResponse } from "../../../proto/index.js";
import type { ResponseHeader, WatchCreateRequest, WatchResponse } from "../../../proto/index.js";
import type { ClientCall, StreamEvents } from "./client-call.js";
import { ClientWatcher, type WatcherOwner } from "./client-watcher.js";
import type { MergedWatches } from "./merged-watches.js";

/** A client with more than this many unsent bytes is disconnected. It then reconnects and resumes where it left off. */
const unsentBytesMax = 16 << 20;
/** When the unsent bytes of all clients together exceed this, the slow ones are disconnected. */
const allUnsentBytesMax = 256 << 20;

const invalidId = -1n;

/** Returns whether etcd's proxy accepts the range: a single key, a non-empty range, or all keys from a key onward. */
function isValidRange({ key, rangeEnd }: WatchCreateRequest): boolean {
  return rangeEnd.length === 0 || Buffer.compare(rangeEnd, key) > 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0);
}

export class WatchStream implements StreamEvents, WatcherOwner {
  readonly #call: ClientCall;
  readonly #watches: MergedWatches;
  readonly #logger: Logger;
  /** Each watcher and the function that removes it, by watch ID. */
  readonly #watchers = new Map<bigint, { readonly watcher: ClientWatcher; readonly remove: () => void }>();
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
    this.#watchers.set(watcher.id, { watcher, remove: this.#watches.add(watcher, this.#call) });
  }

  #cancel(watchId: bigint): void {
    const entry = this.#watchers.get(watchId);
    if (entry === undefined) return;
    entry.remove();
    this.respond({ ...newWatchResponse(), header: entry.watcher.limitHeader(this.#header), watchId, canceled: true });
  }

  #close(): void {
    for (const { remove } of this.#watchers.values()) remove();
    this.#watchers.clear();
  }
}
