/**
 * Accounts for the memory of responses that clients have not read, across all threads. At the limit, the apply thread
 * makes large ranges wait. Above half of the limit, clients that read too slowly are disconnected, much as the edge
 * does for gRPC.
 */
import { bufferBytes } from "../../platform/base/index.js";
import type { ResponseBytes } from "../../platform/native/index.js";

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
  /** Omitted if only this thread counts. */
  readonly shared?: ResponseBytes;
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
  /** The responses that have unsent bytes. */
  readonly pending = new Set<PendingResponse>();
  readonly #options: UnsentBytesOptions;
  #unsentBytes = 0;
  /** Memory in addition to the unsent bytes: expected responses, and the sent parts of incomplete messages. */
  #otherBytes = 0;
  /**
   * For each response, the start of its current stall window and the bytes sent since. Tracked only above half of the
   * limit.
   */
  readonly #stallWindows = new WeakMap<PendingResponse, { ms: number; bytes: number }>();

  constructor(options: UnsentBytesOptions) {
    this.#options = options;
  }

  get total(): number {
    return this.#options.shared?.total(false) ?? this.#unsentBytes + this.#otherBytes;
  }

  /** Whether another large response may be buffered. Only unsent bytes count, so no response is in its own way. */
  get hasCapacity(): boolean {
    return (this.#options.shared?.total(true) ?? this.#unsentBytes) < overflowRatio * this.#options.bytesMax;
  }

  /** Adjusts the total. The numbers are negative when data is released. */
  change(unsentBytes: number, otherBytes = 0): void {
    this.#unsentBytes += unsentBytes;
    this.#otherBytes += otherBytes;
    this.#options.shared?.set(this.#unsentBytes, this.#otherBytes);
  }

  /**
   * Counts bytes that are about to become a response. Otherwise the apply thread would build further large responses
   * while this thread receives one and converts it to JSON. A negative number takes effect only at the end of this
   * iteration of the event loop, when the response counts as unsent.
   */
  expect(bytes: number): void {
    if (bytes < 0) setImmediate(() => this.change(0, bytes));
    else this.change(0, bytes);
  }

  /** Disconnects stalled clients if too much is buffered. Must be called every few seconds. */
  check(nowMs: number): void {
    const { bytesMax, stallBytesMin, stallMs } = this.#options;
    const isUnderPressure = this.total > bytesMax / 2;
    for (const response of this.pending) {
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

  /** Called when a client has read everything, and so is not slow. */
  settle(response: PendingResponse): void {
    this.pending.delete(response);
    this.#stallWindows.delete(response);
  }
}
