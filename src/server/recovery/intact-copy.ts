/**
 * Copies what is intact in a corrupt database to a new one, and lists what is lost.
 *
 * Only the newest intact record of each key is copied. A history with holes would make watches skip events, and the key
 * index derives a key's version by counting its records.
 *
 * Thread: the main thread of a command-line tool.
 */
import { latin1Of } from "../../platform/base/index.js";
import {
  Bucket,
  CorruptFile,
  EnvironmentWriter,
  revisionKey,
  RevisionKeyError,
  RevisionKeyReader,
  smallBuckets,
  type BackendEntry,
  type BucketCensus,
  type NewEnvironment,
  type SmallBucket,
} from "../../storage/backend/index.js";
import { KeyIndex, KeyValueReader } from "../../storage/mvcc/index.js";
import { RestoreError } from "../disk/new-data-dir.js";

/** Something that the copy lacks. `key` and `revision` are read from the corrupt bytes, so they may be wrong. */
export interface Loss {
  readonly bucket: Bucket;
  readonly key?: string | undefined;
  readonly revision?: number | undefined;
  effect: string;
}

const transactionBytesMax = 8 << 20;
/** Without these, the position in the Raft log would be unknown, or authentication would be off. */
const essentialBuckets: readonly Bucket[] = [Bucket.Meta, Bucket.Auth];

/** Throws RestoreError or StoreCorruptError if an essential part is corrupt. */
export async function copyIntact(dbPath: string, target: NewEnvironment): Promise<Loss[]> {
  const file = new CorruptFile(dbPath);
  const into = new EnvironmentWriter(target);
  try {
    const losses: Loss[][] = [];
    for (const bucket of smallBuckets) losses.push(await copySmallBucket(file, bucket, into));
    losses.push(await copyRecords(file, into));
    await into.flush();
    return losses.flat();
  } finally {
    into.close();
  }
}

async function copySmallBucket(file: CorruptFile, bucket: SmallBucket, into: EnvironmentWriter): Promise<Loss[]> {
  const corrupt: Loss[] = [];
  const census = await file.read(bucket, ({ key, value, isIntact }) => {
    if (isIntact) return into.put(bucket, key, value, false);
    const name = Buffer.from(key).toString(bucket === Bucket.Lease ? "hex" : "utf8");
    corrupt.push({ bucket, key: name || undefined, effect: "the entry is missing" });
  });
  const losses = [...corrupt, ...unlistedLoss(bucket, census, corrupt.length)];
  // Corrupt digests alone are no sign of corruption in this bucket.
  if (essentialBuckets.includes(bucket) && (census.written === undefined ? corrupt : losses).length > 0)
    throw new RestoreError(`the bucket "${bucket}" is corrupt, and cannot be left out: restore a backup instead`);
  return losses;
}

/** Describes the difference from the stored digest that the `listed` losses do not account for. */
function unlistedLoss(bucket: Bucket, { found, written }: BucketCensus, listed: number): Loss[] {
  if (written === undefined) return [{ bucket, effect: "unknown: the bucket's digest is corrupt" }];
  if (found.count + listed === written.count && (listed > 0 || found.sum === written.sum)) return [];
  const counts = `${found.count} of ${written.count} entries were found`;
  return [{ bucket, effect: `unknown: ${counts}, so any key may be missing, outdated or no longer deleted` }];
}

async function copyRecords(file: CorruptFile, into: EnvironmentWriter): Promise<Loss[]> {
  const survey = new RecordSurvey();
  const census = await file.read(Bucket.Key, (entry) =>
    entry.isIntact ? survey.add(entry) : survey.addCorrupt(entry),
  );
  const again = await file.read(Bucket.Key, async (entry) => {
    if (entry.isIntact && survey.isNeeded(entry)) into.put(Bucket.Key, entry.key, entry.value, true);
    if (into.bytes >= transactionBytesMax) await into.flush();
  });
  if (again.found.sum !== census.found.sum)
    throw new RestoreError("two reads of the database differ: copy it to a healthy disk, and salvage the copy");
  // As after a bumped restore, an empty record keeps the store at its revision.
  if (survey.lastMain > survey.lastIntact.main)
    into.put(Bucket.Key, revisionKey(survey.lastMain, 0), new Uint8Array(0), true);
  return [...survey.losses, ...unlistedLoss(Bucket.Key, census, survey.losses.length)];
}

/** Finds the newest intact record of each key, and the effect of each corrupt record. */
class RecordSurvey {
  readonly losses: Loss[] = [];
  readonly lastIntact = new RevisionKeyReader();
  /** The last revision, including corrupt records that directly follow the intact ones. */
  lastMain = 1;
  readonly #index = new KeyIndex();
  readonly #record = new KeyValueReader();
  readonly #revision = new RevisionKeyReader();
  /** The losses of each key (in latin1) since its last intact record. */
  readonly #unresolved = new Map<string, Loss[]>();

  add({ key, value }: BackendEntry): void {
    this.lastIntact.read(key, 0, key.length);
    this.#record.read(value, 0, value.length);
    const { main, sub, tombstone } = this.lastIntact;
    const { keyStart, keyEnd, createRevision, version } = this.#record;
    this.lastMain = main;
    if (this.#unresolved.size > 0) this.#resolve(tombstone);
    if (tombstone) this.#index.restoreTombstone(value, keyStart, keyEnd, main, sub);
    else this.#index.restorePut(value, keyStart, keyEnd, createRevision, main, sub, version);
  }

  /** Updates the losses that the current record supersedes. Only a skipped version confirms that they were this key's. */
  #resolve(isDelete: boolean): void {
    const { bytes, keyStart, keyEnd, version } = this.#record;
    const name = latin1Of(bytes, keyStart, keyEnd);
    for (const loss of this.#unresolved.get(name) ?? []) {
      const previous = this.#index.get(bytes, keyStart, keyEnd, Infinity) ? this.#index.version : 0;
      const isConfirmed = isDelete ? previous === 0 : version !== previous + 1;
      const verdict = isConfirmed ? "none" : "none, unless the key's name is corrupt";
      loss.effect = `${verdict}: the key was ${isDelete ? "deleted" : "overwritten"} at revision ${this.lastMain}`;
    }
    this.#unresolved.delete(name);
  }

  addCorrupt({ key, value }: BackendEntry): void {
    const [revision, name] = [revisionOf(key), keyOf(value)];
    if (revision === this.lastMain + 1) this.lastMain = revision;
    const loss = { bucket: Bucket.Key, key: name?.toString(), revision, effect: this.#effectOn(name) };
    this.losses.push(loss);
    if (name !== undefined)
      this.#unresolved.set(latin1Of(name), [...(this.#unresolved.get(latin1Of(name)) ?? []), loss]);
  }

  #effectOn(name: Buffer | undefined): string {
    if (name === undefined) return `unknown: the change after revision ${this.lastIntact.main} is unreadable`;
    if (!this.#index.get(name, 0, name.length, Infinity)) return "the key is missing";
    return `the key returns to its value of revision ${this.#index.modMain}`;
  }

  /** Returns whether a record is a key's current one, or in the last revision, at which a watch can still start. */
  isNeeded({ key, value }: BackendEntry): boolean {
    this.#revision.read(key, 0, key.length);
    this.#record.read(value, 0, value.length);
    const { main, sub } = this.#revision;
    if (main === this.lastIntact.main) return true;
    const index = this.#index;
    const exists = index.get(value, this.#record.keyStart, this.#record.keyEnd, Infinity);
    return exists && index.modMain === main && index.modSub === sub;
  }
}

function revisionOf(corruptKey: Uint8Array): number | undefined {
  const reader = new RevisionKeyReader();
  try {
    reader.read(corruptKey, 0, corruptKey.length);
    return reader.main;
  } catch (error) {
    if (error instanceof RevisionKeyError) return undefined;
    throw error;
  }
}

function keyOf(corruptRecord: Uint8Array): Buffer | undefined {
  const reader = new KeyValueReader();
  return reader.readKey(corruptRecord)
    ? Buffer.from(corruptRecord.subarray(reader.keyStart, reader.keyEnd))
    : undefined;
}
