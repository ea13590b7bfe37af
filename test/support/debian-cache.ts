/** Unpacks a Debian package and its missing dependencies into the test cache. Nothing is installed on the system. */
import { execFile, spawnSync } from "node:child_process";
import { mkdir, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cached } from "./etcd-cache.js";

const run = promisify(execFile);

function unpack(name: string): Promise<string> {
  requireExtendedTier(name);
  return cached(`debian-${name}`, async (directory) => {
    // Private package lists are always current and do not require root.
    const lists = join(directory, "lists");
    await mkdir(join(lists, "partial"), { recursive: true });
    const options = ["-o", `Dir::State::Lists=${lists}`, "-o", `Dir::Cache=${lists}`, "-o", "APT::Sandbox::User=root"];
    const apt = (...args: string[]) => run("apt-get", [...options, ...args], { cwd: directory });
    await apt("update");
    const { stdout } = await apt("install", "--simulate", "--reinstall", "--no-install-recommends", name);
    await apt("download", ...Array.from(stdout.matchAll(/^Inst (\S+)/gm), ([, each]) => each!));
    for (const file of await readdir(directory))
      if (file.endsWith(".deb")) await run("dpkg", ["--extract", file, "."], { cwd: directory });
    await rm(lists, { recursive: true });
  });
}

function libraryPath(root: string): string {
  const triplet = `${process.arch === "arm64" ? "aarch64" : "x86_64"}-linux-gnu`;
  return `${root}/usr/lib/${triplet}:${root}/lib/${triplet}`;
}

/** Returns the command that runs the package's program of the same name in /usr/sbin; null on a system without apt. */
export async function debianDaemon(name: string): Promise<readonly string[] | null> {
  requireExtendedTier(name);
  if (spawnSync("apt-get", ["--version"]).status !== 0) return null;
  const root = await unpack(name);
  return ["env", `LD_LIBRARY_PATH=${libraryPath(root)}`, join(root, "usr", "sbin", name)];
}

/** Returns the variables with which the programs of the packages can be run by name. */
export async function debianPrograms(...names: string[]): Promise<{ PATH: string; LD_LIBRARY_PATH: string }> {
  const roots = await Promise.all(names.map(unpack));
  const directories = roots.flatMap((root) => [join(root, "usr", "bin"), join(root, "usr", "sbin")]);
  const PATH = [...directories, process.env["PATH"], "/usr/sbin", "/sbin"].join(":");
  return { PATH, LD_LIBRARY_PATH: roots.map(libraryPath).join(":") };
}
