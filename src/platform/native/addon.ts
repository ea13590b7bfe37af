/**
 * Loads the addon, from this source tree if it was built here, and otherwise from the npm package for this platform.
 *
 *   native/addon/etcd-ts-native.<platform>.node   written by scripts/setup.mjs
 *   etcd-ts-native-<platform>                     optional dependency with the same file, built by scripts/release/
 *
 * Thread: any. All threads share one instance of the addon, including its static variables.
 */
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { addonFile, addonMissingText, addonPackage, addonPlatform } from "../base/index.js";

function load(): unknown {
  const require = createRequire(import.meta.url);
  const file = addonFile();
  if (existsSync(file)) return require(file) as unknown;
  const platform = addonPlatform();
  try {
    return require(addonPackage(platform)) as unknown;
  } catch (cause) {
    throw new Error(addonMissingText(platform, file), { cause });
  }
}

/** The addon's exports. Each file in this directory declares the types of the exports that it wraps. */
export const addon: unknown = load();
