/** Public types of the calls that administer a cluster. */
import type { Abortable, CallOptions, KeyRange } from "./common.js";

/** Leases that the application manages itself. For one that is renewed automatically, open a `Session`. */
export interface Leases {
  /** `ttl` is in seconds. */
  grant(ttl: number, options?: CallOptions): Promise<{ readonly id: bigint; readonly ttl: number }>;
  /** Restarts the TTL once, and returns it. Rejects with `SessionLostError` if the lease does not exist. */
  renew(id: bigint, options?: CallOptions): Promise<number>;
  /** Deletes the lease and its keys. Returns whether it existed. */
  revoke(id: bigint, options?: CallOptions): Promise<boolean>;
  /** Returns undefined if the lease does not exist. */
  get(id: bigint, options?: CallOptions): Promise<LeaseInfo | undefined>;
  list(options?: CallOptions): Promise<bigint[]>;
}

export interface LeaseInfo {
  readonly id: bigint;
  /** Remaining seconds. */
  readonly ttl: number;
  readonly grantedTtl: number;
  /** The attached keys within the client's namespace. */
  readonly keys: readonly string[];
}

export interface Cluster {
  /** With `serializable`, this works without a quorum. */
  members(options?: CallOptions & { readonly serializable?: boolean | undefined }): Promise<Member[]>;
  addMember(
    peerUrls: readonly string[],
    options?: CallOptions & { readonly learner?: boolean | undefined },
  ): Promise<Member>;
  updateMember(id: bigint, peerUrls: readonly string[], options?: CallOptions): Promise<void>;
  promoteMember(id: bigint, options?: CallOptions): Promise<void>;
  removeMember(id: bigint, options?: CallOptions): Promise<void>;
}

export interface Member {
  readonly id: bigint;
  /** Empty until the member has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

/** Methods with an `endpoint` open a separate connection to that member, with the client's credentials. */
export interface Maintenance {
  status(endpoint: string, options?: CallOptions): Promise<MemberStatus>;
  /** Discards the history before `revision`. With `physical`, waits until it is deleted, by default without a timeout. */
  compact(revision: number, options?: CallOptions & { readonly physical?: boolean | undefined }): Promise<void>;
  /** Has no timeout by default. */
  defragment(endpoint: string, options?: CallOptions): Promise<void>;
  /** Returns the hash of a member's history up to `revision`, which defaults to the latest. */
  hash(endpoint: string, options?: CallOptions & { readonly revision?: number | undefined }): Promise<HistoryHash>;
  alarms(options?: CallOptions): Promise<Alarm[]>;
  disarm(alarm: Alarm, options?: CallOptions): Promise<void>;
  /** `endpoint` must be the leader's. */
  moveLeader(endpoint: string, to: bigint, options?: CallOptions): Promise<void>;
  /**
   * Yields the contents of a snapshot file. Rejects at the end if they do not match their checksum. If an etcd-ts member
   * reports that the snapshot may be stale, also rejects at the end; `failIfStale: false` makes that a process warning.
   */
  snapshot(options?: Abortable & { readonly failIfStale?: boolean | undefined }): AsyncIterable<Uint8Array>;
  /** `version` is ignored by "cancel". */
  downgrade(action: "validate" | "enable" | "cancel", version: string, options?: CallOptions): Promise<void>;
}

export interface MemberStatus {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** Undefined if the member knows of no leader. */
  readonly leaderId: bigint | undefined;
  readonly isLearner: boolean;
  readonly version: string;
  readonly revision: number;
  readonly raftTerm: number;
  readonly raftIndex: number;
  readonly raftAppliedIndex: number;
  readonly dbBytes: number;
  readonly dbBytesInUse: number;
  /** Undefined before etcd 3.6. */
  readonly dbBytesQuota: number | undefined;
  readonly errors: readonly string[];
}

export interface HistoryHash {
  readonly hash: number;
  readonly revision: number;
  readonly compactRevision: number;
}

export interface Alarm {
  readonly memberId: bigint;
  readonly type: "NOSPACE" | "CORRUPT";
}

/** Users and roles. Keys in permissions are absolute: the client's namespace does not apply. */
export interface Auth {
  isEnabled(options?: CallOptions): Promise<boolean>;
  enable(options?: CallOptions): Promise<void>;
  disable(options?: CallOptions): Promise<void>;
  users(options?: CallOptions): Promise<string[]>;
  /** A user whose password is null can authenticate only with a certificate. */
  addUser(user: string, password: string | null, options?: CallOptions): Promise<void>;
  deleteUser(user: string, options?: CallOptions): Promise<void>;
  changePassword(user: string, password: string, options?: CallOptions): Promise<void>;
  rolesOf(user: string, options?: CallOptions): Promise<string[]>;
  grantRole(user: string, role: string, options?: CallOptions): Promise<void>;
  revokeRole(user: string, role: string, options?: CallOptions): Promise<void>;
  roles(options?: CallOptions): Promise<string[]>;
  addRole(role: string, options?: CallOptions): Promise<void>;
  deleteRole(role: string, options?: CallOptions): Promise<void>;
  permissionsOf(role: string, options?: CallOptions): Promise<Permission[]>;
  grantPermission(role: string, permission: Permission, options?: CallOptions): Promise<void>;
  revokePermission(role: string, keys: PermissionKeys, options?: CallOptions): Promise<void>;
}

/** One key, or an explicit range. `{ prefix: "" }` means all keys. */
export interface PermissionKeys extends KeyRange {
  readonly key?: string | undefined;
}

export interface Permission extends PermissionKeys {
  readonly access: "read" | "write" | "readwrite";
}

/** Tenant settings, an etcd-ts extension. etcd rejects these calls with the code "Unimplemented". */
export interface Tenants {
  list(options?: CallOptions): Promise<TenantSetting[]>;
  /** Replaces any setting of the same type for the same prefix, user or role. */
  set(setting: TenantSetting, options?: CallOptions): Promise<void>;
  remove(setting: TenantSetting, options?: CallOptions): Promise<void>;
}

/** Prefixes are absolute. A limit that is absent or 0 means unlimited. Only `list` reports `used`. */
export type TenantSetting =
  | {
      readonly type: "quota";
      readonly prefix: string;
      readonly keys?: number | undefined;
      readonly bytes?: number | undefined;
      readonly used?: { readonly keys: number; readonly bytes: number };
    }
  | { readonly type: "prefixRate"; readonly prefix: string; readonly perSecond: number }
  | { readonly type: "userRate"; readonly user: string; readonly perSecond: number }
  | { readonly type: "roleInclusion"; readonly role: string; readonly included: string }
  | { readonly type: "anonymousRole"; readonly role: string };
