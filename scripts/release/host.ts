/** What the release scripts use of the build machine: the checkout, files, external programs and the npm registry. */
import { execFile, type ExecFileOptions } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { packageRoot } from "../../src/platform/base/index.js";

export const root = packageRoot();
/** The directory of this file's source, which also has the templates. */
export const sourceDirectory = join(root, "scripts", "release");
/** The cache of third-party software. */
export const downloads = join(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "etcd-ts", "release");

/** A problem that the user must fix. It is printed without a stack trace. */
export class ReleaseError extends Error {}

export function progress(text: string): void {
  process.stderr.write(`release: ${text}\n`);
}

export const sha256 = (content: Uint8Array | string): string => createHash("sha256").update(content).digest("hex");

export const readJson = <T>(path: string): T => JSON.parse(readFileSync(path, "utf8")) as T;

export const jsonText = (value: unknown): string => `${JSON.stringify(value, null, 2)}\n`;

/** Writes a file and creates its directory. The mode does not depend on that of the checkout's files. */
export function writeFile(path: string, content: string | Uint8Array, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  chmodSync(path, mode);
}

/** Copies the project's license and its notice of derived work to `directory`. Every artifact must contain both. */
export function writeLicense(directory: string): void {
  for (const name of ["LICENSE", "NOTICE"]) writeFile(join(directory, name), readFileSync(join(root, name)));
}

/** Runs a program and returns its standard output. */
export async function run(program: string, args: readonly string[], options: ExecFileOptions = {}): Promise<string> {
  try {
    const all = { cwd: root, maxBuffer: 64 << 20, ...options, encoding: "utf8" } as const;
    return (await promisify(execFile)(program, args, all)).stdout;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new ReleaseError(code === "ENOENT" ? `${program} was not found; see docs/internals/releases.md` : message);
  }
}

/** Returns the directory `name` of the cache. If it is missing, `download` must create package/ in `work`. */
export async function downloadOnce(name: string, download: (work: string) => Promise<void>): Promise<string> {
  const directory = join(downloads, name);
  if (existsSync(directory)) return directory;
  mkdirSync(downloads, { recursive: true });
  const work = mkdtempSync(`${directory}.`);
  try {
    await download(work);
    // A concurrent build may have downloaded it first.
    if (!existsSync(directory)) renameSync(join(work, "package"), directory);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
  return directory;
}

/**
 * Downloads an npm package once, whichever platform it is for, and returns its unpacked directory. `integrity` is the
 * expected digest, as in package-lock.json.
 */
export function fetchPackage(name: string, version: string, integrity: string): Promise<string> {
  return downloadOnce(`${name.replace("/", "-")}-${version}-${sha256(integrity).slice(0, 8)}`, async (work) => {
    progress(`downloading ${name} ${version}`);
    const tarball = (await run("npm", ["pack", "--silent", `${name}@${version}`], { cwd: work })).trim();
    const digest = createHash("sha512").update(readFileSync(join(work, tarball)));
    if (`sha512-${digest.digest("base64")}` !== integrity)
      throw new ReleaseError(`${name} ${version} does not have the expected digest ${integrity}`);
    await run("tar", ["--extract", "--gzip", "--no-same-owner", "--file", tarball], { cwd: work });
  });
}
