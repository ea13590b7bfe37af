import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { decodeRaftConfChange, emptyConfState } from "../../proto/index.js";
import {
  BootstrapError,
  checkAdvertised,
  decodeLogMetadata,
  encodeLogMetadata,
  firstEntries,
  planFoundingMember,
  initialMembers,
  ReplayedLog,
  type NewMember,
} from "./bootstrap.js";
import { StartupResolver } from "./peer-url-match.js";

function config(...args: string[]): Config {
  const loaded = loadConfig(args, {});
  assert.equal(loaded.kind, "config");
  return (loaded as { config: Config }).config;
}

const planNewCluster = (memberConfig: Config): NewMember => {
  const { members, self } = initialMembers(memberConfig);
  return planFoundingMember(members, self);
};

function entries(term: number, firstIndex: number, count: number): EntryBatch {
  return new EntryBatch({
    term,
    firstIndex,
    types: new Uint8Array(count),
    ends: Uint32Array.from({ length: count }, (_, i) => i + 1),
    bytes: Uint8Array.from({ length: count }, (_, i) => firstIndex + i),
  });
}

test("a member with default flags gets the same IDs as in etcd", () => {
  const cluster = planNewCluster(config());
  assert.equal(cluster.memberId.toString(16), "8e9e05c52164694d");
  assert.equal(cluster.clusterId.toString(16), "cdf818194e3a8c32");
  const identity = { memberId: cluster.memberId, clusterId: cluster.clusterId };
  const pairId = Uint8Array.from({ length: 16 }, (_, i) => i);
  assert.deepEqual(decodeLogMetadata(encodeLogMetadata({ identity, pairId })), { identity, pairId });
});

test("rejects an --initial-cluster that omits this member or is malformed", () => {
  assert.throws(() => planNewCluster(config("--name=a", "--initial-cluster=b=http://localhost:2380")), BootstrapError);
  assert.throws(() => planNewCluster(config("--initial-cluster=nonsense")), /name=URL/);
  assert.throws(() => planNewCluster(config("--initial-cluster=default=localhost:2380")), /URL scheme must be http/);
  assert.equal(planNewCluster(config("--initial-cluster=default=HTTP://localhost:2380")).founders.length, 1);
});

test("a founding member must advertise its --initial-cluster URLs; a host name equals its address", async () => {
  const check = (listedUrl: string, ...args: string[]): Promise<void> => {
    const memberConfig = config(`--initial-cluster=default=${listedUrl}`, ...args);
    return checkAdvertised(
      memberConfig,
      initialMembers(memberConfig).self,
      new StartupResolver(silentLogger, undefined, 0),
    );
  };
  await check("http://127.0.0.1:2380", "--initial-advertise-peer-urls=http://localhost:2380");
  await assert.rejects(check("http://localhost:1"), /make them equal/);
  await assert.rejects(check("http://127.0.0.2:2380"), /make them equal/);
});

test("the first entries are one AddNode per member by ascending ID, with the type encoded as in etcd", () => {
  const cluster = planNewCluster(config());
  const batch = firstEntries(cluster.founders);
  assert.deepEqual([batch.term, batch.firstIndex, batch.count, batch.typeOf(1)], [1, 1, 1, EntryType.ConfChange]);
  assert.deepEqual([...batch.bytes.subarray(0, 3)], [0x10, 0x00, 0x18]);
  const change = decodeRaftConfChange(batch.bytes);
  assert.equal(change.id, undefined);
  assert.equal(
    Buffer.from(change.context!).toString(),
    `{"id":${cluster.memberId},"peerURLs":["http://localhost:2380"],"name":"default"}`,
  );
});

test("replay keeps the last write of each index after the newest snapshot mark (§5.3)", () => {
  const log = new ReplayedLog();
  log.entriesRecord(entries(1, 1, 5));
  log.entriesRecord(entries(1, 6, 5));
  log.entriesRecord(entries(2, 4, 2));
  log.entriesRecord(entries(3, 6, 1));
  assert.deepEqual(
    log.batches.map((batch) => [batch.term, batch.firstIndex, batch.lastIndex]),
    [
      [1, 1, 3],
      [2, 4, 5],
      [3, 6, 6],
    ],
  );
  log.snapshotMark({ index: 4, term: 2, confState: emptyConfState });
  assert.deepEqual(
    log.batches.map((batch) => [batch.firstIndex, batch.lastIndex]),
    [
      [5, 5],
      [6, 6],
    ],
  );
  log.entriesRecord(entries(3, 3, 5));
  assert.deepEqual(
    log.batches.map((batch) => [batch.term, batch.firstIndex, batch.lastIndex]),
    [[3, 5, 7]],
  );
  assert.equal(log.lastIndex, 7);
});
