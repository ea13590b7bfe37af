/** Packages the Helm chart. Unlike `helm package`, this is reproducible and needs no Helm. */
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { root, run, writeFile, writeLicense } from "./host.js";
import type { Release } from "./release.js";
import { gzipFile, writeTar } from "./tar.js";

export async function buildChart(release: Release): Promise<void> {
  const staging = release.stagingDirectory("chart");
  const paths = await run("git", ["ls-files", "-z", "scripts/deploy/etcd-ts"]);
  for (const path of paths.split("\0").slice(0, -1))
    writeFile(join(staging, relative("scripts/deploy", path)), readFileSync(join(root, path)));
  writeLicense(join(staging, "etcd-ts"));
  await writeTar(staging, `${staging}.tar`, release.time);
  // Helm's usual name, etcd-ts-VERSION.tgz, is that of the npm package.
  await gzipFile(`${staging}.tar`, join(release.output, `etcd-ts-chart-${release.version}.tgz`));
}
