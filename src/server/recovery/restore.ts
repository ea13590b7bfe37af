/**
 * Makes a member's data folder from the file of a snapshot, as `etcdutl snapshot restore` does. Keys, leases, users and
 * alarms are those of the file; the members are new ones, of a new cluster.
 */
import { join } from "node:path";
import { silentLogger } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { parseUrls, type EtcdUrl } from "../../platform/config/index.js";
import { formatConfState, formatMember, memberIdText, type Member } from "../../state/membership/index.js";
import { decodeTenantSettings, emptyConfState, encodeTenantSettings, type ConfState } from "../../proto/index.js";
import {
  Bucket,
  encodeUint64,
  metaKey,
  revisionKey,
  tenantsKey,
  type SmallBucket,
} from "../../storage/backend/index.js";
import { copyFile, valueOf, type CopiedFile } from "../../storage/snap/index.js";
import {
  checkAdvertised,
  firstEntries,
  planFoundingMember,
  initialMembers,
  type MemberIdentity,
} from "../bootstrap/bootstrap.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import type { DataDirs } from "../disk/member-paths.js";
import { createDataDir, createMemberWal, makeMember, quotaFor, RestoreError } from "../disk/new-data-dir.js";
import { StartupResolver } from "../bootstrap/peer-url-match.js";
import { estimatedBytes, requireSpace } from "../disk/staging-space.js";

/** The file of a snapshot, open, and the token of the cluster that is made of it. */
interface OpenSnapshotFile {
  readonly file: BoltFile;
  readonly fileBytes: number;
  readonly token: string;
}

/** Gives `use` a snapshot for as long as that takes. What it makes for it may be in `folder`, which is removed. */
export type SnapshotSource = (scratchDir: string, use: (snapshot: OpenSnapshotFile) => Promise<void>) => Promise<void>;

interface RestoreOptions extends DataDirs, CopyOptions {
  readonly name: string;
  readonly initialCluster: string;
  /** Peer URLs of this member: those that the cluster knows it by. */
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

/** The members of the new cluster, and which of them this one is. */
interface NewCluster {
  readonly identity: MemberIdentity;
  readonly members: readonly Member[];
}

/** Of the log that a new cluster begins with. */
const firstTerm = 1;

/** Checks the options before the snapshot is asked for. Throws RestoreError, BootstrapError, or what the disk says. */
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
    return snapshot(join(staging.dataDir, "snapshot"), async ({ file, fileBytes, token }) => {
      requireSpace(staging, estimatedBytes(file, fileBytes, staging));
      const { members, self } = clusterOf(token);
      const cluster = { identity: planFoundingMember(members, self), members };
      await makeMember(staging, (held) => writeNewCluster(held, { file, fileBytes }, cluster, options));
    });
  });
}

/** Writes the database and WAL of a member of a new cluster that starts with the snapshot's data. */
export async function writeNewCluster(
  held: HeldDataDir,
  { file, fileBytes }: Pick<OpenSnapshotFile, "file" | "fileBytes">,
  cluster: NewCluster,
  options: CopyOptions,
): Promise<void> {
  await writeDatabase(file, fileBytes, held, cluster.members, options);
  await writeLog(held, cluster);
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

/** Entries of `meta` that belong to the new log. */
function newMeta(members: readonly Member[]): ReadonlyMap<string, Uint8Array> {
  return new Map([
    [textOf(metaKey.confState), formatConfState(confStateOf(members))],
    [textOf(metaKey.consistentIndex), encodeUint64(members.length)],
    [textOf(metaKey.term), encodeUint64(firstTerm)],
  ]);
}

const textOf = (key: Uint8Array): string => Buffer.from(key).toString("latin1");

async function writeDatabase(
  file: BoltFile,
  fileBytes: number,
  { paths }: HeldDataDir,
  members: readonly Member[],
  { bumpRevision, onProgress, turn: maybeYield }: CopyOptions,
): Promise<void> {
  const meta = newMeta(members);
  const copied = await copyFile({
    from: file,
    dbPath: paths.dbPath,
    quotaBytes: quotaFor(fileBytes),
    filter: (bucket: SmallBucket, key: Uint8Array) =>
      bucket !== Bucket.Members &&
      bucket !== Bucket.MembersRemoved &&
      !(bucket === Bucket.Meta && meta.has(textOf(key))),
    onProgress,
    maybeYield,
  });
  const { into } = copied;
  try {
    for (const [key, value] of meta) into.put(Bucket.Meta, Buffer.from(key, "latin1"), value, false);
    for (const member of members)
      into.put(Bucket.Members, Buffer.from(memberIdText(member.id)), Buffer.from(formatMember(member)), false);
    const tenants = valueOf(file, Bucket.Cluster, tenantsKey);
    if (tenants !== undefined) into.put(Bucket.Cluster, tenantsKey, tenantsOf(tenants, members), false);
    if (bumpRevision > 0) bump(copied, bumpRevision);
    await into.flush();
  } finally {
    into.close();
  }
}

/** Settings for tenants stay in force: all members of the new cluster are to know them. */
function tenantsOf(stored: Uint8Array, members: readonly Member[]): Uint8Array {
  const { settings } = decodeTenantSettings(stored);
  return encodeTenantSettings({ settings, members: members.map(({ id }) => id), changedIndex: members.length });
}

/** An empty record at the new revision, up to which all is to be compacted: so etcd does it. */
function bump({ into, lastMain }: CopiedFile, by: number): void {
  const bumped = revisionKey(lastMain + by, 0);
  into.put(Bucket.Key, bumped, new Uint8Array(), true);
  into.put(Bucket.Meta, metaKey.scheduledCompactRevision, bumped, false);
}

/** The log begins with the members, and a mark behind them: nobody may take it for all that led to this state. */
function writeLog(held: HeldDataDir, { identity, members }: NewCluster): Promise<void> {
  const index = members.length;
  const hardState = { term: firstTerm, vote: 0n, commit: index };
  const mark = { index, term: firstTerm, confState: confStateOf(members) };
  return createMemberWal(held, identity, [
    (wal, token) => wal.append({ batches: [firstEntries(members)], hardState, token }),
    (wal, token) => wal.appendSnapshotMark(mark, token),
  ]);
}
