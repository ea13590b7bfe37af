import assert from "node:assert/strict";
import { test } from "node:test";
import { CallFlag } from "../../platform/native/index.js";
import { ErrDiverged, ErrNoLeader, ErrNotSupportedForLearner, ErrWithdrawn } from "../../proto/errors/index.js";
import { encodeMemberListRequest, encodeRangeRequest } from "../../proto/index.js";
import { admissionOf, isLocalCall, type MemberStatus } from "./admission.js";
import { methodIndex, servedMethods } from "./methods.js";

const sound: MemberStatus = {
  role: "voter",
  standing: "consistent",
  isOffline: false,
  hasLeader: true,
};

const callOf = (method: number, bytes: Uint8Array = new Uint8Array(0)) => ({
  method,
  flags: 0,
  bytes,
  messageStart: 0,
  messageEnd: bytes.length,
});

const range = methodIndex("/etcdserverpb.KV/Range");
/** An empty request of each method, and the requests that are treated differently from that. */
const calls = [
  ...servedMethods.map(({ path }, method) => ({ name: path.replace(/.*\./, ""), ...callOf(method) })),
  { name: "serializable Range", ...callOf(range, encodeRangeRequest({ serializable: true })) },
  { name: "health Range", ...callOf(range, encodeRangeRequest({ key: Buffer.from("health") })) },
  {
    name: "linearizable MemberList",
    ...callOf(methodIndex("/etcdserverpb.Cluster/MemberList"), encodeMemberListRequest({ linearizable: true })),
  },
];

const namesWhere = (matches: (call: (typeof calls)[number]) => boolean): Set<string> =>
  new Set(calls.filter(matches).map(({ name }) => name));
const servedWith = (status: Partial<MemberStatus>): Set<string> =>
  namesWhere((call) => admissionOf(call, { ...sound, ...status }, false) === "serve");

const onLearner = ["Maintenance/Status", "Maintenance/Snapshot", "Load/List", "serializable Range"];
const diagnostic = [
  "Maintenance/Status",
  "Maintenance/Hash",
  "Maintenance/HashKV",
  "Cluster/MemberList",
  "Health/Check",
  "Health/List",
  "Health/Watch",
];

test("each role and standing serves its own set of calls", () => {
  const endDispute = ["Auth/Authenticate", "Cluster/MemberRemove", "Maintenance/MoveLeader", "linearizable MemberList"];
  assert.equal(servedWith({}).size, calls.length);
  assert.equal(servedWith({ isOffline: true }).size, 0);
  assert.deepEqual(servedWith({ role: "learner" }), new Set(onLearner));
  assert.deepEqual(
    servedWith({ role: "servingLearner" }),
    namesWhere(({ name }) => !/\/(Member(?!List)|Downgrade|Replace|Abandon)/.test(name)),
  );
  assert.deepEqual(servedWith({ standing: "quarantined" }), new Set(diagnostic));
  assert.deepEqual(servedWith({ standing: "disputed" }), new Set([...diagnostic, ...endDispute]));
});

test("only calls that concern the member or need no peer keep their client at a withdrawn member", () => {
  const maintenance = ["Maintenance/Defragment", "Maintenance/MoveLeader", "Withdrawal/Drain", "Withdrawal/Undrain"];
  assert.deepEqual(namesWhere(isLocalCall), new Set([...diagnostic, ...onLearner, ...maintenance, "health Range"]));
});

test("the reasons for a rejection have a fixed order, and all precede the wait for a token", () => {
  const call = { ...callOf(range), flags: CallFlag.RequireLeader };
  let status = sound;
  for (const [change, expected] of [
    [{}, "hold"],
    [{ hasLeader: false }, ErrNoLeader],
    [{ role: "learner" }, ErrNotSupportedForLearner],
    [{ standing: "disputed" }, ErrDiverged],
    [{ isOffline: true }, ErrWithdrawn],
  ] as const) {
    status = { ...status, ...change };
    assert.equal(admissionOf(call, status, true), expected);
  }
  assert.equal(admissionOf({ ...call, flags: CallFlag.Root }, status, false), "serve");
});
