/** Tests --leader-priority with real processes. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Cluster, ourCommand, until, type ClusterMember } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

const electionMs = 400;
const handOver = "transferring leadership to a member with a higher priority";
type Three = [ClusterMember, ClusterMember, ClusterMember];

async function start(t: TestContext, priorities: readonly number[]): Promise<[Cluster, ...Three]> {
  const commands = priorities.map((priority) => [...ourCommand(), `--leader-priority=${priority}`]);
  const flags = [`--election-timeout=${electionMs}`, "--heartbeat-interval=50", "--unsafe-no-fsync"];
  const cluster = await Cluster.start(commands, flags);
  t.after(() => cluster.stop());
  return [cluster, ...(cluster.members as Three)];
}

const leads = (cluster: Cluster, member: ClusterMember): Promise<void> =>
  until(async () => (await cluster.leader()) === member, `${member.name} leads`);
const hasLogged = ({ member }: ClusterMember, text: string): boolean => member!.log.some((line) => line.includes(text));

describe("--leader-priority", { concurrency: true }, () => {
  test("the others take over from a preferred member that crashes, and hand back without a failed write", async (t) => {
    const [cluster, preferred, ...others] = await start(t, [1, 0, 0]);
    await cluster.moveLeader(preferred);
    await preferred.member!.kill();
    await others[0].callWithRetry("KV/Put", { key: "YQ==" });
    await preferred.relaunch().ready();
    await until(async () => {
      await Promise.all(others.map((each) => each.put("key", "value")));
      return (await cluster.leader()) === preferred;
    }, "leadership has returned");
    assert.ok(others.some((each) => hasLogged(each, handOver)));
  });

  test("move-leader is not undone at once", async (t) => {
    const [cluster, preferred, other, target] = await start(t, [1, 0, 0]);
    await cluster.moveLeader(other);
    await cluster.moveLeader(target);
    const termOf = async (): Promise<number> => Number((await target.status())["raftTerm"]);
    const term = await termOf();
    await preferred.member!.waitForLog('"reason":"new-leader"');
    // By now, an elected leader would have handed over.
    await delay(3 * electionMs);
    // A busy machine can cause an election, after which a transfer is allowed.
    assert.ok(!hasLogged(target, handOver) || (await termOf()) > term + 1);
  });

  test("leadership passes over a drained member to the next priority", async (t) => {
    const [cluster, drained, second, last] = await start(t, [2, 1, 0]);
    await cluster.moveLeader(last);
    const id = BigInt(await drained.id()).toString(16);
    const { code, stderr } = await runOwnEtcdctl([`--endpoints=127.0.0.1:${last.clientPort}`, "member", "drain", id]);
    assert.equal(code, 0, stderr);
    await last.member!.kill();
    await last.relaunch().ready();
    const { length } = drained.member!.log;
    // The delay is long enough for a member to begin asking for leadership.
    await Promise.all([leads(cluster, second), delay(11 * electionMs)]);
    assert.doesNotMatch(drained.member!.log.slice(length).join(), /keeps its leadership/);
    assert.equal(await cluster.leader(), second);
  });
});
