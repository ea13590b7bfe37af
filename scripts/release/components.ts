/** The third-party software in a release, and the two documents that list it: the SBOM and the license texts. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { jsonText, readJson, ReleaseError, root, sourceDirectory } from "./host.js";
import type { Release } from "./release.js";

export interface Component {
  /** The type of its package URL (https://github.com/package-url/purl-spec). */
  readonly type: "npm" | "cargo" | "golang" | "deb/debian" | "generic";
  readonly name: string;
  readonly version: string;
  /** An SPDX expression, if the package declares one. */
  readonly license?: string;
  /** The digest of a binary that the release includes without building it. */
  readonly sha256?: string;
  readonly licenseTexts: readonly string[];
}

/** Returns the license files of a package, including those of the libraries that it vendors. */
export function licenseTextsIn(directory: string): string[] {
  const entries = readdirSync(directory, { withFileTypes: true }).sort((a, b) => (a.name < b.name ? -1 : 1));
  const texts = entries.flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return entry.name === "node_modules" ? [] : licenseTextsIn(path);
    return /^(licen[cs]e|copying|copyright|notice)(?!.*\.[cm]?[jt]s$)/i.test(entry.name)
      ? [readFileSync(path, "utf8")]
      : [];
  });
  return [...new Set(texts)];
}

export function npmComponent(directory: string): Component {
  const manifest = readJson<{ name: string; version: string; license: string }>(join(directory, "package.json"));
  const { name, version, license } = manifest;
  return { type: "npm", name, version, license, licenseTexts: licenseTextsIn(directory) };
}

const urlOf = ({ type, name, version }: Component): string =>
  `pkg:${type}/${name.replace("@", "%40")}@${encodeURIComponent(version)}`;

function sortedUnique(components: readonly Component[]): Component[] {
  const byUrl = new Map(components.map((component) => [urlOf(component), component]));
  return [...byUrl.keys()].sort().map((url) => byUrl.get(url)!);
}

/** Returns a CycloneDX 1.5 document. */
function sbomText(release: Release, components: readonly Component[]): string {
  const { version, revision, time } = release;
  return jsonText({
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: {
      timestamp: time.toISOString(),
      component: { type: "application", name: "etcd-ts", version, properties: [{ name: "commit", value: revision }] },
    },
    components: sortedUnique(components).map((component) => ({
      type: "library",
      name: component.name,
      version: component.version,
      purl: urlOf(component),
      licenses: component.license && [{ expression: component.license }],
      hashes: component.sha256 && [{ alg: "SHA-256", content: component.sha256 }],
    })),
  });
}

/** Returns the standard text of the declared license, for a package that has no license file. */
function standardText({ name, license = "" }: Component): string {
  if (license.includes("Apache-2.0")) return readFileSync(join(root, "LICENSE"), "utf8");
  if (license === "MIT") return readFileSync(join(sourceDirectory, "mit-license.txt"), "utf8");
  throw new ReleaseError(`${name} has no license file, and the text of its license "${license}" is unknown`);
}

/** Returns the license texts. Components with identical texts share a section. */
function licensesText(components: readonly Component[]): string {
  const sections = new Map<string, string[]>();
  for (const component of sortedUnique(components)) {
    const { name, version, license, licenseTexts } = component;
    const text = (licenseTexts.join("\n\n") || standardText(component)).trim();
    const title = license === undefined ? `${name} ${version}` : `${name} ${version} (${license})`;
    sections.set(text, [...(sections.get(text) ?? []), title]);
  }
  const rule = "=".repeat(80);
  const parts = [...sections].map(([text, titles]) => `${rule}\n${titles.join("\n")}\n${rule}\n\n${text}\n`);
  return ["etcd-ts includes the following third-party software.\n", ...parts].join("\n");
}

export interface Notices {
  readonly sbom: string;
  readonly licenses: string;
}

export function noticesOf(release: Release, components: readonly Component[]): Notices {
  return { sbom: sbomText(release, components), licenses: licensesText(components) };
}
