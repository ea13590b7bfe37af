/**
 * What is kept of answers for clients that have not taken them, of all connections together. Beyond the bound
 * no further long answer is kept, and above half of it who takes little is cut off, much as the edge does it for gRPC.
 */

/** An answer that is on its way. */
export interface PendingResponse {
  /** Bytes that the client has taken since it was last asked. */
  pollSentBytes(): number;
  /** Cuts the client off. */
  disconnect(): void;
}

interface UnsentBytesOptions {
  readonly bytesMax: number;
  /** While more than half of that is kept, this must be taken within the time. */
  readonly stallBytesMin: number;
  readonly stallMs: number;
}

/** The edge's own bounds. */
export const unsentBytesDefaults: UnsentBytesOptions = { bytesMax: 256 << 20, stallBytesMin: 1 << 20, stallMs: 30_000 };

export class UnsentBytes {
  readonly #options: UnsentBytesOptions;
  #total = 0;
  /** Since when each answer has taken too little, and how much; only while much is kept. */
  readonly #stallWindows = new Map<PendingResponse, { ms: number; bytes: number }>();

  constructor(options: UnsentBytesOptions) {
    this.#options = options;
  }

  get total(): number {
    return this.#total;
  }

  /** Whether a further answer of this length may be kept. */
  hasCapacity(bytes: number): boolean {
    return this.#total === 0 || this.#total + bytes <= this.#options.bytesMax;
  }

  /** More is kept, or, below zero, less. */
  change(bytes: number): void {
    this.#total += bytes;
  }

  /** Looks at all answers that are on their way; to be called every few seconds. */
  check(responses: Iterable<PendingResponse>, nowMs: number): void {
    const { bytesMax, stallBytesMin, stallMs } = this.#options;
    const isUnderPressure = this.#total > bytesMax / 2;
    const before = new Map(this.#stallWindows);
    this.#stallWindows.clear();
    for (const response of responses) {
      const sent = response.pollSentBytes();
      if (!isUnderPressure) continue;
      const { ms, bytes } = before.get(response) ?? { ms: nowMs, bytes: 0 };
      // What it took before it was first looked at does not count.
      const sentInWindow = before.has(response) ? bytes + sent : 0;
      if (sentInWindow >= stallBytesMin) this.#stallWindows.set(response, { ms: nowMs, bytes: 0 });
      else if (nowMs - ms < stallMs) this.#stallWindows.set(response, { ms, bytes: sentInWindow });
      else response.disconnect();
    }
  }
}
