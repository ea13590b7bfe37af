/**
 * Streams whose clients want them ended when the member knows no leader (`hasleader`). A look each election timeout;
 * at the third in a row without a leader they are ended, as reconnecting costs more than waiting for an election.
 * Thread: main.
 */
const leaderlessChecksMax = 3;

interface LeaderStreamsOptions {
  readonly electionTimeoutMs: number;
  readonly hasLeader: () => boolean;
  /** Ends the stream with `no leader`. */
  readonly end: (callId: number, method: number) => void;
  /** Runs a function once, later; does not keep the process alive. */
  readonly after: (milliseconds: number, run: () => void) => void;
}

export class LeaderStreams {
  readonly #options: LeaderStreamsOptions;
  /** Methods by call ID. */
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

  /** The call has ended. */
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
