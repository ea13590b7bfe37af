/**
 * The `Member` type, and the derivation of member and cluster IDs. IDs are uint64 values that can exceed 2^53, so they
 * are bigints.
 */
import { createHash } from "node:crypto";

/** The replicated description of a cluster member. */
export interface Member {
  readonly id: bigint;
  /** Empty if the member has never started. */
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
  /** The member that is replacing this one (see replacement.ts). An etcd-ts extension. */
  readonly replacedBy?: bigint;
}

function firstUint64(digest: Buffer): bigint {
  return digest.readBigUInt64BE(0);
}

/**
 * Computes a member ID as etcd does: SHA-1 over the sorted peer URLs and the cluster token. For MemberAdd, the token is
 * "" and `unixSeconds` makes the ID unique. Bootstrap members omit `unixSeconds`.
 */
export function memberIdOf(peerURLs: readonly string[], clusterToken: string, unixSeconds?: number): bigint {
  const sorted = [...peerURLs].map((url) => Buffer.from(url)).sort(Buffer.compare);
  const hash = createHash("sha1");
  for (const url of sorted) hash.update(url);
  hash.update(clusterToken);
  if (unixSeconds !== undefined) hash.update(String(unixSeconds));
  return firstUint64(hash.digest());
}

/** Computes the cluster ID: SHA-1 over the bootstrap members' IDs in ascending order. */
export function clusterIdOf(memberIds: Iterable<bigint>): bigint {
  const ids = [...memberIds].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  const bytes = Buffer.alloc(8 * ids.length);
  ids.forEach((id, i) => bytes.writeBigUInt64BE(id, 8 * i));
  return firstUint64(createHash("sha1").update(bytes).digest());
}

/** Formats an ID as lowercase hex without padding, as used in bucket keys, log output and URLs. */
export function memberIdText(id: bigint): string {
  return id.toString(16);
}

/** Returns whether the member has published its attributes, and so may have voted. */
export const hasStarted = ({ name, clientURLs }: Pick<Member, "name" | "clientURLs">): boolean =>
  name !== "" && clientURLs.length > 0;

/** Returns the peer URLs in a form that can be compared. */
export const urlsOf = ({ peerURLs }: Pick<Member, "peerURLs">): string => peerURLs.toSorted().join();
