/** Describes the benchmark machine, and reads CPU and memory usage from /proc. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statfsSync } from "node:fs";
import { cpus, loadavg, release, totalmem } from "node:os";
import { setTimeout as delay } from "node:timers/promises";

/** Description of the machine, printed before the results. */
export interface Machine {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGiB: number;
  readonly kernel: string;
  readonly node: string;
  readonly fileSystem: string;
  readonly loadAverage: number;
}

const ticksPerSecond = 100;
const tmpfsMagic = 0x0102_1994;

export function describeMachine(dir: string): Machine {
  return {
    cpu: cpus()[0]?.model.trim() ?? "unknown",
    cores: cpus().length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    kernel: release(),
    node: process.version,
    fileSystem: fileSystemOf(dir),
    loadAverage: loadavg()[0] ?? 0,
  };
}

export function machineText({ cpu, cores, memoryGiB, kernel, node, fileSystem }: Machine): string {
  return `${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node ${node}, ${fileSystem}`;
}

/** Returns whether the directory is on tmpfs, where results say nothing about a disk. */
export function isMemoryFileSystem(dir: string): boolean {
  return statfsSync(dir).type === tmpfsMagic;
}

function fileSystemOf(dir: string): string {
  try {
    const text = execFileSync("df", ["--output=source,fstype", dir], { encoding: "utf8" });
    return text.trim().split("\n").at(-1)!.split(/\s+/).join(" ");
  } catch {
    return "unknown";
  }
}

/** CPU seconds that all processes and the kernel have used since boot. */
export function busySeconds(): number {
  const fields = readFileSync("/proc/stat", "utf8").split("\n", 1)[0]!.split(/\s+/).slice(1).map(Number);
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = fields;
  return (user + nice + system + irq + softirq) / ticksPerSecond;
}

/** Returns utime + stime of a whole process, including threads that have exited. */
export function processCpuSeconds(pid: number | "self"): number {
  const text = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

export function cpuSecondsOf(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + processCpuSeconds(pid), 0);
}

/** Returns the bytes that the processes have written directly or dirtied in the page cache since they started. */
export function diskBytesWrittenBy(pids: readonly number[]): number {
  const of = (pid: number): number => Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, "utf8"))?.[1]);
  return pids.reduce((sum, pid) => sum + of(pid), 0);
}

/** Returns the scheduler's account of each thread's CPU time in nanoseconds, by thread ID. */
export function threadCpuNs(pid: number): Map<number, number> {
  const times = new Map<number, number>();
  for (const id of readdirSync(`/proc/${pid}/task`)) {
    try {
      times.set(Number(id), Number.parseInt(readFileSync(`/proc/${pid}/task/${id}/schedstat`, "utf8"), 10));
    } catch {
      // The thread has exited.
    }
  }
  return times;
}

/**
 * Returns the CPU time of some processes during an interval. The sum over their threads has nanosecond resolution, but
 * misses threads that exited. `tickSeconds`, from utime and stime, includes those, but each of the two can be off by a
 * tick per process. It is used only if it shows that the sum is incomplete.
 */
export function preciseCpuSeconds(
  threads: readonly { readonly cpuNs: number }[],
  tickSeconds: number,
  processCount: number,
): number {
  const sum = threads.reduce((all, { cpuNs }) => all + cpuNs, 0) / 1e9;
  return tickSeconds - sum > (2 * processCount) / ticksPerSecond ? tickSeconds : sum;
}

/** Resident memory in MiB: the total, and the anonymous part, which is not backed by files. */
export interface ResidentMiB {
  readonly total: number;
  readonly anonymous: number;
}

export function residentMiB(pid: number): ResidentMiB {
  const text = readFileSync(`/proc/${pid}/status`, "utf8");
  const of = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1] ?? 0) / 1024;
  return { total: of("VmRSS"), anonymous: of("RssAnon") };
}

/** Time to wait after a start or the last put, so that commits finish and an idle server releases memory. */
const idleWaitMs = 5000;

/** Waits for the process to become idle, then returns its resident memory. */
export async function idleResidentMiB(pid: number): Promise<ResidentMiB> {
  await delay(idleWaitMs);
  return residentMiB(pid);
}
