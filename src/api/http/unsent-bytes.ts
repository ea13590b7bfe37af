/**
 * Accounts for the response data that is buffered for slow clients, across all threads. At the limit, the apply
 * thread makes large ranges wait. Above half of the limit, clients that read too slowly are disconnected, much as the
 * edge does for gRPC.
 */
import { bufferBytes } from "../../platform/base/index.js";

/** A response that is still being sent. */
export interface PendingResponse {
  /** Returns the number of bytes sent to the client since the last call. */
  pollSentBytes(): number;
  /** Closes the client's connection. */
  disconnect(): void;
}

interface UnsentBytesOptions {
  readonly bytesMax: number;
  /** While more than half of `bytesMax` is buffered, each client must read this many bytes within `stallMs`. */
  readonly stallBytesMin: number;
  readonly stallMs: number;
  /** Publishes this thread's bytes, and returns the total of all threads. */
  readonly report?: (bytes: number) => number;
}

/**
 * Multiple of `bytesMax` at which large responses are discarded. Ranges that wait stay below it, so it takes very many
 * clients that each leave a smaller response unread.
 */
const overflowRatio = 4;

/** The same limits as the edge uses. */
export const unsentBytesDefaults: UnsentBytesOptions = {
  bytesMax: bufferBytes("gatewayResponses"),
  stallBytesMin: 1 << 20,
  stallMs: 30_000,
};

export class UnsentBytes {
  readonly #options: UnsentBytesOptions;
  #ownBytes = 0;
  /**
   * For each response, the start of its current stall window and the bytes sent since. Tracked only above half of the
   * limit.
   */
  readonly #stallWindows = new WeakMap<PendingResponse, { ms: number; bytes: number }>();

  constructor(options: UnsentBytesOptions) {
    this.#options = options;
  }

  get total(): number {
    return this.#options.report?.(this.#ownBytes) ?? this.#ownBytes;
  }

  /** Whether another large response may be buffered. */
  get hasCapacity(): boolean {
    return this.total < overflowRatio * this.#options.bytesMax;
  }

  /** Adjusts the total by `bytes`, which is negative when data is released. */
  change(bytes: number): void {
    if (bytes === 0) return;
    this.#ownBytes += bytes;
    this.#options.report?.(this.#ownBytes);
  }

  /** Disconnects stalled clients if too much is buffered. Each pending response must be passed every few seconds. */
  check(responses: Iterable<PendingResponse>, nowMs: number): void {
    const { bytesMax, stallBytesMin, stallMs } = this.#options;
    const isUnderPressure = this.total > bytesMax / 2;
    for (const response of responses) {
      const sent = response.pollSentBytes();
      const before = this.#stallWindows.get(response);
      this.#stallWindows.delete(response);
      if (!isUnderPressure) continue;
      const { ms, bytes } = before ?? { ms: nowMs, bytes: 0 };
      // Bytes sent before the window started do not count.
      const sentInWindow = before === undefined ? 0 : bytes + sent;
      if (sentInWindow >= stallBytesMin) this.#stallWindows.set(response, { ms: nowMs, bytes: 0 });
      else if (nowMs - ms < stallMs) this.#stallWindows.set(response, { ms, bytes: sentInWindow });
      else response.disconnect();
    }
  }
}
