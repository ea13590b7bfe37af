/** Helpers that the tests of the release share. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import {
  cached,
  debianPrograms,
  hostArchitecture,
  Sandbox,
  sandboxSkip,
  temporaryDir,
  skipUnlessLong,
} from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";

/** The reason to skip a test that only LONG=1 runs, or false. */
export const longSkip = (): string | false => skipUnlessLong || sandboxSkip();

/**
 * Returns the shell blocks under the headings of a page, for the host's architecture. Checking `count` catches a block
 * that no test runs.
 */
export async function commandsOf(page: string, count: number, ...headings: readonly string[]): Promise<string[]> {
  const blocks = (await Promise.all(headings.map((heading) => blocksOf(page, "sh", heading)))).flat();
  assert.equal(blocks.length, count, `shell blocks in ${page}`);
  return blocks.map((block) => block.replaceAll("amd64", hostArchitecture));
}

/** Opens a sandbox and creates a directory, both for the duration of the test. */
export async function openSandbox(t: TestContext): Promise<{ sandbox: Sandbox; dir: string }> {
  const [sandbox, dir] = [await Sandbox.open(), await temporaryDir()];
  t.after(async () => {
    await sandbox.close();
    await dir.remove();
  });
  return { sandbox, dir: dir.path };
}

/** Writes a script that runs runc in rootless mode, in which it accepts that it cannot create a cgroup. */
export async function writeRootlessRunc(dir: string): Promise<string> {
  const { PATH } = await debianPrograms("runc");
  const path = join(dir, "rootless-runc");
  // Podman passes --cgroup-manager=disabled, which only crun knows.
  const script = `#!/bin/bash
args=()
while (($#)); do if [ "$1" = --cgroup-manager ]; then shift 2; else args+=("$1"); shift; fi; done
PATH='${PATH}' exec runc --rootless=true "\${args[@]}"
`;
  writeFileSync(path, script, { mode: 0o755 });
  return path;
}

/** Creates a Debian system with mmdebstrap's options `args`, once, and returns its directory in the cache. */
export function bootstrapDebian(name: string, suite: string, args: readonly string[]): Promise<string> {
  return cached(`debian-${name}-${suite}`, async (directory) => {
    const env = { ...process.env, ...(await debianPrograms("mmdebstrap")) };
    await promisify(execFile)("unshare", ["--mount", "mmdebstrap", "--mode=root", ...args, suite, directory], { env });
  });
}

export const sha256 = (content: Uint8Array): string => createHash("sha256").update(content).digest("hex");

/** Returns the files in a single-file program (scripts/release/program-file.ts), by their path. */
export function embeddedFiles(program: string): Map<string, Buffer> {
  const bytes = readFileSync(program);
  const index = bytes.toString("utf8", Number(bytes.readBigUInt64LE(bytes.length - 16)), bytes.length - 16);
  const files = new Map<string, Buffer>();
  for (const [, offset, size, path] of index.matchAll(/^(\d+) (\d+) \w+ (.+)$/gm))
    files.set(path!, bytes.subarray(Number(offset), Number(offset) + Number(size)));
  return files;
}
