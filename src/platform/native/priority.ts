/**
 * Scheduling of V8's background threads.
 *
 * Thread: any.
 */
import { readdirSync, readFileSync } from "node:fs";
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { scheduleAsBatch(threadId: number): void };

/**
 * Lets requests run ahead of V8's compiler, which would otherwise preempt the thread that woke it for milliseconds. Its
 * priority is not lowered, because a garbage collection can wait for it.
 *
 * Has no effect before Node.js 24, because the threads have no names.
 */
export function scheduleV8AsBatch(): void {
  try {
    for (const id of readdirSync("/proc/self/task")) {
      if (readFileSync(`/proc/self/task/${id}/comm`, "latin1").includes("V8Worker")) native.scheduleAsBatch(Number(id));
    }
  } catch {
    // /proc is inaccessible, or a thread has just exited. V8's threads are listed before any that can exit.
  }
}
