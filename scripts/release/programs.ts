/** Assembles the single-file programs for one architecture. The archive, the image and the .deb all contain them. */
import { linkSync } from "node:fs";
import { join } from "node:path";
import { addonName } from "../../src/platform/base/index.js";
import { noticesOf, type Component, type Notices } from "./components.js";
import { writeFile, writeLicense } from "./host.js";
import { bench, bundles, commands, entryPoints, externalPackages } from "./javascript.js";
import { lmdbAddon } from "./lmdb-addon.js";
import { buildAddon, buildLauncher, buildLoadGenerator, rustComponents } from "./native.js";
import { findNode } from "./node-runtime.js";
import { programFile, type ProgramParts } from "./program-file.js";
import { oncePerArchitecture } from "./release.js";
import { uwsAddon } from "./uws-addon.js";

interface Programs {
  readonly parts: ProgramParts;
  readonly components: readonly Component[];
  readonly notices: Notices;
}

/** Builds the parts of the programs, and writes their SBOM and license texts to the release. */
export const buildPrograms = oncePerArchitecture(async (release, architecture): Promise<Programs> => {
  const node = await findNode(architecture, release.options.nodes.get(architecture.name));
  const launcher = await buildLauncher(release, architecture);
  const addonPath = `native/addon/${addonName}.linux-${architecture.nodeName}-gnu.node`;
  const nativeFiles = [
    { path: addonPath, content: await buildAddon(release, architecture), isNative: true },
    { path: "native/loadgen/load", content: await buildLoadGenerator(release, architecture), isNative: true },
  ];
  const contents = [
    { files: nativeFiles, components: [node.component, ...(await rustComponents(architecture))] },
    await entryPoints(release),
    await bundles(release, architecture, node.path),
    ...(await externalPackages()),
    await bench(),
    await lmdbAddon(release, architecture),
    await uwsAddon(architecture, node.abi),
  ];
  const components = contents.flatMap((each) => each.components);
  const notices = noticesOf(release, components);
  writeFile(release.artifactPath(architecture, "cdx.json"), notices.sbom);
  writeFile(release.artifactPath(architecture, "licenses.txt"), notices.licenses);
  const files = contents.flatMap((each) => each.files);
  return { parts: { launcher, node: node.content, files }, components, notices };
});

/** Writes all commands to `directory` as hard links to one file. */
export function writeLinkedPrograms(directory: string, parts: ProgramParts): void {
  writeFile(join(directory, "etcd"), programFile(parts, "etcd"), 0o755);
  for (const name of commands) if (name !== "etcd") linkSync(join(directory, "etcd"), join(directory, name));
}

/** Writes our license and notice, the third-party licenses and the SBOM to `directory`. */
export function writeNotices(directory: string, { sbom, licenses }: Notices): void {
  writeLicense(directory);
  writeFile(join(directory, "THIRD-PARTY-LICENSES.txt"), licenses);
  writeFile(join(directory, "sbom.cdx.json"), sbom);
}
