import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { keepOwner } from "./keep-owner.js";

const notRoot = { skip: process.getuid?.() !== 0 && "only root can change a file's owner" };

test("gives the replacement file the owner of the original", notRoot, (t) => {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-owner-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [file, successor] = [join(folder, "file"), join(folder, "successor")];
  for (const path of [file, successor]) writeFileSync(path, "");
  chownSync(file, 1234, 5678);
  keepOwner(file, successor);
  const { uid, gid } = statSync(successor);
  assert.deepEqual([uid, gid], [1234, 5678]);
});

test("leaves the owner unchanged if the process may not change it", notRoot, (t) => {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-owner-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [file, successor] = [join(folder, "file"), join(folder, "successor")];
  for (const path of [file, successor]) writeFileSync(path, "");
  chownSync(successor, 65534, 65534);
  chmodSync(folder, 0o755);
  const module = new URL("keep-owner.js", import.meta.url).href;
  const program = `
    const { keepOwner } = await import(${JSON.stringify(module)});
    process.seteuid(65534);
    keepOwner(${JSON.stringify(file)}, ${JSON.stringify(successor)});`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  assert.equal(status, 0, stderr);
  assert.equal(statSync(successor).uid, 65534);
});
