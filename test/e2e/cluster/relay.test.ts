/** Tests that a follower whose link to the leader is broken keeps serving through the third member. */
import assert from "node:assert/strict";
import { EtcdClient, Watch } from "../../../src/client/index.js";
import { kvRpc } from "../../../src/proto/index.js";
import {
  Cluster,
  FaultyNetwork,
  metricBecomes,
  ourCommand,
  test,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

const ours = ourCommand();
const key = Buffer.from("key");
const relayed = 'etcd_network_peer_relayed\\{To="\\w+"\\}';

for (const direction of ["both directions", "the leader's direction", "the follower's direction"] as const) {
  test(`a follower serves every call exactly once while its link to the leader is broken in ${direction}`, async (t) => {
    const network = new FaultyNetwork();
    const cluster = await Cluster.start([ours, ours, ours], ["--election-timeout=3000"], { network });
    t.after(() => cluster.stop());
    const leader = await cluster.leader();
    const follower = cluster.members.find((member) => member !== leader) as ClusterMember;
    const endpoint = `127.0.0.1:${follower.clientPort}`;
    const client = new EtcdClient({ endpoints: [endpoint] });
    t.after(() => client.close());
    const events = new Watch(client, { key }).responses();
    await events.next();
    const lease = BigInt(String((await follower.call("Lease/LeaseGrant", { TTL: "3600" }))["ID"])).toString(16);
    const etcdctl = async (line: string): Promise<string> =>
      (await runOwnEtcdctl([`--endpoints=${endpoint}`, ...line.split(" ")])).stdout;
    const { raftTerm } = await leader.status();

    const load = { isRunning: true, puts: 0 };
    const writers = Array.from({ length: 8 }, async () => {
      for (; load.isRunning; load.puts++) await client.invoke(kvRpc.Put, { key });
    });
    const progress = (): Promise<void> => {
      const goal = load.puts + 200;
      return Promise.race([until(() => load.puts >= goal, "puts complete"), ...writers]);
    };
    // A read on the leader causes a heartbeat, which tells the follower how to number its proposals.
    await leader.call("KV/Range", { key: key.toString("base64") });
    await progress();
    if (direction !== "the leader's direction") network.cut(leader.peerUrl, follower.peerUrl);
    if (direction !== "the follower's direction") network.cut(follower.peerUrl, leader.peerUrl);
    assert.match(await etcdctl(`lease keep-alive --once ${lease}`), /keepalived with TTL\(3600\)/);
    await metricBecomes(follower.clientPort, relayed, 1);
    await progress();
    // This burst exceeds the buffer for relayed messages.
    const large = { key: Buffer.from("large"), value: Buffer.alloc(1 << 20) };
    if (direction === "both directions")
      await Promise.all(Array.from({ length: 24 }, () => client.invoke(kvRpc.Put, large)));
    assert.match(await etcdctl(`lease timetolive ${lease}`), /granted with TTL\(3600s\)/);
    assert.match(await etcdctl("doctor"), /only through another member/);
    assert.ok((await fetch(`http://${endpoint}/readyz`)).ok);

    // The proposals that were held up in the broken link arrive now, as duplicates.
    network.heal();
    await metricBecomes(follower.clientPort, relayed, 0);
    await progress();
    load.isRunning = false;
    await Promise.all(writers);
    assert.equal((await client.invoke(kvRpc.Range, { key })).kvs[0]!.version, load.puts);
    for (let seen = 0; seen < load.puts;) seen += (await events.next()).value!.events.length;
    assert.equal((await leader.status())["raftTerm"], raftTerm);
  });
}
