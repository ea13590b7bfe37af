/** Tests that `npm run release` rejects bad input before it builds or downloads anything. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { createTemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";
import { architectures, isHost } from "./architectures.js";
import { writeFile } from "./host.js";

const directory = createTemporaryDir();
const output = join(directory, "output");
const host = architectures.find(isHost)!;
after(() => rmSync(directory, { recursive: true }));

function failureOf(...args: string[]): string {
  const main = fileURLToPath(new URL("./main.js", import.meta.url));
  const { status, stderr } = spawnSync(process.execPath, [main, "--output", output, ...args], { encoding: "utf8" });
  assert.equal(status, 1, stderr);
  return stderr;
}

test("unknown options, artifacts and architectures are rejected", () => {
  assert.match(failureOf("--publish"), /^release: Unknown option '--publish'/);
  assert.match(failureOf("--only", "archive,rpm"), /^release: --only: "rpm" is not one of archive, /);
  assert.match(failureOf("--arch", ""), /^release: --arch: "" is not one of amd64, arm64/);
  assert.match(failureOf("--node", "/usr/bin/node"), /^release: --node: expected ARCH=PATH/);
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
