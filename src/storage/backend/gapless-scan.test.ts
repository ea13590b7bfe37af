import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { LmdbBackend, lmdbBackendDefaults, revisionKey, StoreCorruptError } from "./index.js";

test("a scan fails if a flipped bit moves the last record beyond the last revision", async (t) => {
  for (const byte of [0, 6]) {
    const dbPath = join(temporaryDirOf(t), "db");
    const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: assert.ifError });
    for (const sub of [0, 1]) backend.endRecord(backend.beginRecord(2, sub, false, 0));
    backend.endEntry(1, 1);
    await backend.flush();
    const file = readFileSync(dbPath);
    file[file.indexOf(revisionKey(2, 1)) + byte] = 1;
    writeFileSync(dbPath, file, { flag: "r+" });
    const position = { main: 2, sub: 0 };
    try {
      assert.throws(() => {
        while (backend.scanRecords(position, { records: 10, bytes: Infinity }, { visit() {} }));
      }, StoreCorruptError);
    } finally {
      await backend.close();
    }
  }
});
