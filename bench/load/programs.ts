/**
 * Builds and runs the programs that the benchmark uses: our Rust programs, which are built on demand, and optional
 * external tools.
 */
import { execFile, execFileSync, spawnSync } from "node:child_process";
import { basename, delimiter, join } from "node:path";
import { homedir } from "node:os";
import { existsSync } from "node:fs";
import { promisify } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";

const outputBytesMax = 64 << 20;
const run = promisify(execFile);

const nativeDir = (): string => join(packageRoot(), "native");
const targetDir = (): string => process.env["CARGO_TARGET_DIR"] ?? join(nativeDir(), "target");

/** Returns the path at which `buildPrograms` leaves a program. */
export const programPath = (name: string): string =>
  join(targetDir(), "release", name === "load" ? "" : "examples", name);

/** Builds `load` (native/loadgen) or examples of native/core in release mode, and returns their paths. */
export function buildPrograms(names: readonly string[]): string[] {
  const cargoBin = join(process.env["CARGO_HOME"] ?? join(homedir(), ".cargo"), "bin");
  // Selecting both packages unifies their features, so that AWS-LC is not compiled a second time.
  const args = ["build", "--release", "--locked", "-p", "etcd-core", "-p", "etcd-loadgen"];
  const targets = names.flatMap((name) => [name === "load" ? "--bin" : "--example", name]);
  const { status, error } = spawnSync("cargo", [...args, ...targets], {
    cwd: nativeDir(),
    env: { ...process.env, CARGO_TARGET_DIR: targetDir(), PATH: `${process.env["PATH"] ?? ""}${delimiter}${cargoBin}` },
    stdio: ["ignore", 2, 2],
  });
  if (error !== undefined) throw new Error(`failed to run cargo to build the load generator: ${error.message}`);
  if (status !== 0) throw new Error("failed to build the load generator; see the output above");
  return names.map(programPath);
}

/** Returns the first line of a tool's --version output, or null if the tool is not installed. */
export function toolVersion(name: string): string | null {
  try {
    return execFileSync(name, ["--version"], { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] }).split("\n")[0]!;
  } catch {
    return null;
  }
}

/** Returns the path of an executable that one of our npm dependencies installs. */
export function packageBin(name: string): string {
  const path = join(packageRoot(), "node_modules", ".bin", name);
  if (!existsSync(path)) throw new Error(`${path} is missing; run npm ci`);
  return path;
}

/** Yields lines for a program's stdin. `signal` is aborted when the program has exited. */
type InputLines = (signal: AbortSignal) => AsyncIterable<string> | Iterable<string>;

/** Runs a program to completion and returns its stdout. The program is killed after `msMax`, or if `input` throws. */
export async function runForOutput(
  program: string,
  args: readonly string[],
  msMax: number,
  input?: InputLines,
): Promise<string> {
  const running = run(program, [...args], {
    timeout: msMax,
    maxBuffer: outputBytesMax,
    killSignal: "SIGKILL",
  });
  const output = running.catch((error: Error & { stderr?: string }) => {
    // Node's own message repeats the whole command line.
    throw error.stderr ? new Error(`${basename(program)} failed: ${error.stderr.trim()}`, { cause: error }) : error;
  });
  if (input === undefined) return (await output).stdout;
  const exited = new AbortController();
  // A write fails if the program has exited, which `running` reports.
  const stdin = running.child.stdin!.on("error", () => {});
  const feed = async (): Promise<Awaited<typeof running>> => {
    for await (const line of input(exited.signal)) stdin.write(`${line}\n`);
    return output;
  };
  try {
    return (await Promise.race([output, feed()])).stdout;
  } finally {
    exited.abort();
    running.child.kill("SIGKILL");
  }
}
