/** Tests that a member starts with entries and stores that once stopped it, or rejects them before anything changes. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { encodeInternalRaftRequest, type InternalRaftRequestInit } from "../../src/proto/index.js";
import { base64, callAt, etcdTest, test, type JsonObject } from "../support/index.js";
import { asMember, etcdutl, etcdutlError, ours, putKeys, Site, succeed, summaryOf } from "./data-dir/harness.js";
import { commitEntries } from "./stored-entries.js";

const entryOf = (request: InternalRaftRequestInit): Uint8Array =>
  encodeInternalRaftRequest({ header: { ID: 1n }, ...request });
const userAdd = (name: string): Uint8Array => entryOf({ authUserAdd: { name, options: { noPassword: true } } });

test("a member applies the long names in its WAL, and skips those that etcd cannot store", async (t) => {
  const site = await Site.create(t);
  await site.fill(ours);
  const names = [1978, 1979, 2400, 32_768, 32_769].map((length) => "n".repeat(length));
  await commitEntries(site.dataDir, [
    ...names.map(userAdd),
    ...names.map((name) => entryOf({ authRoleAdd: { name } })),
  ]);
  for (let start = 0; start < 2; start++) {
    const member = await site.start(ours);
    assert.deepEqual((await callAt(member.port, "Auth/UserList", {}))["users"], names.slice(0, -1));
    assert.deepEqual((await callAt(member.port, "Auth/RoleList", {}))["roles"], names.slice(0, -1));
    await assert.rejects(callAt(member.port, "Auth/RoleAdd", { name: names.at(-1)! }), /exceeds 32768 bytes/);
    await member.stop();
  }
});

test("a member applies the puts in its WAL whose token had a revision of 2^63 or more", async (t) => {
  const site = await Site.create(t);
  await site.fill(ours);
  // The second revision is 2^64, which is not a valid varint. Development builds wrote it for a claim of 2^64 - 1.
  const puts = [1, 2].map((last) => {
    const header = Buffer.of(0x08, 1, 0x12, 4, ...Buffer.from("root"), 0x18, ...Buffer.alloc(9, 0x80), last);
    const put = encodeInternalRaftRequest({ put: { key: Buffer.of(last) } });
    return Buffer.concat([put, Buffer.of(0xa2, 0x06, header.length), header]);
  });
  await commitEntries(site.dataDir, [
    userAdd("root"),
    entryOf({ authUserGrantRole: { user: "root", role: "root" } }),
    entryOf({ authEnable: {} }),
    ...puts,
    entryOf({ authDisable: {}, header: { ID: 1n, username: "root", authRevision: 1 } }),
  ]);
  assert.equal((await site.read(ours)).keys, "12");
});

test("a member applies the entries in its WAL that have a client's own encoding", async (t) => {
  const site = await Site.create(t);
  await site.fill(ours);
  const withHeader = (hex: string): Buffer => Buffer.concat([Buffer.from(hex.replaceAll(" ", ""), "hex"), entryOf({})]);
  await commitEntries(site.dataDir, [
    // A put of "b" after the key "x", with an overlong length; a transaction with a put of "a" in two parts.
    withHeader("2207 0a0178 0a810062"),
    withHeader("320c 120a 12030a0161 1203120176"),
    // A delete of "b" with an empty range_end, and a field of the wrong wire type.
    withHeader("2a07 0a0162 1200 1001"),
  ]);
  assert.equal((await site.read(ours)).keys, "11");
});

const bumpFlags = (by: bigint): string[] => [...asMember, `--bump-revision=${by}`, "--mark-compacted"];

test("a restore rejects a bump beyond the supported revisions, and the highest bump that it accepts works", async (t) => {
  const site = await Site.create(t);
  const { path, summary } = await site.saveSnapshot();
  const highest = 2n ** 53n - 2n ** 49n;
  const bumpMax = highest - BigInt(summary.revision);
  for (const by of [bumpMax + 1n, 2n ** 53n - 10n, 2n ** 63n, 2n ** 64n - 1n]) {
    const error = await etcdutlError("snapshot", "restore", path, ...site.flags, ...bumpFlags(by));
    assert.match(error, new RegExp(`--bump-revision must be at most ${bumpMax} `));
    assert.equal(existsSync(site.paths.dbPath), false);
  }
  await succeed(etcdutl, "snapshot", "restore", path, ...site.flags, ...bumpFlags(bumpMax));
  const member = await site.start(ours);
  await putKeys(member, "saved", 3);
  await callAt(member.port, "KV/Compact", { revision: String(highest + 1n), physical: true });
  const { kvs } = await callAt(member.port, "KV/Range", { key: base64("saved1"), revision: String(highest + 2n) });
  assert.equal((kvs as JsonObject[])[0]!["mod_revision"], String(highest + 2n));
  const written = await summaryOf(member);
  assert.equal(written.revision, String(highest + 3n));
  await member.stop();
  assert.deepEqual(await site.read(ours), written);
  await succeed(etcdutl, "check", ...site.flags);
  await succeed(etcdutl, "snapshot", "restore", site.paths.dbPath, `--data-dir=${site.root}/next`, "--skip-hash-check");
});

etcdTest("etcd's data with revisions near or above 2^53 is rejected, and stays intact", async (t, etcd) => {
  const site = await Site.create(t);
  const { path } = await site.saveSnapshot();
  for (const by of [2n ** 53n - 10n, 2n ** 60n]) {
    site.wipe();
    await succeed(etcd.etcdutl, "snapshot", "restore", path, ...site.flags, ...bumpFlags(by));
    const summary = await site.read([etcd.etcd]);
    const stored = readFileSync(site.paths.dbPath);
    const reason = /its revision is at least \d+, but etcd-ts supports only revisions up to/;
    assert.match(await site.startAndFail(ours), reason);
    const elsewhere = [`--data-dir=${site.root}/next`, "--skip-hash-check"];
    assert.match(await etcdutlError("snapshot", "restore", site.paths.dbPath, ...elsewhere), reason);
    assert.ok(readFileSync(site.paths.dbPath).equals(stored));
    assert.equal((await site.read([etcd.etcd])).revision, summary.revision);
  }
});
