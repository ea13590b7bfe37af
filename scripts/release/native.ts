/** Builds the Rust parts of a release for one architecture, and lists the crates in them. */
import { readFileSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { rustTarget, type Architecture } from "./architectures.js";
import { licenseTextsIn, type Component } from "./components.js";
import { progress, root, run, sourceDirectory } from "./host.js";
import { oncePerArchitecture, type Release } from "./release.js";
import { gnuTool } from "./toolchain.js";

const workspace = ["--locked", "--manifest-path", join(root, "native", "Cargo.toml")];
const targetDirectory = resolve(process.env["CARGO_TARGET_DIR"] || join(root, "native", "target"));

/** The file that each crate produces. */
const outputs = { "etcd-addon": "libetcd_addon.so", "etcd-launcher": "launcher", "etcd-loadgen": "load" } as const;

/** Returns a binary without its symbols. The build ID is removed too, because it depends on the checkout's path. */
export async function stripped(release: Release, architecture: Architecture, path: string): Promise<Buffer> {
  const output = join(release.stagingDirectory(`strip-${architecture.name}-${basename(path)}`), "stripped");
  await run(await gnuTool(architecture, "strip"), ["--remove-section=.note.gnu.build-id", "-o", output, path]);
  return readFileSync(output);
}

/** Returns the variables that make cargo use the release's toolchain. Build scripts and macros still use the host's. */
async function toolchainVariables(architecture: Architecture): Promise<Record<string, string>> {
  const gcc = await gnuTool(architecture, "gcc");
  const target = rustTarget(architecture).replaceAll("-", "_");
  // Cargo hashes these flags into file names, which order the code. They must not contain the checkout's path.
  const resQuery = relative(join(root, "native"), join(sourceDirectory, "res-query.c"));
  const linkArgs = ["-fPIC", resQuery, "-lresolv"].map((each) => `-Clink-arg=${each}`);
  return {
    [`CC_${target}`]: gcc,
    [`AR_${target}`]: await gnuTool(architecture, "ar"),
    CARGO_ENCODED_RUSTFLAGS: [`-Clinker=${gcc}`, ...linkArgs, "-Cdebuginfo=0"].join("\x1f"),
  };
}

function crateBuilder(crate: keyof typeof outputs) {
  return oncePerArchitecture(async (release, architecture) => {
    progress(`compiling ${crate} for ${architecture.name}`);
    const args = ["build", "--release", ...workspace, "--package", crate, "--target-dir", targetDirectory];
    const target = rustTarget(architecture);
    await run("cargo", [...args, "--target", target], {
      env: { ...process.env, ...(await toolchainVariables(architecture)) },
    });
    return stripped(release, architecture, join(targetDirectory, target, "release", outputs[crate]));
  });
}

export const buildAddon = crateBuilder("etcd-addon");
export const buildLauncher = crateBuilder("etcd-launcher");
export const buildLoadGenerator = crateBuilder("etcd-loadgen");

interface CrateMetadata {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  /** Null for the crates of the workspace. */
  readonly source: string | null;
  readonly manifest_path: string;
}

/** Returns Rust's standard library and the crates that are linked into the binaries. */
export async function rustComponents(architecture: Architecture): Promise<Component[]> {
  const target = rustTarget(architecture);
  const shipped = ["--workspace", "--exclude", "etcd-model"];
  const treeArgs = [...shipped, "--target", target, "--edges", "normal,no-proc-macro", "--prefix", "none"];
  const tree = await run("cargo", ["tree", ...workspace, ...treeArgs]);
  const linked = new Set(tree.match(/^\S+ \S+/gm));
  const metadata = await run("cargo", ["metadata", ...workspace, "--format-version=1", "--filter-platform", target]);
  const crates = (JSON.parse(metadata) as { packages: CrateMetadata[] }).packages
    .filter(({ name, version, source }) => source !== null && linked.has(`${name} v${version}`))
    .map(({ name, version, license, manifest_path: manifest }): Component => {
      const licenseTexts = licenseTextsIn(dirname(manifest));
      // Older crates write a slash for the SPDX operator.
      return { type: "cargo", name, version, license: license.replace(/ ?\/ ?/g, " OR "), licenseTexts };
    });
  const version = (await run("rustc", ["--version"])).split(" ")[1]!;
  return [...crates, { type: "generic", name: "rust-std", version, license: "MIT OR Apache-2.0", licenseTexts: [] }];
}
