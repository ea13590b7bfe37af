/** Builds the Debian package from the programs and the files in debian/. */
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { Architecture } from "./architectures.js";
import { copyDocumentation } from "./archive.js";
import { run, sourceDirectory, writeFile } from "./host.js";
import { buildPrograms, writeLinkedPrograms, writeNotices } from "./programs.js";
import type { Release } from "./release.js";

/** The path and mode in the package of each file in debian/. */
const layout = {
  conffiles: ["DEBIAN/conffiles", 0o644],
  postinst: ["DEBIAN/postinst", 0o755],
  prerm: ["DEBIAN/prerm", 0o755],
  postrm: ["DEBIAN/postrm", 0o755],
  copyright: ["usr/share/doc/etcd-ts/copyright", 0o644],
  "lintian-overrides": ["usr/share/lintian/overrides/etcd-ts", 0o644],
  "needrestart.conf": ["etc/needrestart/conf.d/etcd-ts.conf", 0o644],
  "etcd.default": ["etc/default/etcd", 0o644],
  "etcd.service": ["usr/lib/systemd/system/etcd.service", 0o644],
} as const;

const template = (name: string): string => readFileSync(join(sourceDirectory, "debian", name), "utf8");

async function buildPackage(release: Release, architecture: Architecture): Promise<void> {
  const { parts, notices } = await buildPrograms(release, architecture);
  const directory = release.stagingDirectory(`deb-${architecture.name}`);
  writeLinkedPrograms(join(directory, "usr/bin"), parts);
  const documents = join(directory, "usr/share/doc/etcd-ts");
  writeNotices(documents, notices);
  for (const [name, [path, mode]] of Object.entries(layout)) writeFile(join(directory, path), template(name), mode);

  // In Debian's ordering, a tilde makes a prerelease older than the release.
  const version = release.version.replace("-", "~");
  const installedBytes = statSync(join(directory, "usr/bin/etcd")).size;
  const values: Readonly<Record<string, string | number>> = {
    version,
    etcdVersion: release.etcdVersion,
    architecture: architecture.name,
    date: release.time.toUTCString().replace("GMT", "+0000"),
    installedKiB: Math.ceil(installedBytes / 1024),
  };
  const filled = (file: string): string =>
    template(file).replace(/\$\{(\w+)\}/g, (_, name: string) => String(values[name]));
  writeFile(join(directory, "DEBIAN/control"), filled("control"));
  writeFile(join(documents, "changelog.gz"), gzipSync(filled("changelog"), { level: 9 }));
  await copyDocumentation(documents);

  const output = join(release.output, `etcd-ts_${version}_${architecture.name}.deb`);
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(release.time.getTime() / 1000) };
  await run("dpkg-deb", ["--root-owner-group", "-Zgzip", "-z6", "--build", directory, output], { env });
}

export async function buildDebianPackages(release: Release): Promise<void> {
  for (const architecture of release.options.architectures) await buildPackage(release, architecture);
}
