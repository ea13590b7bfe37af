/**
 * etcdutl snapshot events, an internal command with which `etcdctl revert` reads a backup or a snapshot. It prints the
 * stored changes under a prefix, oldest first, one per line:
 *
 *   PUT or DELETE, the revision, an mvccpb.KeyValue in base64 and, if it is known, the Unix time in milliseconds
 */
import { revisionOf } from "../../backup/index.js";
import { decodeKeyValue, encodeKeyValue } from "../../proto/index.js";
import { Bucket, RevisionKeyReader } from "../../storage/backend/index.js";
import { readRevisions } from "../../storage/mvcc/index.js";
import { hasDigest } from "../../storage/snap/index.js";
import {
  badArguments,
  boolFlag,
  command,
  CommandError,
  ExitCode,
  print,
  type Flags,
  type Invocation,
} from "../cli/index.js";
import { buildState, isBackup, replayDeletions, targetFlags, targetOf } from "./backup.js";
import { checkDigest, openChecked } from "./database.js";
import { keyFlag, keysOf } from "./encryption.js";
import { withCommandErrors } from "./failure.js";
import { historyOptions } from "./history.js";
import { withScratchDirectory } from "./scratch-directory.js";
import { withSnapshotInput } from "./snapshot-input.js";
import { databaseFileAt, readBolt } from "./stored-database.js";

const printedBytesMin = 64 << 10;

class EventPrinter {
  readonly onlyDeletions: boolean;
  readonly #prefix: Buffer;
  #text = "";

  constructor(prefix: Buffer, onlyDeletions: boolean) {
    this.#prefix = prefix;
    this.onlyDeletions = onlyDeletions;
  }

  add(type: "PUT" | "DELETE", revision: number, kv: Uint8Array, timeMs?: number): void {
    if (!this.#prefix.equals(decodeKeyValue(kv).key.subarray(0, this.#prefix.length))) return;
    this.#text += `${type} ${revision} ${Buffer.from(kv).toString("base64")}${timeMs === undefined ? "" : ` ${timeMs}`}\n`;
    if (this.#text.length >= printedBytesMin) this.flush();
  }

  flush(): void {
    print(this.#text);
    this.#text = "";
  }
}

/** Prints the records of a bbolt file, up to a revision or else all. */
function printRecords(path: string, printer: EventPrinter, revision?: number): void {
  if (hasDigest(path)) checkDigest(path);
  const file = openChecked(path);
  try {
    if (file.bucket(Bucket.Key) === undefined)
      throw new CommandError(ExitCode.Error, `${path} is not a database of etcd`);
    const database = readBolt(path, file);
    const { compactRevision, currentRevision } = readRevisions(historyOptions(database).backend, revisionOf(file));
    revision ??= currentRevision;
    if (revision < compactRevision || revision > currentRevision)
      throw new CommandError(
        ExitCode.Error,
        `cannot read revision ${revision}: the snapshot covers revisions ${Math.max(1, compactRevision)} to ${currentRevision}`,
      );
    const record = new RevisionKeyReader();
    for (const { key, value } of database.entries(Bucket.Key)) {
      record.read(key, 0, key.length);
      if (record.main > revision) break;
      const isRevertible = record.tombstone && record.main > compactRevision;
      if (isRevertible || !printer.onlyDeletions) printer.add(record.tombstone ? "DELETE" : "PUT", record.main, value);
    }
  } finally {
    file.close();
  }
}

async function printBackup(location: string, invocation: Invocation<Flags>, printer: EventPrinter): Promise<void> {
  if (printer.onlyDeletions)
    return replayDeletions(location, invocation, (key, revision, timeMs) =>
      printer.add("DELETE", revision, encodeKeyValue({ key }), timeMs),
    );
  const target = targetOf(invocation.flagSet);
  if (target.revision === undefined && target.timeMs === undefined)
    throw badArguments("a continuous backup requires --to-revision or --to-time; --list-deletions helps to find them");
  await withScratchDirectory(async (directory) =>
    printRecords((await buildState(location, invocation, target, directory)).path, printer),
  );
}

async function printSnapshot(path: string, invocation: Invocation<Flags>, printer: EventPrinter): Promise<void> {
  const { revision, timeMs, history } = targetOf(invocation.flagSet);
  if (timeMs !== undefined || history !== undefined)
    throw badArguments(`--to-time and --history require a continuous backup, but ${path} is not a directory`);
  await withSnapshotInput(
    databaseFileAt(path),
    (boltPath) => printRecords(boltPath, printer, revision),
    await keysOf(invocation),
  );
}

export const eventsCommand = command({
  use: "events <backup or snapshot> <prefix in hex>",
  short: "",
  isHidden: true,
  flags: { ...targetFlags, ...keyFlag, deletions: boolFlag("Print only the deletions that can be reverted") },
  run: (invocation) =>
    withCommandErrors(async () => {
      const [source, prefix] = invocation.args;
      if (source === undefined || prefix === undefined) throw badArguments("snapshot events requires two arguments");
      const printer = new EventPrinter(Buffer.from(prefix, "hex"), invocation.flags.deletions);
      await (isBackup(source) ? printBackup : printSnapshot)(source, invocation, printer);
      printer.flush();
    }),
});
