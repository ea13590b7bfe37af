/**
 * Tests a cluster that mixes etcd-ts and etcd members. The conformance suite's random requests are spread over all
 * members while each kind leads in turn and members join and leave. Afterwards all members must have the same state.
 * SEED=<n> replays a run, and OPERATIONS=<n> sets the number of requests per round.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { defaultLimits, Generator } from "../../conformance/generator.js";
import type { Operation, Outcome } from "../../conformance/operation.js";
import { Target } from "../../conformance/runner.js";
import {
  base64,
  chooseSeed,
  Cluster,
  etcdBinaries,
  isJsonObject,
  ourCommand,
  Prng,
  stableLeaderFlags,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";

const operationsPerRound = Number(process.env["OPERATIONS"] ?? 400);
const workers = 4;
/**
 * A Raft log short enough that members need snapshots, and a non-default token from which both implementations must
 * derive the same IDs.
 */
const flags = [
  "--snapshot-count=100",
  "--snapshot-catchup-entries=20",
  "--initial-cluster-token=not-the-default",
  ...stableLeaderFlags,
];

const revisionOf = ({ body }: Outcome): number => {
  const header = isJsonObject(body) ? body["header"] : undefined;
  return isJsonObject(header) ? Number(header["revision"] ?? 0) : 0;
};

/** Excludes long-lived watches and restarts, which only make sense against a single server. */
const isForAnyMember = ({ kind }: Operation): boolean => kind !== "live" && kind !== "restart";

/** Sends random requests from several concurrent clients, each request to a random member. */
async function runRound(cluster: Cluster, prng: Prng): Promise<void> {
  const memberIds = await Promise.all(cluster.members.map((member) => member.id()));
  let current = 1;
  const work = async (seed: number): Promise<void> => {
    const workerPrng = new Prng(seed);
    // Each client has its own connections, because some requests close theirs.
    const targets = cluster.members.map(({ clientPort }) => new Target(clientPort));
    const generator = new Generator(seed, workerPrng.pick(memberIds), defaultLimits);
    for (let n = 0; n < operationsPerRound / workers;) {
      const operation = generator.next(current);
      if (!isForAnyMember(operation)) continue;
      n++;
      // The conformance suite checks responses. Here some of them depend on the other clients, so they are not checked.
      const outcome = await workerPrng
        .pick(targets)
        .run(operation as Parameters<Target["run"]>[0])
        .catch(() => null);
      if (outcome !== null) current = Math.max(current, revisionOf(outcome));
    }
    for (const target of targets) target.close();
  };
  await Promise.all(Array.from({ length: workers }, () => work(prng.uint32())));
}

/** Disarms the alarms that the requests have raised, because one of them (CORRUPT) blocks all reads. */
async function disarm(member: ClusterMember): Promise<void> {
  const { alarms = [] } = await member.call("Maintenance/Alarm", {});
  for (const { memberID = "0", alarm } of alarms as JsonObject[])
    await member.call("Maintenance/Alarm", { action: 2, memberID, alarm: alarm! });
}

/** Returns the replicated state of a member, without anything specific to that member. */
async function stateOf(member: ClusterMember, revision: string): Promise<JsonObject> {
  const [hash, leases, members, alarms] = await Promise.all([
    member.call("Maintenance/HashKV", { revision }),
    member.call("Lease/LeaseLeases"),
    member.call("Cluster/MemberList"),
    member.call("Maintenance/Alarm"),
  ]);
  return {
    hash: hash["hash"]!,
    compacted: hash["compact_revision"] ?? "0",
    leases: ((leases["leases"] ?? []) as JsonObject[]).map(({ ID }) => String(ID)).toSorted(),
    members: ((members["members"] ?? []) as JsonObject[]).map((each) => JSON.stringify(each)).toSorted(),
    alarms: (alarms["alarms"] ?? []) as JsonObject[],
  };
}

async function compareMembers(cluster: Cluster, when: string): Promise<void> {
  const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
  await disarm(first);
  // A linearizable read returns only after that member has applied everything that is committed.
  const responses = await Promise.all(cluster.members.map((each) => each.call("KV/Range", { key: base64("x") })));
  const revision = String((responses[0]!["header"] as JsonObject)["revision"]);
  const expected = await stateOf(first, revision);
  for (const other of others)
    assert.deepEqual(await stateOf(other, revision), expected, `${when}: ${other.name} differs from ${first.name}`);
}

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const etcd = cache.kind === "ready" ? [cache.binaries.etcd] : [];
const ours = ourCommand();

describe("etcd and etcd-ts members have the same state after random requests", { skip }, () => {
  for (const [name, kinds] of [
    ["two etcd members and one etcd-ts member", [etcd, etcd, ours]],
    ["two etcd-ts members and one etcd member", [ours, ours, etcd]],
  ] as const) {
    test(name, async (t) => {
      const seed = chooseSeed();
      t.diagnostic(`SEED=${seed}`);
      const prng = new Prng(seed);
      const cluster = await Cluster.start(kinds, flags);
      try {
        for (const leader of [cluster.members[0]!, cluster.members[2]!]) {
          await cluster.moveLeader(leader);
          await runRound(cluster, prng);
          await compareMembers(cluster, `led by ${kinds[cluster.members.indexOf(leader)]!.join(" ")}`);
        }
        await cluster.add(prng.pick([etcd, ours]), { isLearner: prng.oneIn(2) });
        await runRound(cluster, prng);
        await compareMembers(cluster, "with four members");
        await cluster.remove(prng.pick(cluster.members.slice(0, 3)));
        await runRound(cluster, prng);
        await compareMembers(cluster, "with three members again");
      } finally {
        await cluster.stop();
      }
    });
  }
});

test(
  "large entries stay in memory only while a member lacks them, also across a leader change",
  { skip },
  async (t) => {
    const cluster = await Cluster.start([ours, ours, etcd], stableLeaderFlags);
    t.after(() => cluster.stop());
    const [first, second, absent] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const hasSentSnapshot = (): boolean =>
      second.member!.log.some((line) => line.includes("sending database snapshot"));
    await cluster.moveLeader(first);
    await compareMembers(cluster, "before the failure");
    await absent.member!.kill();
    for (let i = 0; i < 32; i++) await first.put(`key-${i}`, "v".repeat(1 << 20));
    await first.call("Maintenance/MoveLeader", { targetID: await second.id() });
    await absent.relaunch().ready();
    await compareMembers(cluster, "after the restart");
    assert.equal(hasSentSnapshot(), false);
    await cluster.add(ours);
    await compareMembers(cluster, "after the join");
    assert.equal(hasSentSnapshot(), true);
  },
);
