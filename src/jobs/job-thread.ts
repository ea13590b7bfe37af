/** The name and priority of the pool's threads. */
import { constants, getPriority, setPriority } from "node:os";
import { platform } from "node:process";
import { nameThread } from "../base/index.js";

/**
 * Increments of a job thread's niceness. Only work that no client or peer waits for may run at low priority: on a busy
 * host it also yields to every other program. `Long` gets a quarter of the CPU time of a competing thread.
 */
export const Niceness = { Normal: 0, Long: 6 } as const;

/** Called by each file that a thread of the pool loads. The priority cannot be raised again. */
export function enterJobThread(niceness: number): void {
  nameThread("job");
  // On Linux 0 is the calling thread.
  if (platform === "linux" && niceness > 0)
    setPriority(0, Math.min(getPriority(0) + niceness, constants.priority.PRIORITY_LOW));
}
