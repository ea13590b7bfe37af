import assert from "node:assert/strict";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { createDataDir, RestoreError } from "./new-data-dir.js";

test("--wal-dir may be member/wal or another directory", async (t) => {
  const dir = temporaryDirOf(t);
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
