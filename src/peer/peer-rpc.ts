/**
 * The peer RPCs, which members send to each other's peer port in addition to Raft messages. For each RPC this file
 * defines the request, the response and the HTTP path.
 */
import type { EtcdError } from "../proto/errors/index.js";
import type { Member } from "../state/membership/index.js";
import type { MaintenanceReport } from "./maintenance-report.js";

/** Response of GET /version. */
interface MemberVersions {
  /** Server version, such as "3.7.5". */
  readonly server: string;
  /** Cluster version, such as "3.7.0", or "not_decided" before there is one. */
  readonly cluster: string;
  readonly runsEtcdTs: boolean;
  /** Whether the member makes backups while it is the leader. */
  readonly backsUp: boolean;
  /** See `PeerGuard.claim`. */
  readonly claim?: string;
}

/** Response of GET /members, with the cluster ID from the response headers. */
interface ClusterMembers {
  readonly clusterId: bigint;
  /** The members, sorted by ID. */
  readonly members: readonly Member[];
}

/** Response of GET /members/hashkv: the hash of a member's store up to a revision. */
export interface PeerHash {
  readonly hash: number;
  readonly compactRevision: number;
  /** The revision up to which the store was hashed. */
  readonly revision: number;
  /** The member's current revision at that time. */
  readonly currentRevision: number;
}

/** Response of POST /leases/internal: the state of a lease on the leader. */
export interface LeaseStatus {
  /** Remaining lifetime in seconds. */
  readonly ttl: number;
  readonly grantedTtl: number;
  /** The attached keys. Empty unless they were requested. */
  readonly keys: readonly Uint8Array[];
}

export const viewPath = "/members/view";

/** Response of GET /members/view: what a process knows about its cluster. Until Raft runs, it lists no members. */
export interface MemberView extends ClusterMembers {
  readonly memberId: bigint;
  /** The cluster ID that follows from the process's --initial-cluster, whatever its data says. */
  readonly configuredId: bigint;
  /** True while the process waits to bootstrap a cluster, and from then until it sees an election. */
  readonly isFounding: boolean;
  /** The member ID of its leader, or 0n. */
  readonly leaderId: bigint;
  readonly appliedIndex: number;
  /** The member IDs that are known to have run, or that have been removed. */
  readonly usedIds: readonly bigint[];
}

/**
 * Response of GET /members/health. The first three follow a linearizable read. "slow" means that the member's storage
 * has recently been slow, and "stalled" that it cannot write its WAL now. "full" is about its disk.
 */
export const peerHealths = ["healthy", "slow", "stalled", "sick", "full", "withdrawn"] as const;
export type PeerHealth = (typeof peerHealths)[number];

/** Response of POST /members/bid: whether the leader hands over to the sender, or why it does not. */
export const bidVerdicts = ["accepted", "outranked", "new-leader", "backing-off", "busy", "not-ready"] as const;
export type BidVerdict = (typeof bidVerdicts)[number];

/** Response of POST /members/readiness. */
export interface ReadinessReport {
  /** The last entry that is both applied and durable. */
  readonly appliedIndex: number;
  /** The requested voters that did not respond to the member. */
  readonly unreached: readonly bigint[];
  /** Whether the member has yet to obtain the ID of the cluster's lineage. */
  readonly lacksLineage?: boolean;
}

/** The request parameters and the response type of each peer RPC, keyed by the RPC's name (its topic). */
interface Topics {
  version: { readonly request: object; readonly response: MemberVersions };
  members: { readonly request: object; readonly response: ClusterMembers };
  /**
   * Requests the hash of the peer's store up to `revision`, where 0 means the current revision. Can fail with
   * ErrCompacted, ErrFutureRevision or ErrClusterIdMismatch.
   */
  hashKv: {
    readonly request: {
      readonly revision: number;
      /** Size of the store, which is not sent. It extends the timeout, for a caller that can wait for a large hash. */
      readonly storeBytes?: number;
    };
    readonly response: PeerHash;
  };
  /**
   * POST /members/promote/ID, sent to the leader. Returns the members after the promotion. `token` is the auth token of
   * the requesting client.
   */
  promote: {
    readonly request: {
      readonly id: bigint;
      readonly token?: string | undefined;
      /**
       * Whether the receiver must check `token` for admin permission. The receiver sets it if it cannot verify that the
       * sender is a member, which would have authorized its client itself.
       */
      readonly needsAdmin?: boolean;
      /** Whether the learner must be ready to vote, and not only have stored the Raft log. An etcd-ts extension. */
      readonly ifReady?: boolean;
    };
    readonly response: readonly Member[];
  };
  /**
   * POST /leases, sent to the leader. Returns the lease's TTL in seconds, or null if the lease does not exist (404).
   */
  renewLease: { readonly request: { readonly id: bigint }; readonly response: number | null };
  /**
   * POST /leases/internal, sent to the leader. Returns the lease's status, or null if the lease does not exist (404).
   */
  leaseTimeToLive: {
    readonly request: { readonly id: bigint; readonly withKeys: boolean };
    readonly response: LeaseStatus | null;
  };
  /**
   * POST /members/replace, an etcd-ts extension. Reports that member `formerId`, which has these URLs, has lost its
   * data. Returns the ID of the member that replaces it, or null if the peer does not have this route (404).
   */
  replaceMember: {
    readonly request: { readonly peerURLs: readonly string[]; readonly formerId: bigint | null };
    readonly response: bigint | null;
  };
  /** GET /members/maintenance, an etcd-ts extension. Returns null if the peer does not have this route (404). */
  maintenance: { readonly request: object; readonly response: MaintenanceReport | null };
  /** GET /members/view, an etcd-ts extension. Returns null if the peer does not have this route (404). */
  view: { readonly request: object; readonly response: MemberView | null };
  /** GET /members/health, an etcd-ts extension. Returns null if the peer does not have this route (404). */
  health: { readonly request: object; readonly response: PeerHealth | null };
  /**
   * POST /members/bid, an etcd-ts extension. Asks the leader to hand over to member `id`. Returns null if the peer does
   * not have this route (404).
   */
  bid: { readonly request: { readonly id: bigint; readonly priority: number }; readonly response: BidVerdict | null };
  /**
   * POST /members/readiness, an etcd-ts extension. Asks a learner to apply the entries up to `index`, and to contact
   * `voters`. Returns null if the peer does not have this route (404).
   */
  readiness: {
    readonly request: { readonly index: number; readonly voters: readonly bigint[] };
    readonly response: ReadinessReport | null;
  };
  /** GET /downgrade/enabled. The peer responds after a linearizable read. */
  downgradeEnabled: { readonly request: object; readonly response: boolean };
}
export type PeerTopic = keyof Topics;

/**
 * A request of the peer RPC named `T` or, by default, of any peer RPC. For example: `{ topic: "hashKv", revision: 7 }`.
 */
export type PeerRpcRequest<T extends PeerTopic = PeerTopic> = {
  [K in T]: { readonly topic: K } & Topics[K]["request"];
}[T];

/**
 * The outcome of a peer RPC. `error` is the peer's own rejection, and is as final as a value. Null means that the
 * request timed out or that the peer could not serve it, for example because it is not the leader. Another peer, or a
 * later retry, may then succeed.
 */
export type PeerRpcResponse<T extends PeerTopic = PeerTopic> =
  | { readonly value: Topics[T]["response"] }
  | { readonly error: EtcdError }
  | null;
export type PeerRpcCallback<T extends PeerTopic = PeerTopic> = (response: PeerRpcResponse<T>) => void;
