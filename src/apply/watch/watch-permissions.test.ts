/** Tests that a watch ends when its user loses the permission to read its range. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcCode } from "../../proto/errors/index.js";
import { eventsOf, WatchHarness, type Client } from "./harness.test-support.js";

const alice = 2;
const range = (key: string, end: string) => ({ key: Buffer.from(key), rangeEnd: Buffer.from(end) });

/** Opens stream 1. Alice may read "a…" and "b…", and authentication is still disabled. */
async function open(): Promise<{ harness: WatchHarness; client: Client }> {
  const harness = await WatchHarness.open();
  const { auth, authorizer } = harness;
  for (const name of ["root", "alice"]) auth.addUser({ name, password: "", hashedPassword: "", options: undefined });
  auth.addRole("reader");
  for (const keys of [range("a", "b"), range("b", "c")])
    auth.grantPermission({ name: "reader", perm: { permType: 0, ...keys } });
  auth.grantRole({ user: "alice", role: "reader" });
  auth.grantRole({ user: "root", role: "root" });
  authorizer.addCaller(alice, "alice", 0);
  return { harness, client: harness.open(1) };
}

async function watchAsAlice(...keys: string[]): ReturnType<typeof open> {
  const { harness, client } = await open();
  harness.auth.enable();
  harness.caller = alice;
  for (const key of keys) harness.create(1, { key });
  harness.settle();
  assert.ok(client.drainResponses().every(({ created, canceled }) => created && !canceled));
  return { harness, client };
}

test("a watch from before authentication was enabled ends", async () => {
  const { harness, client } = await open();
  harness.create(1, { key: "a" });
  harness.auth.enable();
  harness.put("a");
  harness.settle();
  assert.deepEqual([eventsOf(client.drainResponses()), client.end?.code], [[], GrpcCode.PermissionDenied]);
});

test("the watch of a deleted user ends, even if nothing is written", async () => {
  const { harness, client } = await watchAsAlice("a", "b");
  harness.auth.deleteUser("alice");
  harness.settle();
  assert.equal(client.end?.code, GrpcCode.PermissionDenied);
});

test("a revoked permission cancels only the watchers in its range", async () => {
  const { harness, client } = await watchAsAlice("a", "b");
  harness.auth.revokePermission({ role: "reader", ...range("a", "b") });
  for (const key of ["a", "b"]) harness.put(key);
  harness.settle();
  const { cancelReason, header } = client.next();
  assert.match(cancelReason, /code = PermissionDenied desc = etcdserver: permission denied/);
  assert.equal(header?.revision, 1, "the event at revision 2 was not sent");
  assert.deepEqual([eventsOf(client.drainResponses()), client.end], [["b@3"], null]);
});

test("with many watchers, the check takes many iterations, and neither leaks nor loses an event", async () => {
  const keys = Array.from({ length: 5000 }, (_, i) => `${"ab"[i % 2]}${i}`);
  const { harness, client } = await watchAsAlice(...keys);
  harness.auth.revokePermission({ role: "reader", ...range("a", "b") });
  harness.watches.work();
  assert.ok(harness.watches.watchers > 4000);
  const revisions = keys.map((key) => harness.put(key));
  harness.settle();
  const expected = keys.map((key, i) => `${key}@${revisions[i]}`).filter((event) => event.startsWith("b"));
  assert.deepEqual(eventsOf(client.drainResponses()).toSorted(), expected.toSorted());
  assert.equal(harness.watches.watchers, 2500);
});

test("frequent changes to other roles hold up no stream, however many watchers precede it", async () => {
  const { harness, client } = await watchAsAlice(...Array.from({ length: 2000 }, (_, i) => `a${i}`));
  const other = harness.open(2);
  harness.create(2, { key: "b" });
  const received = { first: 0, second: 0 };
  for (let i = 0; i < 30; i++) {
    harness.auth.addRole(`role ${i}`);
    for (const key of ["a0", "b"]) harness.put(key);
    harness.turn();
    received.first += eventsOf(client.drainResponses()).length;
    received.second += eventsOf(other.drainResponses()).length;
  }
  assert.deepEqual(received, { first: 30, second: 30 });
});

test("a watcher ends if its permission is granted and revoked again between two checks", async () => {
  const { harness, client } = await watchAsAlice("a");
  harness.auth.addRole("unrelated");
  harness.settle();
  harness.auth.grantPermission({ name: "reader", perm: { permType: 0, ...range("c", "d") } });
  harness.create(1, { key: "c" });
  harness.auth.revokePermission({ role: "reader", ...range("c", "d") });
  harness.put("c");
  harness.settle();
  const responses = client.drainResponses();
  assert.deepEqual([eventsOf(responses), responses.map(({ canceled }) => canceled)], [[], [false, true]]);
});
