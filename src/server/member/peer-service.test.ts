import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyConfState } from "../../proto/index.js";
import { message } from "../../peer/messages.test-support.js";
import { MemberCore } from "./member-core.js";
import { MemberHarness } from "./member-harness.test-support.js";
import { PeerService } from "./peer-service.js";

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

test("keeps the file of a snapshot received twice only until it is installed", async () => {
  const wal = {
    append: () => {},
    appendSnapshotMark: () => {},
    appendInstall: () => {},
    release: () => {},
    setQuiet: () => {},
    poll: () => {},
  };
  const harness = new MemberHarness(3, { wal });
  const core = new MemberCore(harness.dependencies, harness.state);
  core.start();
  const dropped: number[] = [];
  const service = new PeerService({
    core,
    identity: harness.dependencies.identity,
    snapshots: {
      open: () => assert.fail("unexpected snapshot request"),
      keep: () => Promise.resolve(),
      drop: (index) => Promise.resolve(void dropped.push(index)),
    },
    removed: () => {},
  });
  const confState = { ...emptyConfState, voters: [1n, 2n, 3n] };
  const snapshot = { index: 50, term: 2, confState, data: new Uint8Array(0) };
  const receive = (): Promise<void> => service.receiveSnapshot(message("snapshot", { snapshot }), noBytes());
  await receive();
  await receive();
  assert.deepEqual(dropped, [], "it is being installed");
  Object.assign(harness.progress, { appliedIndex: 50, flushedIndex: 50 });
  await receive();
  assert.deepEqual(dropped, [50]);
});
