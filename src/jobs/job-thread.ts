/** Setup shared by all job threads: their name, their priority and their message loop. */
import { constants, getPriority, setPriority } from "node:os";
import { platform } from "node:process";
import type { MessagePort } from "node:worker_threads";
import { nameThread } from "../platform/base/index.js";
import { scheduleThisThreadAsBatch } from "../platform/native/index.js";

/**
 * Increments of a job thread's niceness. Only work that no client or peer waits for may run at low priority: on a busy
 * host it also yields to every other program. `Long` gets a quarter of the CPU time of a competing thread.
 */
export const Niceness = { Normal: 0, Long: 6 } as const;

/** Called by the entry file of each job thread. The priority cannot be raised again. */
export function enterJobThread(niceness: number): void {
  nameThread("job");
  scheduleThisThreadAsBatch();
  if (platform !== "linux" || niceness === 0) return;
  try {
    // On Linux, PID 0 refers to the calling thread.
    setPriority(0, Math.min(getPriority(0) + niceness, constants.priority.PRIORITY_LOW));
  } catch {
    // The host forbids it, so the job runs at normal priority.
  }
}

/** Passes the port's messages to the job until one of them ends it. */
export function serve<M>(port: MessagePort, job: { handle(message: M): Promise<boolean> }): Promise<void> {
  return new Promise((resolve, reject) => {
    port.on("message", (message: M) => {
      job.handle(message).then((hasEnded) => {
        if (!hasEnded) return;
        port.close();
        resolve();
      }, reject);
    });
  });
}
