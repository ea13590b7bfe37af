/**
 * Builds a member's data directory from a snapshot file, as `etcdutl snapshot restore` does. Keys, leases, users and
 * alarms come from the file. The members and the cluster ID are new.
 */
import { renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { compareBytes, silentLogger, syncPath } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { formatConfState, formatMember, memberIdText, type Member } from "../../state/membership/index.js";
import { decodeTenantSettings, emptyConfState, encodeTenantSettings, type ConfState } from "../../proto/index.js";
import {
  Bucket,
  encodeUint64,
  EnvironmentWriter,
  metaKey,
  revisionKey,
  summarizeEnvironment,
  tenantsKey,
  type NewEnvironment,
} from "../../storage/backend/index.js";
import { bumpedRevisionMax, copyFile, type CopiedFile } from "../../storage/snap/index.js";
import {
  checkAdvertised,
  parseFlagUrls,
  ReplayedLog,
  planFoundingMember,
  initialMembers,
  type NewMember,
} from "../bootstrap/bootstrap.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { makeDirDurably } from "../disk/directories.js";
import { memberPaths, type DataDirs } from "../disk/member-paths.js";
import { createDataDir, createMemberWal, makeMember, quotaFor, RestoreError } from "../disk/new-data-dir.js";
import { StartupResolver } from "../bootstrap/peer-url-match.js";
import { estimatedBytes, requireSpace } from "../disk/staging-space.js";
import { HistoryFile } from "../divergence/history-file.js";

/** The data of a new cluster: an open bbolt file to copy, or a closed LMDB file on the member's volume to move. */
type RestoredData = { readonly file: BoltFile; readonly fileBytes: number } | NewEnvironment;

/**
 * Provides the data, and the token of the cluster to create from it. A file stays open until `use` resolves. The source
 * may create temporary files in `scratchDir`, which is removed afterwards.
 */
export type SnapshotSource = (
  scratchDir: string,
  use: (snapshot: RestoredData & { readonly token: string }) => Promise<void>,
) => Promise<void>;

interface RestoreOptions extends DataDirs, CopyOptions {
  readonly name: string;
  readonly initialCluster: string;
  /** This member's advertised peer URLs. */
  readonly advertisedUrls: string;
}

interface CopyOptions {
  /** Added to the revision, so that clients never see it decrease. Everything before counts as compacted. */
  readonly bumpRevision: number;
  /** Like `bumpRevision`, but sets the revision. It must be higher than the snapshot's. */
  readonly bumpToRevision?: number | undefined;
  /** Receives the number of bytes copied so far. */
  readonly onProgress?: (bytes: number) => void;
  /** Called between chunks; a promise that it returns is awaited. */
  readonly turn?: (() => Promise<void> | undefined) | undefined;
}

/** Term of a new cluster's first entries. */
const firstTerm = 1;

/**
 * Restores a member, and returns its cluster's ID. Validates the options before it opens the snapshot. Throws
 * RestoreError, BootstrapError or an I/O error.
 */
export async function restoreMember(snapshot: SnapshotSource, options: RestoreOptions): Promise<bigint> {
  const clusterOf = (initialClusterToken: string) => initialMembers({ ...options, initialClusterToken });
  const initialAdvertisePeerUrls = parseFlagUrls(options.advertisedUrls);
  await checkAdvertised({ initialAdvertisePeerUrls }, clusterOf("").self, new StartupResolver(silentLogger));
  let clusterId = 0n;
  await createDataDir(options, (staging) => {
    // The source may write files of its own before the snapshot's size is known.
    requireSpace(staging, 0);
    return snapshot(join(staging.dataDir, "snapshot"), async ({ token, ...data }) => {
      requireSpace(staging, "file" in data ? estimatedBytes(data.file, staging) : 0);
      const { members, self } = clusterOf(token);
      const member = planFoundingMember(members, self);
      clusterId = member.clusterId;
      // This file needs no staging, because it is ignored without its WAL.
      const { historyFile } = memberPaths(options.dataDir, options.walDir);
      await makeMember(staging, (held) => writeNewCluster(held, data, member, { ...options, historyFile }));
    });
  });
  return clusterId;
}

/**
 * Writes the database and WAL of a member of a new cluster that starts with the snapshot's data. The revision goes to
 * `historyFile`, so that members that were restored from different snapshots do not join each other. Returns that revision.
 */
export async function writeNewCluster(
  held: HeldDataDir,
  data: RestoredData,
  member: Omit<NewMember, "joined">,
  options: CopyOptions & { readonly historyFile?: string },
): Promise<number> {
  const revision = await writeDatabase(data, held, member.founders, options);
  const { batches, hardState, lastIndex } = ReplayedLog.initial(member.founders);
  // The mark keeps the first entries from being mistaken for the full history of the state.
  const mark = { index: lastIndex, term: firstTerm, confState: confStateOf(member.founders) };
  const walMetadata = await createMemberWal(held, member, [
    (wal, token) => wal.append({ batches, hardState, token }),
    (wal, token) => wal.appendSnapshotMark(mark, token),
  ]);
  if (options.historyFile === undefined || member.founders.length === 1) return revision;
  const history = new HistoryFile({ path: options.historyFile, walMetadata, logger: silentLogger });
  history.restoredRevision = revision;
  await history.save();
  return revision;
}

const confStateOf = (members: readonly Member[]): ConfState => ({
  ...emptyConfState,
  voters: members.map(({ id }) => id).toSorted((a, b) => (a < b ? -1 : 1)),
});

/** Copies or moves the data to `dbPath`, and opens it there. */
async function stageDatabase(data: RestoredData, dbPath: string, options: CopyOptions): Promise<CopiedFile> {
  const { onProgress, turn: maybeYield } = options;
  if ("file" in data)
    return copyFile({ from: data.file, dbPath, quotaBytes: quotaFor(data.fileBytes), onProgress, maybeYield });
  const records = summarizeEnvironment(data);
  makeDirDurably(dirname(dbPath));
  renameSync(data.dbPath, dbPath);
  syncPath(dirname(dbPath));
  return { into: EnvironmentWriter.reopen({ ...data, dbPath }, records), lastMain: records.lastMain };
}

/** Returns the revision of the last record. It ignores `bumpToRevision`, which is the same for different snapshots. */
async function writeDatabase(
  data: RestoredData,
  { paths: { dbPath } }: HeldDataDir,
  members: readonly Member[],
  options: CopyOptions,
): Promise<number> {
  const { bumpRevision, bumpToRevision } = options;
  const staged = await stageDatabase(data, dbPath, options);
  const { into } = staged;
  try {
    // Only flushed entries can be listed.
    await into.flush();
    for (const bucket of [Bucket.Members, Bucket.MembersRemoved])
      for (const { key } of into.entries(bucket)) into.delete(bucket, key);
    const tenants = into.entries(Bucket.Cluster).find(({ key }) => compareBytes(key, tenantsKey) === 0)?.value;
    into.put(Bucket.Meta, metaKey.confState, formatConfState(confStateOf(members)), false);
    into.put(Bucket.Meta, metaKey.consistentIndex, encodeUint64(members.length), false);
    into.put(Bucket.Meta, metaKey.term, encodeUint64(firstTerm), false);
    for (const member of members)
      into.put(Bucket.Members, Buffer.from(memberIdText(member.id)), Buffer.from(formatMember(member)), false);
    if (tenants !== undefined) into.put(Bucket.Cluster, tenantsKey, tenantsOf(tenants, members), false);
    if (bumpRevision > 0) bump(staged, bumpRevision);
    if (bumpToRevision !== undefined) bump(staged, distanceTo(bumpToRevision, staged));
    await into.flush();
    return staged.lastMain + bumpRevision;
  } finally {
    into.close();
  }
}

/** Re-encodes the tenant settings for the new cluster. They stay in force, so all of its members must support them. */
function tenantsOf(stored: Uint8Array, members: readonly Member[]): Uint8Array {
  const { settings } = decodeTenantSettings(stored);
  return encodeTenantSettings({ settings, members: members.map(({ id }) => id), changedIndex: members.length });
}

function distanceTo(revision: number, { lastMain }: CopiedFile): number {
  if (revision > lastMain) return revision - lastMain;
  throw new RestoreError(
    `the time in --bump-revision stands for revision ${revision}, but the data has already reached ${lastMain}. Check ` +
      "the clock. If it is right, give a number instead, higher than any earlier restore has added. Nothing was restored",
  );
}

/** Bumps the revision as etcd does: writes an empty record at the new revision and schedules a compaction up to it. */
function bump({ into, lastMain }: CopiedFile, by: number): void {
  if (lastMain + by > bumpedRevisionMax) {
    throw new RestoreError(
      `--bump-revision must be at most ${Math.max(0, bumpedRevisionMax - lastMain)} for this snapshot, because etcd-ts ` +
        "supports only revisions below 2^53. Nothing was restored",
    );
  }
  const bumped = revisionKey(lastMain + by, 0);
  into.put(Bucket.Key, bumped, new Uint8Array(), true);
  into.put(Bucket.Meta, metaKey.scheduledCompactRevision, bumped, false);
}
