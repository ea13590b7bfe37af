/**
 * etcdutl migrate: changes the storage version of a stopped member's data to another minor version of etcd, from 3.5 to
 * 3.7. The versions differ only in the `storageVersion` key, which 3.5 lacks (see etcd's storage/schema).
 */
import { latin1Of, type EntryBatch } from "../../platform/base/index.js";
import { badArguments, command, CommandError, ExitCode, log, stringFlag, boolFlag } from "../cli/index.js";
import { decodeInternalRaftRequest, RaftRequestFields, RequestField } from "../../proto/index.js";
import { ReplayedLog, type MemberPaths } from "../../server/index.js";
import { Bucket, decodeUint64, metaKey } from "../../storage/backend/index.js";
import { entriesAfter, readEtcdLog } from "../../storage/etcd-log/index.js";
import { Wal } from "../../storage/wal/index.js";
import { toCommandError } from "./failure.js";
import { globalFlags } from "./show.js";
import { isEtcdTsMember, openStored, storedMember, type MetaChanges, type StoredDatabase } from "./stored-database.js";

interface Version {
  readonly major: number;
  readonly minor: number;
}

const minorMin = 5;
/** First minor version that records its storage version. */
const minorStored = 6;
const minorMax = 7;
const versionText = ({ major, minor }: Version): string => `${major}.${minor}`;

function parseTarget(given: string): Version {
  const parts = given.split(".");
  if (parts.length !== 2)
    throw badArguments(`wrong target version format, expected "X.Y", got ${JSON.stringify(given)}`);
  const wrong = parts.find((part) => !/^[+-]?\d+$/.test(part));
  if (wrong !== undefined)
    throw badArguments(
      `failed to parse target version: strconv.ParseInt: parsing ${JSON.stringify(wrong)}: invalid syntax`,
    );
  const [major, minor] = parts.map(Number) as [number, number];
  if (major < 3 || (major === 3 && minor < minorMin))
    throw badArguments(`target version ${JSON.stringify(versionText({ major, minor }))} not supported. Minimal "3.5"`);
  return { major, minor };
}

/** Detects the storage version as etcd does. Data without a `storageVersion` key is from 3.5. Throws CommandError. */
function currentVersion(meta: ReadonlyMap<string, Uint8Array>): Version {
  const stored = /^(\d+)\.(\d+)\.\d+/.exec(Buffer.from(meta.get(storageVersion) ?? []).toString());
  if (stored !== null) return { major: Number(stored[1]), minor: Number(stored[2]) };
  const term = meta.get(latin1Of(metaKey.term));
  if (term === undefined || decodeUint64(term) === 0) {
    log(
      "error",
      "failed to detect storage version. Please make sure you are using data dir from etcd v3.5 and older",
      {},
    );
    throw new CommandError(ExitCode.Error, "missing term information");
  }
  return { major: 3, minor: minorMin };
}

const storageVersion = latin1Of(metaKey.storageVersion);

/** Returns the reason why etcd would reject this migration, or null if it is supported. */
function migrationPlanError(current: Version, target: Version): string | null {
  if (current.major !== target.major) return "changing major storage version is not supported";
  const highest = Math.max(current.minor, target.minor);
  if (highest <= minorMax) return null;
  const missing = current.minor > minorMax ? current.minor : minorMax + 1;
  return `version "${current.major}.${missing}.0" is not supported`;
}

/**
 * Returns the lowest minor version that can read these WAL entries. Only DowngradeVersionTest, a request used by etcd's
 * own tests, requires a particular version.
 */
function requiredMinorVersion(batches: Iterable<EntryBatch>): number {
  const entry = new RaftRequestFields();
  let needed = 0;
  for (const batch of batches) {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      if (batch.typeOf(index) !== 0 || batch.endOf(index) === batch.startOf(index)) continue;
      entry.read(batch.bytes, batch.startOf(index), batch.endOf(index));
      if (entry.field !== RequestField.DowngradeVersionTest) continue;
      const { ver = "" } = decodeInternalRaftRequest(batch.dataOf(index)).downgradeVersionTest ?? {};
      needed = Math.max(needed, minorStored, Number(ver.split(".")[1] ?? 0));
    }
  }
  return needed;
}

/** Returns the WAL's entries after its latest snapshot. */
async function readWalBatches(member: MemberPaths): Promise<Iterable<EntryBatch>> {
  const dir = member.walDir;
  if (!isEtcdTsMember(member)) return entriesAfter(dir, readEtcdLog(dir).snapshots.at(-1)?.index ?? 0);
  const replayed = new ReplayedLog();
  const wal = await Wal.open({ dir, onFatal: () => {} });
  try {
    await wal.replay(replayed);
  } finally {
    await wal.close();
  }
  return replayed.batches;
}

async function changesFor(
  database: StoredDatabase,
  member: MemberPaths,
  target: Version,
  isForced: boolean,
): Promise<MetaChanges | null> {
  const meta = new Map<string, Uint8Array>();
  for (const { key, value } of database.entries(Bucket.Meta)) meta.set(latin1Of(key), Uint8Array.from(value));
  const current = currentVersion(meta);
  if (versionText(current) === versionText(target)) {
    log("info", "storage version up-to-date", { "storage-version": versionText(current) });
    return null;
  }
  const needed = requiredMinorVersion(await readWalBatches(member));
  const planError = migrationPlanError(current, target);
  const error =
    planError !== null
      ? `cannot create migration plan: ${planError}`
      : target.minor < current.minor && target.minor < needed
        ? `cannot downgrade storage, WAL contains newer entries, as the target version (${versionText(target)}.0) is lower than the version (3.${needed}.0) detected from WAL logs`
        : null;
  if (error !== null) {
    if (!isForced) throw new CommandError(ExitCode.Error, error);
    log("info", "normal migrate failed, trying with force", { error });
  }
  const isStored = target.major > 3 || target.minor >= minorStored;
  return new Map([[storageVersion, isStored ? Buffer.from(`${versionText(target)}.0`) : null]]);
}

export const migrateCommand = command({
  use: "migrate --data-dir {data dir} --target-version {version}",
  short: "Changes the storage version of a stopped member's data, for another minor release",
  long: `Changes the storage version of a stopped member's data, for another minor release.

It does not change the file format: etcdutl convert switches between those of etcd-ts and etcd.`,
  examples: {
    "Mark the data as that of release 3.6": "etcdutl migrate --data-dir n1.etcd --target-version 3.6",
  },
  flags: {
    "data-dir": stringFlag("Data directory of the stopped member. Required"),
    "target-version": stringFlag("Storage version to write: 3.5, 3.6 or 3.7. Required"),
    force: boolFlag("Write the version even if it is unknown, or if the WAL has entries that it cannot read"),
  },
  required: ["data-dir", "target-version"],
  run: async ({ flags, flagSet }) => {
    const dataDir = flags["data-dir"];
    const target = parseTarget(flags["target-version"]);
    try {
      const member = storedMember({ dataDir, walDir: "" });
      const database = await openStored(member, flagSet.values(globalFlags).timeout);
      try {
        const changes = await changesFor(database, member, target, flags.force);
        if (changes === null) return;
        await database.rewrite(changes);
        log("info", "updated storage version", { "new-storage-version": `${versionText(target)}.0` });
      } finally {
        await database.close();
      }
    } catch (error) {
      throw toCommandError(error);
    }
  },
});
