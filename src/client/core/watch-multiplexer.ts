/** Runs any number of watches on one stream, which is open while there are any, and replaced when it fails. */
import { decodeWatchResponse, watchRpc, type ResponseHeader } from "../../proto/index.js";
import type { Channel } from "./channel.js";
import { readingFailed } from "./grpc-messages.js";
import type { GrpcStream } from "./grpc-stream.js";
import { superviseStream, type StreamPolicy } from "./supervise-stream.js";
import { untilStalled, type LivenessPolicy } from "./watch-liveness.js";
import { tokenErrorOf, WatchStream, type WatchReceiver } from "./watch-stream.js";

export interface MultiplexedWatch extends WatchReceiver {
  readonly key: Uint8Array | undefined;
  /** Ends the watch. It must remove itself from the multiplexer. */
  fail(error: unknown): void;
}

interface WatchPolicy extends StreamPolicy {
  /** Without it, a stalled stream is not detected. */
  readonly liveness?: LivenessPolicy | undefined;
  /** Called before watches are created on a stream, with a key that one of them covers. */
  beforeCreate?(key: Uint8Array | undefined, isReplacement: boolean, signal: AbortSignal): Promise<void>;
  /** Called for each response as it arrives. */
  onHeader?(header: ResponseHeader | undefined): void;
}

const stallsMax = 5;

export class WatchMultiplexer {
  readonly #channel: Channel;
  readonly #policy: WatchPolicy;
  readonly #watches = new Set<MultiplexedWatch>();
  /** Null while there are no watches. */
  #running: AbortController | null = null;
  #stream: WatchStream | null = null;
  #isInterrupted = false;
  /** Stalls since the last response. Each lengthens the timeout, so that a cluster that is merely slow gets to respond. */
  #stalls = 0;

  constructor(channel: Channel, policy: WatchPolicy) {
    this.#channel = channel;
    this.#policy = policy;
  }

  /** Whether a stream has failed, and no replacement has responded yet. */
  get isInterrupted(): boolean {
    return this.#isInterrupted;
  }

  add(watch: MultiplexedWatch): void {
    this.#watches.add(watch);
    this.#stream?.add(watch);
    if (this.#running !== null) return;
    const { signal } = (this.#running = new AbortController());
    const serve = (stream: GrpcStream, isReplacement: boolean): Promise<void> =>
      this.#serve(stream, isReplacement, signal);
    superviseStream(this.#channel, watchRpc.Watch.path, this.#policy, signal, serve).catch((error: unknown) => {
      if (!signal.aborted) for (const each of Array.from(this.#watches)) each.fail(error);
    });
  }

  remove(watch: MultiplexedWatch): void {
    if (!this.#watches.delete(watch)) return;
    if (this.#watches.size > 0) return this.#stream?.remove(watch);
    this.#running?.abort();
    this.#running = this.#stream = null;
    this.#isInterrupted = false;
  }

  requestProgress(): void {
    this.#stream?.requestProgress();
  }

  async #serve(grpcStream: GrpcStream, isReplacement: boolean, signal: AbortSignal): Promise<void> {
    await this.#policy.beforeCreate?.(this.#watches.values().next().value?.key, isReplacement, signal);
    if (signal.aborted) return;
    const stream = (this.#stream = new WatchStream(grpcStream));
    const ended = new AbortController();
    void this.#cancelIfStalled(stream, grpcStream, ended.signal);
    try {
      for (const watch of this.#watches) stream.add(watch);
      for await (const message of grpcStream.messages()) {
        if (signal.aborted) return;
        // Copy the message, or a buffered event would keep the socket's whole chunk in memory.
        const response = decodeWatchResponse(new Uint8Array(message));
        // The server checks the stream's token for each new watch. Only a new stream can carry a new token.
        const tokenError = response.canceled && this.#channel.canAuthenticate ? tokenErrorOf(response) : undefined;
        if (tokenError !== undefined && !stream.isUnwanted(response)) throw tokenError;
        this.#isInterrupted = false;
        this.#stalls = 0;
        this.#policy.onHeader?.(response.header);
        stream.handle(response);
      }
    } finally {
      ended.abort();
      if (this.#stream === stream) {
        this.#stream = null;
        this.#isInterrupted = true;
      }
    }
  }

  async #cancelIfStalled(stream: WatchStream, grpcStream: GrpcStream, ended: AbortSignal): Promise<void> {
    const { liveness } = this.#policy;
    if (liveness === undefined) return;
    await untilStalled(stream, { ...liveness, timeoutMs: liveness.timeoutMs * 1.5 ** this.#stalls }, ended);
    if (ended.aborted) return;
    this.#stalls = Math.min(this.#stalls + 1, stallsMax);
    grpcStream.cancel(readingFailed("the watch stream has stalled"));
  }
}
