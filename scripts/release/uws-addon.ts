/** Selects the one prebuilt binary of uWebSockets.js that a program needs. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Architecture } from "./architectures.js";
import { npmComponent } from "./components.js";
import { fetchPackage, readJson, ReleaseError, root, sha256, sourceDirectory } from "./host.js";
import type { Contents } from "./javascript.js";

interface LockFile {
  readonly packages: Readonly<Record<string, { readonly version: string; readonly integrity: string }>>;
}

const installed = (name: string): string => join(root, "node_modules", name);

/** Returns the directory of a package in package-lock.json. npm installs only those for the host's architecture. */
async function lockedPackage(name: string): Promise<string> {
  if (existsSync(installed(name))) return installed(name);
  const { version, integrity } = readJson<LockFile>(join(root, "package-lock.json")).packages[`node_modules/${name}`]!;
  return fetchPackage(name, version, integrity);
}

/** Returns uWebSockets.js for Node's addon ABI `abi`: from its authors' package if that is installed. */
export async function uwsAddon(architecture: Architecture, abi: string): Promise<Contents> {
  const original = installed("uWebSockets.js");
  const directory = existsSync(original) ? original : await lockedPackage("@btc-vision/uwebsockets.js");
  const name = `uws_linux_${architecture.nodeName}_${abi}.node`;
  if (!existsSync(join(directory, name))) throw new ReleaseError(`${directory} has no ${name} for this Node.js`);
  const content = readFileSync(join(directory, name));
  const files = [
    { path: `node_modules/uWebSockets.js/${name}`, content, isNative: true },
    { path: "node_modules/uWebSockets.js/index.js", content: `module.exports = require("./${name}");\n` },
  ];
  // No package has the licenses of the libraries that are linked into the binary, and some lack its own.
  const licenseTexts = [join(root, "LICENSE"), join(sourceDirectory, "uws-libraries.txt")].map((path) =>
    readFileSync(path, "utf8"),
  );
  return { files, components: [{ ...npmComponent(directory), licenseTexts, sha256: sha256(content) }] };
}
