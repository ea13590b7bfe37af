/**
 * Remembers recently refused calls, in order to recognize their retries. gRPC does not mark a transparent retry, but it
 * has the same source host, method, request and deadline as the original.
 * Thread: main.
 */

/** One attempt of a call. */
export interface Attempt {
  /** Identifies the source host, the method and the request. */
  readonly fingerprint: string;
  readonly arrivalMs: number;
  /** Infinity if the call has no deadline. */
  readonly timeoutMs: number;
}

/** Whether an attempt is a retry. Without a deadline, a retry looks the same as a new call with an equal request. */
type RetryMatch = "certain" | "possible" | "none";

/** Bounds on the time between a refusal and its retry, which has to wait for a delayed handshake. */
const retryMsMin = 125;
const retryMsMax = 2000;
/** A more distant deadline probably belongs to a context that many calls share, so it does not identify one. */
const timeoutMsMax = 60_000;
const fingerprintsMax = 4096;
const attemptsPerFingerprintMax = 16;

export class RefusedCalls {
  /** Refused attempts by fingerprint, least recently refused first. */
  readonly #attempts = new Map<string, Attempt[]>();

  add(attempt: Attempt): void {
    const { fingerprint } = attempt;
    const earlier = this.#attempts.get(fingerprint) ?? [];
    this.#attempts.delete(fingerprint);
    this.#attempts.set(fingerprint, [...earlier.slice(1 - attemptsPerFingerprintMax), attempt]);
    if (this.#attempts.size > fingerprintsMax) this.#attempts.delete(this.#attempts.keys().next().value!);
  }

  /** Returns whether `attempt` is the retry of a refused call, and forgets that call. */
  take(attempt: Attempt): RetryMatch {
    const earlier = this.#attempts.get(attempt.fingerprint) ?? [];
    const index = earlier.findLastIndex((refused) => matchOf(refused, attempt) !== "none");
    return index === -1 ? "none" : matchOf(earlier.splice(index, 1)[0]!, attempt);
  }

  clear(): void {
    this.#attempts.clear();
  }
}

function matchOf(refused: Attempt, { arrivalMs, timeoutMs }: Attempt): RetryMatch {
  const elapsedMs = arrivalMs - refused.arrivalMs;
  if (elapsedMs < retryMsMin || elapsedMs > retryMsMax) return "none";
  if (refused.timeoutMs === Infinity) return "possible";
  // The timeout of a retry has shrunk by the elapsed time, whereas that of a new call has not.
  if (Math.abs(refused.timeoutMs - elapsedMs - timeoutMs) >= elapsedMs / 2) return "none";
  return timeoutMs > timeoutMsMax ? "possible" : "certain";
}
