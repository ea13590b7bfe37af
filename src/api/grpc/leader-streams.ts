/**
 * Fails streams that require a leader (`hasleader` metadata) when the member has none. The leader is checked once per
 * election timeout, and streams fail only after three consecutive checks without one, because reconnecting costs more
 * than waiting for an election.
 * Thread: main.
 */
const leaderlessChecksMax = 3;

interface LeaderStreamsOptions {
  readonly electionTimeoutMs: number;
  readonly hasLeader: () => boolean;
  /** Fails the stream with the `no leader` error. */
  readonly end: (callId: number, method: number) => void;
  /** Schedules a one-shot timer that does not keep the process alive. */
  readonly after: (milliseconds: number, run: () => void) => void;
}

export class LeaderStreams {
  readonly #options: LeaderStreamsOptions;
  /** Method index of each stream, by call ID. */
  readonly #calls = new Map<number, number>();
  #leaderlessChecks = 0;
  #armed = false;

  constructor(options: LeaderStreamsOptions) {
    this.#options = options;
  }

  add(callId: number, method: number): void {
    this.#calls.set(callId, method);
    this.#arm();
  }

  /** Stops tracking a call that has ended. */
  delete(callId: number): void {
    this.#calls.delete(callId);
  }

  #arm(): void {
    if (this.#armed) return;
    this.#armed = true;
    this.#options.after(this.#options.electionTimeoutMs, () => {
      this.#armed = false;
      this.#checkLeader();
    });
  }

  #checkLeader(): void {
    this.#leaderlessChecks = this.#options.hasLeader() ? 0 : this.#leaderlessChecks + 1;
    if (this.#leaderlessChecks >= leaderlessChecksMax) {
      for (const [callId, method] of this.#calls) this.#options.end(callId, method);
      this.#calls.clear();
    }
    if (this.#calls.size > 0) this.#arm();
    else this.#leaderlessChecks = 0;
  }
}
