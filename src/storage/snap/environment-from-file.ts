/**
 * Makes an LMDB environment that holds what a file of etcd's does. The records, which are nearly all of it, are
 * read and written by native code; the few other entries are put one by one.
 */
import type { BoltFile } from "../bolt/index.js";
import type { LoadedRecords } from "../../platform/native/index.js";
import {
  EnvironmentWriter,
  makeEnvironment,
  smallBuckets,
  type NewEnvironment,
  type SmallBucket,
} from "../backend/index.js";
import { loadFrom, loadNextRecords, validatedEntriesOf } from "./snapshot-file.js";

interface FileCopy extends NewEnvironment {
  readonly from: BoltFile;
  /** Which entries are wanted, but for records; all when not given. */
  readonly filter?: (bucket: SmallBucket, key: Uint8Array) => boolean;
  /** Hears often how many bytes have been read. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
  /** Called as often; what it returns is awaited, and what it throws ends the copy. */
  readonly maybeYield?: (() => Promise<void> | undefined) | undefined;
}

/** An environment that others may be added to before the caller's `flush`, and the main revision of its last record. */
export interface CopiedFile {
  readonly into: EnvironmentWriter;
  readonly lastMain: number;
}

/** Throws SnapshotFileError or BoltError for what is damaged, and may leave a part of the environment then. */
export async function copyFile(copy: FileCopy): Promise<CopiedFile> {
  const loaded = await copyRecords(copy);
  const { from, filter = () => true } = copy;
  const into = new EnvironmentWriter(copy, loaded);
  try {
    for (const bucket of smallBuckets)
      for (const { key, value } of validatedEntriesOf(from, bucket))
        if (filter(bucket, key)) into.put(bucket, key, value, false);
    return { into, lastMain: loaded.lastMain };
  } catch (error) {
    into.close();
    throw error;
  }
}

async function copyRecords({ from, onProgress, maybeYield, dbPath, quotaBytes }: FileCopy): Promise<LoadedRecords> {
  const load = loadFrom(from, makeEnvironment({ dbPath, quotaBytes }));
  let done = 0;
  try {
    for (let bytes = loadNextRecords(load); bytes > 0; bytes = loadNextRecords(load)) {
      onProgress?.((done += bytes));
      const pause = maybeYield?.();
      if (pause !== undefined) await pause;
    }
    return load.finish();
  } finally {
    load.close();
  }
}
