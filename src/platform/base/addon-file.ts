/**
 * Locates the package root and the native addons. This file imports none of our other modules, so that scripts/setup.mjs
 * can use it in a package that has no addon.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** Name of the addon, without the platform suffix. */
export const addonName = "etcd-ts-native";

/** Platforms for which a release has a prebuilt package. These are package.json's napi targets in Node's naming. */
export const addonPlatforms: readonly string[] = ["linux-x64-gnu", "linux-arm64-gnu", "darwin-x64", "darwin-arm64"];

/** The npm package that holds the addon for `platform`. */
export function addonPackage(platform: string): string {
  return `${addonName}-${platform}`;
}

/** Returns the error message for when neither the addon `file` nor the package for `platform` exists. */
export function addonMissingText(platform: string, file: string): string {
  const build = `Run \`npm run build\` in ${packageRoot()} to build it, which requires Rust (https://rustup.rs)`;
  if (!addonPlatforms.includes(platform)) {
    return `etcd-ts has no prebuilt native addon for ${platform}, only for ${addonPlatforms.join(", ")}. ${build}.`;
  }
  return (
    `the etcd-ts native addon for ${platform} is missing: neither ${file} nor the package ${addonPackage(platform)} was found. ` +
    `Either it was omitted during installation (--omit=optional), or the package was built on another platform. ${build}.`
  );
}

/** Returns napi-rs's name for this platform, such as "linux-x64-gnu". */
export function addonPlatform(): string {
  const base = `${process.platform}-${process.arch}`;
  if (process.platform !== "linux") return base;
  return `${base}-${isGlibc() ? "gnu" : "musl"}`;
}

/**
 * Detects glibc from the libraries that this process has mapped. Node's process report would take 5 ms in each thread.
 */
function isGlibc(): boolean {
  try {
    return !readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
  } catch {
    return true;
  }
}

/** Returns the nearest ancestor directory of this compiled file whose package.json has the name "etcd-ts". */
export function packageRoot(): string {
  for (let dir = dirname(fileURLToPath(import.meta.url)); ; dir = dirname(dir)) {
    const file = join(dir, "package.json");
    if (existsSync(file) && (JSON.parse(readFileSync(file, "utf8")) as { name?: string }).name === "etcd-ts") {
      return dir;
    }
    if (dir === dirname(dir))
      throw new Error("cannot find the package.json of etcd-ts in any parent directory of the compiled files");
  }
}

/** Returns the path at which a local build puts the addon. */
export function addonFile(): string {
  return join(packageRoot(), "native", "addon", `${addonName}.${addonPlatform()}.node`);
}

/** Returns the path at which a local build puts our build of lmdb's addon (scripts/lmdb-addon.mjs). */
export function lmdbAddonFile(): string {
  return join(packageRoot(), "native", "addon", `lmdb.${addonPlatform()}.node`);
}
