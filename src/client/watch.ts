/** A single watch that resumes after the last received event when its connection breaks. */
import { ErrAuthOldRevision, ErrInvalidAuthToken, ErrNoLeader, EtcdError, GrpcCode } from "../proto/errors/index.js";
import { decodeWatchResponse, encodeWatchRequest } from "../proto/index.js";
import type { WatchCreateRequestInit, WatchResponse } from "../proto/index.js";
import type { EtcdClient, GrpcStream } from "./etcd-client.js";

interface WatchOptions {
  /** Whether the watch fails when the cluster has no leader. Default: true. */
  readonly needsLeader?: boolean;
  /** Auth token to use instead of that of the client's own user. */
  readonly token?: string | undefined;
}

const reconnectMs = 100;

/**
 * A watch that runs with another client's token, as in the proxy, could not be resumed because that token has expired.
 * The code is Unavailable so that the token's owner reconnects, which makes it authenticate and resume by itself.
 */
class BorrowedTokenError extends EtcdError {
  constructor() {
    super(GrpcCode.Unavailable, "cannot resume the watch because its auth token has expired; reconnect");
  }
}

const isStaleTokenReason = (cancelReason: string): boolean =>
  [new ErrInvalidAuthToken(), new ErrAuthOldRevision()].some(({ message }) => cancelReason.endsWith(message));

export class Watch {
  readonly #client: EtcdClient;
  readonly #request: WatchCreateRequestInit;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #canceled = new AbortController();
  #stream: GrpcStream | undefined;
  #isCreated = false;
  #nextRevision: number;

  constructor(client: EtcdClient, request: WatchCreateRequestInit, { needsLeader = true, token }: WatchOptions = {}) {
    this.#client = client;
    this.#request = request;
    this.#headers = { ...(needsLeader && { hasleader: "true" }), ...(token !== undefined && { token }) };
    this.#nextRevision = request.startRevision ?? 0;
  }

  /** The revision at which the watch would resume. All earlier events have been delivered. */
  get nextRevision(): number {
    return this.#nextRevision;
  }

  cancel(): void {
    this.#canceled.abort();
    this.#stream?.cancel();
  }

  requestProgress(): void {
    this.#stream?.send(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
  }

  /**
   * Yields the watch's responses. The first one confirms its creation, and a response with `canceled` set is the last.
   * Also returns after `cancel` is called. Throws EtcdError.
   */
  async *responses(): AsyncGenerator<WatchResponse, void, undefined> {
    const { signal } = this.#canceled;
    while (!signal.aborted) {
      try {
        const options = { headers: this.#headers, signal };
        const stream = (this.#stream = await this.#client.open("/etcdserverpb.Watch/Watch", options));
        const value = { ...this.#request, startRevision: this.#nextRevision };
        stream.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
        for await (const message of stream.messages()) {
          const response = decodeWatchResponse(message);
          if (
            response.canceled &&
            this.#isCreated &&
            "token" in this.#headers &&
            isStaleTokenReason(response.cancelReason)
          )
            throw new BorrowedTokenError();
          this.#advance(response);
          if (response.canceled || !response.created || !this.#isCreated) yield response;
          this.#isCreated ||= response.created;
          if (response.canceled) return;
        }
      } catch (error) {
        if (signal.aborted) return;
        const isBroken = error instanceof EtcdError && error.code === GrpcCode.Unavailable;
        if (!isBroken || [ErrNoLeader, BorrowedTokenError].some((final) => error instanceof final)) throw error;
        if (this.#stream !== undefined) this.#client.failOver(this.#stream.endpoint);
      } finally {
        this.#stream?.cancel();
      }
      await new Promise((resolve) => setTimeout(resolve, reconnectMs));
    }
  }

  /**
   * Updates the resume revision. A response without events, other than the creation response, is a progress
   * notification: there are no further events up to its revision.
   */
  #advance({ created, header, events }: WatchResponse): void {
    const last = events.at(-1)?.kv?.modRevision;
    if (last !== undefined) this.#nextRevision = last + 1;
    else if (!created || this.#nextRevision === 0)
      this.#nextRevision = Math.max(this.#nextRevision, (header?.revision ?? 0) + 1);
  }
}
