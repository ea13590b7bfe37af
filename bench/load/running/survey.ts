/** Finds out, before the load, how a cluster is configured and how far apart its members are. */
import { defaultSettings, type RaftSettings } from "../../../src/tools/tuning/index.js";
import type { JsonObject } from "../../../test/support/index.js";
import { meanMs, peerRoundTrips, quantile, type Metrics } from "../metrics.js";
import type { RunningCluster } from "./running-cluster.js";

export interface Survey {
  readonly voters: number;
  /** Number of voters that are not among the endpoints. */
  readonly unseenVoters: number;
  readonly hasEtcd: boolean;
  readonly hasEtcdTs: boolean;
  /** The longest round-trip time between voters. */
  readonly roundTripMs: number;
  /** The round-trip time from the leader to the nearest quorum. */
  readonly quorumRoundTripMs: number;
  /** Null unless all members report the same settings. */
  readonly settings: RaftSettings | null;
  readonly logBytesMax: number;
}

const settingsInfo = "etcd_ts_raft_settings_info";
/** The first probes include the time to connect. */
const probesMin = 5;
const logBytesDefault = 256 << 20;

const isEtcdTs = (metrics: Metrics): boolean => metrics.value("nodejs_version_info") > 0;

/** Returns a member's program and release. Its status does not show them, because etcd-ts reports as etcd. */
export const serverOf = (metrics: Metrics, version: string): string =>
  isEtcdTs(metrics)
    ? `etcd-ts ${metrics.label("etcd_ts_build_info", "version") ?? "(unknown release)"}`
    : `etcd ${version}`;

export async function surveyCluster(cluster: RunningCluster): Promise<Survey> {
  const listed = (await cluster.call("Cluster/MemberList", {}))["members"] as JsonObject[];
  const voterIds = listed.filter(({ isLearner }) => isLearner !== true).map(({ ID }) => String(ID));
  const scrapes = await cluster.readMetrics();
  const probed = scrapes
    .filter((_, i) => voterIds.includes(cluster.members[i]!.id))
    .flatMap((metrics) => voterIds.map((id) => probedRoundTripMs(metrics, id)));
  const settings = scrapes.map(settingsOf);
  const seen = cluster.members.filter(({ id }) => voterIds.includes(id));
  const readIndexMs: number[] = [];
  for (const member of seen) readIndexMs.push(voterIds.length === 1 ? 0 : await cluster.measureReadIndexMs(member));
  const quorumRoundTripMs = seen.length === 0 ? 0 : Math.min(...readIndexMs);
  // A follower's read takes its round trip to the leader, and may take the leader's to a quorum as well.
  const roundTripMsMin = Math.max(quorumRoundTripMs, ...readIndexMs.map((ms) => ms - quorumRoundTripMs));
  // Two voters are no further apart than the way through the leader.
  const roundTripMsMax = seen.length === voterIds.length ? 2 * Math.max(...readIndexMs) : Infinity;
  return {
    voters: voterIds.length,
    unseenVoters: voterIds.length - seen.length,
    hasEtcd: !scrapes.every(isEtcdTs),
    hasEtcdTs: scrapes.some(isEtcdTs),
    // Only the probes cover all pairs of members, but they are too high or too low for minutes after a start.
    roundTripMs: Math.min(roundTripMsMax, Math.max(roundTripMsMin, ...probed)),
    quorumRoundTripMs,
    settings: new Set(settings.map((each) => JSON.stringify(each))).size === 1 ? settings[0]! : null,
    logBytesMax: Math.min(
      ...scrapes.map((each) => Number(each.label(settingsInfo, "log_bytes_max") ?? logBytesDefault)),
    ),
  };
}

/** Takes the lower of two estimates, because past pauses raise the mean, and the median is known only by its bucket. */
function probedRoundTripMs(metrics: Metrics, peerId: string): number {
  const probes = metrics.where("To", BigInt(peerId).toString(16)).histogram(peerRoundTrips);
  return probes.count < probesMin ? 0 : Math.min(meanMs(probes), 1000 * quantile(probes, 0.5));
}

function settingsOf(metrics: Metrics): RaftSettings | null {
  if (Number.isNaN(metrics.value(settingsInfo))) return null;
  const valueOf = (flag: string): number => Number(metrics.label(settingsInfo, flag.replaceAll("-", "_")));
  return Object.fromEntries(Object.keys(defaultSettings).map((flag) => [flag, valueOf(flag)])) as RaftSettings;
}
