/**
 * Builds the npm packages of a release in .build/release/, or in the empty directory `target`. There is one package per
 * platform with its native addon, and `etcd-ts`, which lists those as optional dependencies so that users need no Rust
 * toolchain.
 *
 *   node dist/scripts/release.js [addon-dir [target]]
 *
 * `addon-dir` holds the addons built on each platform (the .node files that `npm run build` leaves in native/addon/).
 * Without it, only this platform's addon is packaged, which is enough to test the packages:
 *
 *   npm pack .build/release/*     and     npm publish .build/release/<each>, platform packages first
 */
import { chmodSync, cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { addonFile, addonName, addonPackage, addonPlatforms, packageRoot } from "../src/platform/base/index.js";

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

const root = packageRoot();
const defaultTarget = join(root, ".build", "release");
const target = process.argv[3] ?? defaultTarget;
const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as Manifest;

function writeJson(path: string, value: unknown): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${JSON.stringify(value, null, 2)}\n`);
}

/**
 * Returns an addon file's platform: "etcd-ts-native.linux-x64-gnu.node" → "linux-x64-gnu". Throws if it is not a
 * supported platform.
 */
function platformOf(file: string): string | undefined {
  const match = /^(.+)\.([a-z0-9-]+)\.node$/.exec(file);
  if (match === null || match[1] !== addonName) return undefined;
  const platform = match[2]!;
  if (!addonPlatforms.includes(platform)) throw new Error(`${file}: ${platform} is not one of addonPlatforms`);
  return platform;
}

const libcs: Readonly<Record<string, string>> = { gnu: "glibc", musl: "musl" };

/** Writes the package for one platform and returns its name. */
function packPlatform(addonDir: string, file: string, platform: string): string {
  const [os, cpu, abi] = platform.split("-");
  const name = addonPackage(platform);
  const packageDir = join(target, name);
  const libc = abi === undefined ? undefined : libcs[abi];
  writeJson(join(packageDir, "package.json"), {
    name,
    version: manifest.version,
    description: `Native addon of ${manifest.name} for ${platform}`,
    license: manifest.license,
    engines: manifest.engines,
    os: [os],
    cpu: [cpu],
    ...(libc === undefined ? {} : { libc: [libc] }),
    main: file,
    files: [file],
  });
  cpSync(join(addonDir, file), join(packageDir, file));
  return name;
}

/**
 * Writes the server's package: everything listed in `files`, except build output for this platform and paths of this
 * machine. The only script that it keeps is `build`, which compiles the addon on platforms without a prebuilt package.
 */
function packServer(platforms: readonly string[]): void {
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
  for (const path of ["README.md", "LICENSE"])
    if (existsSync(join(root, path))) cpSync(join(root, path), join(packageDir, path));
  for (const command of Object.values(manifest.bin)) stripLocalNodePath(join(packageDir, command));
}

/** Removes the path of this machine's Node binary from a launcher script (see `commandText` in setup.mjs). */
function stripLocalNodePath(path: string): void {
  writeFileSync(path, readFileSync(path, "utf8").replace(/ \|\| \{ \[ -x [^}]*\}/, ""));
  chmodSync(path, 0o755);
}

function main(addonDir: string): void {
  if (!readFileSync(join(root, "CHANGELOG.md"), "utf8").includes(`## ${manifest.version}`))
    process.stderr.write(`release: CHANGELOG.md has no section for ${manifest.version} yet\n`);
  if (target === defaultTarget) rmSync(target, { recursive: true, force: true });
  else if (existsSync(target) && readdirSync(target).length > 0) throw new Error(`${target} is not empty`);
  const platforms = readdirSync(addonDir).flatMap((file) => {
    const platform = platformOf(file);
    return platform === undefined ? [] : [packPlatform(addonDir, file, platform)];
  });
  if (platforms.length === 0) throw new Error(`no ${addonName}.<platform>.node in ${addonDir}`);
  packServer(platforms);
  process.stdout.write(`${[...platforms, manifest.name].map((name) => join(target, name)).join("\n")}\n`);
}

main(process.argv[2] ?? dirname(addonFile()));
