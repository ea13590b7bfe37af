/** Tests adoption and conversion of an etcd member that has data in its v2 store. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EntryBatch, EntryType } from "../../../src/platform/base/index.js";
import { encodeRaftSnapshot, encodeSnapFile } from "../../../src/proto/index.js";
import { readEtcdLog, writeEtcdLog } from "../../../src/storage/etcd-log/index.js";
import { etcdutl, etcdutlError, ours, putKeys, Site, succeed, summaryOf } from "./harness.js";

/** Creates a member with 3 keys in etcd's format, and returns functions that add v2 data to it. */
async function createEtcdMember(t: TestContext) {
  const site = await Site.create(t);
  const member = await site.start(ours);
  await putKeys(member, "key", 3);
  await member.stop();
  await succeed(etcdutl, "convert", "--to=etcd", ...site.flags);
  const { snapDir, walDir } = site.paths;
  const head = readEtcdLog(walDir);
  const mark = head.snapshots.at(-1)!;
  const snapName = readdirSync(snapDir).find((name) => name.endsWith(".snap"))!;
  const writeStore = (json: string): void =>
    writeFileSync(
      join(snapDir, snapName),
      encodeSnapFile({ crc: 0, data: encodeRaftSnapshot({ data: Buffer.from(json) }) }),
    );
  /** Replaces the WAL with one request, at the database's consistent index or right after it. */
  const writeRequest = (method: string, path: string, { isApplied = true } = {}): void => {
    const bytes = Uint8Array.of(
      8,
      1,
      0x12,
      method.length,
      ...Buffer.from(method),
      0x1a,
      path.length,
      ...Buffer.from(path),
    );
    const firstIndex = mark.index + (isApplied ? 0 : 1);
    const [types, ends] = [Uint8Array.of(EntryType.Normal), Uint32Array.of(bytes.length)];
    const batches = [new EntryBatch({ term: mark.term, firstIndex, types, ends, bytes })];
    rmSync(walDir, { recursive: true });
    writeEtcdLog(walDir, { ...head, mark: { ...mark, index: firstIndex - 1 }, batches });
  };
  return { site, writeStore, writeRequest };
}

const storeWith = (Path: string): string => JSON.stringify({ Root: { Path: "/", Children: { child: { Path } } } });

test("v2 data in the Raft snapshot prevents adoption and conversion, unless it is discarded", async (t) => {
  const { site, writeStore } = await createEtcdMember(t);
  const output = join(site.root, "output");
  writeStore("{");
  assert.match(await etcdutlError("convert", ...site.flags), /may hold v2 keys, is corrupt/);
  writeStore(storeWith("/2/users/root"));
  assert.match(await etcdutlError("convert", ...site.flags, `--output-dir=${output}`), /holds v2 data/);
  assert.equal(existsSync(join(output, "member")), false);
  writeStore(storeWith("/1/network"));
  assert.match(await site.startAndFail(ours), /holds the v2 key .*network.*--discard-v2-data.*data is unchanged/);
  const member = await site.start(ours, "--discard-v2-data");
  await member.waitForLog("discarded the v2 store");
  assert.equal((await summaryOf(member)).keys, "3");
});

test("finds v2 keys that are only in the WAL, and ignores the v2 requests that remain to be applied", async (t) => {
  const { site, writeRequest } = await createEtcdMember(t);
  const convert = ["convert", ...site.flags];
  writeRequest("PUT", "/0/version", { isApplied: false });
  await succeed(etcdutl, ...convert, `--output-dir=${join(site.root, "output")}`);
  for (const isApplied of [true, false]) {
    writeRequest("PUT", "/1/app/version", { isApplied });
    assert.match(await etcdutlError(...convert), /writes the v2 key "\/app\/version"/);
  }
  assert.match((await succeed(etcdutl, ...convert, "--discard-v2-data")).stderr, /discarded the v2 store/);
  const member = await site.start(ours);
  assert.match(await member.waitForLog("ignored a v2 request"), /app\/version/);
  assert.equal((await summaryOf(member)).keys, "3");
});
