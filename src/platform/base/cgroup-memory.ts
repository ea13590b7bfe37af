/**
 * Finds the memory limit that control groups impose on this process, under cgroup v1 or v2.
 *
 * `process.constrainedMemory()` reads only the process's own group, so it misses a limit on a parent, such as a
 * Kubernetes pod or a systemd slice.
 */
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** Returns the contents of a file, or null if it cannot be read. */
type ReadFile = (path: string) => string | null;

const v2Root = "/sys/fs/cgroup";
const v1Root = "/sys/fs/cgroup/memory";

/** Returns the lowest limit on the process's group and its ancestors, in bytes, or Infinity if there is none. */
export function cgroupMemoryLimit(read: ReadFile = readIfPresent): number {
  const groups = Array.from((read("/proc/self/cgroup") ?? "").matchAll(/^\d+:([^:]*):(.*)$/gm), ([, names, path]) => ({
    controllers: names!.split(","),
    path: path!,
  }));
  const v1 = groups.find(({ controllers }) => controllers.includes("memory"));
  if (v1 !== undefined) return Math.min(...ancestry(v1Root, v1.path).map((group) => v1Limit(group, read)));
  const v2 = groups.find(({ controllers }) => controllers[0] === "");
  if (v2 !== undefined) return Math.min(...ancestry(v2Root, v2.path).map((group) => v2Limit(group, read)));
  return Infinity;
}

/**
 * Returns the directories of a group and its ancestors. Some may not exist: a container without a cgroup namespace sees
 * the host's path, while its own group is mounted at `root`.
 */
function ancestry(root: string, path: string): string[] {
  const names = path.split("/").filter((name) => name !== "");
  // The group lies outside this cgroup namespace, so no visible group is its ancestor.
  if (names.includes("..")) return [];
  return Array.from({ length: names.length + 1 }, (_, depth) => posix.join(root, ...names.slice(0, depth)));
}

/** memory.stat also reports the limits of ancestors that a container cannot see. */
function v1Limit(group: string, read: ReadFile): number {
  const inherited = /^hierarchical_memory_limit (\d+)$/m.exec(read(`${group}/memory.stat`) ?? "")?.[1];
  return Math.min(parseLimit(read(`${group}/memory.limit_in_bytes`)), parseLimit(inherited));
}

/** Above memory.high, the kernel throttles the process so much that a member would miss its heartbeats. */
function v2Limit(group: string, read: ReadFile): number {
  return Math.min(parseLimit(read(`${group}/memory.max`)), parseLimit(read(`${group}/memory.high`)));
}

/** "No limit" is "max" in v2, and a number close to 2^63 in v1. */
function parseLimit(text: string | null | undefined): number {
  const bytes = Number.parseInt(text ?? "", 10);
  return Number.isSafeInteger(bytes) && bytes >= 0 ? bytes : Infinity;
}

function readIfPresent(path: string): string | null {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return null;
  }
}
