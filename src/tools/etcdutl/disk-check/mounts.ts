/** Finds the mount that holds a directory, and describes what its type and options mean for durability. */

export interface Mount {
  /** The device number, as "major:minor". */
  readonly device: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

/** Returns the mount that holds `path`, which must have no symbolic links. `mountInfo` is /proc/self/mountinfo. */
export function findMount(mountInfo: string, path: string): Mount | null {
  let found: { readonly point: string; readonly mount: Mount } | null = null;
  for (const line of mountInfo.split("\n")) {
    const [, , device = "", , escaped, ...rest] = line.split(" ");
    if (escaped === undefined) continue;
    const point = escaped.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
    if (point !== "/" && !`${path}/`.startsWith(`${point}/`)) continue;
    // The root file system may be listed after the mounts on it. Any other later mount hides the earlier ones.
    if (point === "/" && found !== null && found.point !== "/") continue;
    const [type = "", source = "", options = ""] = rest.slice(rest.indexOf("-") + 1);
    found = { point, mount: { device, type, source, options: options.split(",") } };
  }
  return found?.mount ?? null;
}

/** Returns whether data stays in memory even after fdatasync. */
export function isInMemory({ type, source, options }: Mount): boolean {
  if (/^(tmpfs|ramfs|devtmpfs|rootfs|hugetlbfs)$/.test(type) || /^\/dev\/z?ram\d/.test(source)) return true;
  return type === "overlay" && options.some((option) => option === "volatile" || option === "fsync=volatile");
}

/** Returns a reason to doubt that data on this mount is durable, or null if none is known. */
export function durabilityCaveat({ type, source, options }: Mount): string | null {
  if (type === "overlay") return "is on an overlay file system, whose contents are normally deleted with the container";
  if (/^(nfs|cifs|smb|9p|virtiofs|fuse)/.test(type)) {
    return `is on ${type}, where durability depends on another process or host`;
  }
  if (source.startsWith("/dev/loop")) return "is on a loop device, which is only as durable as its backing file";
  if (options.includes("nobarrier") || options.includes("barrier=0")) {
    return "is mounted without write barriers, which is safe only if the disk's cache survives a power failure";
  }
  return null;
}
