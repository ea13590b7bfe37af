/**
 * Accounts for the response data that is buffered for slow clients, across all connections. At the limit, no further
 * large response is buffered. Above half of the limit, clients that read too slowly are disconnected, much as the edge
 * does for gRPC.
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
}

/** The same limits as the edge uses. */
export const unsentBytesDefaults: UnsentBytesOptions = {
  bytesMax: bufferBytes(256 << 20),
  stallBytesMin: 1 << 20,
  stallMs: 30_000,
};

export class UnsentBytes {
  readonly #options: UnsentBytesOptions;
  #total = 0;
  /**
   * For each response, the start of its current stall window and the bytes sent since. Tracked only above half of the
   * limit.
   */
  readonly #stallWindows = new Map<PendingResponse, { ms: number; bytes: number }>();

  constructor(options: UnsentBytesOptions) {
    this.#options = options;
  }

  get total(): number {
    return this.#total;
  }

  /** Returns true if another response of this size may be buffered. A single response is always allowed. */
  hasCapacity(bytes: number): boolean {
    return this.#total === 0 || this.#total + bytes <= this.#options.bytesMax;
  }

  /** Adjusts the total by `bytes`, which is negative when data is released. */
  change(bytes: number): void {
    this.#total += bytes;
  }

  /** Disconnects stalled clients if too much is buffered. Call it every few seconds with all pending responses. */
  check(responses: Iterable<PendingResponse>, nowMs: number): void {
    const { bytesMax, stallBytesMin, stallMs } = this.#options;
    const isUnderPressure = this.#total > bytesMax / 2;
    const before = new Map(this.#stallWindows);
    this.#stallWindows.clear();
    for (const response of responses) {
      const sent = response.pollSentBytes();
      if (!isUnderPressure) continue;
      const { ms, bytes } = before.get(response) ?? { ms: nowMs, bytes: 0 };
      // Bytes sent before the window started do not count.
      const sentInWindow = before.has(response) ? bytes + sent : 0;
      if (sentInWindow >= stallBytesMin) this.#stallWindows.set(response, { ms: nowMs, bytes: 0 });
      else if (nowMs - ms < stallMs) this.#stallWindows.set(response, { ms, bytes: sentInWindow });
      else response.disconnect();
    }
  }
}
