/**
 * Names of the backend's buckets and of the keys in `meta`. They are etcd's own, and the stored data is what etcd's
 * bbolt file would hold, so a snapshot is a plain copy.
 */

/** All buckets. `key` holds the revisions and is written only through the record methods. */
export const Bucket = {
  Key: "key",
  Meta: "meta",
  Members: "members",
  MembersRemoved: "members_removed",
  Cluster: "cluster",
  Alarm: "alarm",
  Auth: "auth",
  AuthUsers: "authUsers",
  AuthRoles: "authRoles",
  Lease: "lease",
} as const;
export type Bucket = (typeof Bucket)[keyof typeof Bucket];

/** Any bucket other than `key`. These hold few, small entries. */
export type SmallBucket = Exclude<Bucket, "key">;

export const smallBuckets: readonly SmallBucket[] = [
  Bucket.Meta,
  Bucket.Members,
  Bucket.MembersRemoved,
  Bucket.Cluster,
  Bucket.Alarm,
  Bucket.Auth,
  Bucket.AuthUsers,
  Bucket.AuthRoles,
  Bucket.Lease,
];

/** All buckets, sorted by name, which is the order in which the whole-store hash visits them. */
export const buckets: readonly Bucket[] = [Bucket.Key, ...smallBuckets].toSorted((a, b) => (a < b ? -1 : 1));

const encoder = new TextEncoder();

/** Keys of the `meta` bucket. */
export const metaKey = {
  consistentIndex: encoder.encode("consistent_index"),
  term: encoder.encode("term"),
  confState: encoder.encode("confState"),
  storageVersion: encoder.encode("storageVersion"),
  scheduledCompactRevision: encoder.encode("scheduledCompactRev"),
  finishedCompactRevision: encoder.encode("finishedCompactRev"),
} as const;

/** Key of the cluster version in the `cluster` bucket. */
export const clusterVersionKey = encoder.encode("clusterVersion");
/** Key of the tenant settings in the `cluster` bucket. An etcd-ts extension; etcd ignores unknown keys there. */
export const tenantsKey = encoder.encode("tenants");
