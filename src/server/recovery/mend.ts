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
import { makeSnapDir, syncFolder, writeFlushed } from "../cluster/snapshot-files.js";
import { BootstrapError, initialMembers, type MemberIdentity, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { ask, clusterOf } from "../bootstrap/join.js";

/** How long a member of etcd may send nothing of its state. */
const silenceMsMax = 30_000;
/** Of a state's file on its way. It is named like a snapshot that was cut short, so that any later start removes it. */
const downloadStart = "mending.snap.db.tmp-";

interface Mending {
  readonly config: Config;
  readonly network: PeerNetwork;
  readonly jobs: Pick<JobPool, "checkSnapshot">;
  readonly logger: Logger;
  readonly identity: MemberIdentity;
  readonly snapDir: string;
}

/** What the log is to say of the state that was taken. */
export interface TakenState {
  readonly mark: SnapshotMark;
  /** null: the log goes on behind the mark. Else it has not what led there, and begins anew, in this state. */
  readonly restart: HardState | null;
}

/** The other members that the options name; none for a member that is alone. */
export function othersOf(config: Config): readonly Member[] {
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
export async function takeState(mending: Mending, log: ReplayedLog): Promise<TakenState | null> {
  const { identity, logger, snapDir } = mending;
  if (existsSync(snapshotPath(snapDir, log.mark.index))) return null;
  const failures: string[] = [];
  for (const member of await membersWithState(mending)) {
    for (const url of member.clientURLs) {
      const about = { "local-member-id": memberIdText(identity.memberId), "remote-peer-id": memberIdText(member.id) };
      try {
        const mark = await fetchState(mending, { member, url }, log.mark.index);
        logger.info("fetched a snapshot from a peer", { ...about, "snapshot-index": mark.index });
        return goOnFrom(log, mark);
      } catch (error) {
        const { message } = error as Error;
        logger.warn("failed to fetch a snapshot from a peer", { ...about, endpoint: url, error: message });
        failures.push(`${url}: ${message}`);
      }
    }
  }
  throw new BootstrapError(
    `the database is corrupt, and no peer provided a snapshot (${failures.join("; ") || "no peer responded"}). ` +
      "Nothing was changed; restart this member when its peers are running, or replace it (docs/operation.md)",
  );
}

async function membersWithState({ config, identity, network }: Mending): Promise<readonly Member[]> {
  const cluster = await clusterOf(network, othersOf(config));
  if (cluster === null) return [];
  if (cluster.clusterId !== identity.clusterId)
    throw new BootstrapError("the database is corrupt, and --initial-cluster lists members of another cluster");
  if (cluster.members.every(({ id }) => id !== identity.memberId))
    throw new BootstrapError("the database is corrupt, and the member has been permanently removed from the cluster");
  const others = cluster.members.filter(({ id, isLearner }) => id !== identity.memberId && !isLearner);
  // One that is gone, or is being mended itself, would keep this member waiting for minutes: it is asked last.
  const answers = await Promise.all(others.map((member) => ask(network, member, { topic: "version" })));
  const silent = new Set(others.filter((_, i) => answers[i] === null));
  return [...others.filter((member) => !silent.has(member)), ...silent];
}

/** Removes what attempts that were killed have left: each may be as large as the store. */
async function removeDownloads(snapDir: string): Promise<void> {
  for (const name of await readdir(snapDir)) if (name.startsWith(downloadStart)) await rm(join(snapDir, name));
}

/** By the peer port, where members trust each other; a member of etcd gives it to its clients alone, at `url`. */
async function fetchState(
  { config, identity, jobs, network, snapDir }: Mending,
  { member, url }: { readonly member: Member; readonly url: string },
  indexMin: number,
): Promise<SnapshotMark> {
  await makeSnapDir(snapDir);
  await removeDownloads(snapDir);
  const temporary = join(snapDir, `${downloadStart}0`);
  const client = new GrpcClient(url, silenceMsMax, memberClientOptions(config));
  try {
    const store = await network.fetchStore(member, identity.memberId);
    if (store === null) await copyDatabase(client, temporary);
    else await writeFlushed(temporary, store);
    const { index, term, confState } = readSnapshotPosition(temporary);
    if (index < indexMin)
      throw new Error(`the peer's snapshot is at entry ${index}, but the local WAL starts at ${indexMin}`);
    await jobs.checkSnapshot(temporary, { index, term });
    await rename(temporary, snapshotPath(snapDir, index));
    await syncFolder(snapDir);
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
export function goOnFrom(log: ReplayedLog, mark: SnapshotMark): TakenState {
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  const isThere = mark.index === log.mark.index || log.termOf(mark.index) === mark.term;
  const isNewTerm = mark.term > term;
  const state = {
    term: isNewTerm ? mark.term : term,
    vote: isNewTerm ? 0n : vote,
    commit: Math.max(commit, mark.index),
  };
  if (!isThere) {
    log.cutAfter(0);
    state.commit = mark.index;
  }
  log.snapshotMark(mark);
  log.hardStateRecord(state);
  return { mark, restart: isThere ? null : state };
}
