/** Inspects the volume that holds, or will hold, one of a member's directories. It writes nothing. */
import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { volumeSpaceSync } from "../../../storage/backend/index.js";
import { findMount, type Mount } from "./mounts.js";
import { membersOn } from "./running-members.js";

export interface Volume {
  /** The directory in which the check runs: the member's directory or, if that does not exist, its nearest ancestor. */
  readonly path: string;
  readonly exists: boolean;
  /** Identifies the file system. */
  readonly id: number;
  /** Null if the operating system does not list its mounts. */
  readonly mount: Mount | null;
  /** Both are null if the file system reports no size. */
  readonly freeBytes: number | null;
  readonly volumeBytes: number | null;
  /** Process IDs of the running members that use the same disk. */
  readonly memberPids: readonly number[];
}

const mountInfoPath = "/proc/self/mountinfo";

/** Throws if `directory` is a file, or is inaccessible. */
export function inspectVolume(directory: string): Volume {
  const existing = nearestExisting(directory);
  const path = realpathSync(existing);
  const stats = statSync(path);
  if (!stats.isDirectory()) throw new Error(`${existing} is not a directory`);
  const mount = existsSync(mountInfoPath) ? findMount(readFileSync(mountInfoPath, "utf8"), path) : null;
  const { freeBytes, volumeBytes } = volumeSpaceSync(path);
  const hasSize = Number.isFinite(volumeBytes);
  return {
    path,
    exists: existing === directory,
    id: stats.dev,
    mount,
    freeBytes: hasSize ? freeBytes : null,
    volumeBytes: hasSize ? volumeBytes : null,
    memberPids: mount === null ? [] : membersOn(mount.device),
  };
}

function nearestExisting(path: string): string {
  return statSync(path, { throwIfNoEntry: false }) === undefined ? nearestExisting(dirname(path)) : path;
}
