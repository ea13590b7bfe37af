import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { decodeAlarmRequest } from "../../proto/index.js";
import { diskAlarmIdOf } from "../../state/membership/index.js";
import { Publisher } from "./publisher.js";

const timeoutMs = 7000;

function createHarness(clusterVersion: string | null = "3.7.0") {
  const proposed: { field: number; message: Uint8Array }[] = [];
  const { config } = loadConfig([], {}) as { config: Config };
  const publisher = new Publisher(
    {
      config,
      identity: { memberId: 7n, clusterId: 9n },
      logger: silentLogger,
      timeoutMs,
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

test("the disk alarm follows the disk, whatever the member has proposed before", () => {
  const { publisher, proposed, actions } = createHarness();
  for (const [state, expected] of [
    [{ low: false, isRaised: true }, [2]],
    [{ low: true, isRaised: false }, [1]],
    [{ low: true, isRaised: true }, []],
    [{ low: true, isRaised: false }, [1]],
    [{ low: false, isRaised: false, isBehind: true }, [2]],
    [{ low: false, isRaised: false }, []],
    [{ low: false, isRaised: true }, [2]],
  ] as const) {
    proposed.length = 0;
    publisher.updateDiskAlarm(state);
    assert.deepEqual(actions(), expected, JSON.stringify(state));
  }
});

test("a member never clears another alarm than that for its disk", () => {
  const { publisher, proposed } = createHarness();
  publisher.raiseNoSpace();
  publisher.updateDiskAlarm({ low: false, isRaised: true });
  const ids = proposed.map(({ message }) => decodeAlarmRequest(message).memberID);
  assert.deepEqual(ids, [7n, diskAlarmIdOf(7n)]);
});
