/** Makes an endless generator closable, even while its consumer waits for the next item. */
import { LinkedAbortController } from "../core/index.js";
import type { Subscription } from "./api/common.js";
import { ClosedError } from "./errors.js";

/** `produce` is called at once. Its generator must end, by throwing the reason, when its signal is aborted. */
export function subscribe<T>(
  parents: readonly (AbortSignal | undefined)[],
  produce: (signal: AbortSignal) => AsyncIterable<T>,
): Subscription<T> {
  const ended = new LinkedAbortController(...parents);
  const items = produce(ended.signal);
  const close = async (): Promise<void> => ended.abort(new ClosedError("subscription"));
  return {
    close,
    [Symbol.asyncDispose]: close,
    async *[Symbol.asyncIterator]() {
      try {
        yield* items;
      } catch (error) {
        if (!(error instanceof ClosedError)) throw error;
      } finally {
        await close();
      }
    },
  };
}
