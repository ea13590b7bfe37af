/** Reads statistics about another process from /proc. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/**
 * Returns the process's resident anonymous memory, in bytes. File-backed pages are excluded, because the kernel loads
 * and evicts them at will.
 */
export const anonymousMemoryBytes = (pid: number): number => {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]) * 1024;
};

/** Returns the number of open sockets. A socket that closes during the count is skipped. */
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
 * Returns how many times a thread has blocked (voluntary context switches). A busy-polling thread never does, however
 * slow the machine is.
 */
export const sleepCount = (pid: number, threadName: string): number => {
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const status = readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8");
    if (!status.startsWith(`Name:\t${threadName}\n`)) continue;
    return Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(status)?.[1]);
  }
  throw new Error(`process ${pid} has no thread "${threadName}"`);
};
