/** Retries for operations that have no time limit. */
import { Backoff } from "../core/index.js";
import { OutcomeUnknownError, UnavailableError } from "./errors.js";

/** Repeats `attempt`, which must be idempotent, for as long as the cluster is unavailable and `signal` is not aborted. */
export async function persistently<R>(signal: AbortSignal | undefined, attempt: () => Promise<R>): Promise<R> {
  for (const backoff = new Backoff(); ; await backoff.wait(signal)) {
    signal?.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof UnavailableError || error instanceof OutcomeUnknownError)) throw error;
    }
  }
}
