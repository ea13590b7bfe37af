/** Whom a member speaks with while it learns of its cluster. */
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
const nothing = { removedMembers: [], clusterVersion: null, downgrade: { enabled: false, targetVersion: "" } };

test("one that joins speaks with those it was told of, until its log has told of itself", () => {
  const view = new ClusterView(4n, { ...nothing, members: [], joined: [1n, 2n, 4n].map(member) });
  const ids = (): bigint[] => view.correspondents.map(({ id }) => id);
  assert.deepEqual(ids(), [1n, 2n]);
  view.setMembers([1n, 3n].map(member));
  assert.deepEqual(ids(), [1n, 2n, 3n], "the log is read from its beginning");
  view.setMembers([1n, 3n, 4n].map(member));
  assert.deepEqual(ids(), [1n, 3n]);
});
