/**
 * `npm run release`: builds the artifacts of a release into one directory, and publishes nothing.
 * docs/internals/releases.md describes them. To add an artifact, add its function to `artifacts`.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buildArchives } from "./archive.js";
import { buildChart } from "./chart.js";
import { buildDebianPackages } from "./debian-package.js";
import { progress, ReleaseError, root, sha256 } from "./host.js";
import { buildImages } from "./image.js";
import { buildNpmPackages } from "./npm-packages.js";
import { readOptions, usage } from "./options.js";
import { requireSummary } from "./qualification.js";
import { Release } from "./release.js";

/** Each function writes its files to `release.output`. */
const artifacts: Readonly<Record<string, (release: Release) => Promise<void>>> = {
  archive: buildArchives,
  image: buildImages,
  deb: buildDebianPackages,
  npm: buildNpmPackages,
  chart: buildChart,
};

/** Writes SHA256SUMS, as the last file: a directory without it is the remainder of a failed build. */
function writeChecksums(directory: string): void {
  const names = readdirSync(directory).sort();
  const lines = names.map((name) => `${sha256(readFileSync(join(directory, name)))}  ${name}\n`);
  writeFileSync(join(directory, "SHA256SUMS"), lines.join(""));
}

async function main(args: readonly string[]): Promise<void> {
  const options = readOptions(args, Object.keys(artifacts));
  if (options === undefined) return console.log(usage(Object.keys(artifacts)));
  const summary = options.isQualified ? requireSummary(root) : undefined;
  const release = new Release(options);
  try {
    for (const name of options.artifacts) {
      progress(`building ${name}`);
      await artifacts[name]!(release);
    }
  } finally {
    release.removeStaging();
  }
  if (summary !== undefined) writeFileSync(join(release.output, "qualification.md"), summary);
  writeChecksums(release.output);
  console.log(release.output);
}

try {
  await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof ReleaseError)) throw error;
  progress(error.message);
  process.exitCode = 1;
}
