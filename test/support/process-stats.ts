/** What Linux tells of another process. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/** Bytes of memory that are the process's own: pages of mapped files come and go as the system sees fit. */
export const anonymousMemoryBytes = (pid: number): number => {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]) * 1024;
};

/** Open sockets; one may close while they are counted. */
export const socketCount = (pid: number): number => {
  const dir = `/proc/${pid}/fd`;
  const isSocket = (name: string): boolean => {
    try {
      return readlinkSync(`${dir}/${name}`).startsWith("socket:");
    } catch {
      return false;
    }
  };
  return readdirSync(dir).filter(isSocket).length;
};

/**
 * How often a thread has gone to sleep, to wait for something. One that is busy asking does not, however slow the machine
 * is.
 */
export const sleepCount = (pid: number, threadName: string): number => {
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const status = readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8");
    if (!status.startsWith(`Name:\t${threadName}\n`)) continue;
    return Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(status)?.[1]);
  }
  throw new Error(`process ${pid} has no thread "${threadName}"`);
};
