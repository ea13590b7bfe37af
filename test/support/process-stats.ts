/** Reads statistics about another process from /proc. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";

/**
 * Returns the process's resident anonymous memory, in bytes. File-backed pages are excluded, because the kernel loads
 * and evicts them at will.
 */
export const anonymousMemoryBytes = (pid: number): number => {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]) * 1024;
};

/** Returns the open sockets, as "socket:[INODE]". A socket that closes during the call is skipped. */
function socketsOf(pid: number): string[] {
  const dir = `/proc/${pid}/fd`;
  const targetOf = (name: string): string => {
    try {
      return readlinkSync(`${dir}/${name}`);
    } catch {
      return "";
    }
  };
  return readdirSync(dir)
    .map(targetOf)
    .filter((target) => target.startsWith("socket:"));
}

export const socketCount = (pid: number): number => socketsOf(pid).length;

/** The last contents of /proc/net/tcp, which takes tens of milliseconds to read. */
let tcpTable = "";

/** Returns which of the processes has the TCP connection over IPv4 from `localPort` to `remotePort`. */
export function connectionOwner(pids: readonly number[], localPort: number, remotePort: number): number | undefined {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, "0");
  // The inode is the seventh field after the two addresses.
  const row = new RegExp(`:${hex(localPort)} \\w+:${hex(remotePort)}(?: +\\S+){6} +(\\d+)`);
  const findOwner = (): number | undefined => {
    const inode = row.exec(tcpTable)?.[1];
    if (inode === undefined) return undefined;
    return pids.find((pid) => existsSync(`/proc/${pid}`) && socketsOf(pid).includes(`socket:[${inode}]`));
  };
  const owner = findOwner();
  if (owner !== undefined) return owner;
  tcpTable = readFileSync("/proc/net/tcp", "latin1");
  return findOwner();
}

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
