/**
 * Decides whether a peer belongs to this member's history. Cluster and member IDs cannot show that, because members that
 * bootstrap again with the same flags get the same IDs. There are four kinds of evidence:
 *
 * 1. The lineages. Where two committed logs overlap, they either share a request or contradict each other.
 * 2. The identities, for logs that do not overlap. An identity is the set of data directory IDs of a quorum that
 *    replicated one log. Any two quorums intersect, so members that form an identity independently still share an ID,
 *    and need no agreement protocol. Later members copy an identity. etcd passes none on, so a cluster that has run
 *    only etcd forms another. A member that missed this is recognized by its log, and then copies its leader's identity.
 * 3. For a directory that has no identity yet: an entry that it has applied must be in the log of one member of any
 *    quorum.
 * 4. For two restored directories: the revisions at which they were restored, because their logs begin alike.
 *
 * Thread: main.
 */
import { Lineage, type Segment } from "../../backup/index.js";
import type { Claim } from "./claim.js";

/** Number of newest segments in a claim. It must fit in an HTTP header, also through proxies. */
const claimedSegmentsMax = 6;

export type History = Pick<Claim, "identity" | "formerIdentity" | "segments" | "restoredRevision">;

/** Leaves out the bootstrap entries, which each founder encodes itself, and entries whose content is unknown. */
const isComparable = ({ kind, term }: Segment): boolean => kind !== "mark" && term > 1;

/**
 * Returns the segments to tell peers about: the oldest requests, and the newest entries. The first request is wherever
 * this member's log happens to begin, but the second begins a segment on every member.
 */
export function claimedSegments(segments: readonly Segment[]): Segment[] {
  const all = segments.filter(isComparable);
  const oldest = all.filter(({ kind }) => kind === "request").slice(0, 2);
  return all.filter((segment, i) => oldest.includes(segment) || i >= all.length - claimedSegmentsMax);
}

export const sharesId = (ids: readonly string[], others: readonly string[]): boolean =>
  ids.some((id) => others.includes(id));

/** Returns whether both members have an identity, and the two have no ID in common. */
export const identitiesDiffer = (own: History, peer: History): boolean =>
  own.identity.length > 0 && peer.identity.length > 0 && !sharesId(own.identity, peer.identity);

/**
 * - `different`: the logs contradict each other, which is final.
 * - `unrelated`: the identities differ, and nothing shows that one log continues the other.
 * - `unknown`: the logs share no request, and one member has no identity yet.
 */
type Relation = "same" | "different" | "unrelated" | "unknown";

export function compareHistories(own: History, peer: History): Relation {
  const restoredRevisions = [own, peer].flatMap(({ restoredRevision }) => restoredRevision ?? []);
  if (new Set(restoredRevisions).size > 1) return "different";
  const segments = own.segments.filter(isComparable);
  if (new Lineage(segments).contradicts(new Lineage(peer.segments))) return "different";
  const sharesRequest = haveCommonRequest(own, peer);
  if (!identitiesDiffer(own, peer)) return sharesRequest || sharesId(own.identity, peer.identity) ? "same" : "unknown";
  // A common past is not enough: while it ran etcd, this member may have been returned to an older copy of its data.
  if (sharesId(own.formerIdentity, peer.identity)) return hasSkippedEndOf(own, peer) ? "unrelated" : "same";
  return sharesRequest || sharesId(own.identity, peer.formerIdentity) ? "same" : "unrelated";
}

function haveCommonRequest(own: History, peer: History): boolean {
  const requestsOf = ({ segments }: History): string[] =>
    segments.flatMap((segment) => (segment.kind === "request" && isComparable(segment) ? segment.digest : []));
  return sharesId(requestsOf(own), requestsOf(peer));
}

/** Returns whether two histories differ and have no common past, as after a second installation with the same flags. */
export function areSeparateInstallations(own: History, peer: History): boolean {
  const idsOf = ({ identity, formerIdentity }: History): string[] => [...identity, ...formerIdentity];
  if (sharesId(idsOf(own), idsOf(peer)) || haveCommonRequest(own, peer)) return false;
  return ["different", "unrelated"].includes(compareHistories(own, peer));
}

/** Returns whether this member's log has passed the peer's last committed entry without a record of it. */
function hasSkippedEndOf(own: History, peer: History): boolean {
  const [lineage, end] = [new Lineage(own.segments), peer.segments.at(-1)];
  return end !== undefined && end.lastIndex <= lineage.lastIndex && lineage.termAt(end.lastIndex) !== end.term;
}

/**
 * Returns whether `member` has a leader other than `returning`, and lacks entries that `returning` applied before its
 * restart. That is normal for a slow follower, but cannot be true of a quorum.
 */
export function lacksEntriesOf(
  member: Pick<Claim, "leaderId" | "lastIndex">,
  returning: Pick<Claim, "memberId" | "startIndex">,
): boolean {
  return member.leaderId !== "" && member.leaderId !== returning.memberId && member.lastIndex < returning.startIndex;
}

/** A peer that is not known to be of another history. */
export interface IdentitySource extends Pick<Claim, "identity" | "directoryId"> {
  readonly isVoter: boolean;
  /** Whether the peer is known to replicate the same log as this member. */
  readonly sharesLog: boolean;
}

/**
 * Returns the identity for a member that has none, or null if it must wait. `members` includes that member.
 * `awaitsReport` says that its leader, or a follower of it, has yet to tell whether it has an identity.
 */
export function chooseIdentity(
  members: readonly IdentitySource[],
  quorum: number,
  awaitsReport = false,
): readonly string[] | null {
  const identified = members.filter(({ identity }) => identity.length > 0);
  // A new identity might not intersect an existing one, whose directories may all have been replaced since.
  if (identified.length > 0) return identified.find(({ sharesLog }) => sharesLog)?.identity ?? null;
  const voters = members.filter(({ isVoter, sharesLog }) => isVoter && sharesLog);
  return voters.length >= quorum && !awaitsReport ? voters.map(({ directoryId }) => directoryId) : null;
}
