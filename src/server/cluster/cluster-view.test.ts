/** Tests which peers a joining member connects to while it catches up on the membership. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../../state/membership/index.js";
import { ClusterView } from "./cluster-view.js";

const member = (id: bigint): Member => ({
  id,
  name: "",
  peerURLs: [`http://m${id}:1`],
  clientURLs: [],
  isLearner: false,
});
const emptyState = { removedMembers: [], clusterVersion: null, downgrade: { enabled: false, targetVersion: "" } };

test("a joining member connects to the peers it learned of at join time until it applies its own addition", () => {
  const view = new ClusterView(4n, { ...emptyState, members: [], joined: [1n, 2n, 4n].map(member) });
  const ids = (): bigint[] => view.transportPeers.map(({ id }) => id);
  assert.deepEqual(ids(), [1n, 2n]);
  view.setMembers([1n, 3n].map(member));
  assert.deepEqual(ids(), [1n, 2n, 3n], "the log is replayed from the beginning");
  view.setMembers([1n, 3n, 4n].map(member));
  assert.deepEqual(ids(), [1n, 3n]);
});
