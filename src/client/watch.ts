/** A watch with a stream of its own, for the tools, which need the server's responses as they are. */
import { ErrNoLeader, EtcdError, GrpcCode } from "../proto/errors/index.js";
import type { WatchCreateRequestInit, WatchResponse } from "../proto/index.js";
import { isUnavailable, ResumableWatch, tokenErrorOf, WatchMultiplexer, type Channel } from "./core/index.js";

interface WatchOptions {
  /** Whether the watch fails when the cluster has no leader. Default: true. */
  readonly needsLeader?: boolean;
  /** Auth token to use instead of that of the client's own user. */
  readonly token?: string | undefined;
}

/**
 * A watch that runs with another client's token, as in the proxy, could not be resumed because that token has expired.
 * The code is Unavailable so that the token's owner reconnects, which makes it authenticate and resume by itself.
 */
class BorrowedTokenError extends EtcdError {
  constructor() {
    super(GrpcCode.Unavailable, "cannot resume the watch because its auth token has expired; reconnect");
  }
}

/** Progress notifications would appear in a tool's output. */
const liveness = { everyMs: 20_000, timeoutMs: 10_000, requestsProgress: false };

export class Watch {
  readonly #multiplexer: WatchMultiplexer;
  readonly #watch: ResumableWatch;
  readonly #isTokenBorrowed: boolean;

  /** Starts the watch. */
  constructor(channel: Channel, request: WatchCreateRequestInit, { needsLeader = true, token }: WatchOptions = {}) {
    this.#multiplexer = new WatchMultiplexer(channel, {
      headers: { ...(needsLeader && { hasleader: "true" }), ...(token !== undefined && { token }) },
      isTransient: (error) => isUnavailable(error) && !(error instanceof ErrNoLeader),
      // A borrowed token may have expired, and the server would log each probe.
      liveness: token === undefined ? liveness : undefined,
    });
    this.#watch = new ResumableWatch(this.#multiplexer, request);
    this.#isTokenBorrowed = token !== undefined;
  }

  /** The revision at which the watch would resume. All earlier events have been delivered. */
  get nextRevision(): number {
    return this.#watch.nextRevision;
  }

  cancel(): void {
    this.#watch.cancel();
  }

  requestProgress(): void {
    this.#multiplexer.requestProgress();
  }

  /**
   * Yields the watch's responses. The first one confirms its creation, and a response with `canceled` set is the last.
   * Also returns after `cancel` is called. Throws EtcdError.
   */
  async *responses(): AsyncGenerator<WatchResponse, void, undefined> {
    try {
      for (let isFirst = true, response; (response = await this.#watch.next()) !== null; isFirst = false) {
        if (response.canceled && !isFirst && this.#isTokenBorrowed && tokenErrorOf(response) !== undefined)
          throw new BorrowedTokenError();
        // The ID is a detail of the stream. Tools print that of a stream's first watch, as etcd's do.
        yield response.watchId > 0n ? { ...response, watchId: 0n } : response;
      }
    } finally {
      this.cancel();
    }
  }
}
