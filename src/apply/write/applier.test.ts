/** Tests applying entries: headers, errors, alarms, quota, membership, replay, and entries that are fatal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, silentLogger, type LogFields } from "../../platform/base/index.js";
import { formatMember, formatPromoteContext, type Member } from "../../state/membership/index.js";
import { GrpcCode } from "../../proto/errors/index.js";
import {
  AlarmAction,
  AlarmType,
  decodeAlarmResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeStatusResponse,
  decodeTxnResponse,
  decodeUser,
  encodeRaftConfChange,
  encodeInternalRaftRequest,
  encodeTxnRequest,
  OpKind,
  RequestField,
  TxnTag,
  writeVarint,
  type RaftConfChangeInit,
  type InternalRaftRequestInit,
  type RequestOpInit,
  type TxnResponse,
} from "../../proto/index.js";
import { verifyPassword } from "../../platform/native/index.js";
import { Bucket, MemoryBackend } from "../../storage/backend/index.js";
import { clusterId, memberId, raftTerm, Harness } from "../harness.test-support.js";

const a = Buffer.from("a");
const putA: RequestOpInit = { request: { case: "requestPut", value: { key: a, value: a } } };

function member(id: bigint, fields: Partial<Member> = {}): Member {
  return { id, name: "", peerURLs: [`http://${id}:2380`], clientURLs: [], isLearner: false, ...fields };
}

function confChange(
  harness: Harness,
  change: RaftConfChangeInit,
): Extract<(typeof harness.events)[number], { type: "confChange" }> {
  harness.applyEntries([encodeRaftConfChange(change)], [0], EntryType.ConfChange);
  const event = harness.events.pop();
  assert.equal(event?.type, "confChange");
  return event;
}

test("a put's header has the cluster ID, the member ID, the new revision and the current term", async () => {
  const harness = await Harness.open();
  const { header } = decodePutResponse(harness.request({ put: { key: a } }).message);
  assert.deepEqual(header, { clusterId, memberId, revision: 2, raftTerm });
});

test("hashes the plaintext password in an entry from etcd before 3.5", async () => {
  const harness = await Harness.open();
  harness.applyAsFollower({ authUserAdd: { name: "old", password: "first" } });
  const matches = (password: string): Promise<boolean> =>
    verifyPassword(Buffer.from(password), harness.auth.userOf("old")!.password);
  assert.deepEqual([await matches("first"), await matches("")], [true, false]);
  harness.applyAsFollower({ authUserChangePassword: { name: "old", password: "second" } });
  assert.deepEqual([await matches("first"), await matches("second")], [false, true]);
});

test("nested responses carry only the revision, and a nested transaction's header is empty", async () => {
  const harness = await Harness.open();
  const range: RequestOpInit = { request: { case: "requestRange", value: { key: a } } };
  const nested: RequestOpInit = { request: { case: "requestTxn", value: { success: [range] } } };
  const remove: RequestOpInit = { request: { case: "requestDeleteRange", value: { key: Buffer.from("none") } } };
  const reply = harness.request({ txn: { success: [remove, range, putA, range, remove, nested] } });
  const response = decodeTxnResponse(reply.message);
  const revisions = response.responses.map(({ response: op }) => op?.value.header);
  const only = (revision: number): object => ({ clusterId: 0n, memberId: 0n, revision, raftTerm: 0 });
  assert.deepEqual(revisions, [only(1), only(1), only(2), only(2), only(2), only(0)]);
  const inner = (response.responses[5]!.response!.value as TxnResponse).responses[0]!.response!.value;
  assert.deepEqual(inner.header, only(2));
  assert.equal(response.header?.revision, 2);
});

test("the space reserved for the header is correct when the revision's varint grows", async () => {
  const harness = await Harness.open();
  for (let i = 0; i < 130; i++) {
    const txn = { success: i % 2 === 0 ? [putA] : [], compare: [{ key: a, target: 3 }] };
    const failure: RequestOpInit[] = [{ request: { case: "requestRange", value: { key: a } } }];
    const response = decodeTxnResponse(harness.request({ txn: { ...txn, success: [putA], failure } }).message);
    assert.equal(response.header?.revision, harness.store.currentRevision);
    harness.applyAsFollower({ put: { key: a } });
  }
});

test("merges a oneof variant that is repeated in one operation, as Go's parser does", async () => {
  const harness = await Harness.open();
  // RequestOp { request_put { key: "a" }, request_put { value: "v" } } in a success list.
  const op = Buffer.from([0x12, 3, 0x0a, 1, 0x61, 0x12, 3, 0x12, 1, 0x76]);
  const txn = Buffer.concat([Buffer.from([0x12, op.length]), op]);
  const entry = Buffer.concat([Buffer.from([0x32, txn.length]), txn, Buffer.from([0xa2, 6, 2, 8, 9])]);
  const [reply] = harness.applyEntries([entry], [5]);
  assert.equal(decodeTxnResponse(reply!.message).responses.length, 1);
  const { kvs } = decodeRangeResponse(harness.range({ key: a }).message);
  assert.equal(Buffer.from(kvs[0]!.value).toString(), "v");
});

test("rejects an unknown lease or a missing key before anything is written", async () => {
  const harness = await Harness.open();
  const reply = harness.request({ put: { key: a, lease: 9n } });
  assert.deepEqual([reply.code, reply.text], [5, "etcdserver: requested lease not found"]);
  const ignoring: RequestOpInit = { request: { case: "requestPut", value: { key: a, ignoreValue: true } } };
  const other = harness.request({
    txn: { success: [{ request: { case: "requestPut", value: { key: Buffer.from("b") } } }, ignoring] },
  });
  assert.deepEqual([other.code, other.text], [3, "etcdserver: key not found"]);
  assert.equal(harness.store.currentRevision, 1);
});

test("alarms reject the affected requests and survive a restart", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  harness.request({ put: { key: a } });
  const activate = { alarm: { action: AlarmAction.ACTIVATE, memberID: 5n, alarm: AlarmType.NOSPACE } };
  assert.deepEqual(decodeAlarmResponse(harness.request(activate).message).alarms, [{ memberID: 5n, alarm: 1 }]);
  assert.deepEqual(harness.alarmBoard.read(), [1]);
  assert.deepEqual(harness.events.pop(), { type: "alarms", index: 2, alarms: [{ memberId: 5n, alarm: 1 }] });
  const full = "etcdserver: mvcc: database space exceeded";
  assert.equal(harness.request({ put: { key: a } }).text, full);
  assert.equal(harness.request({ txn: { failure: [putA] } }).text, full, "the branch that is not taken counts too");
  assert.equal(harness.request({ txn: {} }).text, "");
  assert.equal(harness.request({ deleteRange: { key: a } }).text, "");
  assert.deepEqual(harness.events, [], "no further alarm is requested while one is active");

  const restarted = await Harness.open({ backend: backend.crashed() });
  assert.deepEqual(restarted.alarmBoard.read(), [1]);
  assert.equal(restarted.request({ put: { key: a } }).text, full);
  const status = restarted.read("status", new Uint8Array(0));
  assert.deepEqual(decodeStatusResponse(status.message).errors, ["memberID:5 alarm:NOSPACE"]);
  const disarm = { ...activate.alarm, action: AlarmAction.DEACTIVATE };
  assert.deepEqual(decodeAlarmResponse(restarted.request({ alarm: { ...disarm, memberID: 6n } }).message).alarms, []);
  assert.equal(decodeAlarmResponse(restarted.request({ alarm: disarm }).message).alarms.length, 1);
  assert.deepEqual(restarted.alarmBoard.read(), []);
  assert.equal(restarted.request({ put: { key: a } }).text, "");
  restarted.request({ alarm: { action: AlarmAction.ACTIVATE, memberID: 1n, alarm: AlarmType.CORRUPT } });
  const corrupt = "etcdserver: corrupt cluster";
  assert.equal(restarted.request({ put: { key: a } }).text, corrupt);
  assert.equal(restarted.request({ deleteRange: { key: a } }).text, corrupt);
  assert.equal(restarted.request({ txn: {} }).text, corrupt);
  const got = decodeAlarmResponse(restarted.request({ alarm: { action: AlarmAction.GET } }).message);
  assert.deepEqual(got.alarms, [{ memberID: 1n, alarm: 2 }]);
});

test("a write over the quota is applied and succeeds, and the main thread is asked to raise the alarm", async () => {
  const harness = await Harness.open({ quotaBackendBytes: 1000 });
  const value = Buffer.alloc(2000);
  const requests: InternalRaftRequestInit[] = [
    { put: { key: a, value } },
    { txn: { failure: [{ request: { case: "requestPut", value: { key: a, value } } }] } },
  ];
  const entries = requests.map((request) => encodeInternalRaftRequest({ ...request, header: { ID: 77n } }));
  const replies = harness.applyEntries([...entries, ...entries], [7, 8, 0, 0]);
  assert.deepEqual(
    replies.map(({ callId, code }) => [callId, code]),
    [
      [7, 0],
      [8, 0],
    ],
  );
  assert.deepEqual(
    harness.events.map(({ type }) => type),
    Array(4).fill("noSpace"),
  );
  assert.equal(harness.store.currentRevision, 3, "the puts were applied, and the transactions had nothing to do");
});

test("etcd#18667: a transaction that reads a compacted revision is rejected entirely, on the proposer and on followers", async () => {
  const [proposer, follower] = [await Harness.open(), await Harness.open()];
  const readAt = (revision: number): RequestOpInit => ({
    request: { case: "requestRange", value: { key: a, revision } },
  });
  for (const harness of [proposer, follower]) {
    for (let i = 0; i < 5; i++) harness.applyAsFollower({ put: { key: a, value: Buffer.from(String(i)) } });
    harness.applyAsFollower({ compaction: { revision: 4 } });
  }
  for (const [revision, code] of [
    [3, GrpcCode.OutOfRange],
    [99, GrpcCode.OutOfRange],
    [4, undefined],
  ] as const) {
    // Place the read first, after another operation, and in a nested transaction.
    for (const ops of [
      [readAt(revision), putA],
      [putA, readAt(revision)],
    ]) {
      for (const txn of [
        { success: ops },
        { success: [{ request: { case: "requestTxn", value: { success: ops } } }] },
      ]) {
        const before = proposer.store.currentRevision;
        const reply = proposer.request({ txn } as InternalRaftRequestInit);
        follower.applyAsFollower({ txn } as InternalRaftRequestInit);
        assert.equal(reply.code, code ?? GrpcCode.OK, reply.text);
        assert.equal(proposer.store.currentRevision, code === undefined ? before + 1 : before);
        assert.equal(follower.store.currentRevision, proposer.store.currentRevision);
      }
    }
  }
});

test("entries at or below the consistent index have no effect", async () => {
  const backend = new MemoryBackend();
  const first = await Harness.open({ backend });
  for (let i = 0; i < 3; i++) first.request({ put: { key: a } });
  const restarted = await Harness.open({ backend: backend.crashed() });
  assert.equal(restarted.applier.appliedIndex, 3);
  const entry = encodeInternalRaftRequest({ put: { key: a }, header: { ID: 1n } });
  const batch = new EntryBatch({
    term: raftTerm,
    firstIndex: 2,
    types: new Uint8Array(3),
    ends: Uint32Array.of(entry.length, 2 * entry.length, 3 * entry.length),
    bytes: Buffer.concat([entry, entry, entry]),
  });
  restarted.applyBatch(batch, [0, 0, 0]);
  assert.equal(restarted.applier.appliedIndex, 4);
  assert.equal(restarted.store.currentRevision, 5);
});

test("an empty entry only advances the index, and entries that cannot be applied are fatal", async () => {
  const open = async (): Promise<Harness> => {
    const harness = await Harness.open();
    assert.deepEqual(harness.applyEntries([new Uint8Array(0)], [0]), []);
    assert.equal(harness.applier.appliedIndex, 1);
    return harness;
  };
  const harness = await open();
  // Appends an empty message as the unknown field 1500.
  const unknown = Buffer.concat([encodeInternalRaftRequest({ header: { ID: 1n } }), Buffer.of(0xe2, 0x5d, 0)]);
  assert.throws(
    () => harness.applyEntries([unknown], [0]),
    /entry 2 \(unknown request\): request field 1500 is not implemented/,
  );
  const withoutId = encodeInternalRaftRequest({ put: { key: a } });
  const second = await open();
  assert.throws(() => second.applyEntries([withoutId], [0]), /entry 2 \(Put\): it has no request ID/);
  const third = await open();
  assert.throws(() => third.applyEntries([withoutId], [0], 3 as EntryType), /entry type 3 is not implemented/);
});

/** Encodes a v2 store request as etcd 3.5 does, including the empty fields. */
function legacyRequest(method: string, path: string, value: string): Uint8Array {
  const field = (tag: number, text: string): Buffer =>
    Buffer.concat([Uint8Array.of(tag, text.length), Buffer.from(text)]);
  const numbers = [0x38, 0, 0x48, 0, 0x50, 0, 0x58, 0, 0x60, 0, 0x68, 0, 0x70, 0, 0x78, 0, 0x80, 1, 0];
  const texts = [field(0x12, method), field(0x1a, path), field(0x22, value), Uint8Array.of(0x28, 0), field(0x32, "")];
  return Buffer.concat([Uint8Array.of(0x08, 7), ...texts, Uint8Array.from(numbers)]);
}

test("v2 requests of etcd 3.5 have no effect", async () => {
  const harness = await Harness.open();
  const attributes = legacyRequest("PUT", "/0/members/8e9e05c52164694d/attributes", '{"name":"a"}');
  const version = legacyRequest("PUT", "/0/version", "3.5.0");
  assert.deepEqual(harness.applyEntries([attributes, version], [0, 0]), []);
  assert.deepEqual([harness.applier.appliedIndex, harness.store.currentRevision], [2, 1]);
  const others = [
    legacyRequest("PUT", "/1/key", "value"),
    legacyRequest("DELETE", "/0/members/1/attributes", ""),
    legacyRequest("PUT", "/0/members/1/version", ""),
  ];
  for (const other of [...others, legacyRequest("SYNC", "", ""), legacyRequest("QGET", "/1/key", "")])
    assert.deepEqual(harness.applyEntries([other], [0]), []);
  assert.deepEqual([harness.applier.appliedIndex, harness.store.currentRevision], [7, 1]);
});

test("validates adding, promoting, updating and removing members", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  const own = member(memberId, { name: "n1" });
  const added = confChange(harness, { type: 0, nodeId: memberId, context: formatMember(own) });
  assert.deepEqual([added.accepted, added.id, added.confState.voters], [true, 0n, [memberId]]);
  const learner = member(2n, { isLearner: true });
  const second = confChange(harness, { id: 8n, type: 3, nodeId: 2n, context: formatMember(learner) });
  assert.deepEqual([second.id, second.confState.learners], [8n, [2n]]);
  const third = member(3n, { isLearner: true });
  const rejected = confChange(harness, { type: 3, nodeId: 3n, context: formatMember(third) });
  assert.deepEqual([rejected.accepted, rejected.nodeId], [false, 0n]);
  assert.equal(rejected.rejection?.message, "etcdserver: too many learner members in cluster");
  const taken = confChange(harness, {
    type: 0,
    nodeId: 4n,
    context: formatMember(member(4n, { peerURLs: own.peerURLs })),
  });
  assert.equal(taken.rejection?.message, "etcdserver: Peer URLs already exists");
  const known = confChange(harness, { type: 0, nodeId: 2n, context: formatMember(learner) });
  assert.equal(known.rejection?.message, "etcdserver: member ID already exist");
  const voter = confChange(harness, { type: 0, nodeId: memberId, context: formatPromoteContext(memberId) });
  assert.equal(voter.rejection?.message, "etcdserver: can only promote a learner member");
  const promoted = confChange(harness, { type: 0, nodeId: 2n, context: formatPromoteContext(2n) });
  assert.deepEqual([promoted.confState.voters, promoted.confState.learners], [[2n, memberId], []]);
  const moved = confChange(harness, {
    type: 2,
    nodeId: 2n,
    context: formatMember(member(2n, { peerURLs: ["http://x:1"] })),
  });
  assert.deepEqual(moved.members.find(({ id }) => id === 2n)?.peerURLs, ["http://x:1"]);
  const gone = confChange(harness, { type: 1, nodeId: 2n });
  assert.deepEqual([gone.accepted, gone.confState.voters, gone.removedSelf], [true, [memberId], false]);
  const back = confChange(harness, { type: 0, nodeId: 2n, context: formatMember(learner) });
  assert.equal(back.rejection?.message, "etcdserver: member not found");

  const restarted = await Harness.open({ backend: backend.crashed() });
  assert.deepEqual(restarted.membership.sortedMembers(), [own]);
  assert.deepEqual([...restarted.membership.removed], [2n]);
  assert.deepEqual(restarted.membership.confState?.voters, [memberId]);
  const last = confChange(restarted, { type: 1, nodeId: memberId });
  assert.deepEqual([last.accepted, last.removedSelf], [false, false], "removing the last voter would leave no quorum");
  confChange(restarted, { type: 0, nodeId: 5n, context: formatMember(member(5n)) });
  assert.equal(confChange(restarted, { type: 1, nodeId: memberId }).removedSelf, true);
});

test("a rejected change advances the consistent index and leaves the ConfState unchanged", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  confChange(harness, { type: 0, nodeId: memberId, context: formatMember(member(memberId)) });
  const before = backend.get(Bucket.Meta, Buffer.from("confState"));
  assert.equal(Buffer.from(before!).toString(), `{"voters":[${memberId}],"auto_leave":false}`);
  confChange(harness, { type: 1, nodeId: 9n });
  assert.equal(backend.consistentIndex, 2);
  assert.deepEqual(backend.get(Bucket.Meta, Buffer.from("confState")), before);
});

test("stores attributes and versions, and fails on a cluster version above ours", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  confChange(harness, { type: 0, nodeId: memberId, context: formatMember(member(memberId)) });
  const memberAttributes = { name: "n1", clientUrls: ["http://c:1"] };
  harness.applyAsFollower({ clusterMemberAttrSet: { memberID: memberId, memberAttributes } });
  harness.applyAsFollower({ clusterVersionSet: { ver: "3.7.0" } });
  const text = (bucket: "members" | "cluster" | "meta", key: string): string =>
    Buffer.from(backend.get(bucket, Buffer.from(key)) ?? []).toString();
  const id = memberId.toString(16);
  const row = `{"id":${memberId},"peerURLs":["http://${memberId}:2380"],"name":"n1","clientURLs":["http://c:1"]}`;
  assert.equal(text("members", id), row);
  assert.equal(text("cluster", "clusterVersion"), "3.7.0");
  assert.equal(text("meta", "storageVersion"), "3.7.0");
  assert.deepEqual(
    harness.events.map(({ type }) => type),
    ["members", "clusterVersion"],
  );
  harness.applyAsFollower({ clusterMemberAttrSet: { memberID: 99n } });
  assert.match(text("members", "63"), /"isLearner":true/, "a member that runs is added, even if it is unknown");
  const other = await Harness.open();
  assert.throws(
    () => other.applyAsFollower({ clusterVersionSet: { ver: "3.8.0" } }),
    /lower than determined cluster version/,
  );
});

test("metrics report applied requests and the store's state", async () => {
  const harness = await Harness.open();
  harness.request({ put: { key: a, value: a } });
  harness.request({ txn: { success: [putA, putA] } });
  harness.request({ put: { key: a, lease: 4n } });
  harness.range({ key: a });
  const text = harness.registry.text();
  assert.match(text, /etcd_server_apply_duration_seconds_count\{op="Put",success="true",version="v3"\} 1\n/);
  assert.match(text, /etcd_server_apply_duration_seconds_count\{op="Put",success="false",version="v3"\} 1\n/);
  assert.match(text, /etcd_server_range_duration_seconds_count\{success="true"\} 1\n/);
  assert.match(text, /etcd_mvcc_put_total 3\n/);
  assert.match(text, /etcd_mvcc_txn_total 1\n/);
  assert.match(text, /etcd_debugging_mvcc_current_revision 3\n/);
});

test("logs slow requests in etcd's format, with keys but never values", async () => {
  const requests: unknown[] = [];
  const warn = (message: string, fields: LogFields = {}): void => {
    if (message === "apply request took too long") requests.push(fields["request"]);
  };
  const harness = await Harness.open({ slowLogger: { ...silentLogger, warn } });
  harness.request({ put: { key: a, value: Buffer.from("secret") } });
  harness.request({ put: { key: a, value: Buffer.alloc(1 << 20) } });
  harness.request({ txn: { success: [putA] } });
  harness.request({ deleteRange: { key: a, rangeEnd: Buffer.from("b") } });
  harness.request({ leaseGrant: { ID: 7n, TTL: 60 } });
  harness.range({ key: a, limit: 3 });
  assert.deepEqual(requests, [
    'put:<key:"a" value_size:6 >',
    'put:<key:"a" value_size:1048576 >',
    'txn:<compare:<> success:<request_put:<key:"a" value_size:1 >> failure:<>>',
    'delete_range:<key:"a" range_end:"b">',
    "LeaseGrant of 4 bytes",
    'key:"a" limit:3',
  ]);
});

test("sends the responses of a large batch in parts, each once and in order", async () => {
  const harness = await Harness.open();
  const callIds = Array.from({ length: 2000 }, (_, i) => i + 1);
  const entries = callIds.map((id) => encodeInternalRaftRequest({ header: { ID: BigInt(id) }, put: { key: a } }));
  const ends = Uint32Array.from(entries, (_, i) =>
    entries.slice(0, i + 1).reduce((sum, { length }) => sum + length, 0),
  );
  const [firstIndex, types] = [harness.applier.appliedIndex + 1, new Uint8Array(entries.length)];
  harness.applyBatch(
    new EntryBatch({ term: raftTerm, firstIndex, types, ends, bytes: Buffer.concat(entries) }),
    callIds,
  );
  const early = harness.sent.splice(0);
  assert.ok(early.length > 1000, `only ${early.length} responses were sent during the batch`);
  assert.deepEqual(
    [...early, ...harness.takeReplies()].map(({ callId }) => callId),
    callIds,
  );
});

test("a grant that has become ambiguous since it was proposed is repeated before its call ends", async () => {
  const harness = await Harness.open();
  const apply = (request: InternalRaftRequestInit, callId = 0): unknown =>
    harness.applyEntries([encodeInternalRaftRequest({ ...request, header: { ID: 1n } })], [callId]);
  const grant = (permType: number, end: number): InternalRaftRequestInit => ({
    authRoleGrantPermission: { name: "app", perm: { permType, key: Uint8Array.of(1), rangeEnd: Uint8Array.of(end) } },
  });
  apply({ authRoleAdd: { name: "app" } });
  for (let end = 2; end < 15; end++) apply(grant(2, end));
  assert.deepEqual(apply(grant(0, 2), 9), []);
  const events = harness.events.filter((event) => "callId" in event && event.callId === 9);
  assert.deepEqual(
    events.map((event) => event.type === "grant" && event.plan === "afterRevoke"),
    [true],
  );
});

test("names that are not valid UTF-8, from etcd before 3.7, stay distinct and keep their bytes", async () => {
  const harness = await Harness.open();
  const apply = (request: InternalRaftRequestInit, on = harness): void => {
    const entry = encodeInternalRaftRequest({ ...request, header: { ID: 1n } });
    const invalid = entry.map((byte) => (byte === "?".charCodeAt(0) ? 0xff : byte));
    assert.deepEqual(on.applyEntries([invalid], [9]), []);
  };
  for (const name of ["a?", "a\ufffd", "\ufeffa", "\u{10000}"]) {
    apply({ authRoleAdd: { name } });
    apply({ authUserAdd: { name, options: { noPassword: true } } });
    apply({ authUserGrantRole: { user: name, role: name } });
  }
  const stored = (): string[][] =>
    harness.backend
      .entries(Bucket.AuthUsers)
      .map(({ key, value }) => [key, ...decodeUser(value).roles].map((name) => Buffer.from(name).toString("hex")));
  const expected = ["61efbfbd", "61ff", "efbbbf61", "f0908080"].map((name) => [name, name]);
  assert.deepEqual(stored(), expected);
  apply({ authUserDelete: { name: "a?" } }, await Harness.open({ backend: harness.backend }));
  assert.deepEqual(stored(), expected.toSpliced(1, 1));
});

test("a member whose peer URL has megabytes of escaped characters is added", async () => {
  const harness = await Harness.open();
  const peerURLs = [`http://${"<".repeat(4 << 20)}${"1".repeat(1 << 20)}e:1`];
  const context = formatMember(member(1n, { peerURLs }));
  assert.ok(confChange(harness, { nodeId: 1n, context }).members[0]!.peerURLs[0] === peerURLs[0]);
});

test("applies the deepest transaction that an etcd member with a high --max-txn-ops can propose", async () => {
  const harness = await Harness.open();
  harness.applyAsFollower({ authUserAdd: { name: "root", options: { noPassword: true } } });
  harness.applyAsFollower({ authUserGrantRole: { user: "root", role: "root" } });
  harness.applyAsFollower({ authEnable: {} });
  const wrap = (tag: number, inner: Uint8Array): Uint8Array => {
    const head = Buffer.alloc(6, tag);
    return Buffer.concat([head.subarray(0, writeVarint(inner.length, head, 1)), inner]);
  };
  let txn = encodeTxnRequest({ success: [putA] });
  for (let depth = 1; depth < 4998; depth++) txn = wrap(TxnTag.Success, wrap(OpKind.Txn, txn));
  const header = encodeInternalRaftRequest({ header: { ID: 1n, username: "root", authRevision: 9 } });
  harness.applyEntries([Buffer.concat([wrap(RequestField.Txn * 8 + 2, txn), header])], [0]);
  assert.equal(harness.store.currentRevision, 2);
});
