/**
 * Builds the release archive. It has the name and layout of etcd's, because installers derive both from etcd's version.
 * The Dockerfile, which builds an image from it, is copied next to it.
 */
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { root, run, sourceDirectory, writeFile } from "./host.js";
import { programFile } from "./program-file.js";
import { buildPrograms, writeNotices } from "./programs.js";
import type { Release } from "./release.js";
import { gzipFile, writeTar } from "./tar.js";

/** Copies the manual, the pages at the top level to which it links, the alerts and the dashboard. */
export async function copyDocumentation(directory: string): Promise<void> {
  const paths = await run("git", ["ls-files", "-z", "docs", ":(glob)*.md"]);
  for (const path of paths.split("\0").slice(0, -1)) writeFile(join(directory, path), readFileSync(join(root, path)));
  for (const name of ["alerts.yml", "dashboard.json"])
    writeFile(join(directory, "monitoring", name), readFileSync(join(root, "scripts", "monitoring", name)));
}

export async function buildArchives(release: Release): Promise<void> {
  for (const architecture of release.options.architectures) {
    const { parts, notices } = await buildPrograms(release, architecture);
    const name = `etcd-v${release.etcdVersion}-linux-${architecture.name}`;
    const staging = release.stagingDirectory(name);
    const directory = join(staging, name);
    // These are not links, because tar cannot extract a link without its target, and installers extract single files.
    for (const command of ["etcd", "etcdctl", "etcdutl"])
      writeFile(join(directory, command), programFile(parts, command), 0o755);
    symlinkSync("etcdctl", join(directory, "etcd-bench"));
    writeNotices(directory, notices);
    await copyDocumentation(directory);
    await writeTar(staging, `${staging}.tar`, release.time);
    await gzipFile(`${staging}.tar`, join(release.output, `${name}.tar.gz`));
  }
  writeFile(join(release.output, "Dockerfile"), readFileSync(join(sourceDirectory, "Dockerfile")));
}
