/**
 * Builds artifacts with `npm run release` for the tests, into .build/test-release/, unless their sources are unchanged.
 * With RELEASE=DIRECTORY, the tests use an existing release instead.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { mkdir, readdir, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { withLock } from "./etcd-cache.js";
import { npmEnvironment } from "./npm-environment.js";
import { packageRoot } from "./package-root.js";

const run = promisify(execFile);
const cache = join(packageRoot, ".build", "test-release");
const suffixes = { archive: ".tar.gz", image: ".oci.tar", deb: ".deb" } as const;
const sources = ["src", "native", "bench", "scripts", ":!scripts/deploy", "package.json", "package-lock.json"];

/** The host's architecture, as the release names it. */
export const hostArchitecture = process.arch === "x64" ? "amd64" : process.arch;

async function hashSources(): Promise<string> {
  const args = ["ls-files", "--cached", "--others", "--exclude-standard", ...sources];
  const paths = (await run("git", args, { cwd: packageRoot })).stdout.trim().split("\n");
  const hash = createHash("sha256");
  for (const path of paths.map((each) => join(packageRoot, each)))
    if (existsSync(path)) hash.update(path).update(readFileSync(path));
  return hash.digest("hex").slice(0, 16);
}

/** Runs `npm run release`. `env` adds variables, for example to select a toolchain. */
export async function runRelease(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
  requireExtendedTier("the release's downloads");
  // Cargo locks its target directory for the whole build, and concurrent tests build in the default one.
  const variables = { ...npmEnvironment(), CARGO_TARGET_DIR: join(cache, "target"), ...env };
  await run("npm", ["run", "release", "--", ...args], { cwd: packageRoot, env: variables });
}

async function build(artifact: string, architecture: string, env: NodeJS.ProcessEnv): Promise<string> {
  const parent = join(cache, `${artifact}-${architecture}`);
  const output = join(parent, await hashSources());
  await mkdir(cache, { recursive: true });
  await withLock(`${parent}.lock`, async () => {
    if (existsSync(join(output, "SHA256SUMS"))) return;
    await rm(parent, { recursive: true, force: true });
    await runRelease(["--only", artifact, "--arch", architecture, "--output", output], env);
  });
  return output;
}

/** Returns the path of an artifact. Its directory also has SHA256SUMS, the SBOM and the license texts. */
export async function releaseArtifact(
  artifact: keyof typeof suffixes,
  architecture = hostArchitecture,
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  const directory = resolve(process.env["RELEASE"] ?? (await build(artifact, architecture, env)));
  const name = (await readdir(directory)).find((each) => each.endsWith(architecture + suffixes[artifact]));
  if (name === undefined) throw new Error(`${directory} has no ${artifact} for ${architecture}`);
  return join(directory, name);
}

/** Unpacks the release's archive into `directory`, and returns the command that starts its server. */
export async function releaseCommand(directory: string): Promise<readonly string[]> {
  await run("tar", ["-xzf", await releaseArtifact("archive"), "--strip-components=1", "-C", directory]);
  return [join(directory, "etcd")];
}
