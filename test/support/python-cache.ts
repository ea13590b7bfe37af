/**
 * Creates a Python environment with the given packages, once, in ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/. The directory is
 * renamed into place, so it is complete if it exists.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cacheRoot } from "./etcd-cache.js";

const run = promisify(execFile);
const installMsMax = 600_000;

/** The interpreter, or the reason why tests that need it must be skipped. */
type PythonResult =
  | { readonly kind: "ready"; readonly python: string }
  | { readonly kind: "skipped"; readonly reason: string };

const succeeds = async (program: string, args: readonly string[]): Promise<boolean> => {
  try {
    await run(program, args);
    return true;
  } catch {
    return false;
  }
};

/**
 * Returns an environment with exactly these packages, given as "name==version". The list must include all dependencies.
 */
export const pythonWith = async (packages: readonly string[]): Promise<PythonResult> => {
  requireExtendedTier("Python");
  if (!(await succeeds("python3", ["-m", "venv", "--help"])))
    return { kind: "skipped", reason: "skipped: python3 is missing" };
  if (!(await succeeds("python3", ["-m", "pip", "--version"])))
    return { kind: "skipped", reason: "skipped: pip is missing" };
  const dir = cacheRoot();
  const { stdout } = await run("python3", ["-c", "import sys; print(sys.version, sys.executable)"]);
  const hash = createHash("sha256")
    .update([stdout, ...packages].join("\n"))
    .digest("hex")
    .slice(0, 16);
  const target = join(dir, `python-${hash}`);
  const python = join(target, "bin", "python");
  if (existsSync(python)) return { kind: "ready", python };
  await mkdir(dir, { recursive: true });
  const work = await mkdtemp(join(dir, "python-build-"));
  try {
    // Some systems have the venv and pip modules but lack the package that is needed to create an environment.
    if (!(await succeeds("python3", ["-m", "venv", work]))) {
      return { kind: "skipped", reason: "skipped: python3 -m venv does not work here" };
    }
    const install = ["-m", "pip", "install", "--quiet", "--no-deps", "--only-binary=:all:", ...packages];
    await run(join(work, "bin", "python"), install, { timeout: installMsMax });
    // A concurrent run may have created the same environment first.
    await rename(work, target).catch((error: unknown) => {
      if (!existsSync(python)) throw error;
    });
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  return { kind: "ready", python };
};
