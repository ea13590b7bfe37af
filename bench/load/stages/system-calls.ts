/**
 * Records when the servers read and write their sockets and WAL files, with the kernel's tracepoints and `perf record`.
 * This works for any server, and adds about a microsecond to each traced call.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { runForOutput } from "../programs.js";

const operations = {
  read: ["read", "readv", "recvfrom", "recvmsg"],
  write: ["write", "writev", "sendto", "sendmsg", "pwrite64", "pwritev", "pwritev2"],
  sync: ["fsync", "fdatasync"],
} as const;

type Operation = keyof typeof operations;
const operationByName = new Map<string, Operation>(
  Object.entries(operations).flatMap(([operation, names]) =>
    names.map((name) => [name, operation as Operation] as const),
  ),
);
const scriptMsMax = 60_000;

/** What a file descriptor refers to. */
export type Channel =
  | { readonly kind: "wal" }
  | { readonly kind: "socket"; readonly localPort: number; readonly remotePort: number };

/** A successful call on a WAL file or a TCP socket. Times are in µs since the epoch. */
export interface SystemCall {
  readonly pid: number;
  readonly operation: Operation;
  readonly channel: Channel;
  readonly bytes: number;
  readonly beginUs: number;
  readonly endUs: number;
}

/** Channels by "PID/FD". */
export type Channels = ReadonlyMap<string, Channel>;

/** Returns the WAL files and TCP sockets that the processes have open. */
export function openChannels(pids: readonly number[]): Channels {
  const sockets = new Map<string, Channel>();
  for (const line of readFileSync("/proc/net/tcp", "utf8").trim().split("\n").slice(1)) {
    const fields = line.trim().split(/\s+/);
    const portOf = (field: number): number => Number.parseInt(fields[field]!.split(":")[1]!, 16);
    sockets.set(`socket:[${fields[9]}]`, { kind: "socket", localPort: portOf(1), remotePort: portOf(2) });
  }
  const channels = new Map<string, Channel>();
  for (const pid of pids) {
    for (const fd of readdirSync(`/proc/${pid}/fd`)) {
      const target = targetOf(`/proc/${pid}/fd/${fd}`);
      const channel = target.includes("/member/wal/") ? ({ kind: "wal" } as const) : sockets.get(target);
      if (channel !== undefined) channels.set(`${pid}/${fd}`, channel);
    }
  }
  return channels;
}

function targetOf(link: string): string {
  try {
    return readlinkSync(link);
  } catch {
    // The descriptor has been closed.
    return "";
  }
}

/**
 * Starts recording to `file`. Returns a function that stops the recording, or the reason why perf cannot record, such as
 * missing privileges.
 */
export async function startRecording(pids: readonly number[], file: string): Promise<(() => Promise<void>) | string> {
  const events = [...operationByName.keys()].map((name) => `syscalls:sys_enter_${name},syscalls:sys_exit_${name}`);
  const args = [
    "record",
    "-q",
    "-B",
    "-N",
    "-k",
    "CLOCK_MONOTONIC",
    "-e",
    events.join(),
    "-p",
    pids.join(),
    "-o",
    file,
  ];
  // perf records while its command runs, so cat's echo shows that it has started, and closing cat's input stops it.
  const perf = spawn("perf", [...args, "--", "cat"]);
  let stderr = "";
  perf.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  const ended = once(perf, "close").then(
    () => `perf record failed: ${stderr.trim()}`,
    (error: Error) => `cannot run perf: ${error.message}`,
  );
  // If perf exits without reading its input, `ended` reports why.
  perf.stdin.on("error", () => {}).write("\n");
  const stop = async (): Promise<void> => {
    perf.stdin.end();
    await ended;
  };
  return await Promise.race([ended, once(perf.stdout, "data").then(() => stop)]);
}

/** Returns the recorded calls, ordered by their end. */
export async function readRecording(file: string, channels: Channels): Promise<SystemCall[]> {
  const text = await runForOutput(
    "perf",
    ["script", "-i", file, "--ns", "-F", "pid,tid,time,event,trace"],
    scriptMsMax,
  );
  return parseRecording(text, channels, monotonicOriginUs());
}

/** Returns the time since the epoch at which the monotonic clock was zero. */
function monotonicOriginUs(): number {
  const estimate = (): number => {
    // Date.now() is exact only at the moment when it changes.
    const nextMs = Date.now() + 1;
    while (Date.now() < nextMs);
    return nextMs * 1000 - Number(process.hrtime.bigint()) / 1000;
  };
  // Preemption can only make an estimate too low.
  return Math.max(...Array.from({ length: 10 }, estimate));
}

/** Parses the output of `perf script`, whose times count from `originUs`. */
export function parseRecording(text: string, channels: Channels, originUs: number): SystemCall[] {
  const calls: SystemCall[] = [];
  const entered = new Map<string, { readonly channel: Channel | undefined; readonly beginUs: number }>();
  for (const match of text.matchAll(/^ *(\d+)\/(\d+) +([\d.]+): +syscalls:sys_(enter|exit)_(\w+): (.*)$/gm)) {
    const [, pid = "", thread = "", seconds, edge, name = "", rest = ""] = match;
    const us = originUs + Number(seconds) * 1e6;
    if (edge === "enter") {
      // perf prints "fd=32" instead of "fd: 0x20" if the kernel's format is newer than perf.
      const fd = Number(/\bfd(?:: |=)(\w+)/.exec(rest)?.[1]);
      entered.set(thread, { channel: channels.get(`${pid}/${fd}`), beginUs: us });
      continue;
    }
    const { channel, beginUs = 0 } = entered.get(thread) ?? {};
    entered.delete(thread);
    const bytes = Number(BigInt.asIntN(64, BigInt(rest)));
    if (channel === undefined || bytes < 0) continue;
    calls.push({ pid: Number(pid), operation: operationByName.get(name)!, channel, bytes, beginUs, endUs: us });
  }
  return calls;
}
