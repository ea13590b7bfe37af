import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrLearnerNotReady } from "../../proto/errors/index.js";
import { emptyConfState } from "../../proto/index.js";
import { message } from "../../peer/messages.test-support.js";
import { MemberCore } from "./member-core.js";
import { MemberHarness } from "./member-harness.test-support.js";
import { PeerService } from "./peer-service.js";

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

function createService(): { harness: MemberHarness; core: MemberCore; service: PeerService; dropped: number[] } {
  const wal = {
    append: () => {},
    appendSnapshotMark: () => {},
    appendInstall: () => {},
    release: () => {},
    read: () => assert.fail("unexpected read"),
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
    start: { admits: () => true, configuredId: 1n },
    electionMs: 1000,
    snapshots: {
      open: () => assert.fail("unexpected snapshot request"),
      keep: () => Promise.resolve(),
      drop: (index) => Promise.resolve(void dropped.push(index)),
    },
    removed: () => {},
  });
  return { harness, core, service, dropped };
}

test("a rejoining member is promoted only once it is ready to vote", (t) => {
  const { core, service } = createService();
  t.mock.getter(core, "isLeader", () => true);
  const steps = ["catch up", null];
  t.mock.method(core.cluster.readiness, "check", (_: unknown, done: (step: unknown) => void) => done(steps.shift()));
  const promotions = t.mock.method(core.cluster.reconfiguration, "promoteAsLeader", () => {}).mock;
  const responses: unknown[] = [];
  for (const expected of [0, 1]) {
    service.handleRequest({ topic: "promote", id: 2n, ifReady: true }, (response) => responses.push(response));
    assert.equal(promotions.callCount(), expected);
  }
  assert.deepEqual(responses, [{ error: new ErrLearnerNotReady() }]);
});

test("keeps the file of a snapshot received twice only until it is installed", async () => {
  const { harness, service, dropped } = createService();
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
