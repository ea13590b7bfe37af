import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { keepOwner } from "./files.js";
import { temporaryDirOf } from "./temporary-dir.test-support.js";

const rootOnly = { skip: process.getuid?.() !== 0 && "only root can change a file's owner" };

test("gives the replacement file the owner of the original", rootOnly, (t) => {
  const dir = temporaryDirOf(t);
  const [file, replacement] = [join(dir, "file"), join(dir, "successor")];
  for (const path of [file, replacement]) writeFileSync(path, "");
  chownSync(file, 1234, 5678);
  keepOwner(file, replacement);
  const { uid, gid } = statSync(replacement);
  assert.deepEqual([uid, gid], [1234, 5678]);
});

test("leaves the owner unchanged if the process may not change it", rootOnly, (t) => {
  const dir = temporaryDirOf(t);
  const [file, replacement] = [join(dir, "file"), join(dir, "successor")];
  for (const path of [file, replacement]) writeFileSync(path, "");
  chownSync(replacement, 65534, 65534);
  chmodSync(dir, 0o755);
  const module = new URL("files.js", import.meta.url).href;
  const program = `
    const { keepOwner } = await import(${JSON.stringify(module)});
    process.seteuid(65534);
    keepOwner(${JSON.stringify(file)}, ${JSON.stringify(replacement)});`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  assert.equal(status, 0, stderr);
  assert.equal(statSync(replacement).uid, 65534);
});
