import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { EntryBatch } from "../platform/base/index.js";
import { Backlog } from "./backlog.js";
import { encodeBatches, type EntriesPart } from "./log-file.js";

/** Returns entries of 1 MiB each. */
function partOf(firstIndex: number, index: number): EntriesPart {
  const count = index - firstIndex + 1;
  const ends = Uint32Array.from({ length: count }, (_, i) => (i + 1) << 20);
  const bytes = new Uint8Array(count << 20).fill(index);
  const batch = new EntryBatch({ term: 2, firstIndex, types: new Uint8Array(count), ends, bytes });
  return { firstIndex, index, revision: index, timeMs: 5, bytes: encodeBatches([{ batch, timeMs: 5 }]) };
}

/** Starts a backlog whose member buffers only entry 100. */
function start(t: TestContext) {
  const directory = fs.mkdtempSync(join(tmpdir(), "backlog-"));
  const [retained, discards]: [number[], string[]] = [[], []];
  let send: (parts: EntriesPart[]) => void;
  const backlog = new Backlog({
    directory,
    member: {
      entries: () => Promise.resolve(partOf(100, 100)),
      retainFrom: (index) => retained.push(index),
      overflow: () => new Promise((resolve) => (send = resolve)),
    },
    onDiscard: (reason) => discards.push(reason),
  });
  t.after(() => {
    backlog.close();
    fs.rmSync(directory, { recursive: true });
  });
  void backlog.run();
  backlog.retainFrom(1);
  const overflow = (...parts: EntriesPart[]): Promise<void> => nextTurn(send(parts));
  return { backlog, directory, retained, discards, overflow };
}

test("returns overflowed entries from any index, until the job has passed them", async (t) => {
  const { backlog, directory, overflow } = start(t);
  await overflow(partOf(1, 9), partOf(10, 18), partOf(19, 20));
  await overflow(partOf(30, 31));
  assert.deepEqual(fs.readdirSync(directory), []);
  for (const [index, expected] of [
    [1, partOf(1, 9)],
    [12, partOf(12, 18)],
    [19, partOf(19, 20)],
    [21, partOf(30, 31)],
    [32, partOf(100, 100)],
  ] as const) {
    backlog.retainFrom(index);
    assert.deepEqual(await backlog.entries(index), expected);
  }
  assert.equal((await backlog.entries(1))?.firstIndex, 100);
});

test("gives its space back when the volume fills, and resumes once the job makes progress", async (t) => {
  const { backlog, retained, discards, overflow } = start(t);
  await overflow(partOf(1, 2));
  t.mock.method(fs, "statfsSync", () => ({ bavail: 8, bsize: 1 << 20 }));
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  await overflow(partOf(3, 3));
  await overflow(partOf(4, 4));
  backlog.retainFrom(1);
  assert.match(discards.join(), /^the backlog has reached its limit of \d+ bytes$/);
  assert.deepEqual([retained, (await backlog.entries(1))?.firstIndex], [[1, Infinity], 100]);
  backlog.retainFrom(5);
  await overflow(partOf(5, 5));
  assert.deepEqual(await backlog.entries(5), partOf(5, 5));
});
