/**
 * Tests the "stop, replace the binary, start" procedure on each member of a cluster, while clients write, read and
 * watch. No acknowledged write may be lost, and every member must keep its ID.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  chooseSeed,
  Cluster,
  etcd35Version,
  etcdRelease,
  etcdVersion,
  previousEtcdVersion,
  previousRelease,
  previousServer,
  Prng,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { asMember, etcdutl, ours, Site, succeed } from "../data-dir/harness.js";
import { ConsistencyChecker } from "./consistency-checker.js";

type Command = readonly string[];

/** Keeps the Raft log so short that a stopped member must catch up from a snapshot, sent by either kind of leader. */
const shortLog = ["--snapshot-count=50", "--snapshot-catchup-entries=20"];

/** A row of `etcdutl snapshot list`. */
interface Range {
  readonly history: string;
  readonly toRevision: number;
}

interface Round {
  readonly command: Command;
  /** Runs while the member is stopped. */
  readonly prepare?: (member: ClusterMember) => Promise<unknown>;
}

async function rollUnderLoad(
  t: TestContext,
  first: Command,
  rounds: readonly Round[],
  flags: readonly string[],
): Promise<{ readonly cluster: Cluster; readonly revision: number }> {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const cluster = await Cluster.start([first, first, first], flags);
  t.after(() => cluster.stop());
  const initialCluster = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  const checker = new ConsistencyChecker(cluster, { seed, workers: 6, pauseMsMax: 20 });
  for (const { command, prepare } of rounds) {
    for (const member of cluster.members) {
      await checker.load.progress(60, "before a member is stopped");
      const id = await member.id();
      await (prng.oneIn(2) ? member.member!.kill() : member.member!.stop());
      await checker.load.progress(prng.pick([1, 120]), "while a member is stopped");
      await prepare?.(member);
      await member.launch(command, initialCluster).ready();
      assert.equal(await member.id(), id);
      await checker.compareHashes();
    }
  }
  await checker.load.progress(60, "after the last start");
  t.diagnostic(JSON.stringify(await checker.finish()));
  return { cluster, revision: await checker.compareHashes() };
}

test(`a cluster of etcd ${etcdVersion} is switched to etcd-ts in place, and back`, async (t) => {
  const release = await etcdRelease(etcdVersion);
  if (release.kind !== "ready") return t.skip(release.reason);
  const etcd = [release.binaries.etcd];
  const back = {
    command: etcd,
    prepare: ({ dataDir }: ClusterMember) => succeed(etcdutl, "convert", "--to", "etcd", "--data-dir", dataDir),
  };
  await rollUnderLoad(t, etcd, [{ command: ours }, back], shortLog);
});

for (const version of [previousEtcdVersion, etcd35Version]) {
  test(`a cluster of etcd ${version} is switched to etcd-ts in place`, async (t) => {
    const release = await etcdRelease(version);
    if (release.kind !== "ready") return t.skip(release.reason);
    const [count = "", catchUp = ""] = shortLog;
    const etcd = [
      release.binaries.etcd,
      version === etcd35Version ? catchUp.replace("--", "--experimental-") : catchUp,
    ];
    await rollUnderLoad(t, etcd, [{ command: [...ours, catchUp] }], [count]);
  });
}

test(`a cluster of ${previousRelease} is upgraded one member at a time, and its backup continues`, async (t) => {
  const previous = await previousServer();
  if (previous === null) return t.skip(`this clone lacks commit ${previousRelease}`);
  const site = await Site.create(t);
  const backup = join(site.root, "backup");
  const { cluster, revision } = await rollUnderLoad(
    t,
    [previous],
    [{ command: ours }],
    [...shortLog, `--backup-to=${backup}`],
  );
  const [hash] = await cluster.hashes(String(revision));
  let history: string | undefined;
  await until(async () => {
    const ranges = JSON.parse(
      (await succeed(etcdutl, "snapshot", "list", backup, "-w", "json")).stdout,
    ) as readonly Range[];
    history = ranges.find(({ toRevision }) => toRevision >= revision)?.history;
    return history !== undefined;
  }, "the backup has the last revision");
  await succeed(
    etcdutl,
    "snapshot",
    "restore",
    backup,
    `--history=${history}`,
    `--to-revision=${revision}`,
    ...site.flags,
    ...asMember,
  );
  assert.equal((await site.read(ours)).hash, hash);
});
