import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../../state/membership/index.js";
import { ConfChangeType, emptyConfState } from "../../proto/index.js";
import { membershipMismatch } from "./etcd-membership.js";

const member = (id: bigint, isLearner = false): Member => ({ id, name: "", peerURLs: [], clientURLs: [], isLearner });
const snapshot = { ...emptyConfState, voters: [1n, 2n], learners: [3n] };
const { AddNode, AddLearnerNode, RemoveNode } = ConfChangeType;

test("accepts a member list that follows from the WAL, whether or not a change was rejected", () => {
  const changes = [
    { type: RemoveNode, nodeId: 2n },
    { type: AddLearnerNode, nodeId: 4n },
    { type: AddNode, nodeId: 5n },
  ];
  assert.equal(
    membershipMismatch([member(1n), member(3n, true), member(4n, true), member(5n)], snapshot, changes),
    null,
  );
  assert.equal(membershipMismatch([member(1n), member(2n), member(3n, true)], snapshot, changes), null);
});

test("reports the stale member lists of early etcd 3.5 releases", () => {
  const members = [member(1n), member(2n), member(3n, true)];
  assert.match(
    membershipMismatch(members, snapshot, [{ type: AddNode, nodeId: 3n }]) ?? "",
    /voting member 3 as a learner/,
  );
  assert.match(membershipMismatch([...members, member(9n)], snapshot, []) ?? "", /lists 9, which is not a member/);
  assert.match(membershipMismatch(members.slice(1), snapshot, []) ?? "", /lacks the member 1/);
});
