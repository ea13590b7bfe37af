/** Tests how much is read from disk when the database is not in the page cache. */
import assert from "node:assert/strict";
import { readFileSync, statfsSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { writeThrough } from "../../platform/native/index.js";
import { emptyRecordView, LmdbBackend, lmdbBackendDefaults } from "./index.js";

const ext4 = 0xef53;
const [records, recordBytes] = [20_000, 1000];

/** Returns the bytes that this thread has read from disk, and its major page faults. */
function ioCounters(): { readonly bytes: number; readonly waits: number } {
  const bytes = Number(/^read_bytes: (\d+)/m.exec(readFileSync("/proc/thread-self/io", "latin1"))![1]);
  // Field 12 (majflt) in proc(5). The index counts from the field after the command name.
  const waits = Number(readFileSync("/proc/thread-self/stat", "latin1").split(") ")[1]!.split(" ")[9]);
  return { bytes, waits };
}

test("a get reads only its own pages, and a scan causes few major page faults", async (t) => {
  const dir = temporaryDirOf(t);
  if (statfsSync(dir).type !== ext4) return t.skip("other file systems have no disk or use their own cache");
  const dbPath = join(dir, "db");
  const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: (error) => assert.fail(error) });
  for (let main = 1; main <= records; main++) {
    backend.endRecord(backend.beginRecord(main, 0, false, recordBytes) + recordBytes);
    backend.endEntry(main, 1);
  }
  await backend.flush();
  const file = await open(dbPath);
  await writeThrough(file.fd, (await file.stat()).size);
  await file.close();
  const view = emptyRecordView();
  assert.ok(backend.readRecord(1, 0, false, view));

  const before = ioCounters();
  for (let main = 500; main < records; main += 500) assert.ok(backend.readRecord(main, 0, false, view));
  const got = ioCounters();
  assert.ok(got.bytes - before.bytes < 1 << 20, `${got.bytes - before.bytes} bytes for 40 records`);

  const position = { main: 0, sub: 0 };
  while (backend.scanRecords(position, { records: 250, bytes: 256 << 10 }, { visit: () => {} }));
  const waits = ioCounters().waits - got.waits;
  assert.ok(waits < records / 20, `${waits} major page faults`);
  await backend.close();
});
