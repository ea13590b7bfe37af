/** Tests the options of `npm run release`, which must reject bad input before it builds anything. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import { createTemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";
import { extendedTest, test } from "../../src/platform/base/test-tier.test-support.js";
import { architectures, isHost } from "./architectures.js";
import { commitAll } from "./git.test-support.js";
import { root, writeFile } from "./host.js";
import { defaultNodeVersion } from "./node-runtime.js";
import { passedLine, readCheckout, summaryPath } from "./qualification.js";

const directory = createTemporaryDir();
const output = join(directory, "output");
const [mirror, cache] = [join(directory, "mirror"), join(directory, "cache")];
const env = { ...process.env, NODEJS_ORG_MIRROR: pathToFileURL(mirror).href, XDG_CACHE_HOME: cache };
const host = architectures.find(isHost)!;
after(() => rmSync(directory, { recursive: true }));

function failureOf(...args: string[]): string {
  const main = fileURLToPath(new URL("./main.js", import.meta.url));
  const { status, stderr } = spawnSync(process.execPath, [main, "--output", output, ...args], {
    encoding: "utf8",
    env,
  });
  assert.equal(status, 1, stderr);
  return stderr;
}

test("unknown options, artifacts and architectures are rejected", () => {
  assert.match(failureOf("--publish"), /^release: Unknown option '--publish'/);
  assert.match(failureOf("--only", "archive,rpm"), /^release: --only: "rpm" is not one of archive, /);
  assert.match(failureOf("--arch", ""), /^release: --arch: "" is not one of amd64, arm64/);
  assert.match(failureOf("--node", "/usr/bin/node"), /^release: --node: expected ARCH=PATH/);
});

test("--qualified requires a summary for the sources, and includes it in the release", () => {
  // The script reads the checkout that contains it, so it runs through the links of another repository.
  const checkout = join(directory, "checkout");
  mkdirSync(checkout);
  for (const name of readdirSync(root)) if (!name.startsWith(".")) symlinkSync(join(root, name), join(checkout, name));
  commitAll(checkout);
  const release = join(directory, "qualified");
  const script = ["--preserve-symlinks", "--preserve-symlinks-main", "dist/scripts/release/main.js"];
  const args = [...script, "--qualified", "--only=chart", `--output=${release}`];
  const build = (): unknown => execFileSync(process.execPath, args, { cwd: checkout, stdio: "pipe" });
  assert.throws(build, /does not record that these sources have passed/);

  const summary = `${passedLine(readCheckout(checkout).sources)}\n`;
  writeFile(join(checkout, summaryPath), summary);
  build();
  assert.equal(readFileSync(join(release, "qualification.md"), "utf8"), summary);
  assert.match(readFileSync(join(release, "SHA256SUMS"), "utf8"), / qualification\.md$/m);
});

test("an output directory with files is left alone", () => {
  writeFile(join(directory, "full", "file"), "");
  assert.match(failureOf("--output", join(directory, "full")), /full is not empty/);
  assert.deepEqual(readdirSync(join(directory, "full")), ["file"]);
});

test("Node.js must be a recent LTS release for the architecture, with its license", () => {
  const node = join(directory, "node", "bin", "node");
  const withNode = (report: string): string => {
    writeFile(node, `#!/bin/sh\necho ${report}\n`, 0o755);
    return failureOf("--only", "archive", "--arch", host.name, "--node", `${host.name}=${node}`);
  };
  assert.match(withNode(`25.1.0,141,${host.nodeName},`), /is Node\.js 25\.1\.0; an LTS release/);
  assert.match(withNode(`20.19.0,115,${host.nodeName},Iron`), /is Node\.js 20\.19\.0; an LTS release/);
  assert.match(withNode("24.11.0,137,s390x,Krypton"), /is for s390x, not for /);
  assert.match(withNode(`24.11.0,137,${host.nodeName},Krypton`), /LICENSE is missing/);
  assert.deepEqual(readdirSync(output), [], "a failed build has no SHA256SUMS");
});

extendedTest("Node.js from a mirror must have the pinned digest, and npm is no fallback for it", () => {
  const args = ["--only", "archive", "--arch", host.name];
  assert.match(failureOf(...args), /^curl: /m);

  const [cwd, name] = [join(mirror, `v${defaultNodeVersion}`), `node-v${defaultNodeVersion}-linux-${host.nodeName}`];
  for (const path of ["bin/node", "LICENSE"]) writeFile(join(cwd, name, path), "");
  spawnSync("tar", ["-czf", `${name}.tar.gz`, name], { cwd });
  assert.match(failureOf(...args), /Node\.js from file:\S+\.tar\.gz has the digest \w{64}, not \w{64}$/m);
  assert.deepEqual(readdirSync(join(cache, "etcd-ts", "release")), []);
});
