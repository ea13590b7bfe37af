import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { EntryBatch, normalEntryTypes, silentLogger } from "../platform/base/index.js";
import { Registry } from "../platform/metrics/index.js";
import { crc32c, Mailbox } from "../platform/native/index.js";
import { encodeInternalRaftRequest } from "../proto/index.js";
import { ApplyThread } from "./apply-thread.js";
import { parseReplies } from "./harness.test-support.js";
import { ApplyMessageKind, ApplyMessageWriter } from "./messages/messages.js";

test("the main thread learns of each lease before its grant is acknowledged, also within a large batch", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "apply-thread-"));
  const fromMain = new Mailbox(1 << 20);
  let [reported, acknowledged] = [0, 0];
  const unreported: number[] = [];
  const send = (bytes: Uint8Array): boolean => {
    const message = Buffer.from(bytes);
    if (message.readUInt32LE(0) === ApplyMessageKind.Leases) reported += message.readUInt32LE(4);
    return true;
  };
  const reply = (bytes: Uint8Array, length: number): void => {
    acknowledged += parseReplies(bytes, length).length;
    unreported.push(acknowledged - reported);
  };
  const thread = await ApplyThread.start(
    {
      backendPath: join(dir, "db"),
      snapshotDir: dir,
      memberId: 1n,
      clusterId: 1n,
      methods: [],
      toApply: fromMain.handle,
      toMain: 0,
      quotaBackendBytes: 0,
      backendBatchLimit: 10_000,
      backendBatchIntervalMs: 0,
      maxLearners: 1,
      warningApplyDurationMs: Infinity,
      logLevel: "error",
    },
    {
      post: (message) => assert.ifError(message.type === "fatal" ? message.message : null),
      fromMain,
      toMain: { send },
      reply,
      crc32c,
      schedule: (run) => void setImmediate(run),
      clock: performance,
      registry: new Registry(),
      logger: silentLogger,
    },
  );
  t.after(() => {
    fromMain.close();
    rmSync(dir, { recursive: true });
  });

  const callIds = Uint32Array.from({ length: 2000 }, (_, i) => i + 1);
  const grants = Array.from(callIds, (id) =>
    encodeInternalRaftRequest({ header: { ID: BigInt(id) }, leaseGrant: { ID: BigInt(id), TTL: 60 } }),
  );
  let end = 0;
  const ends = Uint32Array.from(grants, ({ length }) => (end += length));
  const types = normalEntryTypes(grants.length);
  const writer = new ApplyMessageWriter();
  const batch = new EntryBatch({ term: 1, firstIndex: 1, types, ends, bytes: Buffer.concat(grants) });
  writer.entries(batch, callIds, 0, batch.term);
  assert.ok(fromMain.send(writer.bytes, writer.length));
  await thread.handle({ type: "stop" });

  assert.equal(acknowledged, grants.length);
  assert.ok(unreported.length > 1, "the responses were sent in parts");
  assert.deepEqual(new Set(unreported), new Set([0]));
});
