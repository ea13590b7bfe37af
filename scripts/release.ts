/**
 * Makes the packages of a release in .build/release/, or in `target`, an empty folder: `etcd-ts`, and one package for
 * each platform with its native part, which `etcd-ts` names as optional, so that who installs it needs no Rust.
 *
 *   node dist/scripts/release.js [folder [target]]
 *
 * `folder` holds the addons that were built on each platform (native/addon/*.node of an `npm run build` there);
 * without it, there is only this platform's, which is enough to try the packages:
 *
 *   npm pack .build/release/*     and     npm publish .build/release/<each>, platforms first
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

/** "etcd-ts-native.linux-x64-gnu.node" → "linux-x64-gnu". Throws for a platform that no user is told of. */
function platformOf(file: string): string | undefined {
  const match = /^(.+)\.([a-z0-9-]+)\.node$/.exec(file);
  if (match === null || match[1] !== addonName) return undefined;
  const platform = match[2]!;
  if (!addonPlatforms.includes(platform)) throw new Error(`${file}: ${platform} is not one of addonPlatforms`);
  return platform;
}

const libcs: Readonly<Record<string, string>> = { gnu: "glibc", musl: "musl" };

/** One platform's package; returns its name. */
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
 * The server's package: what `files` names, without what was built for this platform or knows of this machine. The one
 * script that it keeps builds the native part where no package has it.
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

/** Takes out where Node lies on this machine (see commandText in setup.mjs). */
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
