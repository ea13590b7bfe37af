/** What a starting process knows: its directory, its flags, and what its peers have said so far. Pure. */
import type { MemberView } from "../../peer/index.js";
import type { Config } from "../../platform/config/index.js";
import { urlsOf, type Member } from "../../state/membership/index.js";
import { areSeparateInstallations, sharesId, type History } from "../divergence/history.js";
import { planFoundingMember, type MemberIdentity, type ReplayedLog } from "./bootstrap.js";

/** A data directory from which Raft can run. */
export interface MemberData extends MemberIdentity {
  /** See `stageOf`. */
  readonly kind: "blank" | "restored" | "intact";
  readonly members: readonly Member[];
  readonly removed: ReadonlySet<bigint>;
  /** Number of removed members whose successors are yet to be added. */
  readonly vacancies?: number;
  readonly history: History;
  /** Whether --force-new-cluster has already been applied to this data, and has been set ever since. */
  readonly wasForced: boolean;
  /** Whether the member has recorded its own removal, and its data is not the last copy. */
  readonly isDismissed: boolean;
}

/** `isRejoining` says that earlier data has been set aside. The ID of a member whose WAL is lost may be unknown. */
export type Directory =
  | MemberData
  | { readonly kind: "empty"; readonly isRejoining: boolean }
  | { readonly kind: "lost"; readonly memberId: bigint | null };

export const hasData = (directory: Directory): directory is MemberData => "members" in directory;

/**
 * Returns "intact" if the WAL shows that the member has heard from a leader. Any process can produce the other two
 * stages from the flags or a snapshot, so they do not prove that an earlier process has not used the same ID.
 */
export function stageOf(log: ReplayedLog, members: readonly Member[], ownId: bigint): MemberData["kind"] {
  const isListed = members.some(({ id }) => id === ownId);
  const lastTerm = log.batches.at(-1)?.term ?? log.mark.term;
  // A founder raises its term by campaigning. A member that joins can do so only when its cluster contacts it.
  if (lastTerm > 1 || (!isListed && (log.hardState?.term ?? 0) > 1)) return "intact";
  return log.mark.index > 0 ? "restored" : "blank";
}

/** A peer's response. For an etcd member, the fields that it does not report are derived from its member list. */
export interface PeerView extends MemberView {
  readonly peer: Member;
  /** Whether the peer has completed a linearizable read before this response. Null while it is still trying. */
  readonly hasQuorum: boolean | null;
  readonly clusterVersion: string;
  readonly history: History | null;
  /** For listed peer URLs that resolve to the same addresses as configured ones, the latter. */
  readonly aliases: ReadonlyMap<string, string>;
}

export interface StartFacts {
  readonly config: Config;
  /** The members in --initial-cluster, and which of them is this process. */
  readonly configured: readonly Member[];
  readonly self: Member;
  readonly directory: Directory;
  /** Whether Raft is running, and whether it has had a leader. */
  readonly phase: "starting" | "running" | "led";
  readonly elapsedMs: number;
  /** The latest response from each peer URL. Null stands for silence, and a missing key for a request in progress. */
  readonly responses: ReadonlyMap<string, PeerView | null>;
  /** The outcome of the last request to replace this member. */
  readonly rejoin: { readonly formerId: bigint; readonly error: string | null } | null;
}

export const configuredIdOf = ({ configured, self }: Pick<StartFacts, "configured" | "self">): bigint =>
  planFoundingMember(configured, self).clusterId;

export const advertisedBy = ({ initialAdvertisePeerUrls }: Config): string =>
  urlsOf({ peerURLs: initialAdvertisePeerUrls.map(({ text }) => text) });

export const mayFound = ({ config, directory }: Pick<StartFacts, "config" | "directory">): boolean =>
  config.initialClusterState === "new" &&
  config.expectedHistory === "" &&
  (directory.kind === "empty" ? !directory.isRejoining : directory.kind === "blank");

export const hasExpectedHistory = ({ config }: StartFacts, { history }: MemberData): boolean =>
  sharesId(config.expectedHistory.split(","), [...history.identity, ...history.formerIdentity]);

/** Returns whether the process may give up its data for a new ID. */
export const mayBeReplaced = (facts: StartFacts, data: MemberData): boolean =>
  facts.phase === "starting" && (data.kind === "blank" || (data.isDismissed && hasExpectedHistory(facts, data)));

/** Returns the responses of the peers that run, the most current one first. */
export function viewsOf({ responses }: StartFacts): PeerView[] {
  const views = [...responses.values()].flatMap((view) => (view !== null && view.members.length > 0 ? view : []));
  const rank = ({ hasQuorum }: PeerView): number => Number(hasQuorum === true);
  return views.sort((a, b) => rank(b) - rank(a) || b.appliedIndex - a.appliedIndex);
}

/** Returns the member that a peer lists at the URLs of this process. */
export const entryIn = ({ members, aliases }: PeerView, { self }: StartFacts): Member | undefined =>
  members.find((member) => (aliases.get(urlsOf(member)) ?? urlsOf(member)) === urlsOf(self));

/** Installations with the same flags have the same cluster ID. Only the lineage tells them apart. */
export const isSameCluster = (a: Pick<PeerView, "clusterId" | "history">, b: PeerView): boolean =>
  a.clusterId === b.clusterId && !(a.history && b.history && areSeparateInstallations(a.history, b.history));

/**
 * Returns the configured peers that the data does not list, if they are enough to serve without this member. A cluster
 * that has other voters has outgrown --initial-cluster.
 */
export function strangersOf({ configured, self }: StartFacts, { members, memberId }: MemberData): Member[] {
  const isIn = (list: readonly Member[], member: Member): boolean => list.map(urlsOf).includes(urlsOf(member));
  const strangers = configured.filter((peer) => !isIn([self, ...members], peer));
  const isStale = members.some((member) => member.id !== memberId && !member.isLearner && !isIn(configured, member));
  return 2 * strangers.length >= configured.length && !isStale ? strangers : [];
}

/**
 * Returns the peers whose responses can change the verdict. They include the URLs of this process where another one may
 * have taken them over.
 */
export function peersToAsk(facts: StartFacts): Member[] {
  const { config, configured, self, directory, phase } = facts;
  const data = hasData(directory) ? directory : null;
  // A member with data may advertise other URLs than its cluster has stored.
  const listsSelf = (view: PeerView): boolean =>
    entryIn(view, facts) !== undefined || view.members.some(({ id }) => id === data?.memberId);
  const listed = viewsOf(facts).flatMap((view) => (listsSelf(view) ? view.members : []));
  const others = [...configured, ...(data?.members ?? []), ...listed].filter((peer) => urlsOf(peer) !== urlsOf(self));
  const isOpen = data?.kind !== "intact" || config.checkMembership || config.forceNewCluster;
  const strangers = data === null ? [] : strangersOf(facts, data);
  const peers = isOpen && phase !== "led" ? others : [...strangers];
  const mayTakeOver =
    config.rejoinAfterLoss || config.forceNewCluster || ("isRejoining" in directory && directory.isRejoining);
  if (strangers.length > 0 || (peers.length > 0 && phase === "starting" && mayTakeOver)) peers.push(self);
  return peers.filter((peer, i) => peers.findIndex((each) => urlsOf(each) === urlsOf(peer)) === i);
}
