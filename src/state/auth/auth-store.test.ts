/** Tests the changes to users and roles. They are replicated, so any difference makes members diverge. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type LogFields } from "../../platform/base/index.js";
import { checkTable } from "../../platform/base/table.test-support.js";
import { decodeRole } from "../../proto/index.js";
import { Bucket, MemoryBackend } from "../../storage/backend/index.js";
import { AuthStore } from "./auth-store.js";
import { RightsReplica, type RightsChange } from "./rights-replica.js";
import { authRecords, authRequestOf, authResult } from "./tables.test-support.js";

const apply = (store: AuthStore, input: string): string => authRequestOf(input)[1](store)?.message ?? "";
const asJson = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) => (part instanceof Uint8Array ? Buffer.from(part).toJSON() : part));

function accessOf(source: AuthStore | RightsReplica, user: string): string {
  return asJson(source.rightsOf(user)?.readableParts({ start: new Uint8Array(0), end: null }));
}

function contentsOf(store: AuthStore): string {
  const users = store.userNames.map((name) => [name, store.userOf(name)!.password, store.userOf(name)!.options]);
  return asJson([store.state, users, [...store.asChanges()].map(asJson).sort()]);
}

test("each request has the result, records and log output in the table", async () => {
  const backend = new MemoryBackend();
  const logged: string[] = [];
  const note = (level: string) => (message: string, fields?: LogFields) =>
    void logged.push(`${level}: ${message} ${JSON.stringify(fields ?? {})}`);
  const store = new AuthStore(backend, {
    ...silentLogger,
    info: note("info"),
    warn: note("warn"),
    error: note("error"),
  });
  store.initialize();
  const replica = new RightsReplica();
  for (const change of store.asChanges()) replica.update(change);
  const records = () => authRecords((bucket) => backend.entries(bucket));

  await checkTable("state/auth/auth-store", (input) => {
    const [before, { isEnabled, revision, userNames }] = [records(), store];
    const changes: RightsChange[] = [];
    const resets: boolean[] = [];
    store.observer = {
      rightsChanged: (change) => void changes.push(change),
      reset: () => void resets.push(store.isEnabled),
    };
    const error = apply(store, input);

    assert.deepEqual(resets, isEnabled === store.isEnabled ? [] : [store.isEnabled], input);
    assert.equal(changes.at(-1)?.kind, revision === store.revision ? undefined : "revision", input);
    for (const change of changes) replica.update(change);
    assert.equal(replica.revision, store.revision, input);
    const reloaded = new AuthStore(backend, silentLogger);
    assert.equal(contentsOf(store), contentsOf(reloaded), input);
    for (const user of [...userNames, ...store.userNames])
      for (const source of [store, replica]) assert.equal(accessOf(source, user), accessOf(reloaded, user), input);
    return authResult(error, before, records(), logged.splice(0));
  });
});

// The remaining tests have not been observed on etcd.

test("a user that an old etcd stored without options has a password, and stays without options", () => {
  const backend = new MemoryBackend();
  backend.put(Bucket.AuthUsers, Buffer.from("u"), Buffer.from("\x0a\x01u"));
  const store = new AuthStore(backend, silentLogger);
  for (const input of ["UserChangePassword u eA==", "UserGrantRole u root", "UserRevokeRole u root"])
    apply(store, input);
  assert.equal(authRecords((bucket) => backend.entries(bucket)).get("authUsers/u"), "%0A%01u%12%01x");
});

test("a permission does not share memory with its request", () => {
  const store = new AuthStore(new MemoryBackend(), silentLogger);
  const entry = Buffer.of(1, 2);
  store.addRole("r");
  store.grantPermission({ name: "r", perm: { permType: 0, key: entry.subarray(0, 1), rangeEnd: entry.subarray(1) } });
  entry.fill(0);
  assert.deepEqual(
    store.permissionsOf("r")!.flatMap(({ key, rangeEnd }) => [...key, ...rangeEnd]),
    [1, 2],
  );
});

test("a role that was large keeps a record of its unordered keys, and narrowing one of them logs an error", () => {
  const backend = new MemoryBackend();
  const errors: unknown[] = [];
  const store = new AuthStore(backend, {
    ...silentLogger,
    warn: (message) => assert.fail(message),
    error: (...line) => void errors.push(line),
  });
  store.addRole("r");
  for (const key of "abcdefghijkl") apply(store, `RoleGrantPermission r ${key} '' 2`);
  const ambiguous = [
    "members may now disagree on a permission, and diverge; revoke the range, then grant it",
    { "role-name": "r", key: "a", "range-end": "" },
  ];
  for (const [input, recorded, logged] of [
    ["RoleGrantPermission r a z 2", "", []],
    ["RoleGrantPermission r a '' 0", "", [ambiguous]],
    ["RoleRevokePermission r a z", "a", []],
    ["RoleGrantPermission r a '' 1", "a", [ambiguous]],
    ["RoleGrantPermission r b '' 0", "a", []],
    ["RoleRevokePermission r a ''", "", []],
  ] as const) {
    assert.equal(apply(store, input), "");
    const { unorderedKeys } = decodeRole(backend.get(Bucket.AuthRoles, Buffer.from("r"))!);
    assert.deepEqual([Buffer.concat(unorderedKeys).toString(), errors.splice(0)], [recorded, logged], input);
  }
});
