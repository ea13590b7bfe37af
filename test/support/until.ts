/** Waiting, in tests, for what no event tells of. */
import { setTimeout as delay } from "node:timers/promises";

/** PATIENCE=10: on a machine that is busy elsewhere everything may take ten times as long. */
export const patience = Number(process.env["PATIENCE"] ?? 1);

/**
 * What has not come after so long hangs. It decides nothing else: a test must pass on a machine that is slow, and busy
 * with other things.
 */
export const hangMs = 300_000 * patience;
const pollMs = 20;

/** Returns once `holds`; `what` names it in the error of a test that hangs. */
export const until = async (
  condition: () => boolean | Promise<boolean>,
  what: string | (() => string),
): Promise<void> => {
  for (const end = performance.now() + hangMs; !(await condition()); await delay(pollMs)) {
    if (performance.now() > end)
      throw new Error(`timed out after ${hangMs / 1000} s: ${typeof what === "string" ? what : what()}`);
  }
};
