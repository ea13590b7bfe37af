/**
 * Runs a program under control group limits: real ones in a private child of this process's group, or mock limit files
 * in a private mount namespace. No other group is changed.
 */
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** A private control group with a memory limit and no swap. The kernel kills a process that exceeds it. */
export class MemoryCgroup {
  readonly #path: string;

  private constructor(path: string) {
    this.#path = path;
  }

  /** Returns null if this process may not create such a group. */
  static create(limitBytes: number): MemoryCgroup | null {
    const groups = readFileSync("/proc/self/cgroup", "utf8");
    const v1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1];
    const parent = v1 === undefined ? /^0::(.*)$/m.exec(groups)?.[1] : join("memory", v1);
    if (parent === undefined) return null;
    const path = join("/sys/fs/cgroup", parent, `etcd-ts-test-${randomUUID()}`);
    try {
      mkdirSync(path);
    } catch {
      return null;
    }
    const [limitFile, swapFile] =
      v1 === undefined ? ["memory.max", "memory.swap.max"] : ["memory.limit_in_bytes", "memory.swappiness"];
    if (!existsSync(join(path, limitFile))) {
      rmdirSync(path);
      return null;
    }
    writeFileSync(join(path, limitFile), String(limitBytes));
    if (existsSync(join(path, swapFile))) writeFileSync(join(path, swapFile), "0");
    return new MemoryCgroup(path);
  }

  /** Returns a command that runs `command` in this group. */
  wrap(command: readonly string[]): string[] {
    return ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.#path, ...command];
  }

  /** Removes the group. Its processes must have exited. */
  remove(): void {
    rmdirSync(this.#path);
  }
}

const privateMounts = ["unshare", "--mount", ...(process.getuid?.() === 0 ? [] : ["--map-root-user"])];

/** Returns whether `withMockLimits` works on this machine. */
export const canMockLimits = (): boolean => spawnSync("env", [...privateMounts, "true"]).status === 0;

/** Returns a command that runs `command` as if it were in a cgroup v2 container with these limits. Nothing enforces them. */
export function withMockLimits(
  { memoryBytes, cores }: { readonly memoryBytes?: number; readonly cores?: number },
  command: readonly string[],
): string[] {
  const script = `mount -t tmpfs none /sys/fs/cgroup
    echo cpu memory > /sys/fs/cgroup/cgroup.controllers
    echo ${memoryBytes ?? "max"} > /sys/fs/cgroup/memory.max
    echo ${cores === undefined ? "max" : cores * 100_000} 100000 > /sys/fs/cgroup/cpu.max
    echo 0::/ > /sys/fs/cgroup/self
    mount --bind /sys/fs/cgroup/self /proc/$$/cgroup
    exec "$@"`;
  return [...privateMounts, "sh", "-ec", script, "sh", ...command];
}
