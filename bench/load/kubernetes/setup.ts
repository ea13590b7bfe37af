/** Describes what is measured: the members, their hosts and disks, the connections, and the load generator's host. */
import { availableParallelism, hostname, networkInterfaces } from "node:os";
import { diskVerdictOf, syncCountsOf } from "../../../src/tools/tuning/index.js";
import type { JsonObject } from "../../../test/support/index.js";
import { histogramSum, quantile, walFsync } from "../metrics.js";
import type { RunningCluster } from "../running/running-cluster.js";
import { serverOf } from "../running/survey.js";
import type { Trial } from "./limits.js";
import { threadsMax } from "./load.js";
import { coresOf, type Observer } from "./observer.js";

export type Setup = Awaited<ReturnType<typeof readSetup>>;

function isLocal(host: string): boolean {
  const addresses = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return host.startsWith("127.") || addresses.some(({ address }) => host === address || host === `[${address}]`);
}

export async function readSetup(cluster: RunningCluster, observer: Observer) {
  const listed = (await cluster.call("Cluster/MemberList", {}))["members"] as JsonObject[];
  const peerUrls = listed.flatMap(({ peerURLs }) => (peerURLs ?? []) as string[]);
  const roundTripsMs: number[] = [];
  for (const member of cluster.members) roundTripsMs.push(await cluster.fastestReadMs(member, { serializable: false }));
  const { tls, user, token } = cluster.clients[0]!.options;
  return {
    members: observer.states.map((state) => {
      const { name, isLeader, version } = state.member;
      const hasMetrics = !Number.isNaN(state.metrics.value(`${walFsync}_count`));
      return {
        name,
        isLeader,
        hasMetrics,
        server: hasMetrics ? serverOf(state.metrics, version) : `unknown, API ${version}`,
        cores: coresOf(state.metrics),
        limits: observer.limitsOf(state),
      };
    }),
    /** Number of members in the cluster. A proxy may list itself instead, without peer URLs. */
    clusterSize: peerUrls.length === 0 ? Number.NaN : listed.length,
    clientTls: tls === undefined ? "none" : tls.cert === undefined ? "TLS" : "TLS with a client certificate",
    peerTls: peerUrls.length === 0 ? "unknown" : peerUrls.every((url) => url.startsWith("https:")) ? "TLS" : "none",
    credentials: token !== undefined && token !== "" ? "token" : user?.name ? "user and password" : "none",
    roundTripMs: Math.max(...roundTripsMs),
    generator: {
      host: hostname(),
      cores: availableParallelism(),
      threads: threadsMax,
      sharesHost: cluster.members.some(({ host }) => isLocal(host)),
    },
  };
}

/** Rates the disk of the member with this index by its WAL syncs under the timed load. Null if it reported none. */
export function diskOf(trials: readonly Trial[], member: number) {
  const all = trials.flatMap(({ phases }) => phases.map(({ members }) => members[member]!.syncs));
  const read = all.filter(({ count }) => count > 0);
  if (read.length === 0) return null;
  const syncs = read.reduce(histogramSum);
  return { p99Ms: 1000 * quantile(syncs, 0.99), verdict: diskVerdictOf(syncCountsOf(syncs.buckets)) };
}
