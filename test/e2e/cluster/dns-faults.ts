/**
 * Runs a cluster with host names in its peer URLs under load while DNS fails in several ways. dns-faults.test.ts runs
 * this script in a network namespace, where it is the system's DNS server. The argument is the scheme of the peer URLs.
 */
import assert from "node:assert/strict";
import {
  callAt,
  chooseSeed,
  Cluster,
  ourCommand,
  serveDns,
  stableLeaderFlags,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { ConsistencyChecker } from "./consistency-checker.js";

const peerScheme = process.argv[2] === "https" ? "https" : "http";
const addresses: Record<string, string> = {};
const ignored = new Set<string>();
const dns = await serveDns({ srv: {}, addresses, ignores: (name) => ignored.has(name) }, 53);
const hostOf = ({ peerUrl }: ClusterMember): string => new URL(peerUrl).hostname;

const flags = [...stableLeaderFlags, ...(peerScheme === "https" ? ["--peer-auto-tls"] : [])];
const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()], flags, {
  peerScheme,
  peerDomain: "pods.test",
  prepare: (member) => Promise.resolve((addresses[hostOf(member)] = "127.0.0.1")),
});

/** A follower forwards each of these requests to the leader, and more at once than it has open connections. */
async function useLeaseAt(member: ClusterMember, ID: string): Promise<void> {
  const responses = await Promise.all(
    Array.from({ length: 8 }, () => callAt(member.clientPort, "Lease/LeaseTimeToLive", { ID })),
  );
  for (const { TTL } of responses) assert.ok(Number(TTL) > 0);
}

async function restart(member: ClusterMember, ...more: readonly string[]): Promise<void> {
  await member.member!.kill();
  await member.launch(ourCommand(), "", "new", more).ready();
}

try {
  const checker = new ConsistencyChecker(cluster, { seed: chooseSeed(), workers: 4, pauseMsMax: 20 });
  const leader = await cluster.leader();
  const [first, second] = cluster.members.filter((member) => member !== leader) as [ClusterMember, ClusterMember];
  const lease = String((await first.callWithRetry("Lease/LeaseGrant", { TTL: "3600" }))["ID"]);
  await checker.load.progress(50, "before any fault");

  // No query gets a response. Requests and a change of leader use open connections, or the last known addresses.
  for (const member of cluster.members) ignored.add(hostOf(member));
  await useLeaseAt(first, lease);
  await cluster.moveLeader(second);
  await useLeaseAt(first, lease);
  await checker.load.progress(100, "during a DNS outage");

  // One member is gone, and queries for its name hang. A restarted member, which knows no address, still finds the other.
  ignored.clear();
  ignored.add(hostOf(first));
  await first.member!.kill();
  await restart(leader);
  await useLeaseAt(leader, lease);
  await checker.load.progress(50, "while one name never resolves");

  // It comes back at another address. Its peers must dial that one, or it gets no streams from them.
  addresses[hostOf(first)] = "127.0.0.9";
  ignored.clear();
  await restart(first, `--listen-peer-urls=${peerScheme}://127.0.0.9:${new URL(first.peerUrl).port}`);
  const served = (): number =>
    first.member!.log.filter((line) => /established TCP streaming.*stream-writer-type/.test(line)).length;
  await until(() => served() >= 4, "both peers have dialed the new address");
  await checker.load.progress(50, "after a change of address");
  await checker.finish();
} finally {
  await cluster.stop();
  dns.close();
}
