/**
 * The output of `etcdutl snapshot events`, which src/tools/etcdctl/revert/stored-events.ts reads. It has one line for
 * each change under a prefix, oldest first, and then one that describes the source:
 *
 *   PUT or DELETE, the revision, an mvccpb.KeyValue in base64 and, if it is known, the Unix time in milliseconds
 *   END, and a JSON object with the fields of `Coverage`, `memberIds` and `samples`
 */
import { createHash } from "node:crypto";
import { revisionOf } from "../../backup/index.js";
import { decodeKeyValue } from "../../proto/index.js";
import { Bucket, RevisionKeyReader } from "../../storage/backend/index.js";
import { readRevisions } from "../../storage/mvcc/index.js";
import { hasDigest } from "../../storage/snap/index.js";
import { CommandError, ExitCode, print } from "../cli/index.js";
import { checkDigest, openChecked } from "./database.js";
import { historyOptions } from "./history.js";
import { readBolt } from "./stored-database.js";

/** The revisions of which every change was read. */
export interface Coverage {
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** The first revision at or after the time that --since gives. */
  readonly sinceRevision?: number | undefined;
  /** The parts of a backup that are missing, after `firstRevision`. `last` is null if the end is unknown. */
  readonly gaps: readonly { readonly first: number; readonly last: number | null }[];
}

interface DatabaseOptions {
  /** The last revision to print. Default: the newest. */
  readonly revision?: number | undefined;
  /** Whether `revision` may be later than the newest. */
  readonly isLimit?: boolean;
  /** Whether to leave out the records that only give the state at the compaction revision. */
  readonly onlyChanges?: boolean;
}

const printedBytesMin = 64 << 10;
const samplesMax = 128;

function sampleOf(record: Uint8Array): object {
  const { key, value, createRevision, modRevision } = decodeKeyValue(record);
  const sha256 = createHash("sha256").update(value).digest("base64");
  return { key: Buffer.from(key).toString("base64"), createRevision, modRevision, sha256 };
}

export class EventPrinter {
  readonly #prefix: Buffer;
  readonly #memberIds = new Set<string>();
  /** Every `#stride`th put of any key. With them, etcdctl tells whether a cluster has made the same writes. */
  #samples: object[] = [];
  #stride = 1;
  #putCount = 0;
  #lastPut: Uint8Array | undefined;
  #text = "";

  constructor(prefix: Buffer) {
    this.#prefix = prefix;
  }

  add(record: Uint8Array, revision: number, isDelete: boolean, timeMs?: number): void {
    if (!isDelete) this.#sample(record);
    if (!this.#prefix.equals(decodeKeyValue(record).key.subarray(0, this.#prefix.length))) return;
    const time = timeMs === undefined ? "" : ` ${timeMs}`;
    this.#text += `${isDelete ? "DELETE" : "PUT"} ${revision} ${Buffer.from(record).toString("base64")}${time}\n`;
    if (this.#text.length < printedBytesMin) return;
    print(this.#text);
    this.#text = "";
  }

  /** Prints the records of a bbolt file. Throws CommandError unless it can be read at the revision. */
  addDatabase(path: string, options: DatabaseOptions = {}): Coverage {
    if (hasDigest(path)) checkDigest(path);
    const file = openChecked(path);
    try {
      if (file.bucket(Bucket.Key) === undefined)
        throw new CommandError(ExitCode.Error, `${path} is not a database of etcd`);
      const database = readBolt(path, file);
      const { compactRevision, currentRevision } = readRevisions(historyOptions(database).backend, revisionOf(file));
      const oldest = Math.max(1, compactRevision);
      const revision = Math.min(options.revision ?? currentRevision, options.isLimit ? currentRevision : Infinity);
      if (revision < oldest || revision > currentRevision)
        throw new CommandError(
          ExitCode.Error,
          `cannot read revision ${revision}: the snapshot covers revisions ${oldest} to ${currentRevision}`,
        );
      for (const { key } of database.entries(Bucket.Members)) this.#memberIds.add(Buffer.from(key).toString());
      const record = new RevisionKeyReader();
      for (const { key, value } of database.entries(Bucket.Key)) {
        record.read(key, 0, key.length);
        if (record.main > revision) break;
        if (record.main > oldest || !options.onlyChanges) this.add(value, record.main, record.tombstone);
      }
      return { firstRevision: oldest + 1, lastRevision: revision, gaps: [] };
    } finally {
      file.close();
    }
  }

  end(coverage: Coverage): void {
    const samples = [...this.#samples, ...(this.#lastPut === undefined ? [] : [sampleOf(this.#lastPut)])];
    print(`${this.#text}END ${JSON.stringify({ ...coverage, memberIds: [...this.#memberIds], samples })}\n`);
  }

  #sample(record: Uint8Array): void {
    this.#lastPut = Buffer.from(record);
    if (this.#putCount++ % this.#stride !== 0) return;
    if (this.#samples.push(sampleOf(record)) < samplesMax) return;
    this.#samples = this.#samples.filter((_, i) => i % 2 === 0);
    this.#stride *= 2;
  }
}
