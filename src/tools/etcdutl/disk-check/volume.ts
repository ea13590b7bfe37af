/** Inspects the volume that holds, or will hold, one of a member's directories. It writes nothing. */
import { existsSync, lstatSync, readdirSync, readFileSync, readlinkSync, realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { volumeSpaceSync } from "../../../storage/backend/index.js";
import { findMount, isInMemory, type Mount } from "./mounts.js";
import { membersOn } from "./running-members.js";

export interface Volume {
  /**
   * The directory in which the check runs: the member's directory or, if that does not exist, its nearest ancestor. If a
   * link or mount inside the member's directory puts the files on another file system, it is a directory there.
   */
  readonly path: string;
  readonly exists: boolean;
  /** Identifies the file system. */
  readonly id: number;
  /** Null if the operating system does not list its mounts. */
  readonly mount: Mount | null;
  /** Whether data stays in memory even after fdatasync. */
  readonly isInMemory: boolean;
  /** Both are null if the file system reports no size. */
  readonly freeBytes: number | null;
  readonly volumeBytes: number | null;
  /** Process IDs of the running members that use the same disk. */
  readonly memberPids: readonly number[];
  /** Names of the scratch directories of other checks, which are running or could not remove them. */
  readonly otherScratch: readonly string[];
}

export const scratchPrefix = ".etcdutl-disk-check-";

const mountInfoPath = "/proc/self/mountinfo";

/** Inspects the volume of `fileDirectory`, which is at or below `directory`. Throws if a member could not use the path. */
export function inspectVolume(directory: string, fileDirectory: string): Volume {
  const [outer, inner] = [nearestExisting(directory), nearestExisting(fileDirectory)];
  // Stay out of the member's own subdirectories if possible.
  const existing = statSync(inner).dev === statSync(outer).dev ? outer : inner;
  const path = realpathSync(existing);
  const stats = statSync(path);
  const mountInfo = existsSync(mountInfoPath) ? readFileSync(mountInfoPath, "utf8") : "";
  const mount = findMount(mountInfo, path);
  const { freeBytes, volumeBytes } = volumeSpaceSync(path);
  const hasSize = Number.isFinite(volumeBytes);
  return {
    path,
    exists: outer === directory,
    id: stats.dev,
    mount,
    isInMemory: mount !== null && (isInMemory(mount) || isBackedByMemory(mount, mountInfo)),
    freeBytes: hasSize ? freeBytes : null,
    volumeBytes: hasSize ? volumeBytes : null,
    memberPids: mount === null ? [] : membersOn(mount.device),
    otherScratch: readdirSync(path).filter((name) => name.startsWith(scratchPrefix)),
  };
}

/** Returns the nearest existing directory at or above `path`. Throws if a file or a dangling link is in its place. */
function nearestExisting(path: string): string {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isDirectory()) return path;
  if (stats !== undefined) throw new Error(`${path} is not a directory`);
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return nearestExisting(dirname(path));
  throw new Error(`${path} is a symbolic link to ${readlinkSync(path)}, which does not exist`);
}

/** Returns whether `mount` is on a loop device whose backing file is in memory. */
function isBackedByMemory({ device }: Mount, mountInfo: string): boolean {
  const attribute = `/sys/dev/block/${device}/loop/backing_file`;
  if (!existsSync(attribute)) return false;
  const file = readFileSync(attribute, "utf8").trimEnd();
  // In a container, the path may refer to the host's file system.
  const backing = existsSync(file) ? findMount(mountInfo, file) : null;
  return backing !== null && isInMemory(backing);
}
