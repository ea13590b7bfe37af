/**
 * Decides whether this process may use the blocks that ext4 reserves for one user, by default root. `statfs` excludes
 * them from the available blocks regardless of the caller.
 */
import { readFileSync, type StatsFs } from "node:fs";

const ext4Type = 0xef53;
/** Maximum number of free blocks that ext4 keeps for its metadata. Not even root can use them. */
const metadataBlocksMax = 4096;

/** The result of `ownsReserve` by device number. */
const ownedReserves = new Map<number, boolean>();

/** Returns the number of blocks that this process can allocate on a device. */
export function usableBlocks({ type, bavail, bfree }: StatsFs, device: number): number {
  if (type !== ext4Type) return bavail;
  if (!ownedReserves.has(device)) {
    const identity = { uid: process.geteuid!(), uidMap: readOwn("uid_map"), mountInfo: readOwn("mountinfo") };
    ownedReserves.set(device, ownsReserve(device, identity));
  }
  return ownedReserves.get(device) === true ? Math.max(bavail, bfree - metadataBlocksMax) : bavail;
}

/** Returns a file of /proc/self, or "" if the host hides it. */
function readOwn(name: string): string {
  try {
    return readFileSync(`/proc/self/${name}`, "utf8");
  } catch {
    return "";
  }
}

/** Returns whether a device's blocks are reserved for a process with this user ID and these files in /proc. */
export function ownsReserve(
  device: number,
  { uid, uidMap, mountInfo }: { readonly uid: number; readonly uidMap: string; readonly mountInfo: string },
): boolean {
  // The root of a user namespace is an ordinary user to the file system.
  if (!/^\s*0\s+0\s+4294967295\s*$/.test(uidMap)) return false;
  const [major, minor] = [(device >>> 8) & 0xfff, (device & 0xff) | ((device >>> 12) & 0xfff00)];
  const mount = mountInfo.split("\n").find((line) => line.split(" ")[2] === `${major}:${minor}`);
  return mount !== undefined && uid === Number(/,resuid=(\d+)/.exec(mount)?.[1] ?? 0);
}
