/**
 * Repairs a member whose database is corrupt but whose WAL is intact, by fetching a snapshot from a peer. The member
 * keeps its ID. That is safe for Raft because the WAL still has its votes and every entry that it acknowledged.
 *
 * Order on disk: the peer's snapshot is flushed and verified, then the WAL records its snapshot mark, then the corrupt
 * database is removed. The next startup resumes an interrupted repair. Thread: main, at startup.
 */
import type { Config } from "../../platform/config/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { HardState, SnapshotMark } from "../../proto/index.js";
import type { Wal } from "../../storage/wal/index.js";
import { BootstrapError, initialMembers, type MemberIdentity, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { requestFromPeer } from "../bootstrap/peer-views.js";
import { decodeClaim } from "../divergence/claim.js";
import { compareHistories, identitiesDiffer, type History } from "../divergence/history.js";
import type { JoinPorts, SnapshotDownloads } from "./ports.js";

const unconfirmedHistory =
  "the peer cannot confirm that it has this member's history, see docs/corruption.md#automatic-repair";

interface RepairOptions extends Pick<JoinPorts, "config" | "logger" | "network"> {
  readonly identity: MemberIdentity;
  readonly downloads: SnapshotDownloads;
  /** This member's history. If omitted, that of the peers is not checked. */
  readonly history?: History | undefined;
}

/** Returns the peers listed in --initial-cluster, or none for a single-member cluster. */
export function configuredPeers(config: Config): readonly Member[] {
  try {
    const { members, self } = initialMembers(config);
    return members.filter((member) => member !== self);
  } catch (error) {
    if (error instanceof BootstrapError) return [];
    throw error;
  }
}

/**
 * Downloads a peer's snapshot, unless that of the WAL's current mark is already there, and makes `log` and `wal` continue
 * after it. Throws BootstrapError if no peer provides a usable snapshot.
 */
export async function restoreFromPeer(options: RepairOptions, log: ReplayedLog, wal: Wal): Promise<void> {
  const { identity, logger, downloads } = options;
  if (downloads.has(log.mark.index)) return;
  const failures: string[] = [];
  for (const member of await snapshotSources(options)) {
    for (const url of member.clientURLs) {
      const fields = { "local-member-id": memberIdText(identity.memberId), "remote-peer-id": memberIdText(member.id) };
      // The peer may have been replaced during an earlier download.
      const problem = await problemWithSource(options, member);
      try {
        if (problem !== null) throw new Error(problem);
        const mark = await downloads.fetch({ member, url }, (found) => checkSnapshotFits(log, found));
        logger.info("fetched a snapshot from a peer", { ...fields, "snapshot-index": mark.index });
        const resetTo = reconcileWal(log, mark);
        // Not awaited here, because a failure of the WAL is no reason to try another peer.
        return wal.write((token) =>
          resetTo === null ? wal.appendSnapshotMark(mark, token) : wal.appendInstall(mark, resetTo, token),
        );
      } catch (error) {
        const { message } = error as Error;
        logger.warn("failed to fetch a snapshot from a peer", { ...fields, endpoint: url, error: message });
        failures.push(`${url}: ${message}`);
      }
    }
  }
  throw new BootstrapError(
    `the database is corrupt, and no peer provided a snapshot (${failures.join("; ") || "no peer responded"}). ` +
      "Nothing was changed; restart this member when its peers are running, or replace it (docs/operation.md). " +
      "If it is the last member, see docs/recovery.md",
  );
}

async function snapshotSources(options: RepairOptions): Promise<readonly Member[]> {
  const { config, identity, network } = options;
  const lists = configuredPeers(config).map(async (peer) => {
    const list = await requestFromPeer(network, peer, { topic: "members" });
    if (list === null || "error" in list || list.value.members.length === 0) throw new Error("no member list");
    return list.value;
  });
  const cluster = await Promise.any(lists).catch(() => null);
  if (cluster === null) return [];
  if (cluster.clusterId !== identity.clusterId)
    throw new BootstrapError("the database is corrupt, and --initial-cluster lists members of another cluster");
  if (cluster.members.every(({ id }) => id !== identity.memberId))
    throw new BootstrapError("the database is corrupt, and the member has been permanently removed from the cluster");
  const peers = cluster.members.filter(({ id, isLearner }) => id !== identity.memberId && !isLearner);
  const problems = await Promise.all(peers.map((member) => problemWithSource(options, member)));
  // Try unresponsive peers last. One that is down or being repaired itself could keep this member waiting for minutes.
  return [...peers.filter((_, i) => problems[i] === null), ...peers.filter((_, i) => problems[i] !== null)];
}

/**
 * Returns why the peer's database must not replace this member's, or null if it may. A cluster that was created again
 * has the same IDs, so the peer must show that it shares this member's history. Throws BootstrapError if it has another.
 */
async function problemWithSource({ network, history }: RepairOptions, member: Member): Promise<string | null> {
  const response = await requestFromPeer(network, member, { topic: "version" });
  if (response === null || "error" in response) return "the peer did not respond";
  if (history === undefined) return null;
  const claim = decodeClaim(response.value.claim ?? "");
  if (claim === null) return unconfirmedHistory;
  if (claim.isQuarantined) return "the peer is quarantined";
  const relation = compareHistories(history, claim);
  if (relation === "different" || relation === "unrelated")
    throw new BootstrapError(
      "the database is corrupt, and a peer belongs to another history. Nothing was changed; see docs/corruption.md",
    );
  // Where identities differ, only the peer could tell whether its log continues this member's.
  return relation === "same" && !identitiesDiffer(history, claim) ? null : unconfirmedHistory;
}

/** Throws unless a snapshot at this position can belong to the Raft log whose committed entries are in the WAL. */
function checkSnapshotFits(log: ReplayedLog, { index, term }: Pick<SnapshotMark, "index" | "term">): void {
  if (index < log.mark.index)
    throw new Error(`the peer's snapshot is at entry ${index}, but the local WAL starts at ${log.mark.index}`);
  const committed = Math.max(log.mark.index, Math.min(index, log.hardState?.commit ?? 0, log.lastIndex));
  const committedTerm = committed === log.mark.index ? log.mark.term : log.termOf(committed);
  if (committed === index ? term === committedTerm : term >= committedTerm) return;
  throw new Error(
    `the peer's snapshot at entry ${index} of term ${term} contradicts the committed entry ${committed} of term ${committedTerm}`,
  );
}

/**
 * Updates `log` to continue from the snapshot at `mark`. Entries after the mark are kept, because they may have been
 * acknowledged. If the WAL has a different entry at the mark, or none, its later entries were never committed. Returns
 * the hard state to which the WAL must then be reset, and otherwise null.
 */
export function reconcileWal(log: ReplayedLog, mark: SnapshotMark): HardState | null {
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  const hasMarkEntry = mark.index === log.mark.index || log.termOf(mark.index) === mark.term;
  const state = {
    ...(mark.term > term ? { term: mark.term, vote: 0n } : { term, vote }),
    commit: hasMarkEntry ? Math.max(commit, mark.index) : mark.index,
  };
  if (!hasMarkEntry) log.truncateAfter(0);
  log.snapshotMark(mark);
  log.hardStateRecord(state);
  return hasMarkEntry ? null : state;
}
