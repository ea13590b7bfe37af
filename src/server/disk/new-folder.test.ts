import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolders, RestoreError } from "./new-folder.js";

test("--wal-dir may be member/wal or another directory", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-new-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const make = async (dataDir: string, walDir: string): Promise<void> =>
    makeFolders({ dataDir, walDir }, (making) => {
      const log = making.walDir;
      for (const path of [join(making.dataDir, "member", "snap"), log]) mkdirSync(path, { recursive: true });
      writeFileSync(join(making.dataDir, "member", "snap", "db"), "");
      writeFileSync(join(log, "0.seg"), "");
      return Promise.resolve();
    });
  const [usual, apart] = [join(folder, "usual"), join(folder, "apart")];
  await make(usual, join(usual, "member", "wal"));
  await make(apart, join(folder, "log"));
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".seg"));
  assert.deepEqual(files.toSorted(), ["log/0.seg", "usual/member/wal/0.seg"]);
  await assert.rejects(make(usual, ""), RestoreError);
});
