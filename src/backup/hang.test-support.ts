/** Helpers for tests of hung destinations. A FIFO without a writer blocks its reader the way a hung mount does. */
import { execFileSync } from "node:child_process";
import { constants, openSync, readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const pollMs = 10;
const pollsMax = 30_000;

export const makeFifo = (path: string): void => void execFileSync("mkfifo", [path]);

/** Polls until `probe` returns a value. `sleep` is bound at import, so this also works with mocked timers. */
async function eventually<T>(what: string, probe: () => T | undefined): Promise<T> {
  for (let i = 0; i < pollsMax; i++) {
    const value = probe();
    if (value !== undefined) return value;
    await sleep(pollMs);
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Waits until a process opens the FIFO for reading. That process stays blocked while the returned descriptor is open. */
export function blockReader(fifo: string): Promise<number> {
  return eventually(`a reader of ${fifo}`, () => {
    try {
      return openSync(fifo, constants.O_WRONLY | constants.O_NONBLOCK);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENXIO") return undefined;
      throw error;
    }
  });
}

/** Returns the state and parent of a process or thread, or undefined if it is gone. */
function statusOf(id: number): { readonly state: string; readonly parent: number } | undefined {
  try {
    const [state = "", parent] = readFileSync(`/proc/${id}/stat`, "latin1")
      .replace(/^.*\) /s, "")
      .split(" ");
    return { state, parent: Number(parent) };
  } catch {
    return undefined;
  }
}

const isRunning = (pid: number): boolean => (statusOf(pid)?.state ?? "Z") !== "Z";

/** Returns whether a thread of libuv's pool, or any other but the main thread, is in uninterruptible sleep. */
export const isBlockedInKernel = (pid: number): boolean =>
  readdirSync(`/proc/${pid}/task`)
    .map(Number)
    .some((thread) => thread !== pid && statusOf(thread)?.state === "D");

/**
 * Returns the IDs of a process's children, including a killed child that cannot be reaped because one of its threads is
 * blocked.
 */
export const childrenOf = (parent: number): number[] =>
  readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0 && statusOf(pid)?.parent === parent);

export const exitOf = (pid: number): Promise<true> =>
  eventually(`process ${pid} to exit`, () => (isRunning(pid) ? undefined : true));
