/**
 * Tests of tenant settings: which writes a prefix quota rejects, usage after a restart, and when settings are in
 * effect.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../platform/base/index.js";
import { Access } from "../../state/auth/index.js";
import { GrpcCode } from "../../proto/errors/index.js";
import { formatMember } from "../../state/membership/index.js";
import { encodeRaftConfChange, PermissionType, type PrefixQuotaInit, type RequestOpInit } from "../../proto/index.js";
import { Bucket, MemoryBackend, tenantsKey } from "../../storage/backend/index.js";
import { Harness } from "../harness.test-support.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const setQuota = (harness: Harness, prefix: string, limits: Omit<PrefixQuotaInit, "prefix"> = {}): void =>
  assert.equal(harness.changeTenants({ setting: { quota: { prefix: bytes(prefix), ...limits } } }), "");
const put = (harness: Harness, key: string, value = ""): string =>
  harness.request({ put: { key: bytes(key), value: bytes(value) } }).text;
const usage = (harness: Harness): Record<string, [keys: number, bytes: number]> =>
  Object.fromEntries(
    harness.tenants.quotas.all.map((each) => [Buffer.from(each.quota.prefix).toString(), [each.keys, each.bytes]]),
  );
const exceeded = (prefix: string, limit: string): string =>
  `etcdserver: mvcc: database space exceeded: keys that begin with "${prefix}" have a quota of ${limit}`;

/** Adds a member with a configuration change entry, as etcd does. */
function addMember(harness: Harness, id: bigint): void {
  const member = { id, name: "", peerURLs: [`http://${id}:2380`], clientURLs: [], isLearner: false };
  const change = { nodeId: id, context: Buffer.from(formatMember(member)) };
  harness.applyEntries([encodeRaftConfChange(change)], [0], EntryType.ConfChange);
}

test("rejects a write that would exceed a prefix quota, and changes nothing", async () => {
  const harness = await Harness.open();
  setQuota(harness, "a/", { keys: 2, bytes: 12 });
  setQuota(harness, "a/b/", { keys: 1 });
  assert.deepEqual([put(harness, "a/1", "123"), put(harness, "a/b/1")], ["", ""]);
  assert.deepEqual(usage(harness), { "a/": [2, 11], "a/b/": [1, 5] });

  const revision = harness.store.currentRevision;
  const rejected = harness.request({ put: { key: bytes("a/2") } });
  assert.deepEqual([rejected.code, rejected.text], [GrpcCode.ResourceExhausted, exceeded("a/", "2 keys")]);
  assert.equal(put(harness, "a/b/2"), exceeded("a/b/", "1 keys"), "the innermost quota is reported first");
  assert.equal(put(harness, "a/1", "12345"), exceeded("a/", "12 bytes"));
  assert.equal(harness.store.currentRevision, revision);
  assert.ok(
    harness.events.every(({ type }) => type !== "noSpace"),
    "a prefix quota does not raise the NOSPACE alarm",
  );

  assert.deepEqual(
    [put(harness, "a/1", "1234"), put(harness, "b", "else")],
    ["", ""],
    "writes within the quota and outside the prefix succeed",
  );
  setQuota(harness, "a/", { keys: 1, bytes: 5 });
  assert.deepEqual(
    [put(harness, "a/1", "4321"), put(harness, "a/1", "")],
    ["", ""],
    "writes that add no usage succeed",
  );
  assert.deepEqual(usage(harness), { "a/": [2, 8], "a/b/": [1, 5] });
});

test("checks all puts of a transaction's executed branch together", async () => {
  const harness = await Harness.open();
  setQuota(harness, "a", { keys: 2 });
  const op = (key: string): RequestOpInit => ({ request: { case: "requestPut", value: { key: bytes(key) } } });
  const [one, three] = [[op("a1")], [op("a1"), op("a2"), op("a3")]];
  assert.equal(harness.request({ txn: { success: three } }).text, exceeded("a", "2 keys"));
  assert.deepEqual(usage(harness), { a: [0, 0] });
  assert.equal(harness.request({ txn: { success: one, failure: three } }).text, "");
  const remove: RequestOpInit = { request: { case: "requestDeleteRange", value: { key: bytes("a1") } } };
  assert.equal(harness.request({ txn: { success: [remove, op("a2"), op("a3")] } }).text, exceeded("a", "2 keys"));
  assert.equal(harness.request({ txn: { success: [remove, op("a2")] } }).text, "");
  assert.deepEqual(usage(harness), { a: [1, 2] });
});

test("usage stays consistent across lease revocations, compactions and a restart", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend, leaseIds: [7n] });
  for (let i = 0; i < 20_000; i++)
    harness.applyAsFollower({ put: { key: bytes(`a/${i}`), lease: i % 2 === 0 ? 7n : 0n } });
  setQuota(harness, "a/");
  const before = usage(harness)["a/"]!;
  assert.equal(before[0], 20_000);
  harness.request({ leaseRevoke: { ID: 7n } });
  harness.request({ deleteRange: { key: bytes("a/1"), rangeEnd: bytes("a/2") } });
  put(harness, "a/3", "three");
  harness.request({ compaction: { revision: harness.store.currentRevision } });
  const after = usage(harness);
  assert.ok(after["a/"]![0] < 10_000);
  const restarted = await Harness.open({ backend });
  assert.deepEqual(usage(restarted), after);
  assert.equal(restarted.changeTenants({ setting: { quota: { prefix: bytes("a/") } }, remove: true }), "");
  assert.deepEqual(restarted.tenants.state.settings, []);
});

test("the first setting requires confirmation from all members, and a member added by etcd invalidates the settings", async () => {
  const backend = new MemoryBackend();
  const harness = await Harness.open({ backend });
  const setting = { quota: { prefix: bytes("a") } };
  addMember(harness, 1n);
  addMember(harness, 2n);
  assert.match(harness.changeTenants({ setting, members: [1n] }), /a member was added concurrent/);
  assert.equal(harness.changeTenants({ setting, members: [1n, 2n, 3n] }), "");
  addMember(harness, 3n);
  assert.equal(harness.changeTenants({ setting: { quota: { prefix: bytes("b") } }, members: [] }), "");
  assert.equal((await Harness.open({ backend })).tenants.state.settings.length, 2);
  // Simulates etcd adding a member while running on a copy of the data.
  backend.put(Bucket.Members, Buffer.from("0000000000000004"), Buffer.from(formatMember({ ...member4 })));
  assert.deepEqual((await Harness.open({ backend })).tenants.state.settings, []);
});

const member4 = { id: 4n, name: "", peerURLs: ["http://4:2380"], clientURLs: [], isLearner: false };

test("a role inherits the permissions of included roles, and callers without credentials can have a role", async () => {
  const harness = await Harness.open();
  const { auth } = harness;
  const options = { noPassword: true };
  auth.addUser({ name: "alice", password: "", hashedPassword: "", options });
  for (const name of ["reader", "editor", "chief"]) {
    auth.addRole(name);
    const perm = { permType: PermissionType.READ, key: bytes(name), rangeEnd: new Uint8Array(0) };
    auth.grantPermission({ name, perm });
  }
  auth.grantRole({ user: "alice", role: "chief" });
  const include = (role: string, included: string): string =>
    harness.changeTenants({ setting: { inclusion: { role, included } } });
  const mayRead = (user: string): readonly string[] =>
    ["reader", "editor", "chief"].filter((key) =>
      auth.rightsOf(user)?.allows(Access.Read, bytes(key), 0, key.length, key.length, key.length),
    );
  assert.deepEqual([mayRead("alice"), mayRead("")], [["chief"], []]);
  const { revision } = auth;
  // A cycle of inclusions is harmless.
  assert.equal(include("chief", "editor") + include("editor", "reader") + include("reader", "chief"), "");
  assert.equal(auth.revision, revision + 3, "each change advances the auth revision, so old tokens are detected");
  assert.deepEqual(mayRead("alice"), ["reader", "editor", "chief"]);
  assert.match(include("chief", "nobody"), /role name not found/);
  assert.equal(harness.changeTenants({ setting: { anonymous: { role: "editor" } } }), "");
  assert.deepEqual(mayRead(""), ["reader", "editor", "chief"]);
  harness.applyAsFollower({ authRoleDelete: { role: "editor" } });
  assert.deepEqual([mayRead("alice"), mayRead("")], [["chief"], []]);
  assert.equal(harness.tenants.state.settings.length, 1, "deleting a role removes its settings");
});

test("rejects invalid settings", async () => {
  const harness = await Harness.open();
  const errorFor = (quota?: PrefixQuotaInit): string => harness.changeTenants({ setting: { quota } });
  for (const quota of [undefined, { keys: -1 }, { bytes: -1 }, { prefix: new Uint8Array(1025) }])
    assert.match(errorFor(quota), /invalid tenant setting/);
  assert.match(harness.changeTenants({ setting: { quota: {} }, remove: true }), /tenant setting not found/);
});

test("the stored settings do not depend on the order in which the members were loaded", async () => {
  const storedAfter = async (...ids: bigint[]): Promise<unknown> => {
    const harness = await Harness.open();
    setQuota(harness, "a/", { keys: 1 });
    for (const id of ids) addMember(harness, id);
    return harness.backend.get(Bucket.Cluster, tenantsKey);
  };
  assert.deepEqual(await storedAfter(7n, 8n), await storedAfter(8n, 7n));
});
