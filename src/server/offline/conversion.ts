/** Converts a stopped member's data between the formats of etcd and etcd-ts, in place or into a new directory. */
import { existsSync, rmSync } from "node:fs";
import { copyPrivately, removeDurably, silentLogger } from "../../platform/base/index.js";
import { classifyDataDir } from "../disk/directory-state.js";
import type { Converted, CopyProgress, ProgressListener } from "./converted.js";
import { holdDataDir, lockEtcdDatabase, noteWalDir, recoverDataDir, type HeldDataDir } from "../disk/data-dir.js";
import { checkDataDirComplete, checkWalNotMisplaced, checkNotUnfinished } from "../disk/directory-checks.js";
import { keepName, switchFiles } from "../disk/file-switch.js";
import { stageFromEtcd } from "./from-etcd.js";
import { checkLegacyNotOverwritten } from "../disk/legacy-layout.js";
import { locateDatabase, memberPaths, type DataDirs, type MemberPaths } from "../disk/member-paths.js";
import { createDataDir, RestoreError } from "../disk/new-data-dir.js";
import { lockStoppedMember } from "./stopped-member.js";
import { stageForEtcd, type QuotaPolicy } from "./to-etcd.js";
import type { V2DataPolicy } from "./v2-data.js";

/** The server whose format a data directory has. */
type DataFormat = "etcd" | "etcd-ts";

export interface Conversion extends V2DataPolicy, QuotaPolicy {
  readonly from: DataDirs;
  readonly format: DataFormat;
  readonly onProgress: ProgressListener;
}

/** The result of a conversion in place. */
interface ConvertedInPlace extends Converted {
  /** Name of the subdirectories of the snap and WAL directories that hold the original files. */
  readonly keptAs: string;
}

/**
 * Converts into a new directory and leaves the source unchanged. Throws RestoreError, DataDirError or the error of a
 * corrupt file, in which case no output remains.
 */
export async function convertInto(
  to: DataDirs,
  { from, format, onProgress, ...policy }: Conversion,
): Promise<Converted> {
  const paths = memberPaths(from.dataDir, from.walDir);
  const { historyFile } = memberPaths(to.dataDir, to.walDir);
  const create = (stage: (staging: DataDirs) => Promise<Converted>): Promise<Converted> =>
    createDataDir(to, (staging) => {
      rmSync(historyFile, { force: true });
      if (existsSync(paths.historyFile)) copyPrivately(paths.historyFile, historyFile);
      return stage(staging);
    });
  if (format === "etcd-ts") {
    requireEtcdDataDir(paths);
    return create((staging) => stageFromEtcd(paths, { ...staging, historyFile }, { onProgress }, policy));
  }
  const held = lockStoppedMember(from);
  try {
    return await create((staging) => stageForEtcd(held, staging, onProgress, policy));
  } finally {
    held.release();
  }
}

/**
 * Converts in place. Returns null if the directory already has that format. Throws like `convertInto`, in which case
 * nothing has changed.
 */
export async function convertInPlace({
  from,
  format,
  onProgress,
  ...policy
}: Conversion): Promise<ConvertedInPlace | null> {
  const paths = memberPaths(from.dataDir, from.walDir);
  checkNotUnfinished(paths);
  if (!existsSync(locateDatabase(paths).dbPath))
    throw new RestoreError(`${from.dataDir} is not a member's data directory: it has no ${paths.dbPath}`);
  if (!existsSync(paths.walDir)) checkDataDirComplete(paths);
  const held = holdDataDir(from, silentLogger);
  try {
    await recoverDataDir(held, silentLogger);
    const { kind } = classifyDataDir(paths);
    if (kind === "etcd-member") return format === "etcd" ? null : await switchFromEtcd(held, { onProgress }, policy);
    // A start script may convert before every start, and only a start can finish these.
    if (format === "etcd-ts" && (kind === "bootstrapping" || kind === "repairing")) return null;
    checkDataDirComplete(paths);
    return format === "etcd-ts" ? null : await switchToEtcd(held, onProgress, policy);
  } finally {
    held.release();
  }
}

/** Converts the etcd member in a locked directory. Throws DataDirError if etcd is still running. */
export async function switchFromEtcd(
  { paths }: HeldDataDir,
  copying: CopyProgress,
  policy: V2DataPolicy,
): Promise<ConvertedInPlace> {
  const lock = lockEtcdDatabase(paths);
  try {
    removeOwnMarkers(paths);
    const keptAs = keepName("etcd");
    const converted = await switchFiles(paths, keptAs, (staging) =>
      stageFromEtcd(paths, { ...staging, historyFile: paths.historyFile }, copying, policy),
    );
    noteWalDir(paths);
    return { ...converted, keptAs };
  } finally {
    lock.release();
  }
}

/**
 * Removes the marker files of an earlier etcd-ts run. They describe files that are gone, and would be misapplied to the
 * new ones.
 */
export function removeOwnMarkers({ bootstrapMark, repairMark, lostMark, rejoinMark }: MemberPaths): void {
  for (const path of [bootstrapMark, repairMark, lostMark, rejoinMark]) removeDurably(path);
}

async function switchToEtcd(
  held: HeldDataDir,
  onProgress: ProgressListener,
  policy: QuotaPolicy,
): Promise<ConvertedInPlace> {
  const keptAs = keepName("etcd-ts");
  const converted = await switchFiles(held.paths, keptAs, (staging) => stageForEtcd(held, staging, onProgress, policy));
  return { ...converted, keptAs };
}

function requireEtcdDataDir(paths: MemberPaths): void {
  checkNotUnfinished(paths);
  checkLegacyNotOverwritten(paths);
  const { database, hasEtcdWal } = classifyDataDir(locateDatabase(paths));
  const notEtcd = (reason: string): RestoreError =>
    new RestoreError(`${paths.dataDir} is not a data directory of etcd: ${reason}`);
  if (database === null) throw notEtcd(`it has no ${paths.dbPath}`);
  if (database === "lmdb") throw notEtcd("it already has the format of etcd-ts. Use --to etcd to convert it back");
  if (hasEtcdWal) return;
  checkWalNotMisplaced(paths);
  throw notEtcd(`it has no WAL in ${paths.walDir}`);
}
