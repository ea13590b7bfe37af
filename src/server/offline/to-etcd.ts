/**
 * Builds etcd's files from those of a stopped etcd-ts member, which are only read. The member keeps its identity, as in
 * from-etcd.ts; entries that the database lacks are in the new WAL.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { quotaBytesOf } from "../../apply/index.js";
import { copyPrivately, EntryType, syncPath, writeChunks, type EntryBatch } from "../../platform/base/index.js";
import { runToCompletion } from "../../storage/bolt/index.js";
import { confChangesIn, parseConfState, parseMember } from "../../state/membership/index.js";
import { crc32c } from "../../platform/native/index.js";
import {
  emptyConfState,
  encodeRaftSnapshot,
  encodeSnapFile,
  RaftRequestFields,
  RequestField,
  type SnapshotMark,
} from "../../proto/index.js";
import { checkEnvironment, environmentFileProblem, PinnedReader } from "../../storage/backend/index.js";
import { writeEtcdLog } from "../../storage/etcd-log/index.js";
import { etcdQuotaFor, SnapshotFileWriter, type SnapshotState } from "../../storage/snap/index.js";
import { v2StoreOf } from "../cluster/snapshot-files.js";
import type { ReplayedLog } from "../bootstrap/bootstrap.js";
import { classifyDataDir } from "../disk/directory-state.js";
import type { Converted, ProgressListener } from "./converted.js";
import { checkNotMarkedLost, type HeldDataDir } from "../disk/data-dir.js";
import { verifyWalMatchesBackend } from "../recovery/wal-backend-check.js";
import { memberPaths, type DataDirs } from "../disk/member-paths.js";
import { RestoreError } from "../disk/new-data-dir.js";
import { notedQuota } from "../disk/quota-note.js";
import { requireSpaceToConvert } from "../disk/staging-space.js";
import { readMemberLog } from "./stopped-member.js";

export interface QuotaPolicy {
  /** The --quota-backend-bytes that etcd will run with. Defaults to the member's last one. */
  readonly quotaBackendBytes?: number | undefined;
  /** Receives the quota that etcd needs, before anything is written, if there is none to compare it with. */
  readonly onUnknownQuota?: (neededBytes: number) => void;
}

/**
 * Builds etcd's database and WAL in `staging`. Throws RestoreError, DataDirError, WalError, or an error for a corrupt
 * store.
 */
export async function stageForEtcd(
  from: HeldDataDir,
  staging: DataDirs,
  onProgress: ProgressListener,
  { quotaBackendBytes = notedQuota(from.paths), onUnknownQuota }: QuotaPolicy,
): Promise<Converted> {
  checkNotMarkedLost(from.paths);
  if (classifyDataDir(from.paths).isQuarantined) throw new RestoreError(quarantined);
  const { identity, log } = await readMemberLog(from);
  checkEnvironment(from.paths.dbPath);
  const { snapDir, walDir, dbPath } = memberPaths(staging.dataDir, staging.walDir);
  mkdirSync(snapDir, { recursive: true, mode: 0o700 });
  const state = await writeBoltFile(from.paths.dbPath, dbPath, onProgress, ({ fileBytes, index }) => {
    const neededBytes = etcdQuotaFor(fileBytes + growthAfter(index, log));
    if (quotaBackendBytes === undefined) onUnknownQuota?.(neededBytes);
    else requireQuota(neededBytes, quotaBytesOf(quotaBackendBytes));
    requireSpaceToConvert(staging, fileBytes);
  });
  const mark = markOf(state);
  verifyWalMatchesBackend(from, log, { consistentIndex: mark.index, term: mark.term });
  log.snapshotMark(mark);
  requireEtcdCanContinue(state, log);
  const hardState = hardStateOf(log);
  if (mark.index > 0) writeSnapshotFile(snapDir, state);
  writeEtcdLog(walDir, { ...identity, mark, hardState, batches: log.batches });
  const clusterVersion = state.clusterVersion === null ? null : Buffer.from(state.clusterVersion).toString();
  const { lastIndex } = log;
  return {
    ...identity,
    hardState,
    index: mark.index,
    lastIndex,
    clusterVersion,
    torn: null,
    endsTenants: state.hasTenants,
  };
}

/** Estimates what the entries after `index` add to etcd's database. They can leave half of each page unused. */
function growthAfter(index: number, { batches }: ReplayedLog): number {
  let bytes = 0;
  for (const batch of batches)
    for (let at = Math.max(index + 1, batch.firstIndex); at <= batch.lastIndex; at++)
      bytes += batch.endOf(at) - batch.startOf(at);
  return 2 * bytes;
}

/** Throws RestoreError if etcd would treat the state, or the entries that follow it in `log`, differently. */
function requireEtcdCanContinue(state: SnapshotState, log: ReplayedLog): void {
  if (state.hasTenants ? log.lastIndex > state.index : log.batches.some(hasTenantChange))
    throw new RestoreError(unappliedTenantEntries);
  const isReplacing = state.members.some((row) => parseMember(row).replacedBy !== undefined);
  if (isReplacing || log.batches.some(({ types }) => types.includes(EntryType.ConfChangeV2)))
    throw new RestoreError(unfinishedReplacement);
  if (hasConditionalChange(log)) throw new RestoreError(unappliedConditionalChange);
}

function hasTenantChange(batch: EntryBatch): boolean {
  const request = new RaftRequestFields();
  return batch.types.some((type, i) => {
    if (type !== EntryType.Normal) return false;
    const data = batch.dataOf(batch.firstIndex + i);
    request.read(data, 0, data.length);
    return request.field === RequestField.TenantChange;
  });
}

/** Returns whether a membership change in the log has a condition, which etcd ignores. */
function hasConditionalChange({ batches, lastIndex }: ReplayedLog): boolean {
  return [...confChangesIn(batches, lastIndex).values()].some(
    ({ context }) => (context?.maxLearners ?? context?.replaces ?? context?.onlyIfLearner) !== undefined,
  );
}

function requireQuota(neededBytes: number, quotaBytes: number): void {
  if (neededBytes <= quotaBytes) return;
  throw new RestoreError(
    `etcd would reject writes: it needs a quota of at least ${neededBytes} bytes for this data, not ${quotaBytes}. ` +
      "Raise --quota-backend-bytes in etcd's configuration, with room to grow, and pass the same flag to this " +
      "command. Nothing was changed",
  );
}

/**
 * Error message for a WAL whose unapplied entries may include writes that a tenant quota rejects. etcd would apply
 * them.
 */
const unappliedTenantEntries =
  "the WAL has entries that the database has not applied, and tenant settings decide their outcome: start the member " +
  "and stop it with SIGTERM, or delete the settings first";

const unappliedConditionalChange =
  "the WAL has a membership change that the database has not applied, and etcd could decide it differently: start the " +
  "member, wait until it is healthy, and stop it with SIGTERM";

const quarantined =
  "this member is quarantined, because its data differs from its cluster's, which etcd would not notice. Decide which " +
  "side to keep (docs/corruption.md#recover): replace this member, or continue from it with --force-new-cluster and " +
  "convert it afterwards. Nothing was changed";

const unfinishedReplacement =
  "a member is being replaced, which etcd cannot continue: start this member, wait until `etcdctl member list` shows " +
  "no replacement, and stop it with SIGTERM";

/**
 * Returns the HardState for etcd's WAL. A commit index change alone is written lazily, so the database may be ahead of
 * it.
 */
function hardStateOf({ hardState, mark }: ReplayedLog): Converted["hardState"] {
  const { term, vote, commit } = hardState ?? { term: mark.term, vote: 0n, commit: 0 };
  return { term, vote, commit: Math.max(commit, mark.index) };
}

/** Until its first commit, the database has no configuration. etcd then replays the WAL from its first entry. */
const markOf = ({ index, term, confState }: SnapshotState): SnapshotMark => ({
  index,
  term,
  confState: index === 0 ? emptyConfState : parseConfState(confState),
});

/**
 * Writes the content of any LMDB file as a bbolt file in `scratchDir`, and returns its path. It verifies and reads a
 * private copy, so the original may be read-only or in use. Throws RestoreError, which calls the file `name`.
 */
export async function boltCopyOf(
  path: string,
  scratchDir: string,
  onProgress: ProgressListener,
  name = path,
): Promise<string> {
  const [copy, target] = [join(scratchDir, "lmdb-copy"), join(scratchDir, "bbolt-copy")];
  mkdirSync(scratchDir, { recursive: true, mode: 0o700 });
  try {
    copyPrivately(path, copy);
    const problem = environmentFileProblem(copy);
    if (problem !== undefined) {
      throw new RestoreError(
        `${name} cannot be used: ${problem}. A file that was copied or read while its member was writing can be torn: ` +
          "use etcdctl snapshot save, or stop the member first. If this is the last copy of the data, " +
          "etcdutl snapshot salvage --skip-corrupt saves what is intact (docs/recovery.md)",
      );
    }
    await writeBoltFile(copy, target, onProgress);
    return target;
  } finally {
    rmSync(copy, { force: true });
  }
}

/** Writes the verified LMDB file `dbPath` as a bbolt file. `check` receives its size and state first, and may throw. */
export async function writeBoltFile(
  dbPath: string,
  path: string,
  onProgress: ProgressListener,
  check?: (state: SnapshotState) => void,
): Promise<SnapshotState> {
  const reader = new PinnedReader(dbPath);
  const read = reader.pin();
  try {
    const writer = new SnapshotFileWriter(read);
    const layout = runToCompletion(writer.size());
    const state = writer.stateOf(layout.fileBytes);
    check?.(state);
    await writeFile(path, writer.write(layout), (done) => onProgress(done, layout.fileBytes));
    return state;
  } finally {
    read.release();
    await reader.close();
  }
}

async function writeFile(
  path: string,
  chunks: Iterable<Uint8Array | null>,
  onProgress: (bytes: number) => void,
): Promise<void> {
  const file = await open(path, "wx", 0o600);
  try {
    await writeChunks(file, chunks, onProgress);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Writes the `.snap` file from which etcd before 3.7 starts. */
function writeSnapshotFile(snapDir: string, state: SnapshotState): void {
  const data = encodeRaftSnapshot({ data: v2StoreOf(state), metadata: markOf(state) });
  const bytes = encodeSnapFile({ crc: crc32c(0, data) >>> 0, data });
  writeFileSync(snapFilePath(snapDir, state), bytes, { mode: 0o600, flush: true });
  syncPath(snapDir);
}

/** Returns the path of etcd's `.snap` file for a snapshot. */
export function snapFilePath(snapDir: string, { term, index }: Pick<SnapshotMark, "term" | "index">): string {
  const hex = (value: number): string => value.toString(16).padStart(16, "0");
  return join(snapDir, `${hex(term)}-${hex(index)}.snap`);
}
