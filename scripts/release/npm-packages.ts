/**
 * Builds the npm packages of a release. There is one package per platform with its native addons, and `etcd-ts`, which
 * lists those as optional dependencies so that users need no Rust toolchain. Publish the platform packages first.
 */
import { chmodSync, cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { addonName, addonPackage, addonPlatforms } from "../../src/platform/base/index.js";
import { clientPackageName, writeClientPackage } from "./client-package.js";
import { licenseTextsIn } from "./components.js";
import { jsonText, readJson, ReleaseError, root, run, writeFile, writeLicense } from "./host.js";
import { buildLmdbAddon } from "./lmdb-addon.js";
import { buildAddon } from "./native.js";
import type { Release } from "./release.js";

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly engines: Readonly<Record<string, string>>;
  readonly bin: Readonly<Record<string, string>>;
  readonly files: readonly string[];
  readonly scripts: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
}

/** The binaries of one platform: our own addon, and our build of lmdb's. */
export interface Addons {
  readonly own: Uint8Array;
  readonly lmdb: Uint8Array;
}

const manifest = readJson<Manifest>(join(root, "package.json"));

const libcs: Readonly<Record<string, string>> = { gnu: "glibc", musl: "musl" };

function writeJson(path: string, value: unknown): void {
  writeFile(path, jsonText(value));
}

/** Writes the package for one platform, such as "linux-x64-gnu", and returns its name. */
function packPlatform(target: string, platform: string, addons: Addons): string {
  if (!addonPlatforms.includes(platform)) throw new ReleaseError(`${platform} is not one of addonPlatforms`);
  const file = `${addonName}.${platform}.node`;
  const [os, cpu, abi] = platform.split("-");
  const name = addonPackage(platform);
  const packageDir = join(target, name);
  const libc = abi === undefined ? undefined : libcs[abi];
  writeJson(join(packageDir, "package.json"), {
    name,
    version: manifest.version,
    description: `Native addons of ${manifest.name} for ${platform}`,
    license: manifest.license,
    engines: manifest.engines,
    os: [os],
    cpu: [cpu],
    ...(libc === undefined ? {} : { libc: [libc] }),
    main: file,
    files: [file, "lmdb.node", "NOTICE", "THIRD-PARTY-LICENSES.txt"],
  });
  writeLicense(packageDir);
  writeFile(join(packageDir, file), addons.own);
  writeFile(join(packageDir, "lmdb.node"), addons.lmdb);
  const licenses = ["lmdb", "node-addon-api"].flatMap((each) => licenseTextsIn(join(root, "node_modules", each)));
  writeFile(join(packageDir, "THIRD-PARTY-LICENSES.txt"), licenses.join("\n"));
  return name;
}

/**
 * Writes the server's package: everything listed in `files`, except build output for this platform and paths of this
 * machine. The only script that it keeps is `build`, which compiles the addon on platforms without a prebuilt package.
 */
function packServer(target: string, platforms: readonly string[]): void {
  const packageDir = join(target, manifest.name);
  const { devDependencies: _, ...rest } = manifest as Manifest & Record<string, unknown>;
  const natives = Object.fromEntries(platforms.map((name) => [name, manifest.version]));
  writeJson(join(packageDir, "package.json"), {
    ...rest,
    scripts: { build: manifest.scripts["build"] },
    optionalDependencies: { ...manifest.optionalDependencies, ...natives },
  });
  for (const path of manifest.files.filter((each) => !each.startsWith("!"))) {
    cpSync(join(root, path), join(packageDir, path), {
      recursive: true,
      filter: (from) => !/\.(node|cache)$|\/(target|compiled-for)$/.test(from),
    });
  }
  cpSync(join(root, "README.md"), join(packageDir, "README.md"));
  writeLicense(packageDir);
  for (const command of Object.values(manifest.bin)) stripLocalNodePath(join(packageDir, command));
}

/** Removes the path of this machine's Node binary from a launcher script (see `commandText` in setup.mjs). */
function stripLocalNodePath(path: string): void {
  writeFileSync(path, readFileSync(path, "utf8").replace(/ \|\| \{ \[ -x [^}]*\}/, ""));
  chmodSync(path, 0o755);
}

/** Writes each package to a directory in `target`. `addons` has the binaries of each platform. */
export function writeNpmPackages(target: string, addons: ReadonlyMap<string, Addons>): void {
  const platformPackages = [...addons].map(([platform, addon]) => packPlatform(target, platform, addon));
  packServer(target, platformPackages);
  writeClientPackage(join(target, clientPackageName));
}

export async function buildNpmPackages(release: Release): Promise<void> {
  const addons = new Map<string, Addons>();
  for (const architecture of release.options.architectures)
    addons.set(`linux-${architecture.nodeName}-gnu`, {
      own: await buildAddon(release, architecture),
      lmdb: await buildLmdbAddon(release, architecture),
    });
  const staging = release.stagingDirectory("npm");
  writeNpmPackages(staging, addons);
  // npm records the modes, which were copied from the checkout.
  await run("chmod", ["-R", "u=rwX,go=rX", staging]);
  for (const name of readdirSync(staging))
    await run("npm", ["pack", "--silent", "--pack-destination", release.output], { cwd: join(staging, name) });
}
