/** Builds our native code with sanitizers. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { packageRoot } from "../../support/package-root.js";
import { skipUnlessLong } from "../../../src/platform/base/test-tier.test-support.js";

export const skip = skipUnlessLong;
export const buildDirectory = join(packageRoot, ".build", "sanitized");

interface RunOptions {
  readonly cwd?: string;
  /** Changes to this process's environment. */
  readonly env?: NodeJS.ProcessEnv;
}

/** Runs a program, and rejects unless it succeeds. */
export function run(
  command: string,
  args: readonly string[],
  { cwd = packageRoot, env }: RunOptions = {},
): Promise<{ stdout: string; stderr: string }> {
  return promisify(execFile)(command, args, { cwd, env: { ...process.env, ...env }, maxBuffer: Infinity });
}

/** Runs a program that may fail, and returns all of its output. */
export function attempt(...call: Parameters<typeof run>): Promise<{ hasFailed: boolean; output: string }> {
  return run(...call).then(
    ({ stdout, stderr }) => ({ hasFailed: false, output: stdout + stderr }),
    (error: Error & { stdout: string }) => ({ hasFailed: true, output: error.stdout + error.message }),
  );
}

export const cargoWorkspace = ["--locked", "--manifest-path", join(packageRoot, "native", "Cargo.toml")];

/**
 * Builds one of our crates with AddressSanitizer, and returns the path of the result. Rust has no
 * UndefinedBehaviorSanitizer. Instead, its debug assertions check overflows, pointers and the preconditions of unsafe
 * functions. `crateFlags` apply only to the crate itself.
 */
export async function buildRust(selection: readonly string[], crateFlags: readonly string[]): Promise<string> {
  // The other dependencies are shared with `cargo test`, which saves minutes.
  const instrumented = ["etcd-core", "etcd-addon", "napi"].map(
    (name) => `--config=profile.dev.package.${name}.rustflags=["-Zsanitizer=address", "-Cforce-frame-pointers=yes"]`,
  );
  const options = [
    ...cargoWorkspace,
    "-Zprofile-rustflags",
    ...instrumented,
    "--message-format=json-render-diagnostics",
  ];
  // Stable toolchains include the sanitizer, but its flags are unstable.
  const env = { RUSTC_BOOTSTRAP: "1" };
  const { stdout } = await run("cargo", ["rustc", ...options, "--lib", ...selection, "--", ...crateFlags], { env });
  const artifact = stdout.split("\n").findLast((line) => line.includes('"compiler-artifact"'))!;
  return (JSON.parse(artifact) as { filenames: [string] }).filenames[0];
}

const { prepareLmdbAddon } = (await import(pathToFileURL(join(packageRoot, "scripts", "lmdb-addon.mjs")).href)) as {
  prepareLmdbAddon: (directory: string) => string[];
};

/** Writes the generated sources of lmdb's addon to `directory`. Returns the product's compiler flags and all sources. */
export function prepareLmdb(directory: string): { flags: string[]; sources: string[] } {
  const args = prepareLmdbAddon(directory).filter((arg) => arg !== "-xc");
  return { flags: args.filter((arg) => arg.startsWith("-")), sources: args.filter((arg) => !arg.startsWith("-")) };
}
