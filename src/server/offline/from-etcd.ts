/**
 * Builds a member's files from those of a stopped etcd (3.5 or later), which are only read. The member keeps its ID,
 * cluster, term and vote, and everything that it has acknowledged. Entries that the database lacks, committed or not, are
 * copied to the new WAL, and the member applies them when it starts, as etcd would.
 */
import { existsSync } from "node:fs";
import { silentLogger } from "../../platform/base/index.js";
import { BoltFile } from "../../storage/bolt/index.js";
import {
  compareMajorMinor,
  formatConfState,
  parseMember,
  parseVersion,
  type Member,
} from "../../state/membership/index.js";
import { decodeTenantSettings, emptyConfState, type HardState, type SnapshotMark } from "../../proto/index.js";
import {
  Bucket,
  clusterVersionKey,
  decodeUint64,
  metaKey,
  tenantsKey,
  type SmallBucket,
} from "../../storage/backend/index.js";
import { entriesAfter, entriesAndSnapshots, readEtcdLog, type EtcdLogHead } from "../../storage/etcd-log/index.js";
import { copyFile, databaseBytes, entriesOf, snapshotPath, valueOf } from "../../storage/snap/index.js";
import type { Wal } from "../../storage/wal/index.js";
import type { Converted, CopyProgress } from "./converted.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { lineageOfWal } from "./etcd-lineage.js";
import { confChangesIn, membershipMismatch, restoredMembers } from "./etcd-membership.js";
import type { DataDirs, MemberPaths } from "../disk/member-paths.js";
import { createMemberWal, makeMember, quotaFor, RestoreError } from "../disk/new-data-dir.js";
import { HistoryFile } from "../divergence/history-file.js";
import { writeNewCluster } from "../recovery/restore.js";
import { estimatedBytes, requireSpaceToConvert } from "../disk/staging-space.js";
import { checkV2Data, type V2DataPolicy } from "./v2-data.js";

/** Thrown when etcd's WAL does not continue from its database. */
export class WalGapError extends RestoreError {
  /** Whether the database has applied every entry of the WAL. */
  readonly isWalBehind: boolean;

  constructor(message: string, isWalBehind: boolean) {
    super(message);
    this.isWalBehind = isWalBehind;
  }
}

/** The files of the etcd member. */
interface Source {
  readonly file: BoltFile;
  readonly fileBytes: number;
  readonly walDir: string;
  readonly head: EtcdLogHead;
}

/**
 * Builds an etcd-ts member in `staging` from etcd's files. Throws RestoreError, EtcdLogError, SnapshotFileError or
 * BoltError. `historyFile` is that of the final directory. It needs no staging, because it is ignored without its WAL.
 */
export async function stageFromEtcd(
  from: MemberPaths,
  staging: DataDirs & Pick<MemberPaths, "historyFile">,
  progress: CopyProgress,
  policy: V2DataPolicy,
): Promise<Converted> {
  const { walDir } = from;
  const head = readEtcdLog(walDir);
  const path = databasePath(from, head);
  const file = BoltFile.open(path);
  try {
    const source = { file, fileBytes: databaseBytes(path), walDir, head };
    const { index } = positionOf(file);
    const discardedV2Data = checkV2Data(from, head, policy) ?? undefined;
    checkLog(source, index);
    requireSpaceToConvert(staging, estimatedBytes(file, staging));
    const hardState = { ...head.hardState, commit: Math.max(head.hardState.commit, index) };
    const restored = index === head.lastIndex ? restoredMembers(walDir, head) : null;
    if (restored === null) {
      const walMetadata = await makeMember(staging, (held) => copyMember(source, held, hardState, progress));
      const history = new HistoryFile({ path: staging.historyFile, walMetadata, logger: silentLogger });
      await history.adopt(lineageOfWal(entriesAndSnapshots(walDir), positionOf(file)), head.lastIndex);
    } else await makeMember(staging, (held) => copyRestored(source, held, restored, progress));
    const { memberId, clusterId, lastIndex, torn } = head;
    const version = valueOf(file, Bucket.Cluster, clusterVersionKey);
    const clusterVersion = version === undefined ? null : Buffer.from(version).toString();
    const endsTenants = restored === null && hasTenantSettings(file);
    return { memberId, clusterId, hardState, index, lastIndex, clusterVersion, torn, endsTenants, discardedV2Data };
  } finally {
    file.close();
  }
}

/** Returns the database, or the peer's snapshot that was about to replace it when etcd stopped. */
function databasePath({ dbPath, snapDir }: MemberPaths, { snapshots }: EtcdLogHead): string {
  const newest = snapshots.at(-1)?.index ?? 0;
  const file = BoltFile.open(dbPath);
  const { index } = positionOf(file);
  file.close();
  if (newest <= index) return dbPath;
  const received = snapshotPath(snapDir, newest);
  if (existsSync(received)) return received;
  throw new WalGapError(
    `${dbPath} holds entries only up to ${index}, the WAL continues after ${newest}, and ${received} does not exist`,
    false,
  );
}

function positionOf(file: BoltFile): { readonly index: number; readonly term: number } {
  const number = (name: Uint8Array): number => decodeUint64(valueOf(file, Bucket.Meta, name) ?? new Uint8Array(8));
  return { index: number(metaKey.consistentIndex), term: number(metaKey.term) };
}

/** The WAL must have every committed entry, and every entry that the database has applied. */
function checkLog({ walDir, head }: Source, index: number): void {
  const needed = Math.max(index, head.hardState.commit);
  if (head.lastIndex >= needed) return;
  throw new WalGapError(
    `the WAL in ${walDir} ends at entry ${head.lastIndex}, but entries up to ${needed} are committed: it has lost ` +
      "entries, or belongs to another member. Replace this member, or see docs/recovery.md",
    head.lastIndex <= index,
  );
}

function hasTenantSettings(file: BoltFile): boolean {
  const tenants = valueOf(file, Bucket.Cluster, tenantsKey);
  return tenants !== undefined && decodeTenantSettings(tenants).settings.length > 0;
}

/** Converts a directory written by etcd's `snapshot restore` into what our own restore writes, keeping the IDs. */
function copyRestored(
  source: Source,
  held: HeldDataDir,
  members: readonly Member[],
  progress: CopyProgress,
): Promise<unknown> {
  const onProgress = (bytes: number): void => progress.onProgress(bytes, source.fileBytes);
  return writeNewCluster(
    held,
    source,
    { ...source.head, founders: members },
    { ...progress, onProgress, bumpRevision: 0 },
  );
}

/** Returns the new WAL's metadata. */
async function copyMember(
  source: Source,
  held: HeldDataDir,
  hardState: HardState,
  progress: CopyProgress,
): Promise<Uint8Array> {
  const mark = stateOf(source);
  await copyDatabase(source, held.paths.dbPath, mark, progress);
  return createMemberWal(held, source.head, logSteps(source.walDir, mark, hardState));
}

/**
 * Returns the position and configuration of the database. As in etcd 3.7, the configuration comes from its member list:
 * `confState` can be that of an earlier entry if etcd was killed soon after a start.
 */
function stateOf(source: Source): SnapshotMark {
  const { file } = source;
  const { index, term } = positionOf(file);
  if (index > 0 && term === 0)
    throw new RestoreError(
      `${file.path} was written by an etcd before 3.5: upgrade the member to etcd 3.5 first, or restore a snapshot`,
    );
  const members = Array.from(entriesOf(file, Bucket.Members), ({ value }) => parseMember(value));
  if (valueOf(file, Bucket.Meta, metaKey.storageVersion) === undefined) checkMembers(source, members, index);
  const idsOf = (isLearner: boolean): bigint[] =>
    members
      .filter((member) => member.isLearner === isLearner)
      .map(({ id }) => id)
      .toSorted((a, b) => (a < b ? -1 : 1));
  return { index, term, confState: { ...emptyConfState, voters: idsOf(false), learners: idsOf(true) } };
}

/**
 * Verifies an etcd 3.5 database's member list against the WAL. A wrong list would give this member a different quorum
 * than its peers.
 */
function checkMembers({ file, walDir, head }: Source, members: readonly Member[], index: number): void {
  const snapshot = head.snapshots.at(-1);
  // Snapshot records of etcd 3.4 have no configuration.
  if (snapshot === undefined || (snapshot.index > 0 && snapshot.confState.voters.length === 0)) return;
  const mismatch = membershipMismatch(members, snapshot.confState, confChangesIn(walDir, snapshot.index, index));
  if (mismatch === null) return;
  throw new RestoreError(
    `the member list in ${file.path} contradicts the WAL: ${mismatch}. Early releases of etcd 3.5 have this bug. ` +
      "Run the latest 3.5 release on this member first, which repairs the list",
  );
}

async function copyDatabase(
  { file, fileBytes }: Source,
  dbPath: string,
  { index, confState }: SnapshotMark,
  { onProgress, turn: maybeYield }: CopyProgress,
): Promise<void> {
  const { into } = await copyFile({
    from: file,
    dbPath,
    quotaBytes: quotaFor(fileBytes),
    filter: (bucket: SmallBucket, key: Uint8Array) =>
      bucket !== Bucket.Cluster || Buffer.compare(key, tenantsKey) !== 0,
    onProgress: (done) => onProgress(done, fileBytes),
    maybeYield,
  });
  try {
    if (index > 0) into.put(Bucket.Meta, metaKey.confState, formatConfState(confState), false);
    const version = missingStorageVersion(file);
    if (version !== null) into.put(Bucket.Meta, metaKey.storageVersion, version, false);
    await into.flush();
  } finally {
    into.close();
  }
}

/** etcd derives the storage version from the cluster version, with a delay. Returns it if it is due but not written. */
function missingStorageVersion(file: BoltFile): Uint8Array | null {
  const clusterVersion = valueOf(file, Bucket.Cluster, clusterVersionKey);
  if (clusterVersion === undefined || valueOf(file, Bucket.Meta, metaKey.storageVersion) !== undefined) return null;
  const version = parseVersion(Buffer.from(clusterVersion).toString());
  return version === undefined || compareMajorMinor(version, storageVersionMin) < 0 ? null : clusterVersion;
}

const storageVersionMin = { major: 3, minor: 6, patch: 0 };

type LogStep = (wal: Wal, token: number) => void;

/**
 * Yields the writes that build the new WAL. The commit index comes last, because it must never be ahead of the entries.
 */
function* logSteps(walDir: string, mark: SnapshotMark, hardState: HardState): Generator<LogStep> {
  const first = { ...hardState, commit: mark.index };
  if (mark.index > 0) yield (wal, token) => wal.appendInstall(mark, first, token);
  for (const batch of entriesAfter(walDir, mark.index))
    yield (wal, token) => wal.append({ batches: [batch], hardState: null, token });
  yield (wal, token) => wal.append({ batches: [], hardState, token });
}
