/**
 * Tracks the time up to which the member has read its clients' calls. A lease that ran out after that time must not
 * expire yet, because its renewal may be waiting in a queue or a socket.
 *
 * That time advances when the member has caught up. Under sustained load it may never do so. The time then advances in
 * steps, each time the member has read as many bytes as can have been waiting at the start of the step.
 *
 * Thread: main.
 */

/** Longest time by which held renewals delay expiry, so that a client cannot prevent it. */
const heldMsMax = 2000;

export class UnreadCalls {
  #readUpToMs = -Infinity;
  /** Whether reading has paused, and has not reached the end of the calls since. */
  #isLagging = false;
  /** Whether reading has paused since the last tick. The edge then needs time to read its sockets again. */
  #hasPaused = false;
  #waitingBytesMax = 0;
  #step: { readonly startMs: number; bytesLeft: number } | null = null;
  /** The held renewals, oldest first, each with the value that `#readUpToMs` had when it arrived. */
  readonly #held = new Map<object, number>();

  /** Calls that arrived before this time have been read, as of the last tick. */
  get readUpToMs(): number {
    const [oldestMs = this.#readUpToMs] = this.#held.values();
    return Math.max(oldestMs, this.#readUpToMs - heldMsMax);
  }

  /** Called when a renewal waits for its permission check. It counts as unread until `renewalReleased`. */
  renewalHeld(call: object): void {
    this.#held.set(call, this.#readUpToMs);
  }

  renewalReleased(call: object): void {
    this.#held.delete(call);
  }

  /** Called when the member leaves calls unread. At most `waitingBytesMax` bytes can precede a client's next call. */
  paused(waitingBytesMax: number): void {
    this.#isLagging = this.#hasPaused = true;
    this.#waitingBytesMax = waitingBytesMax;
  }

  /** Called with the size of each batch of calls that is read, and with 0 if there was none. */
  read(bytes: number): void {
    if (bytes === 0) this.#isLagging = false;
    else if (this.#step !== null) this.#step.bytesLeft -= bytes;
  }

  tick(nowMs: number): void {
    if (!this.#isLagging && !this.#hasPaused) {
      this.#readUpToMs = nowMs;
      this.#step = null;
    } else if (this.#step === null || this.#step.bytesLeft <= 0) {
      this.#readUpToMs = this.#step?.startMs ?? this.#readUpToMs;
      this.#step = { startMs: nowMs, bytesLeft: this.#waitingBytesMax };
    }
    this.#hasPaused = false;
  }
}
