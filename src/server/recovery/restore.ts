/**
 * Builds a member's data directory from a snapshot file, as `etcdutl snapshot restore` does. Keys, leases, users and
 * alarms come from the file. The members and the cluster ID are new.
 */
import { renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { compareBytes, silentLogger, syncPath, type EtcdUrl } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { parseUrls } from "../../platform/config/index.js";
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
  type SmallBucket,
} from "../../storage/backend/index.js";
import { bumpedRevisionMax, copyFile, valueOf, type CopiedFile } from "../../storage/snap/index.js";
import {
  checkAdvertised,
  firstEntries,
  planFoundingMember,
  initialMembers,
  type MemberIdentity,
} from "../bootstrap/bootstrap.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { makeDirDurably } from "../disk/directories.js";
import { memberPaths, type DataDirs } from "../disk/member-paths.js";
import { createDataDir, createMemberWal, makeMember, quotaFor, RestoreError } from "../disk/new-data-dir.js";
import { StartupResolver } from "../bootstrap/peer-url-match.js";
import { estimatedBytes, requireSpace } from "../disk/staging-space.js";
import { HistoryFile } from "../divergence/history-file.js";

/** An open bbolt file, which is copied. */
interface OpenSnapshotFile {
  readonly file: BoltFile;
  readonly fileBytes: number;
}

/** The data of a new cluster. An LMDB file must be closed and on the member's volume, and is moved instead of copied. */
type RestoredData = OpenSnapshotFile | NewEnvironment;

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
  /** Receives the number of bytes copied so far. */
  readonly onProgress?: (bytes: number) => void;
  /** Called between chunks; a promise that it returns is awaited. */
  readonly turn?: (() => Promise<void> | undefined) | undefined;
}

/** The members of the new cluster, and this member's identity in it. */
interface NewCluster {
  readonly identity: MemberIdentity;
  readonly members: readonly Member[];
}

/** Term of a new cluster's first entries. */
const firstTerm = 1;

/**
 * Restores a member. Validates the options before it opens the snapshot. Throws RestoreError, BootstrapError or an I/O
 * error.
 */
export async function restoreMember(snapshot: SnapshotSource, options: RestoreOptions): Promise<void> {
  const clusterOf = (initialClusterToken: string): ReturnType<typeof initialMembers> =>
    initialMembers({ ...options, initialClusterToken });
  await checkAdvertised(
    { initialAdvertisePeerUrls: advertisedOf(options) },
    clusterOf("").self,
    new StartupResolver(silentLogger),
  );
  await createDataDir(options, (staging) => {
    // The source may write files of its own before the snapshot's size is known.
    requireSpace(staging, 0);
    return snapshot(join(staging.dataDir, "snapshot"), async ({ token, ...data }) => {
      requireSpace(staging, "file" in data ? estimatedBytes(data.file, staging) : 0);
      const { members, self } = clusterOf(token);
      const cluster = { identity: planFoundingMember(members, self), members };
      // This file needs no staging, because it is ignored without its WAL.
      const { historyFile } = memberPaths(options.dataDir, options.walDir);
      await makeMember(staging, (held) => writeNewCluster(held, data, cluster, { ...options, historyFile }));
    });
  });
}

/**
 * Writes the database and WAL of a member of a new cluster that starts with the snapshot's data. The revision goes to
 * `historyFile`, so that members that were restored from different snapshots do not join each other. Returns that revision.
 */
export async function writeNewCluster(
  held: HeldDataDir,
  data: RestoredData,
  cluster: NewCluster,
  options: CopyOptions & { readonly historyFile?: string },
): Promise<number> {
  const revision = await writeDatabase(data, held, cluster.members, options);
  const walMetadata = await writeLog(held, cluster);
  if (options.historyFile === undefined || cluster.members.length === 1) return revision;
  const history = new HistoryFile({ path: options.historyFile, walMetadata, logger: silentLogger });
  history.restoredRevision = revision;
  await history.save();
  return revision;
}

function advertisedOf({ advertisedUrls }: RestoreOptions): readonly EtcdUrl[] {
  try {
    return parseUrls(advertisedUrls);
  } catch (error) {
    throw new RestoreError((error as Error).message, { cause: error });
  }
}

const confStateOf = (members: readonly Member[]): ConfState => ({
  ...emptyConfState,
  voters: members.map(({ id }) => id).toSorted((a, b) => (a < b ? -1 : 1)),
});

/** A database without members, and its tenant settings. */
interface StagedDatabase extends CopiedFile {
  readonly tenants: Uint8Array | undefined;
}

const memberBuckets: readonly SmallBucket[] = [Bucket.Members, Bucket.MembersRemoved];

async function copyDatabase(
  { file, fileBytes }: OpenSnapshotFile,
  dbPath: string,
  { onProgress, turn: maybeYield }: CopyOptions,
): Promise<StagedDatabase> {
  const tenants = valueOf(file, Bucket.Cluster, tenantsKey);
  const filter = (bucket: SmallBucket): boolean => !memberBuckets.includes(bucket);
  const copied = await copyFile({
    from: file,
    dbPath,
    quotaBytes: quotaFor(fileBytes),
    filter,
    onProgress,
    maybeYield,
  });
  return { ...copied, tenants };
}

function moveDatabase(from: NewEnvironment, dbPath: string): StagedDatabase {
  const records = summarizeEnvironment(from);
  makeDirDurably(dirname(dbPath));
  renameSync(from.dbPath, dbPath);
  syncPath(dirname(dbPath));
  const into = EnvironmentWriter.reopen({ ...from, dbPath }, records);
  for (const bucket of memberBuckets) for (const { key } of into.entries(bucket)) into.delete(bucket, key);
  const tenants = into.entries(Bucket.Cluster).find(({ key }) => compareBytes(key, tenantsKey) === 0)?.value;
  return { into, lastMain: records.lastMain, tenants };
}

/** Returns the revision of the last record. */
async function writeDatabase(
  data: RestoredData,
  { paths: { dbPath } }: HeldDataDir,
  members: readonly Member[],
  options: CopyOptions,
): Promise<number> {
  const { bumpRevision } = options;
  const staged = "file" in data ? await copyDatabase(data, dbPath, options) : moveDatabase(data, dbPath);
  const { into, tenants } = staged;
  try {
    into.put(Bucket.Meta, metaKey.confState, formatConfState(confStateOf(members)), false);
    into.put(Bucket.Meta, metaKey.consistentIndex, encodeUint64(members.length), false);
    into.put(Bucket.Meta, metaKey.term, encodeUint64(firstTerm), false);
    for (const member of members)
      into.put(Bucket.Members, Buffer.from(memberIdText(member.id)), Buffer.from(formatMember(member)), false);
    if (tenants !== undefined) into.put(Bucket.Cluster, tenantsKey, tenantsOf(tenants, members), false);
    if (bumpRevision > 0) bump(staged, bumpRevision);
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

/**
 * Writes a WAL with one conf change per member, followed by a snapshot mark. The mark prevents these entries from being
 * mistaken for the full history of the state. Returns the WAL's metadata.
 */
function writeLog(held: HeldDataDir, { identity, members }: NewCluster): Promise<Uint8Array> {
  const index = members.length;
  const hardState = { term: firstTerm, vote: 0n, commit: index };
  const mark = { index, term: firstTerm, confState: confStateOf(members) };
  return createMemberWal(held, identity, [
    (wal, token) => wal.append({ batches: [firstEntries(members)], hardState, token }),
    (wal, token) => wal.appendSnapshotMark(mark, token),
  ]);
}
