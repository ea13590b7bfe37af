/** Tests that members with unequal --max-learners reach the same membership, and the conditions of a change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { ErrNoReplacement, ErrTooManyLearners } from "../../proto/errors/index.js";
import { ConfChangeType } from "../../proto/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { formatContext, formatPromoteContext, parseConfChangeContext } from "./member-json.js";
import { MembershipStore } from "./membership-store.js";
import type { ConfChange } from "./rules.js";

const { AddNode, AddLearnerNode, RemoveNode } = ConfChangeType;

function change(type: ConfChangeType, id: bigint, extensions: Parameters<typeof formatContext>[1] = {}): ConfChange {
  const member = { id, name: "", peerURLs: [`http://m${id}:1`], clientURLs: [], isLearner: type === AddLearnerNode };
  return { id: 1n, type, nodeId: id, context: parseConfChangeContext(formatContext(member, extensions)) };
}

function promotion(id: bigint): ConfChange {
  return { ...change(AddNode, id), context: parseConfChangeContext(formatPromoteContext(id)) };
}

/** Returns a store with voter 1 and learner 2. */
function storeWith(learnersMax: number, backend = new MemoryBackend()): MembershipStore {
  const store = new MembershipStore({ backend, localId: 1n, clusterId: 1n, learnersMax, logger: silentLogger });
  store.apply(change(AddNode, 1n));
  store.apply(change(AddLearnerNode, 2n));
  backend.endEntry(2, 1, store.confStateBytes());
  return store;
}

test("the limit in an entry overrides the member's own", () => {
  assert.equal(storeWith(1).apply(change(AddLearnerNode, 3n, { maxLearners: 2 })), null);
  assert.equal(storeWith(2).apply(change(AddLearnerNode, 3n, { maxLearners: 1 })), ErrTooManyLearners);
});

test("a learner that only other members have accepted is added when it starts, and can become a voter", () => {
  const backend = new MemoryBackend();
  const [accepting, rejecting] = [storeWith(2), storeWith(1, backend)];
  assert.equal(accepting.apply(change(AddLearnerNode, 3n)), null);
  assert.equal(rejecting.apply(change(AddLearnerNode, 3n)), ErrTooManyLearners);
  const restarted = rejecting.loadFrom(backend);
  for (const store of [accepting, rejecting, restarted]) {
    store.setAttributes(3n, "m3", []);
    store.apply(change(RemoveNode, 2n));
    assert.deepEqual(store.confState!.learners, [3n]);
    assert.equal(store.apply(promotion(3n)), null);
    assert.deepEqual(store.confState!.voters, [1n, 3n]);
  }
  assert.deepEqual(rejecting.members, accepting.members);
});

test("after a restart, the WAL tells a rejected learner's URLs, and that a rejected member is a voter", () => {
  const earlierChanges = [change(AddLearnerNode, 3n), change(AddNode, 4n)];
  const options = { backend: new MemoryBackend(), localId: 1n, clusterId: 1n, learnersMax: 1, logger: silentLogger };
  const store = new MembershipStore({ ...options, earlierChanges });
  store.setAttributes(3n, "m3", []);
  assert.deepEqual(store.members.get(3n)!.peerURLs, ["http://m3:1"]);
  assert.throws(() => store.setAttributes(4n, "m4", []), /has added voter 4/);
});

test("a conditional removal is rejected once the learner has become a voter", () => {
  const removal = change(RemoveNode, 2n, { onlyIfLearner: true });
  assert.equal(storeWith(1).apply(removal), null);
  const store = storeWith(1);
  store.apply(promotion(2n));
  assert.equal(store.apply(removal), ErrNoReplacement);
});
