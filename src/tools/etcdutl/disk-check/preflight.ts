/** Checks the volumes before anything is written: their free space, and circumstances that affect the result. */
import { bytesText } from "../../../platform/base/index.js";
import { volumeShares } from "../../../storage/backend/index.js";
import { CommandError, ExitCode } from "../../cli/index.js";
import { databaseBytesMax } from "./database-load.js";
import type { Role } from "./messages.js";
import { durabilityCaveat } from "./mounts.js";
import type { Volume } from "./volume.js";

type Volumes = Readonly<Record<Role, Volume>>;

/** The current segment, the spare one, and one that is being released. */
const walSegmentsMax = 3;

/** Throws unless each volume has room for the check's files, plus the space that a running member needs. */
export function requireFreeSpace({ wal, data }: Volumes): void {
  for (const { id, path, freeBytes, volumeBytes } of [wal, data]) {
    if (freeBytes === null || volumeBytes === null) continue;
    const { segmentBytes, headroomBytes } = volumeShares(volumeBytes);
    const ownBytes = (id === wal.id ? walSegmentsMax * segmentBytes : 0) + (id === data.id ? databaseBytesMax : 0);
    if (freeBytes >= ownBytes + headroomBytes) continue;
    const needs = `the check writes up to ${bytesText(ownBytes)} and must leave ${bytesText(headroomBytes)} free`;
    throw new CommandError(
      ExitCode.Io,
      `not enough free space in ${path}: ${bytesText(freeBytes)} is available, but ${needs}`,
    );
  }
}

export function volumeWarnings(volumes: Volumes, directories: Readonly<Record<Role, string>>): string[] {
  const warnings = (["data", "wal"] as const).flatMap((role) => {
    const { path, exists, mount, memberPids, otherScratch } = volumes[role];
    const caveat = mount === null ? "is on an unknown file system, which may not be durable" : durabilityCaveat(mount);
    return [
      !exists &&
        `${directories[role]} does not exist, so the check uses ${path}. Mount the member's volume first if it has one.`,
      caveat !== null && `${path} ${caveat}.`,
      memberPids.length > 0 &&
        `A running member (PID ${memberPids.join(", ")}) uses the disk of ${path}. The check slows it down, and its writes affect the results.`,
      otherScratch.length > 0 &&
        `${path} holds the files of another check: ${otherScratch.join(", ")}. If that check is still running, it affects the results. Otherwise, delete them.`,
    ];
  });
  return [...new Set(warnings.filter((warning) => warning !== false))];
}
