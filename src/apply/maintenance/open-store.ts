/**
 * Opens the store and the lease table at startup, from a key index checkpoint if one matches, or else from all records.
 */
import { assert, fail, latin1Of, type Logger } from "../../platform/base/index.js";
import { LeaseTable } from "../../state/lease/index.js";
import type { Backend } from "../../storage/backend/index.js";
import { IndexCheckpoint, MvccStore, type CheckpointFile, type MvccStoreOptions } from "../../storage/mvcc/index.js";

/** Result of `openStore`. */
export interface OpenedStore {
  readonly leases: LeaseTable;
  readonly store: MvccStore;
  /** Revision of the key index checkpoint that was used, or 0 if there was none. */
  readonly checkpointRevision: number;
}

type Mvcc = Pick<MvccStoreOptions, "yield" | "crc32c">;

interface OpenStoreOptions {
  readonly backend: Backend;
  readonly mvcc: Mvcc;
  readonly leaseTtlMin: number;
  /** Hash seed for the lease table. */
  readonly hashBasis: number;
  /** The key index checkpoint that `loadCheckpoint` returned. `openStore` closes it. */
  readonly checkpoint: IndexCheckpoint | null;
  /**
   * If true, compares the state loaded from the key index checkpoint with the state rebuilt from all records, and fails
   * on any difference.
   */
  readonly verifies: boolean;
  readonly logger: Logger;
}

/** Reads the key index checkpoint, which does not require the database. Returns null if it is missing or unusable. */
export async function loadCheckpoint(
  file: CheckpointFile,
  mvcc: Mvcc,
  logger: Logger,
): Promise<IndexCheckpoint | null> {
  let checkpoint: IndexCheckpoint | null = null;
  try {
    checkpoint = IndexCheckpoint.open(file, mvcc.crc32c);
    await checkpoint?.load(mvcc.yield);
    return checkpoint;
  } catch (error) {
    checkpoint?.close();
    discardCheckpoint(file, error as Error, logger);
    return null;
  }
}

export async function openStore(options: OpenStoreOptions): Promise<OpenedStore> {
  const loaded = options.checkpoint === null ? null : await openFromCheckpoint(options, options.checkpoint);
  if (loaded === null) return open(options);
  if (options.verifies) verify(loaded, await open(options));
  return loaded;
}

async function openFromCheckpoint(options: OpenStoreOptions, checkpoint: IndexCheckpoint): Promise<OpenedStore | null> {
  const { file, revision } = checkpoint;
  try {
    const opened = await open(options, checkpoint);
    const currentRevision = opened.store.currentRevision;
    options.logger.info("loaded the key index from its checkpoint", { revision, "current-revision": currentRevision });
    return opened;
  } catch (error) {
    discardCheckpoint(file, error as Error, options.logger);
    return null;
  } finally {
    checkpoint.close();
  }
}

/**
 * Deletes an unusable key index checkpoint. Any error is harmless here: the backend's records hold the same
 * information, and if they are unreadable too, that error is reported next.
 */
function discardCheckpoint(file: CheckpointFile, { message: reason }: Error, logger: Logger): void {
  logger.info("key index checkpoint is unusable; reading all records", { reason });
  file.remove();
}

async function open(options: OpenStoreOptions, checkpoint?: IndexCheckpoint): Promise<OpenedStore> {
  const { backend, mvcc, leaseTtlMin, hashBasis } = options;
  const leases = new LeaseTable(backend, leaseTtlMin, hashBasis);
  const store = await MvccStore.open({ ...mvcc, backend, keyLeases: leases, checkpoint });
  return { leases, store, checkpointRevision: checkpoint?.revision ?? 0 };
}

function verify(loaded: OpenedStore, built: OpenedStore): void {
  const revision = loaded.store.currentRevision;
  const builtRevision = built.store.currentRevision;
  if (revision !== builtRevision)
    fail("the revision loaded from the checkpoint differs from the records", { revision, builtRevision });
  assert(loaded.store.hasSameKeys(built.store), "the key index loaded from the checkpoint differs from the records");
  const attached = attachedTexts(loaded.leases);
  const builtAttached = attachedTexts(built.leases);
  for (let i = 0; i < Math.max(attached.length, builtAttached.length); i++) {
    const [text, builtText] = [attached[i], builtAttached[i]];
    if (text !== builtText)
      fail("the lease keys loaded from the checkpoint differ from the records", { text, builtText });
  }
}

/** Returns one string per attached key and its lease, sorted. */
function attachedTexts(leases: LeaseTable): string[] {
  const keys = Array.from(
    leases.attached(),
    ({ bytes, length, low, high }) => `${latin1Of(bytes, 0, length)} ${high} ${low}`,
  );
  return keys.toSorted();
}
