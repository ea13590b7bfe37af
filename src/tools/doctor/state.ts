/** What doctor knows about a cluster. It holds no connections, and reading it has no side effects. */
import type { Metrics } from "../../client/index.js";
import type { HashKVResponse, LoadResponse, StatusResponse } from "../../proto/index.js";
import type { UsageSummary } from "../usage/index.js";

/** A value, or the reason why it could not be obtained. */
export type Observed<T> =
  | { readonly value: T; readonly error?: undefined }
  | { readonly value?: undefined; readonly error: string };

export interface Certificate {
  /** The URL that presented it, or the file that holds it. */
  readonly source: string;
  readonly expiresMs: number;
  /** A member reports only the name of a file, which may hold certificates of either kind, or a revocation list. */
  readonly kind: "leaf" | "ca" | "file";
  /** The distinguished name of its issuer, if known. */
  readonly issuer?: string;
}

/** What a client without credentials finds at an advertised URL or a given endpoint. */
export interface PortState {
  readonly url: string;
  readonly kind: "client" | "peer";
  readonly isTls: boolean;
  /** Whether only the member's own host can connect: a loopback address or a Unix socket. */
  readonly isLocal: boolean;
  /** Whether the port requires neither a certificate nor, for clients, a user. */
  readonly isOpen: Observed<boolean>;
  /** Why a peer URL does not lead to a peer port from here, or null. */
  readonly peerError: string | null;
  /** The chain that the port presents. Null without TLS. */
  readonly certificates: Observed<readonly Certificate[]> | null;
}

export interface MemberState {
  /** Null if there is no member list and the endpoint did not identify itself. */
  readonly id: bigint | null;
  /** The member's name, or else its ID or endpoint. */
  readonly name: string;
  readonly isLearner: boolean;
  /** Whether it is a learner that serves clients, as a read replica or a trial of etcd-ts does. */
  readonly isReplica?: boolean;
  /** The member that is replacing this one. */
  readonly replacedBy?: bigint;
  /** The endpoint that responded, or else the first that was tried. Empty for a member that has published no client URL. */
  readonly endpoint: string;
  readonly status: Observed<StatusResponse>;
  /** Number of entries that were committed at the start of the collection, and that the member has yet to apply. */
  readonly lag: Observed<number>;
  /** Set if the member has applied as much of the Raft log as a peer had, but is at a lower revision. */
  readonly revisionGap?: { readonly revision: number; readonly expected: number } | undefined;
  readonly metrics: Observed<Metrics>;
  /** Number of watchers that were behind in each of two samples. */
  readonly slowWatchers: Observed<number>;
  /** The hash at `ClusterState.hashRevision`. */
  readonly hash: Observed<HashKVResponse>;
  readonly ports: readonly PortState[];
  /** Null if the member has no load accounting. */
  readonly load: Observed<LoadResponse | null>;
}

export interface EndpointState {
  readonly url: string;
  /** Null if the endpoint did not report it. */
  readonly clusterId: bigint | null;
  /** Why the endpoint responded to no request, or null if it responded. */
  readonly error: string | null;
}

export interface LeaseSurvey {
  readonly count: number;
  /** A sample of the leases. Empty if there are fewer than `leakedLeasesMin`. */
  readonly sample: readonly { readonly id: bigint; readonly hasKeys: boolean; readonly ttl: number }[];
}

/** Number of leases without keys from which they count as a leak. */
export const leakedLeasesMin = 1000;

export interface Alarm {
  readonly type: string;
  /** 0n if the alarm is for no particular member. */
  readonly memberId: bigint;
}

/** The number of keys under a prefix at an old revision, and now. The empty prefix leaves out the keys with leases. */
export interface KeyLoss {
  readonly prefix: Uint8Array;
  readonly before: number;
  readonly after: number;
}

export interface Deletion {
  /** A revision at which the keys of `losses` still existed. It may be long before their deletion. */
  readonly revision: number;
  /** The largest first. Empty only if there are `namespaces`. */
  readonly losses: readonly KeyLoss[];
  /** The Kubernetes namespaces that are gone or being deleted, the most recent first. */
  readonly namespaces: readonly string[];
}

export interface ClusterState {
  /** Unix time of the collection. */
  readonly nowMs: number;
  /** Why the member list could not be read, or null. Without it, `members` has one entry for each endpoint. */
  readonly memberListError: string | null;
  readonly members: readonly MemberState[];
  /** The given endpoints, in their order. `members` describes the cluster of the first that lists its members. */
  readonly endpoints: readonly EndpointState[];
  /** Whether a linearizable read succeeded at any member. */
  readonly hasQuorum: Observed<boolean>;
  readonly alarms: readonly Alarm[];
  readonly hashRevision: number;
  /** The summary of the whole key space, followed by those of the prefixes that dominate it. Null if not needed. */
  readonly usage: Observed<readonly UsageSummary[]> | null;
  readonly leases: Observed<LeaseSurvey>;
  /** A large deletion that is still in the history, or null. "denied" if the user may not read all keys. */
  readonly deletion: Observed<Deletion | "denied" | null>;
  /** The certificates of doctor's own --cert and --cacert. */
  readonly ownCertificates: readonly Certificate[];
}

/** Share of its quota from which the contents of a database are examined. */
export const largeDataShare = 0.5;

/** Returns the member's quota in bytes, which is Infinity if disabled. Before 3.6, only the metrics have it. */
export function quotaOf({ status, metrics }: Pick<MemberState, "status" | "metrics">): number | undefined {
  const quota = status.value?.dbSizeQuota || metrics.value?.get("etcd_server_quota_backend_bytes");
  return quota !== undefined && quota < 0 ? Infinity : quota || undefined;
}

/** Returns the share of the member's quota that its data occupies, without the free pages of the file. */
export function dataShareOf(member: Pick<MemberState, "status" | "metrics">): number {
  return (member.status.value?.dbSizeInUse ?? 0) / (quotaOf(member) ?? Infinity);
}

/** The first responses of a member. */
type Responses = Pick<MemberState, "status" | "metrics">;

export const compactRevisionOf = ({ metrics }: Responses): number | undefined =>
  metrics.value?.get("etcd_debugging_mvcc_compact_revision");

/** Returns the voters that serve reads of their own data, the most up to date first. */
export function servingVotersOf<T extends Responses & Pick<MemberState, "isLearner">>(state: {
  readonly members: readonly T[];
}): T[] {
  const rank = (member: T): number =>
    Number(withdrawalOf(member) === undefined) + 2 * Number(member.status.value!.leader !== 0n);
  const revision = ({ status }: T): number => status.value!.header?.revision ?? 0;
  return state.members
    .filter(({ isLearner, status }) => !isLearner && status.value !== undefined)
    .filter(({ metrics }) => !["detected", "quarantined"].some((name) => metrics.value?.get(`etcd_divergence_${name}`)))
    .sort((a, b) => rank(b) - rank(a) || revision(b) - revision(a));
}

/** Returns the members that report this one as being quarantined, or as differing from them. */
export function witnessesOf(
  { members }: ClusterState,
  { id }: MemberState,
  state: "quarantined" | "differs",
): MemberState[] {
  return members.filter(({ metrics }) =>
    metrics.value
      ?.series("etcd_divergence_peer_info")
      .some(({ labels }) => labels["To"] === id?.toString(16) && labels["state"] === state),
  );
}

/** A quarantined member may never have published a client URL to its peers, so their reports count too. */
export function isQuarantined(state: ClusterState, member: MemberState): boolean {
  const own = member.metrics.value;
  return own === undefined
    ? witnessesOf(state, member, "quarantined").length > 0
    : own.get("etcd_divergence_quarantined") === 1;
}

/** The program that a member runs. */
interface Server {
  readonly name: "etcd" | "etcd-ts";
  /** Null if the member does not report it. */
  readonly release: string | null;
}

/** Returns null if the member's metrics are unavailable, because Status is the same for both programs. */
export function serverOf({ metrics }: Responses): Server | null {
  const labelOf = (metric: string, label: string): string | null =>
    metrics.value?.series(metric)[0]?.labels[label] ?? null;
  if (metrics.value === undefined) return null;
  const release = labelOf("etcd_ts_build_info", "version");
  return release !== null || metrics.value.series("nodejs_version_info").length > 0
    ? { name: "etcd-ts", release }
    : { name: "etcd", release: labelOf("etcd_server_version", "server_version") };
}

export function serverText(member: Responses): string {
  const server = serverOf(member);
  return server === null ? "unknown" : `${server.name} ${server.release ?? "(unknown release)"}`;
}

/** Returns why the member has withdrawn from service, if it has. */
export function withdrawalOf({ metrics }: Responses): string | undefined {
  return metrics.value?.series("etcd_server_withdrawn").find(({ value }) => value === 1)?.labels["reason"];
}

/** Returns the member that this one is replacing. */
export const predecessorOf = ({ members }: ClusterState, { id }: MemberState): MemberState | undefined =>
  members.find(({ replacedBy }) => replacedBy === id);

export const isUp = ({ status, metrics }: MemberState): boolean =>
  status.value !== undefined || metrics.value !== undefined;

export const isLeader = ({ id, status, metrics }: MemberState): boolean =>
  status.value === undefined ? metrics.value?.get("etcd_server_is_leader") === 1 : status.value.leader === id;

export const isDiskLow = ({ metrics }: MemberState): boolean => metrics.value?.get("etcd_disk_space_low") === 1;

/** Returns whether a member is running, but has told its peers that it has closed its client ports for lack of space. */
export function isOffline(state: ClusterState, member: MemberState): boolean {
  const reports = state.members.flatMap(({ metrics }) => metrics.value?.series("etcd_network_peer_offline") ?? []);
  const isReported = reports.some(({ labels, value }) => value === 1 && labels["To"] === member.id?.toString(16));
  return isReported && !isUp(member) && isSeenByPeers(state, member);
}

/** Returns whether the responding members show that a member is running, even if it cannot be reached from here. */
export function isSeenByPeers({ members, hasQuorum }: ClusterState, { id }: MemberState): boolean {
  return members.some(({ status, metrics }) => {
    const peers = metrics.value?.series("etcd_network_active_peers") ?? [];
    const isConnected = peers.some(({ labels, value }) => value === 1 && labels["Remote"] === id?.toString(16));
    return isConnected || (peers.length === 0 && hasQuorum.value === true && status.value?.leader === id);
  });
}

/** Returns the certificates of doctor and of the members. etcd-ts members report all of their TLS files. */
export function certificatesOf({ ownCertificates, members }: ClusterState): Certificate[] {
  return ownCertificates.concat(
    ...members.flatMap(({ name, ports, metrics }) => [
      ports.flatMap(({ certificates }) => certificates?.value ?? []),
      (metrics.value?.series("etcd_tls_certificate_expiration_timestamp_seconds") ?? []).map(
        ({ labels, value }): Certificate => ({
          source: `${labels["file"]} on ${name}`,
          expiresMs: 1000 * value,
          kind: "file",
        }),
      ),
    ]),
  );
}

/** Returns the Unix time of the newest restorable point, or null if it is unknown. Only a leader keeps track of it. */
export function backupMsOf({ members }: ClusterState): number | null {
  if (!members.some((member) => isLeader(member) && member.metrics.value !== undefined)) return null;
  return (
    1000 *
      Math.max(...members.map(({ metrics }) => metrics.value?.get("etcd_backup_restorable_timestamp_seconds") ?? 0)) ||
    null
  );
}

export const loadReportsOf = (members: readonly MemberState[]): LoadResponse[] =>
  members.flatMap(({ load }) => load.value ?? []);

/** Describes the members whose load is unknown. */
export const loadGapsOf = (members: readonly MemberState[]): string[] =>
  members.flatMap(({ name, load }) => (load.value ? [] : `${name}: ${load.error ?? "it has no load accounting"}`));
