/**
 * What members ask each other beside Raft's messages: the questions that etcd's peer port answers, each with what it
 * says, what the answer tells, and its path there.
 */
import type { EtcdError } from "../proto/errors/index.js";
import type { Member } from "../state/membership/index.js";

/** GET /version. */
interface MemberVersions {
  /** "3.7.5". */
  readonly server: string;
  /** "3.7.0"; "not_decided" before there is one. */
  readonly cluster: string;
  /** It follows tenants' settings; no member of etcd does. */
  readonly knowsTenants: boolean;
  /** It makes backups while it leads. Absent for early builds of etcd-ts, which do not say. */
  readonly backsUp?: boolean;
}

/** GET /members, and the cluster's ID from the answer's head. */
export interface ClusterMembers {
  readonly clusterId: bigint;
  /** In order of ID. */
  readonly members: readonly Member[];
}

/** GET /members/hashkv: what a member's store hashes to up to a revision. */
export interface PeerHash {
  readonly hash: number;
  readonly compactRevision: number;
  /** Up to which it was hashed. */
  readonly revision: number;
  /** The member's own revision then. */
  readonly currentRevision: number;
}

/** POST /leases/internal: a lease as its leader sees it. */
export interface LeaseStatus {
  /** Seconds that are left. */
  readonly ttl: number;
  readonly grantedTtl: number;
  /** Empty unless they were asked for. */
  readonly keys: readonly Uint8Array[];
}

/** By topic: what the question says, and what its answer tells. */
interface Topics {
  version: { readonly request: object; readonly response: MemberVersions };
  members: { readonly request: object; readonly response: ClusterMembers };
  /** `revision` 0: the present one. Refused by ErrCompacted, ErrFutureRevision and ErrClusterIdMismatch. */
  hashKv: { readonly request: { readonly revision: number }; readonly response: PeerHash };
  /** POST /members/promote/ID, at the leader: tells the members after it. `token`: that of whoever asks for it. */
  promote: {
    readonly request: {
      readonly id: bigint;
      readonly token?: string | undefined;
      /** Set by the receiver if the caller is not a confirmed member, which would have authorized its client itself. */
      readonly needsAdmin?: boolean;
    };
    readonly response: readonly Member[];
  };
  /** POST /leases, at the leader: tells the lease's TTL in seconds; null: there is no such lease (404). */
  renewLease: { readonly request: { readonly id: bigint }; readonly response: number | null };
  /** At the leader; null: there is no such lease (404). */
  leaseTimeToLive: {
    readonly request: { readonly id: bigint; readonly withKeys: boolean };
    readonly response: LeaseStatus | null;
  };
  /**
   * POST /members/replace, which no etcd knows: the member with these URLs has lost its data. Tells the ID of the learner
   * that takes its place.
   */
  replaceMember: { readonly request: { readonly peerURLs: readonly string[] }; readonly response: bigint };
  /** GET /downgrade/enabled, after a linearizable read. */
  downgradeEnabled: { readonly request: object; readonly response: boolean };
}
export type PeerTopic = keyof Topics;

/** A question of one topic, or of any: `{ topic: "hashKv", revision: 7 }`. */
export type PeerRpcRequest<T extends PeerTopic = PeerTopic> = {
  [K in T]: { readonly topic: K } & Topics[K]["request"];
}[T];

/**
 * `error`: the member's own refusal, as final as a value. null: no answer came in the time of a request, or the member
 * cannot tell, as one that does not lead; somebody else, or the same one later, may.
 */
export type PeerRpcResponse<T extends PeerTopic = PeerTopic> =
  | { readonly value: Topics[T]["response"] }
  | { readonly error: EtcdError }
  | null;
export type PeerRpcCallback<T extends PeerTopic = PeerTopic> = (response: PeerRpcResponse<T>) => void;
