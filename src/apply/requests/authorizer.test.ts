/** Tests authorization of entries and reads, especially the cases that etcd once wrongly allowed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collectAllGarbage } from "../../platform/base/collect-garbage.test-support.js";
import {
  encodeRangeRequest,
  encodeRequestHeader,
  type InternalRaftRequestInit,
  type RequestOpInit,
  type TxnRequestInit,
} from "../../proto/index.js";
import { callRecord } from "../../platform/native/batches.test-support.js";
import { methods, Harness } from "../harness.test-support.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const denied = "etcdserver: permission denied";

/**
 * Enables authentication. `alice` may read "r…" and write "w…" and "x"; `root` may do anything. Lease 7 holds "secret".
 */
async function harnessWithUsers(): Promise<{
  harness: Harness;
  as: (user: string, request: InternalRaftRequestInit) => string;
}> {
  const harness = await Harness.open({ leaseIds: [7n, 8n] });
  const { auth } = harness;
  const hashedPassword = "";
  for (const name of ["root", "alice"]) auth.addUser({ name, password: "", hashedPassword, options: undefined });
  auth.addRole("some");
  const grants = [
    [0, "r", "s"],
    [1, "w", "x"],
    [1, "x", ""],
  ] as const;
  for (const [permType, key, end] of grants)
    auth.grantPermission({ name: "some", perm: { permType, key: bytes(key), rangeEnd: bytes(end) } });
  auth.grantRole({ user: "alice", role: "some" });
  auth.grantRole({ user: "root", role: "root" });
  harness.request({ put: { key: bytes("secret"), value: bytes("v"), lease: 7n } });
  assert.equal(auth.enable(), null);
  const as = (username: string, request: InternalRaftRequestInit): string =>
    harness.request({ ...request, header: { ID: 99n, username, authRevision: username === "" ? 0 : auth.revision } })
      .text;
  return { harness, as };
}

const put = (key: string, more = {}): RequestOpInit => ({
  request: { case: "requestPut", value: { key: bytes(key), value: bytes("1"), ...more } },
});
const nested = (txn: TxnRequestInit): RequestOpInit => ({ request: { case: "requestTxn", value: txn } });

test("puts and deletes require write permission, and prev_kv requires read permission", async () => {
  const { as } = await harnessWithUsers();
  assert.equal(as("alice", { put: { key: bytes("w1") } }), "");
  assert.equal(as("alice", { put: { key: bytes("r1") } }), denied);
  assert.equal(as("alice", { put: { key: bytes("w1"), prevKv: true } }), denied);
  assert.equal(as("alice", { deleteRange: { key: bytes("w"), rangeEnd: bytes("x") } }), "");
  assert.equal(as("alice", { deleteRange: { key: bytes("w"), rangeEnd: bytes("x\0") } }), "", "a range and a key");
  assert.equal(as("alice", { deleteRange: { key: bytes("w"), rangeEnd: bytes("y") } }), denied);
  assert.equal(as("alice", { deleteRange: { key: bytes("w"), rangeEnd: bytes("\0") } }), denied);
  assert.equal(as("root", { put: { key: bytes("r1"), prevKv: true } }), "");
  assert.equal(as("", { put: { key: bytes("w1") } }), "etcdserver: user name is empty");
  assert.equal(as("nobody", { put: { key: bytes("w1") } }), denied);
});

// CVE-2026-33343: nested transactions were not authorized. CVE-2026-44283: nor were the prev_kv and leases of their
// puts.
test("authorizes every branch of a transaction, including nested ones, prev_kv and leases", async () => {
  const { harness, as } = await harnessWithUsers();
  const revision = harness.store.currentRevision;
  const txns: TxnRequestInit[] = [
    { failure: [put("r1")] },
    { success: [nested({ failure: [nested({ success: [put("secret")] })] })] },
    { success: [nested({ success: [put("w1", { prevKv: true })] })] },
    { success: [nested({ success: [put("w1", { lease: 7n })] })] },
    { compare: [{ key: bytes("secret"), target: 0, result: 0 }] },
    { success: [nested({ compare: [{ key: bytes("r"), rangeEnd: bytes("t") }] })] },
  ];
  for (const [i, txn] of txns.entries()) assert.equal(as("alice", { txn }), denied, `transaction ${i}`);
  assert.equal(harness.store.currentRevision, revision);
  assert.equal(as("alice", { txn: { success: [nested({ success: [put("w1", { lease: 8n })] })] } }), "");
  assert.equal(as("", { txn: {} }), "", "the transaction names no key");
});

test("using a lease requires write permission on its keys", async () => {
  const { as } = await harnessWithUsers();
  assert.equal(as("alice", { put: { key: bytes("w1"), lease: 7n } }), denied);
  assert.equal(as("alice", { leaseRevoke: { ID: 7n } }), denied);
  assert.equal(as("alice", { leaseRevoke: { ID: 8n } }), "");
  assert.equal(as("root", { leaseRevoke: { ID: 7n } }), "");
});

test("rejects an entry with an old auth revision", async () => {
  const { harness } = await harnessWithUsers();
  const header = { ID: 98n, username: "alice", authRevision: harness.auth.revision };
  harness.auth.addRole("other");
  const old = harness.request({ put: { key: bytes("w1") }, header });
  assert.equal(old.text, "etcdserver: revision of auth store is old");
});

test("authorizes reads by caller number, and treats an unknown number as an invalid token", async () => {
  const { harness } = await harnessWithUsers();
  const { authorizer } = harness;
  const read = (caller: number, key: string, end = ""): string | undefined => {
    authorizer.setCaller(caller);
    const all = bytes(key + end);
    return authorizer.checkRead({
      bytes: all,
      keyStart: 0,
      keyEnd: key.length,
      endStart: key.length,
      endEnd: all.length,
    })?.message;
  };
  authorizer.addCaller(2, "alice", 0);
  authorizer.addCaller(3, "root", 1);
  assert.equal(read(2, "r"), undefined);
  assert.equal(read(2, "r", "\0"), denied, "an open-ended range needs permission for all later keys");
  assert.equal(read(0, "r"), "etcdserver: user name is empty");
  assert.equal(read(1, "r"), "etcdserver: invalid auth token");
  assert.equal(read(3, "r"), "etcdserver: revision of auth store is old");
  assert.equal(authorizer.checkAdmin(), null, "root may still administer with an old token");
  authorizer.setCaller(2);
  assert.equal(authorizer.checkAdmin()?.message, denied);
});

test("memory stays bounded however many users alternate", async () => {
  const { authorizer } = (await harnessWithUsers()).harness;
  const headers = Array.from({ length: 4096 }, (_, i) => encodeRequestHeader({ ID: 1n, username: `user ${i}` }));
  const heapAfter = async (turns: number): Promise<number> => {
    for (let turn = 0; turn < turns; turn++)
      for (const header of headers) authorizer.setCallerFromEntry(header, 0, header.length);
    await collectAllGarbage();
    return process.memoryUsage().heapUsed;
  };
  const before = await heapAfter(2);
  assert.ok((await heapAfter(25)) < before + (4 << 20));
});

test("as in etcd, a denied range counts as a failed request but not as a range", async () => {
  const { harness } = await harnessWithUsers();
  const { ranges } = harness.applier.counts;
  harness.accept(callRecord(1, methods.indexOf("range"), encodeRangeRequest({ key: bytes("r") })));
  assert.equal(harness.takeReplies()[0]?.text, "etcdserver: user name is empty");
  assert.equal(harness.applier.counts.ranges, ranges);
  const text = harness.registry.text();
  assert.match(text, /^etcd_server_request_duration_seconds_count\{success="false",type="Range"\} 1$/m);
  assert.doesNotMatch(text, /^etcd_server_range_duration_seconds_count\{/m);
});
