import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { decodeAlarmRequest } from "../../proto/index.js";
import { Publisher } from "./publisher.js";

const timeoutMs = 7000;

function createHarness(clusterVersion: string | null = "3.7.0", shortage = { isSet: false }) {
  const proposed: { field: number; message: Uint8Array }[] = [];
  const { config } = loadConfig([], {}) as { config: Config };
  const publisher = new Publisher(
    {
      config,
      identity: { memberId: 7n, clusterId: 9n },
      logger: silentLogger,
      timeoutMs,
      shortage,
      requests: { proposeInternal: (field, message) => void proposed.push({ field, message }) },
    },
    clusterVersion,
  );
  return { publisher, proposed, actions: () => proposed.map(({ message }) => decodeAlarmRequest(message).action) };
}

const self = { id: 7n, name: "default", peerURLs: [], clientURLs: ["http://localhost:2379"], isLearner: false };

test("proposes the member's attributes until their current values have been applied", async () => {
  const { publisher, proposed } = createHarness(null);
  publisher.tick(0);
  assert.equal(proposed.length, 0, "no leader yet");
  publisher.leaderChanged(true);
  publisher.tick(1);
  publisher.tick(timeoutMs);
  assert.equal(proposed.length, 1);
  publisher.membersChanged([{ ...self, clientURLs: ["http://before:2379"] }]);
  assert.equal(
    publisher.isPublished,
    false,
    "a peer's attributes were applied; this member's are still from its previous run",
  );
  publisher.leaderChanged(false);
  publisher.tick(timeoutMs + 1);
  assert.equal(proposed.length, 1, "no leader");
  publisher.leaderChanged(true);
  publisher.tick(timeoutMs + 1);
  assert.deepEqual(
    proposed.map(({ field }) => field),
    [1301, 1301],
  );
  publisher.membersChanged([self]);
  await publisher.published;
  publisher.tick(1e6);
  assert.equal(proposed.length, 2);
});

const isCapable = ({ capable }: Publisher): Promise<boolean> =>
  Promise.race([capable.then(() => true), new Promise<boolean>((resolve) => setImmediate(resolve, false))]);

test("a published member without a leader does not wait for the cluster version", async () => {
  const [publishedFirst, lostFirst] = [createHarness(null).publisher, createHarness(null).publisher];
  publishedFirst.leaderChanged(true);
  publishedFirst.membersChanged([self]);
  publishedFirst.leaderChanged(false);
  assert.equal(await isCapable(publishedFirst), true);
  lostFirst.leaderChanged(false);
  assert.equal(await isCapable(lostFirst), false);
  lostFirst.membersChanged([self]);
  assert.equal(await isCapable(lostFirst), true);
});

test("the member is capable once the cluster has a version, not before", async () => {
  const { publisher } = createHarness(null);
  publisher.leaderChanged(true);
  publisher.membersChanged([self]);
  assert.equal(await isCapable(publisher), false);
  publisher.clusterVersionSet("3.7.0");
  assert.equal(await isCapable(publisher), true);
  assert.equal(await isCapable(createHarness("3.6.0").publisher), true, "the version was set before this start");
});

test("raises NOSPACE while the disk is nearly full, raises it again if disarmed, and clears it when space returns", () => {
  const { publisher, actions } = createHarness();
  publisher.membersChanged([self]);
  publisher.updateDiskAlarm({ low: true, isRaised: false, isOverQuota: false });
  publisher.updateDiskAlarm({ low: true, isRaised: true, isOverQuota: false });
  assert.deepEqual(actions(), [1]);
  publisher.updateDiskAlarm({ low: true, isRaised: false, isOverQuota: false });
  assert.deepEqual(actions(), [1, 1]);
  publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota: false });
  publisher.updateDiskAlarm({ low: false, isRaised: false, isOverQuota: false });
  publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota: false });
  assert.deepEqual(actions(), [1, 1, 2], "does not clear a later alarm that it did not raise");
});

test("clears NOSPACE that was proposed but not yet active when space returns", () => {
  const { publisher, actions } = createHarness();
  publisher.updateDiskAlarm({ low: true, isRaised: false, isOverQuota: false });
  publisher.updateDiskAlarm({ low: false, isRaised: false, isOverQuota: false });
  assert.deepEqual(actions(), [1, 2]);
});

test("clears NOSPACE again if it becomes active late and the first attempt was lost, unless it is for the quota", () => {
  for (const [isOverQuota, expected] of [
    [false, [1, 2, 2]],
    [true, [1, 2, 1]],
  ] as const) {
    const { publisher, actions } = createHarness();
    publisher.membersChanged([self]);
    publisher.updateDiskAlarm({ low: true, isRaised: false, isOverQuota: false });
    publisher.tick(100 * timeoutMs);
    publisher.updateDiskAlarm({ low: false, isRaised: false, isOverQuota: false });
    if (isOverQuota) publisher.raiseNoSpace();
    publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota });
    assert.deepEqual(actions(), expected);
  }
});

test("clears NOSPACE that becomes active after a member that is behind has tried to clear it", () => {
  const { publisher, actions } = createHarness();
  const unseen = { low: false, isRaised: false, isOverQuota: false };
  publisher.membersChanged([self]);
  for (const change of [{ low: true }, { isBehind: true }, { isBehind: true }, {}, { isRaised: true }])
    publisher.updateDiskAlarm({ ...unseen, ...change });
  assert.deepEqual(actions(), [1, 2, 2, 2]);
});

test("clears the previous run's disk NOSPACE alarm once it is applied, if there is space", () => {
  const shortage = { isSet: true };
  const { publisher, actions } = createHarness("3.7.0", shortage);
  publisher.updateDiskAlarm({ low: false, isRaised: false, isOverQuota: false });
  publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota: false });
  assert.deepEqual([actions(), shortage.isSet], [[2], true]);
  publisher.membersChanged([self]);
  publisher.updateDiskAlarm({ low: false, isRaised: false, isOverQuota: false });
  assert.equal(shortage.isSet, false);
});

test("clears the previous run's alarm although it is committed after this run's attributes", () => {
  const { publisher, actions } = createHarness("3.7.0", { isSet: true });
  publisher.membersChanged([self]);
  for (const isRaised of [false, true]) publisher.updateDiskAlarm({ low: false, isRaised, isOverQuota: false });
  assert.deepEqual(actions(), [2]);
});

test("attributes an alarm found at startup to the disk only if the quota does not explain it", () => {
  const disk = createHarness();
  disk.publisher.updateDiskAlarm({ low: true, isRaised: true, isOverQuota: false });
  disk.publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota: false });
  assert.deepEqual(disk.actions(), [2]);
  const quota = createHarness();
  quota.publisher.updateDiskAlarm({ low: true, isRaised: true, isOverQuota: true });
  quota.publisher.updateDiskAlarm({ low: false, isRaised: true, isOverQuota: true });
  assert.deepEqual(quota.actions(), []);
});
