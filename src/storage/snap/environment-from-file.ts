/**
 * Creates an LMDB environment with the contents of an etcd bbolt file. The records make up nearly all of it and are
 * copied by native code. The few other entries are put one by one.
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
  /** Selects the small-bucket entries to copy. Default: all. */
  readonly filter?: (bucket: SmallBucket, key: Uint8Array) => boolean;
  /** Called frequently with the number of bytes read so far. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
  /** Called as often as `onProgress`, and awaited if it returns a promise. Throwing aborts the copy. */
  readonly maybeYield?: (() => Promise<void> | undefined) | undefined;
}

/**
 * The new environment, to which the caller may add entries before it calls `flush`, and the main revision of its last
 * record.
 */
export interface CopiedFile {
  readonly into: EnvironmentWriter;
  readonly lastMain: number;
}

/**
 * Copies the file. Throws `SnapshotFileError` or `BoltError` if it is corrupt, and may then leave a partial
 * environment.
 */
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
