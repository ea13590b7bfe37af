import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createDataDir, RestoreError } from "./new-data-dir.js";

test("--wal-dir may be member/wal or another directory", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "etcd-ts-new-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const make = async (dataDir: string, walDir: string): Promise<void> =>
    createDataDir({ dataDir, walDir }, (staging) => {
      const stagedWalDir = staging.walDir;
      for (const path of [join(staging.dataDir, "member", "snap"), stagedWalDir]) mkdirSync(path, { recursive: true });
      writeFileSync(join(staging.dataDir, "member", "snap", "db"), "");
      writeFileSync(join(stagedWalDir, "0.seg"), "");
      return Promise.resolve();
    });
  const [usual, separate] = [join(dir, "usual"), join(dir, "apart")];
  await make(usual, join(usual, "member", "wal"));
  await make(separate, join(dir, "log"));
  const files = readdirSync(dir, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".seg"));
  assert.deepEqual(files.toSorted(), ["log/0.seg", "usual/member/wal/0.seg"]);
  await assert.rejects(make(usual, ""), RestoreError);
});
