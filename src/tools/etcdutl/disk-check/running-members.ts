/** Finds running etcd-ts and etcd members that use a disk, through Linux's /proc and /sys. */
import { existsSync, readdirSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { findMount } from "./mounts.js";

/** Matches the path of a member's database or WAL segment. */
const memberFile = /\/member\/snap\/db$|\/[0-9a-f]{16}-[0-9a-f]{8,16}\.(wal|seg)$/;

/** Returns `fallback` if `read` fails. Processes exit at any time, and those of other users are partly hidden. */
function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read();
  } catch {
    return fallback;
  }
}

/** Returns the IDs of the member processes that have files on `device`, or on another partition of its disk. */
export function membersOn(device: string): number[] {
  const disk = diskOf(device);
  const locks = orElse(() => readFileSync("/proc/locks", "utf8"), "");
  const pids = orElse(() => readdirSync("/proc"), []).filter((name) => /^\d+$/.test(name) && isMember(name));
  const usesDisk = (pid: string): boolean =>
    [...lockedDevices(locks, pid), ...openDevices(pid)].some((used) => diskOf(used) === disk);
  return pids.filter(usesDisk).map(Number);
}

function isMember(pid: string): boolean {
  const args = orElse(() => readFileSync(`/proc/${pid}/cmdline`, "utf8"), "").split("\0");
  // The program of etcd-ts follows Node.js and its options.
  const programs = args.filter((arg) => !arg.startsWith("-")).slice(0, 2);
  return programs.some((program) => basename(program) === "etcd");
}

/** Returns the devices on which the process holds a lock. Unlike its open files, these are visible to every user. */
function lockedDevices(locks: string, pid: string): string[] {
  const held = locks.matchAll(new RegExp(` ${pid} ([0-9a-f]+):([0-9a-f]+):\\d+ `, "g"));
  return [...held].map(([, major, minor]) => `${parseInt(major!, 16)}:${parseInt(minor!, 16)}`);
}

/** Returns the devices of the process's database and WAL. /proc/locks does not name the owner of etcd's WAL locks. */
function openDevices(pid: string): string[] {
  const mountInfo = orElse(() => readFileSync(`/proc/${pid}/mountinfo`, "utf8"), "");
  return orElse(() => readdirSync(`/proc/${pid}/fd`), [])
    .map((fd) => orElse(() => readlinkSync(`/proc/${pid}/fd/${fd}`), ""))
    .filter((path) => memberFile.test(path))
    .flatMap((path) => findMount(mountInfo, path)?.device ?? []);
}

/** Returns an identifier that all partitions of one disk share. */
function diskOf(device: string): string {
  const path = orElse(() => realpathSync(`/sys/dev/block/${device}`), null);
  if (path === null) return device;
  return existsSync(join(path, "partition")) ? dirname(path) : path;
}
