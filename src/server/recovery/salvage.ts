/**
 * Saves the state before an entry that cannot be applied as a snapshot file, as `etcdutl snapshot salvage` does. The
 * member's database may be far older than that entry, so the WAL entries in between are applied to a copy of it.
 *
 * Thread: the main thread of a command-line tool.
 */
import { createHash } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { syncPath, type EntryBatch } from "../../platform/base/index.js";
import { checkEnvironment } from "../../storage/backend/index.js";
import { BackupStateBuilder } from "../backup/apply-log.js";
import type { HeldDataDir } from "../disk/data-dir.js";
import { RestoreError } from "../disk/new-data-dir.js";
import { readMemberLog } from "../offline/stopped-member.js";
import { writeBoltFile } from "../offline/to-etcd.js";
import { verifyWalMatchesBackend } from "./wal-backend-check.js";

/** The outcome of a salvage. */
interface Salvaged {
  /** Revision of the saved state. */
  readonly revision: number;
  /** Index of the last entry in the WAL. The entries from the failed one to this one are not in the snapshot. */
  readonly lastIndex: number;
}

/**
 * Writes the state after entry `failedIndex - 1` to the new file `path`. Throws RestoreError, or the error of a corrupt
 * file or of an earlier entry that fails.
 */
export async function salvageSnapshot(held: HeldDataDir, failedIndex: number, path: string): Promise<Salvaged> {
  if (existsSync(path)) throw new RestoreError(`${path} already exists`);
  const { log } = await readMemberLog(held);
  const { lastIndex } = log;
  if (failedIndex > lastIndex)
    throw new RestoreError(`the WAL ends with entry ${lastIndex}: use a member on which entry ${failedIndex} failed`);
  checkEnvironment(held.paths.dbPath);
  const scratchDir = await mkdtemp(`${path}.part-`);
  try {
    const storedPath = join(scratchDir, "stored.db");
    const stored = await writeBoltFile(held.paths.dbPath, storedPath, () => {});
    const { index, term } = stored;
    verifyWalMatchesBackend(held, log, { consistentIndex: index, term });
    if (index >= failedIndex)
      throw new RestoreError(`this member has applied entry ${failedIndex}: its database ends with entry ${index}`);
    log.truncateAfter(failedIndex - 1);
    const batches = log.batches
      .filter((batch) => batch.lastIndex > index)
      .map((batch) => batch.slice(Math.max(batch.firstIndex, index + 1), batch.lastIndex));
    const { statePath, revision } =
      batches.length > 0
        ? await applyTo(storedPath, batches, scratchDir)
        : { statePath: storedPath, revision: stored.revision };
    const finished = join(scratchDir, "finished.db");
    await writeFile(finished, withDigest(statePath), { mode: 0o600 });
    syncPath(finished);
    await rename(finished, path);
    syncPath(dirname(path));
    return { revision, lastIndex };
  } finally {
    await rm(scratchDir, { recursive: true, force: true });
  }
}

/** Applies entries to the state in a bbolt file, and returns the bbolt file with the result. */
async function applyTo(
  statePath: string,
  batches: readonly EntryBatch[],
  scratchDir: string,
): Promise<{ statePath: string; revision: number }> {
  const builder = new BackupStateBuilder(scratchDir);
  await builder.load(withDigest(statePath));
  await rm(statePath);
  for (const batch of batches) await builder.apply(batch, Number.MAX_SAFE_INTEGER, 0);
  return { revision: await builder.revision(), statePath: await builder.finish() };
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
