/**
 * Where the package is and where its native part lies. Here, and without imports of ours, so that scripts/setup.mjs can
 * know it in a package that comes without that part.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** What the addon is called, without its platform. */
export const addonName = "etcd-ts-native";

/** Platforms that a release has a package for: package.json's napi targets in Node's words. */
export const addonPlatforms: readonly string[] = ["linux-x64-gnu", "linux-arm64-gnu", "darwin-x64", "darwin-arm64"];

/** The npm package that holds the addon for `platform`. */
export function addonPackage(platform: string): string {
  return `${addonName}-${platform}`;
}

/** What to do on `platform` when neither `file` nor its package is there. */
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

/** The name napi-rs gives this platform, such as "linux-x64-gnu". */
export function addonPlatform(): string {
  const base = `${process.platform}-${process.arch}`;
  if (process.platform !== "linux") return base;
  return `${base}-${isGlibc() ? "gnu" : "musl"}`;
}

/** By the libraries that this process has mapped; Node's own report takes 5 ms, in each thread. */
function isGlibc(): boolean {
  try {
    return !readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
  } catch {
    return true;
  }
}

/** The folder of the package.json named "etcd-ts", wherever this file was compiled to. */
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

/** Where a build in this tree puts the addon. */
export function addonFile(): string {
  return join(packageRoot(), "native", "addon", `${addonName}.${addonPlatform()}.node`);
}
