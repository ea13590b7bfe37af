/** Quotas by prefix: what is refused, what is counted after a restart, and when settings are in force at all. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../platform/base/index.js";
import { Access } from "../../state/auth/index.js";
import { GrpcCode } from "../../proto/errors/index.js";
import { formatMember } from "../../state/membership/index.js";
import { encodeRaftConfChange, PermissionType, type PrefixQuotaInit, type RequestOpInit } from "../../proto/index.js";
import { Bucket, MemoryBackend } from "../../storage/backend/index.js";
import { Rig } from "../rig.test-support.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const setQuota = (rig: Rig, prefix: string, limits: Omit<PrefixQuotaInit, "prefix"> = {}): void =>
  assert.equal(rig.changeTenants({ setting: { quota: { prefix: bytes(prefix), ...limits } } }), "");
const put = (rig: Rig, key: string, value = ""): string =>
  rig.request({ put: { key: bytes(key), value: bytes(value) } }).text;
const usage = (rig: Rig): Record<string, [keys: number, bytes: number]> =>
  Object.fromEntries(
    rig.tenants.quotas.all.map((each) => [Buffer.from(each.quota.prefix).toString(), [each.keys, each.bytes]]),
  );
const exceeded = (prefix: string, limit: string): string =>
  `etcdserver: mvcc: database space exceeded: keys that begin with "${prefix}" have a quota of ${limit}`;

/** Adds a member as etcd's entries do. */
function addMember(rig: Rig, id: bigint): void {
  const member = { id, name: "", peerURLs: [`http://${id}:2380`], clientURLs: [], isLearner: false };
  const change = { nodeId: id, context: Buffer.from(formatMember(member)) };
  rig.applyEntries([encodeRaftConfChange(change)], [0], EntryType.ConfChange);
}

test("rejects a write that would exceed a prefix quota, and changes nothing", async () => {
  const rig = await Rig.open();
  setQuota(rig, "a/", { keys: 2, bytes: 12 });
  setQuota(rig, "a/b/", { keys: 1 });
  assert.deepEqual([put(rig, "a/1", "123"), put(rig, "a/b/1")], ["", ""]);
  assert.deepEqual(usage(rig), { "a/": [2, 11], "a/b/": [1, 5] });

  const revision = rig.store.currentRevision;
  const refused = rig.request({ put: { key: bytes("a/2") } });
  assert.deepEqual([refused.code, refused.text], [GrpcCode.ResourceExhausted, exceeded("a/", "2 keys")]);
  assert.equal(put(rig, "a/b/2"), exceeded("a/b/", "1 keys"), "the innermost quota is reported first");
  assert.equal(put(rig, "a/1", "12345"), exceeded("a/", "12 bytes"));
  assert.equal(rig.store.currentRevision, revision);
  assert.ok(
    rig.events.every(({ type }) => type !== "noSpace"),
    "a prefix quota does not raise the NOSPACE alarm",
  );

  assert.deepEqual(
    [put(rig, "a/1", "1234"), put(rig, "b", "else")],
    ["", ""],
    "writes within the quota and outside the prefix succeed",
  );
  setQuota(rig, "a/", { keys: 1, bytes: 5 });
  assert.deepEqual([put(rig, "a/1", "4321"), put(rig, "a/1", "")], ["", ""], "writes that add no usage succeed");
  assert.deepEqual(usage(rig), { "a/": [2, 8], "a/b/": [1, 5] });
});

test("checks all puts of a transaction's executed branch together", async () => {
  const rig = await Rig.open();
  setQuota(rig, "a", { keys: 2 });
  const op = (key: string): RequestOpInit => ({ request: { case: "requestPut", value: { key: bytes(key) } } });
  const [one, three] = [[op("a1")], [op("a1"), op("a2"), op("a3")]];
  assert.equal(rig.request({ txn: { success: three } }).text, exceeded("a", "2 keys"));
  assert.deepEqual(usage(rig), { a: [0, 0] });
  assert.equal(rig.request({ txn: { success: one, failure: three } }).text, "");
  const remove: RequestOpInit = { request: { case: "requestDeleteRange", value: { key: bytes("a1") } } };
  assert.equal(rig.request({ txn: { success: [remove, op("a2"), op("a3")] } }).text, exceeded("a", "2 keys"));
  assert.equal(rig.request({ txn: { success: [remove, op("a2")] } }).text, "");
  assert.deepEqual(usage(rig), { a: [1, 2] });
});

test("usage stays consistent across lease revocations, compactions and a restart", async () => {
  const backend = new MemoryBackend();
  const rig = await Rig.open({ backend, leaseIds: [7n] });
  for (let i = 0; i < 20_000; i++) rig.follow({ put: { key: bytes(`a/${i}`), lease: i % 2 === 0 ? 7n : 0n } });
  setQuota(rig, "a/");
  const before = usage(rig)["a/"]!;
  assert.equal(before[0], 20_000);
  rig.request({ leaseRevoke: { ID: 7n } });
  rig.request({ deleteRange: { key: bytes("a/1"), rangeEnd: bytes("a/2") } });
  put(rig, "a/3", "three");
  rig.request({ compaction: { revision: rig.store.currentRevision } });
  const after = usage(rig);
  assert.ok(after["a/"]![0] < 10_000);
  const again = await Rig.open({ backend });
  assert.deepEqual(usage(again), after);
  assert.equal(again.changeTenants({ setting: { quota: { prefix: bytes("a/") } }, remove: true }), "");
  assert.deepEqual(again.tenants.state.settings, []);
});

test("the first setting requires confirmation from all members, and a member added by etcd invalidates the settings", async () => {
  const backend = new MemoryBackend();
  const rig = await Rig.open({ backend });
  const setting = { quota: { prefix: bytes("a") } };
  addMember(rig, 1n);
  addMember(rig, 2n);
  assert.match(rig.changeTenants({ setting, members: [1n] }), /a member was added meanwhile/);
  assert.equal(rig.changeTenants({ setting, members: [1n, 2n, 3n] }), "");
  addMember(rig, 3n);
  assert.equal(rig.changeTenants({ setting: { quota: { prefix: bytes("b") } }, members: [] }), "");
  assert.equal((await Rig.open({ backend })).tenants.state.settings.length, 2);
  // As an etcd does that was given a copy of the data.
  backend.put(Bucket.Members, Buffer.from("0000000000000004"), Buffer.from(formatMember({ ...member4 })));
  assert.deepEqual((await Rig.open({ backend })).tenants.state.settings, []);
});

const member4 = { id: 4n, name: "", peerURLs: ["http://4:2380"], clientURLs: [], isLearner: false };

test("a role inherits the permissions of included roles, and callers without credentials can have a role", async () => {
  const rig = await Rig.open();
  const { auth } = rig;
  const options = { noPassword: true };
  auth.addUser({ name: "alice", password: "", hashedPassword: "", options });
  for (const name of ["reader", "editor", "chief"]) {
    auth.addRole(name);
    const perm = { permType: PermissionType.READ, key: bytes(name), rangeEnd: new Uint8Array(0) };
    auth.grantPermission({ name, perm });
  }
  auth.grantRole({ user: "alice", role: "chief" });
  const include = (role: string, included: string): string =>
    rig.changeTenants({ setting: { inclusion: { role, included } } });
  const mayRead = (user: string): readonly string[] =>
    ["reader", "editor", "chief"].filter((key) =>
      auth.rightsOf(user)?.allows(Access.Read, bytes(key), 0, key.length, key.length, key.length),
    );
  assert.deepEqual([mayRead("alice"), mayRead("")], [["chief"], []]);
  const { revision } = auth;
  // A circle does no harm.
  assert.equal(include("chief", "editor") + include("editor", "reader") + include("reader", "chief"), "");
  assert.equal(auth.revision, revision + 3, "each change advances the auth revision, so old tokens are detected");
  assert.deepEqual(mayRead("alice"), ["reader", "editor", "chief"]);
  assert.match(include("chief", "nobody"), /role name not found/);
  assert.equal(rig.changeTenants({ setting: { anonymous: { role: "editor" } } }), "");
  assert.deepEqual(mayRead(""), ["reader", "editor", "chief"]);
  rig.follow({ authRoleDelete: { role: "editor" } });
  assert.deepEqual([mayRead("alice"), mayRead("")], [["chief"], []]);
  assert.equal(rig.tenants.state.settings.length, 1, "deleting a role removes its settings");
});

test("rejects invalid settings", async () => {
  const rig = await Rig.open();
  const refusal = (quota?: PrefixQuotaInit): string => rig.changeTenants({ setting: { quota } });
  for (const quota of [undefined, { keys: -1 }, { bytes: -1 }, { prefix: new Uint8Array(1025) }])
    assert.match(refusal(quota), /no valid setting for tenants/);
  assert.match(rig.changeTenants({ setting: { quota: {} }, remove: true }), /there is no such setting/);
});
