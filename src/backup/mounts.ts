/** Detects a directory whose file system is not mounted, so that a backup does not go to the disk under the mount point. */
import { readFile, realpath } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";

/** Paths of the tables of the configured and of the mounted file systems, both in the format of fstab(5). */
export interface MountTables {
  readonly configured: string;
  readonly mounted: string;
}

export const systemMountTables: MountTables = { configured: "/etc/fstab", mounted: "/proc/self/mounts" };

/** Returns the mount points in a table, or null if it cannot be read. */
async function mountPointsIn(table: string): Promise<string[] | null> {
  const text = await readFile(table, "utf8").catch(() => null);
  if (text === null) return null;
  return [...text.matchAll(/^[ \t]*[^#\s]\S*[ \t]+(\/\S+)/gm)].map(([, path]) =>
    resolve(path!.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)))),
  );
}

/** Resolves the symbolic links in a path whose last components may not exist. */
function canonical(path: string): Promise<string> {
  return realpath(path).catch(async () => join(await canonical(dirname(path)), basename(path)));
}

/** Throws if `directory` is on a file system that is configured, but not mounted. */
export async function requireMounted(directory: string, tables: MountTables): Promise<void> {
  const [configured, mounted] = await Promise.all([mountPointsIn(tables.configured), mountPointsIn(tables.mounted)]);
  if (configured === null || mounted === null) return;
  for (const point of configured.filter((each) => !mounted.includes(each))) {
    const [path, parent] = await Promise.all([canonical(resolve(directory)), canonical(point)]);
    if (`${path}/`.startsWith(`${parent}/`) && !mounted.includes(parent))
      throw new Error(`${point} is listed in ${tables.configured}, but is not mounted`);
  }
}
