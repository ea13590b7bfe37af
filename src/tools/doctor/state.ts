/** What doctor knows about a cluster. It holds no connections, and reading it has no side effects. */
import type { HashKVResponse, StatusResponse } from "../../proto/index.js";
import type { UsageSummary } from "../usage/index.js";
import type { Metrics } from "./metrics.js";

/** A value, or the reason why it could not be obtained. */
export type Observed<T> =
  | { readonly value: T; readonly error?: undefined }
  | { readonly value?: undefined; readonly error: string };

export interface Certificate {
  /** The URL that presented it, or the file that holds it. */
  readonly source: string;
  readonly expiresMs: number;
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
  /** Null without TLS. */
  readonly certificate: Observed<Certificate> | null;
}

export interface MemberState {
  /** Null if there is no member list and the endpoint did not identify itself. */
  readonly id: bigint | null;
  /** The member's name, or else its ID or endpoint. */
  readonly name: string;
  readonly isLearner: boolean;
  /** The endpoint that responded, or else the first that was tried. Empty for a member that has never started. */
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
}

export interface EndpointState {
  readonly url: string;
  /** Null if the endpoint did not report it. */
  readonly clusterId: bigint | null;
  /** Why the endpoint responded to no request, or null if it responded. */
  readonly error: string | null;
}

export interface Alarm {
  readonly type: string;
  /** 0n if the alarm is for no particular member. */
  readonly memberId: bigint;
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
  /** The certificate that doctor itself presents, if any. */
  readonly ownCertificate: Certificate | null;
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

/** Returns why the member has withdrawn from service, if it has. */
export function withdrawalOf({ metrics }: MemberState): string | undefined {
  return metrics.value?.series("etcd_server_withdrawn").find(({ value }) => value === 1)?.labels["reason"];
}
