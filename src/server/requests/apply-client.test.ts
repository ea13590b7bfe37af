import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { appliedBefore } from "../../apply/index.js";
import { AlarmBoard, EntryBatch, normalEntryTypes, silentLogger } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { AlarmAction, AlarmType, encodeInternalRaftRequest } from "../../proto/index.js";
import { systemClock } from "../member/clock.js";
import { ApplyClient } from "./apply-client.js";
import { ThreadWorker } from "./apply-worker.js";

function sendEntries(client: ApplyClient, firstIndex: number, entries: readonly Uint8Array[]): void {
  let end = 0;
  const ends = Uint32Array.from(entries, ({ length }) => (end += length));
  const types = normalEntryTypes(entries.length);
  const batch = new EntryBatch({ term: 1, firstIndex, types, ends, bytes: Buffer.concat(entries) });
  client.entries(batch, new Uint32Array(entries.length), batch.term, 0, false);
}

const header = { ID: 1n };
const grant = (id: number): Uint8Array =>
  encodeInternalRaftRequest({ header, leaseGrant: { ID: BigInt(id), TTL: 60 } });

test("lease events are not held back while the main thread is busy", async (t) => {
  const dir = createTemporaryDir();
  const alarms = new AlarmBoard();
  let sentThrough = 0;
  const { client } = await ApplyClient.start(
    {
      backendPath: join(dir, "db"),
      snapshotDir: dir,
      memberId: 1n,
      clusterId: 1n,
      methods: [],
      alarmBoard: alarms.memory,
      quotaBackendBytes: 0,
      backendBatchLimit: 10_000,
      backendBatchIntervalMs: 0,
      maxLearners: 1,
      warningApplyDurationMs: Infinity,
      logLevel: "error",
    },
    {
      progress: () => {},
      leases: (view, start) => (sentThrough = appliedBefore(view, start)),
      event: () => {},
      // A failed apply thread cannot be stopped.
      fatal: (message) => {
        process.stderr.write(`${message}\n`);
        process.exit(1);
      },
    },
    {
      worker: new ThreadWorker({ rebuild: () => assert.fail("unexpected rebuild") }),
      clock: systemClock,
      logger: silentLogger,
    },
  );
  t.after(async () => {
    await client.stop();
    rmSync(dir, { recursive: true });
  });

  const grants = Array.from({ length: 100_000 }, (_, i) => grant(i + 1));
  const alarm = { action: AlarmAction.ACTIVATE, memberID: 1n, alarm: AlarmType.NOSPACE };
  sendEntries(client, 1, grants);
  sendEntries(client, grants.length + 1, [grant(grants.length + 1)]);
  sendEntries(client, grants.length + 2, [encodeInternalRaftRequest({ header, alarm })]);
  // The alarm appears in shared memory, so this thread can wait for it without reading its mailbox.
  const deadline = performance.now() + 60_000;
  while (alarms.read().length === 0) assert.ok(performance.now() < deadline, "the entries were not applied");
  client.poll();

  assert.equal(sentThrough, grants.length, "all earlier events had been sent when the last grant was applied");
});
