/**
 * Tests member and cluster IDs, the JSON encodings and the membership rules against values observed from etcd 3.7.4.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkTable, columnsOf } from "../../platform/base/table.test-support.js";
import {
  applyConfChange,
  clusterIdOf,
  formatConfState,
  formatMember,
  formatPromoteContext,
  memberIdOf,
  memberIdText,
  MembershipFormatError,
  parseConfChangeContext,
  parseConfState,
  parseMember,
  validateConfChange,
  type Member,
} from "./index.js";
import { ConfChangeType, emptyConfState } from "../../proto/index.js";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test("computes the same member and cluster IDs as etcd", () => {
  // etcd's defaults: --initial-cluster default=http://localhost:2380, token etcd-cluster.
  const id = memberIdOf(["http://localhost:2380"], "etcd-cluster");
  assert.equal(memberIdText(id), "8e9e05c52164694d");
  assert.equal(memberIdText(clusterIdOf([id])), "cdf818194e3a8c32");
  assert.equal(memberIdOf(["http://b", "http://a"], "t"), memberIdOf(["http://a", "http://b"], "t"));
  assert.notEqual(memberIdOf(["http://a"], "", 1), memberIdOf(["http://a"], "", 2));
  assert.equal(clusterIdOf([9n, 2n]), clusterIdOf([2n, 9n]));
});

test("a member's JSON preserves IDs above 2^53 and uses Go's escaping", () => {
  const member: Member = {
    id: 0xffff_ffff_ffff_fffen,
    name: 'a"<b>&\u2028',
    peerURLs: ["http://127.0.0.1:1"],
    clientURLs: [],
    isLearner: true,
  };
  const row = formatMember(member);
  assert.equal(
    text(row),
    '{"id":18446744073709551614,"peerURLs":["http://127.0.0.1:1"],"isLearner":true,"name":"a\\"\\u003cb\\u003e\\u0026\\u2028"}',
  );
  assert.deepEqual(parseMember(row), member);
  assert.equal(
    text(formatMember({ ...member, peerURLs: [], name: "", isLearner: false })),
    '{"id":18446744073709551614,"peerURLs":null}',
  );
});

test("formats and parses ConfChange contexts", () => {
  const promote = formatPromoteContext(0x8e9e05c52164694dn);
  assert.equal(text(promote), '{"id":10276657743932975437,"peerURLs":null,"isPromote":true}');
  const read = parseConfChangeContext(promote);
  assert.equal(read.isPromote, true);
  assert.equal(read.member.id, 0x8e9e05c52164694dn);
  const numbersInText = parseMember(Buffer.from('{"id":5,"name":"12345678901234567890 \\" 7"}'));
  assert.equal(numbersInText.name, '12345678901234567890 " 7');
  assert.throws(() => parseMember(Buffer.from("{")), MembershipFormatError);
  assert.throws(() => parseMember(Buffer.from('{"id":-1}')), MembershipFormatError);
  assert.throws(() => parseMember(Buffer.from('{"id":1,"peerURLs":"x"}')), MembershipFormatError);
});

test("encodes ConfState as etcd does", () => {
  const bytes = '{"voters":[3211106759432434375,6964764011992019403],"auto_leave":false}';
  const state = parseConfState(Buffer.from(bytes));
  assert.deepEqual(state.voters, [3211106759432434375n, 6964764011992019403n]);
  assert.equal(text(formatConfState(state)), bytes);
  const joint = { ...state, learners: [1n], votersOutgoing: [2n], learnersNext: [3n], autoLeave: true };
  assert.deepEqual(parseConfState(formatConfState(joint)), joint);
});

test("applies simple configuration changes to a ConfState", () => {
  let state = applyConfChange(emptyConfState, ConfChangeType.AddNode, 5n);
  state = applyConfChange(state, ConfChangeType.AddLearnerNode, 3n);
  assert.deepEqual([state.voters, state.learners], [[5n], [3n]]);
  state = applyConfChange(state, ConfChangeType.AddNode, 3n);
  assert.deepEqual([state.voters, state.learners], [[3n, 5n], []]);
  assert.equal(applyConfChange(state, ConfChangeType.UpdateNode, 3n), state);
  assert.equal(applyConfChange(state, ConfChangeType.RemoveNode, 0n), state);
  state = applyConfChange(state, ConfChangeType.RemoveNode, 5n);
  assert.deepEqual(state.voters, [3n]);
});

test("validates membership changes as in the table", () =>
  checkTable("state/membership/rules", (input) => {
    const [kinds = [], [limit] = [], [type, nodeId, ...words] = []] = columnsOf(input);
    const member = (id: bigint, peerURLs: string[], isLearner: boolean): Member => ({
      id,
      name: "",
      peerURLs,
      clientURLs: [],
      isLearner,
    });
    const members = kinds.map((kind, i) => member(BigInt(i + 1), [`url${i + 1}`, `url${i + 1}b`], kind === "learner"));
    const membership = { members: new Map(members.map((each) => [each.id, each])), removed: new Set([8n]) };
    // The ID in the context has no effect.
    const described = member(
      77n,
      words.filter((word) => !word.startsWith("is")),
      words.includes("isLearner"),
    );
    const context = words.length === 0 ? null : { member: described, isPromote: words.includes("isPromote") };
    const change = {
      id: 1n,
      type: ConfChangeType[type as keyof typeof ConfChangeType],
      nodeId: BigInt(nodeId!),
      context,
    };
    return validateConfChange(membership, change, Number(limit))?.message.replace("etcdserver: ", "") ?? "ok";
  }));
