/**
 * A member whose database is damaged, and whose log is whole, takes the state of another member and goes on under its
 * own ID: the log has all that it has acknowledged and its votes, so that Raft notices nothing.
 *
 * Order on the disk: the other's state is flushed and checked, then the log's mark says so, then the damaged database
 * goes. Whatever is cut short is taken up by the next start. Thread: main, at start.
 */
import { existsSync } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Logger } from "../../platform/base/index.js";
import { copyDatabase, GrpcClient } from "../../client/index.js";
import type { Config } from "../../platform/config/index.js";
import type { JobPool } from "../../jobs/index.js";
import { memberIdText, parseConfState, type Member } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { HardState, SnapshotMark } from "../../proto/index.js";
import { readSnapshotPosition, snapshotPath } from "../../storage/snap/index.js";
import { memberClientOptions } from "../../platform/tls/index.js";
import { makeSnapDir, syncDirectory, writeFlushed } from "../cluster/snapshot-files.js";
import { BootstrapError, initialMembers, type MemberIdentity, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { requestFromPeer, fetchClusterMembers } from "../bootstrap/join.js";

/** How long a member of etcd may send nothing of its state. */
const idleTimeoutMs = 30_000;
/** Of a state's file on its way. It is named like a snapshot that was cut short, so that any later start removes it. */
const downloadPrefix = "mending.snap.db.tmp-";

interface RepairOptions {
  readonly config: Config;
  readonly network: PeerNetwork;
  readonly jobs: Pick<JobPool, "checkSnapshot">;
  readonly logger: Logger;
  readonly identity: MemberIdentity;
  readonly snapDir: string;
}

/** What the log is to say of the state that was taken. */
export interface RestoredState {
  readonly mark: SnapshotMark;
  /** null: the log goes on behind the mark. Else it has not what led there, and begins anew, in this state. */
  readonly resetTo: HardState | null;
}

/** The other members that the options name; none for a member that is alone. */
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
 * Puts the state of another member into `snapDir`, and `log` behind it. null: what the log's mark stands for is there
 * already. Throws BootstrapError when nobody has a state that the log can go on from.
 */
export async function restoreFromPeer(options: RepairOptions, log: ReplayedLog): Promise<RestoredState | null> {
  const { identity, logger, snapDir } = options;
  if (existsSync(snapshotPath(snapDir, log.mark.index))) return null;
  const failures: string[] = [];
  for (const member of await snapshotSources(options)) {
    for (const url of member.clientURLs) {
      const fields = { "local-member-id": memberIdText(identity.memberId), "remote-peer-id": memberIdText(member.id) };
      try {
        const mark = await fetchSnapshot(options, { member, url }, log.mark.index);
        logger.info("fetched a snapshot from a peer", { ...fields, "snapshot-index": mark.index });
        return reconcileWal(log, mark);
      } catch (error) {
        const { message } = error as Error;
        logger.warn("failed to fetch a snapshot from a peer", { ...fields, endpoint: url, error: message });
        failures.push(`${url}: ${message}`);
      }
    }
  }
  throw new BootstrapError(
    `the database is corrupt, and no peer provided a snapshot (${failures.join("; ") || "no peer responded"}). ` +
      "Nothing was changed; restart this member when its peers are running, or replace it (docs/operation.md)",
  );
}

async function snapshotSources({ config, identity, network }: RepairOptions): Promise<readonly Member[]> {
  const cluster = await fetchClusterMembers(network, configuredPeers(config));
  if (cluster === null) return [];
  if (cluster.clusterId !== identity.clusterId)
    throw new BootstrapError("the database is corrupt, and --initial-cluster lists members of another cluster");
  if (cluster.members.every(({ id }) => id !== identity.memberId))
    throw new BootstrapError("the database is corrupt, and the member has been permanently removed from the cluster");
  const peers = cluster.members.filter(({ id, isLearner }) => id !== identity.memberId && !isLearner);
  // One that is gone, or is being mended itself, would keep this member waiting for minutes: it is asked last.
  const responses = await Promise.all(peers.map((member) => requestFromPeer(network, member, { topic: "version" })));
  const unresponsive = new Set(peers.filter((_, i) => responses[i] === null));
  return [...peers.filter((member) => !unresponsive.has(member)), ...unresponsive];
}

/** Removes what attempts that were killed have left: each may be as large as the store. */
async function removeDownloads(snapDir: string): Promise<void> {
  for (const name of await readdir(snapDir)) if (name.startsWith(downloadPrefix)) await rm(join(snapDir, name));
}

/** By the peer port, where members trust each other; a member of etcd gives it to its clients alone, at `url`. */
async function fetchSnapshot(
  { config, identity, jobs, network, snapDir }: RepairOptions,
  { member, url }: { readonly member: Member; readonly url: string },
  indexMin: number,
): Promise<SnapshotMark> {
  await makeSnapDir(snapDir);
  await removeDownloads(snapDir);
  const temporary = join(snapDir, `${downloadPrefix}0`);
  const client = new GrpcClient(url, idleTimeoutMs, memberClientOptions(config));
  try {
    const store = await network.fetchStore(member, identity.memberId);
    if (store === null) await copyDatabase(client, temporary);
    else await writeFlushed(temporary, store);
    const { index, term, confState } = readSnapshotPosition(temporary);
    if (index < indexMin)
      throw new Error(`the peer's snapshot is at entry ${index}, but the local WAL starts at ${indexMin}`);
    await jobs.checkSnapshot(temporary, { index, term });
    await rename(temporary, snapshotPath(snapDir, index));
    await syncDirectory(snapDir);
    return { index, term, confState: parseConfState(confState) };
  } finally {
    client.close();
    await rm(temporary, { force: true });
  }
}

/**
 * Entries behind the mark stay, acknowledged as they may be. Where the log has another entry at the mark, or none, what
 * it has from there on was never committed.
 */
export function reconcileWal(log: ReplayedLog, mark: SnapshotMark): RestoredState {
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  const hasMarkEntry = mark.index === log.mark.index || log.termOf(mark.index) === mark.term;
  const isNewTerm = mark.term > term;
  const state = {
    term: isNewTerm ? mark.term : term,
    vote: isNewTerm ? 0n : vote,
    commit: Math.max(commit, mark.index),
  };
  if (!hasMarkEntry) {
    log.truncateAfter(0);
    state.commit = mark.index;
  }
  log.snapshotMark(mark);
  log.hardStateRecord(state);
  return { mark, resetTo: hasMarkEntry ? null : state };
}
