/** Polling for tests that wait on a condition for which there is no event. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";

/** Multiplier for timeouts. For example, PATIENCE=10 allows ten times as long on a busy machine. */
export const patience = Number(process.env["PATIENCE"] ?? 1);

/**
 * Timeout after which a wait is considered hung. It only detects hangs and must not be used to assert speed, because
 * tests must pass on a slow, busy machine.
 */
export const hangMs = 300_000 * patience;
const pollMs = 20;

/** Polls until `condition` is true. `what` describes the condition in the timeout error. */
export const until = async (
  condition: () => boolean | Promise<boolean>,
  what: string | (() => string),
  msMax = hangMs,
): Promise<void> => {
  for (const end = performance.now() + msMax; !(await condition()); await delay(pollMs)) {
    if (performance.now() > end)
      throw new Error(`timed out after ${msMax / 1000} s: ${typeof what === "string" ? what : what()}`);
  }
};

/** Like `until`, for a condition that stays false if a result is wrong. Its timeout is a failed check, and is final. */
export const assertEventually: typeof until = (...args) =>
  until(...args).catch(({ message }: Error) => assert.fail(message));
