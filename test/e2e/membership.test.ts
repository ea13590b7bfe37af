/**
 * Tests adding, promoting and removing members with real processes: what the cluster reports, and how the members
 * themselves behave.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  clusterStarter,
  freePorts,
  Member,
  ourCommand,
  stableLeaderFlags,
  temporaryDir,
  type Cluster,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

const ours = ourCommand();
const startCluster = clusterStarter();

const start = (kinds: readonly (readonly string[])[]): Promise<Cluster> => startCluster(kinds, stableLeaderFlags);
const names = async (at: ClusterMember): Promise<readonly string[]> => {
  const { members } = await at.call("Cluster/MemberList");
  return (members as JsonObject[]).map(({ name }) => String(name)).toSorted();
};

describe("a member", () => {
  test("that is a learner can be promoted through any member, and exits once it is removed", async () => {
    const cluster = await start([ours, ours, ours]);
    const learner = await cluster.addLearner(ours);
    const ID = await learner.id();
    const leader = await cluster.leader();
    const follower = cluster.members.find((each) => each !== leader && each !== learner)!;
    await assert.rejects(learner.put("a", "1"), /rpc not supported for learner/);
    assert.equal((await fetch(`http://127.0.0.1:${learner.clientPort}/health`)).status, 200);
    await assert.rejects(
      follower.call("Cluster/MemberAdd", { peerURLs: ["http://127.0.0.1:1"], isLearner: true }),
      /too many learner members in cluster/,
    );
    await cluster.promote(learner, follower);
    // The follower must pass on the leader's error unchanged.
    await assert.rejects(follower.call("Cluster/MemberPromote", { ID }), /can only promote a learner member(?! which)/);
    await learner.put("a", "1");

    const { member } = learner;
    await cluster.removeWithoutKilling(learner);
    assert.deepEqual(await member!.exited, { code: 0, signal: null });
    assert.ok(member!.log.some((line) => line.includes("the member has been permanently removed from the cluster")));
    const again = learner.launch(ours, "");
    assert.deepEqual(await again.exited, { code: 0, signal: null });
    assert.ok(again.log.some((line) => line.includes("data-dir used by this member must be removed")));
    assert.equal((await names(leader)).length, 3);
  });

  test("that joins does not need to repeat the peer URL that it was added with", async () => {
    const cluster = await start([ours]);
    const [first] = cluster.members as [ClusterMember];
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const peerUrl = `http://localhost:${peerPort}`;
    await first.call("Cluster/MemberAdd", { peerURLs: [peerUrl] });
    const dir = await temporaryDir();
    const options = { command: ours, dataDir: dir.path, clientPort, peerPort };
    const joined = Member.launchBare(options, [
      "--name=joined",
      `--data-dir=${dir.path}`,
      `--listen-client-urls=http://127.0.0.1:${clientPort}`,
      `--advertise-client-urls=http://127.0.0.1:${clientPort}`,
      `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
      // The cluster knows this member by host name, but it uses an IP address here and has no
      // --initial-advertise-peer-urls.
      `--initial-cluster=${first.name}=${first.peerUrl},joined=http://127.0.0.1:${peerPort}`,
      "--initial-cluster-state=existing",
    ]);
    await joined.ready();
    assert.deepEqual(await names(first), ["joined", first.name]);
    await joined.kill();
    await dir.remove();
  });

  test("continues alone with --force-new-cluster, keeps all committed data, and can add members again", async () => {
    const cluster = await start([ours, ours, ours]);
    const [first, survivor, third] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await first.put("a", "1");
    assert.equal(await survivor.get("a"), "1");
    // Shut the survivor down gracefully, so that everything it has served is on its disk. The write's quorum may have
    // been the other two members.
    await survivor.member!.stopCleanly();
    await Promise.all([first.member!.kill(), third.member!.kill()]);
    const alone = survivor.launch(ours, "", "new", ["--force-new-cluster"]);
    await alone.ready();
    assert.deepEqual(await names(survivor), [survivor.name]);
    assert.equal(await survivor.get("a"), "1");
    await survivor.put("b", "2");
    // The flag is needed for one start only; its effect is permanent.
    await alone.kill();
    await survivor.launch(ours, "").ready();
    assert.deepEqual([await names(survivor), await survivor.get("b")], [[survivor.name], "2"]);
    // A member of the previous cluster learns that it has been removed, and exits.
    assert.deepEqual(await third.launch(ours, "").exited, { code: 0, signal: null });

    cluster.members.splice(0, 3, survivor);
    const added = await cluster.add(ours);
    assert.equal(await added.get("b"), "2");
  });
});
