/**
 * Saves a stopped member's state as a snapshot file, as `etcdutl snapshot salvage` does: without an entry that cannot be
 * applied, or without the corrupt parts of its database. The database may be far older than the WAL, so the entries in
 * between are applied to a copy of it.
 *
 * Thread: the main thread of a command-line tool.
 */
import { createHash } from "node:crypto";
import { createReadStream, existsSync, statSync } from "node:fs";
import { mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { syncPath, type EntryBatch } from "../../platform/base/index.js";
import { checkEnvironment } from "../../storage/backend/index.js";
import type { SnapshotState } from "../../storage/snap/index.js";
import { BackupStateBuilder } from "../backup/apply-log.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { quotaFor, RestoreError } from "../disk/new-data-dir.js";
import { readMemberLog } from "../offline/stopped-member.js";
import { writeBoltFile } from "../offline/to-etcd.js";
import { copyIntact, type Loss } from "./intact-copy.js";
import { verifyWalMatchesBackend } from "./wal-backend-check.js";

interface SalvageOptions {
  readonly dbPath: string;
  /** The member whose WAL is applied. Null if only its database file is left. */
  readonly held: HeldDataDir | null;
  /** Index of the first entry to leave out, or null to apply the whole WAL. */
  readonly failedIndex: number | null;
  /** Whether to accept a corrupt database. The snapshot then has no history. */
  readonly skipsCorrupt: boolean;
}

/** The outcome of a salvage. */
interface Salvaged {
  /** Revision of the saved state. */
  readonly revision: number;
  /** Index of the member's last entry. The entries from the failed one to this one are not in the snapshot. */
  readonly lastIndex: number;
  readonly losses: readonly Loss[];
}

/** Writes the new file `path`. Throws RestoreError, or the error of a corrupt file or of an entry that fails. */
export async function salvageSnapshot(options: SalvageOptions, path: string): Promise<Salvaged> {
  if (existsSync(path)) throw new RestoreError(`${path} already exists`);
  const scratchDir = await mkdtemp(`${path}.part-`);
  try {
    const storedPath = join(scratchDir, "stored.db");
    const { stored, losses } = await exportDatabase(options, storedPath);
    const { batches, lastIndex } = await entriesAfter(stored, options);
    const builder = new BackupStateBuilder(scratchDir);
    await builder.load(createReadStream(storedPath));
    await rm(storedPath);
    for (const batch of batches) await builder.apply(batch, Number.MAX_SAFE_INTEGER, 0);
    const revision = await builder.revision();
    // Not before the entries are applied: a transaction that reads an old revision would fail, and lose its writes.
    const statePath = await (options.skipsCorrupt ? builder.finishCompacted(revision) : builder.finish());
    const finished = join(scratchDir, "finished.db");
    await writeFile(finished, withDigest(statePath), { mode: 0o600 });
    syncPath(finished);
    await rename(finished, path);
    syncPath(dirname(path));
    return { revision, lastIndex, losses };
  } finally {
    await rm(scratchDir, { recursive: true, force: true });
  }
}

/** Writes the member's database as the bbolt file `path`. */
async function exportDatabase(
  { dbPath, skipsCorrupt }: SalvageOptions,
  path: string,
): Promise<{ stored: SnapshotState; losses: readonly Loss[] }> {
  if (!skipsCorrupt) {
    checkEnvironment(dbPath);
    return { stored: await writeBoltFile(dbPath, path, () => {}), losses: [] };
  }
  const copy = `${path}.intact`;
  const losses = await copyIntact(dbPath, { dbPath: copy, quotaBytes: quotaFor(statSync(dbPath).size) });
  const stored = await writeBoltFile(copy, path, () => {});
  await rm(copy);
  return { stored, losses };
}

/** Returns the WAL entries to apply to the database, and the index of the member's last entry. */
async function entriesAfter(
  { index, term }: SnapshotState,
  { held, failedIndex }: SalvageOptions,
): Promise<{ batches: readonly EntryBatch[]; lastIndex: number }> {
  if (held === null) return { batches: [], lastIndex: index };
  const { log } = await readMemberLog(held);
  const { lastIndex } = log;
  verifyWalMatchesBackend(held, log, { consistentIndex: index, term });
  if (failedIndex !== null) {
    if (failedIndex > lastIndex)
      throw new RestoreError(`the WAL ends with entry ${lastIndex}: use a member on which entry ${failedIndex} failed`);
    if (index >= failedIndex)
      throw new RestoreError(`this member has applied entry ${failedIndex}: its database ends with entry ${index}`);
  }
  return { batches: log.between(index + 1, (failedIndex ?? Infinity) - 1), lastIndex };
}

/** Yields the contents of a snapshot file: the bbolt file, followed by its SHA-256. */
async function* withDigest(path: string): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
    hash.update(chunk);
    yield chunk;
  }
  yield hash.digest();
}
