/** etcdutl snapshot: `status` describes a snapshot file, and `restore` creates a member's data directory from one. */
import { createHash } from "node:crypto";
import type { BackupKey } from "../../backup/index.js";
import { bytesText, quoteText } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { badArguments, command, log, stringFlag, boolFlag, uintFlag } from "../cli/index.js";
import { crc32c } from "../../platform/native/index.js";
import { decodeKeyValue } from "../../proto/index.js";
import { restoreMember, type SnapshotSource } from "../../server/index.js";
import { Bucket, metaKey, RevisionKeyReader } from "../../storage/backend/index.js";
import { hasDigest } from "../../storage/snap/index.js";
import {
  buildState,
  isBackup,
  listCommand,
  printRestored,
  supersedeLocation,
  targetFlags,
  targetOf,
  verifyCommand,
} from "./backup.js";
import { checkDigest, databaseBytes, openChecked, requireFile } from "./database.js";
import { keyFlag, keysOf } from "./encryption.js";
import { eventsCommand } from "./events.js";
import { toCommandError, withCommandErrors } from "./failure.js";
import { Progress } from "./progress.js";
import { bumpFlag, revisionAt } from "./revision-bump.js";
import { salvageCommand } from "./salvage.js";
import { show } from "./show.js";
import { readSnapshotInput, withSnapshotInput } from "./snapshot-input.js";
import { databaseFileAt } from "./stored-database.js";

interface Status {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
  readonly version: string;
}

/** Reads the whole file once. As in etcd, the hash covers all bucket names, keys and values in order. */
function statusOf(file: BoltFile): Status {
  const reader = new RevisionKeyReader();
  const keys = new Set<string>();
  let hash = 0;
  let revision = 0;
  let version = "";
  for (const { name: nameBytes, header } of file.buckets()) {
    const name = Buffer.from(nameBytes).toString();
    hash = crc32c(hash, nameBytes);
    for (const { key, value } of file.entries(header)) {
      hash = crc32c(crc32c(hash, key), value);
      if (name === Bucket.Meta && Buffer.compare(key, metaKey.storageVersion) === 0)
        version = Buffer.from(value).toString();
      if (name !== Bucket.Key) continue;
      reader.read(key, 0, key.length);
      revision = reader.main;
      const userKey = Buffer.from(decodeKeyValue(value).key).toString("latin1");
      if (reader.tombstone) keys.delete(userKey);
      else keys.add(userKey);
    }
  }
  return { hash, revision, totalKey: keys.size, version };
}

const statusCommand = command({
  use: "status <file>",
  short: "Checks the structure and checksum of a snapshot, and summarizes its contents",
  long: `Checks the structure and checksum of a snapshot, and summarizes its contents.

The columns are a hash of the contents, the last revision, the number of keys, the size and the storage version.`,
  examples: {
    "Show the summary, with column titles": "etcdutl snapshot status backup.db -w table",
  },
  extensionFlags: keyFlag,
  run: (invocation) =>
    withCommandErrors(async () => {
      const [path] = invocation.args;
      if (path === undefined || invocation.args.length !== 1)
        throw badArguments("snapshot status requires exactly one argument");
      const { hash, revision, totalKey, totalSize, version } = await withSnapshotInput(
        databaseFileAt(path),
        (boltPath) => {
          const file = openChecked(boltPath);
          try {
            if (hasDigest(boltPath)) checkDigest(boltPath);
            return { ...statusOf(file), totalSize: file.meta.highWater * file.meta.pageBytes };
          } finally {
            file.close();
          }
        },
        await keysOf(invocation),
      );
      const row = [hash.toString(16), String(revision), String(totalKey), bytesText(totalSize), version];
      show(invocation, {
        titles: ["hash", "revision", "total keys", "total size", "version"],
        rows: [row],
        fields: `"Hash" : ${hash}\n"Revision" : ${revision}\n"Keys" : ${totalKey}\n"Size" : ${totalSize}\n"Version" : ${version}\n`,
        json: `{"hash":${hash},"revision":${revision},"totalKey":${totalKey},"totalSize":${totalSize},"version":${quoteText(version)}}`,
      });
    }),
});

/** Returns the path of the snapshot as a plain bbolt file. */
async function verifiedSnapshot(
  path: string,
  scratchDir: string,
  skipsHashCheck: boolean,
  keys: readonly BackupKey[],
): Promise<string> {
  const boltPath = await readSnapshotInput(path, scratchDir, keys);
  if (!skipsHashCheck) checkDigest(boltPath);
  else if (!hasDigest(boltPath))
    log("warn", "restoring a database file: writes that were only in its member's WAL are not included", { path });
  return boltPath;
}

/** etcd's default for --initial-memory-map-size. The flag has no effect in etcd-ts. */
const mapBytes = 10_737_418_240;

const locationFlag = {
  "backup-to": stringFlag(
    "The restored cluster's --backup-to. The backups that it already holds are marked as superseded",
  ),
};

const shortHash = (text: string): string => createHash("sha256").update(text).digest("hex").slice(0, 16);

const restoreCommand = command({
  use: "restore <snapshot or backup>",
  short: "Creates a member's data directory from a snapshot or a continuous backup",
  long: `Creates a member's data directory from a snapshot or a continuous backup.

The result belongs to a new cluster. To restore several members, run it for each with the same backup,
--initial-cluster, --initial-cluster-token and --bump-revision.

If the new cluster replaces one that has clients, pass the current time as --bump-revision. The revision then moves
past all that they have seen, even after earlier restores. With any --bump-revision, a continuous backup is marked
as superseded, and the new cluster can back up to the same location.`,
  examples: {
    "Restore a single member for local use": "etcdutl snapshot restore backup.db --data-dir local.etcd",
    "Replace a cluster of one member, without reusing revisions":
      'etcdutl snapshot restore backup.db --bump-revision "$(date +@%s)" --mark-compacted',
    "Do the same for the first of three members. The others need the same restore_time": [
      "restore_time=$(date +@%s)",
      "etcdutl snapshot restore backup.db --name n1 --initial-advertise-peer-urls http://10.0.0.1:2380 \\",
      "  --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 \\",
      '  --bump-revision "$restore_time" --mark-compacted',
    ],
  },
  flags: {
    "data-dir": stringFlag("Directory to create, <name>.etcd unless this is set. It must be empty or absent"),
    "wal-dir": stringFlag("Put the WAL in this directory instead of inside the data directory"),
    "initial-cluster": stringFlag(
      "All members of the new cluster, as comma-separated name=peerURL pairs",
      "default=http://localhost:2380",
    ),
    "initial-cluster-token": stringFlag(
      "Text from which the new IDs are derived. Unless --bump-revision is a time, choose one that the cluster has never had",
      "etcd-cluster",
    ),
    "initial-advertise-peer-urls": stringFlag(
      "URLs at which its peers reach the restored member. They must match its entry in --initial-cluster",
      "http://localhost:2380",
    ),
    name: stringFlag("Which member of --initial-cluster to restore", "default"),
    "skip-hash-check": boolFlag("Do not verify the checksum. Needed for a member/snap/db file, which has none"),
    "initial-memory-map-size": uintFlag("Has no effect in etcd-ts", mapBytes),
    "bump-revision": bumpFlag(
      "Move the revision forward: by this number, or to the revision that stands for this time, such as @1797754655 or now. Requires --mark-compacted",
    ),
    "mark-compacted": boolFlag(
      "Treat all earlier revisions as compacted, so that watchers must read again. Requires --bump-revision",
    ),
  },
  extensionFlags: { ...targetFlags, ...locationFlag, ...keyFlag },
  run: async (invocation) => {
    const { args, flags } = invocation;
    const [path] = args;
    if (path === undefined || args.length !== 1) throw badArguments("snapshot restore requires exactly one argument");
    const bump = flags["bump-revision"];
    if ((bump !== 0) !== flags["mark-compacted"])
      throw badArguments("--mark-compacted required if --revision-bump > 0");
    const pairs = flags["initial-cluster"].split(",").toSorted();
    const isAlone = pairs.every((pair) => pair.startsWith(`${flags.name}=`));
    const bumpToRevision = typeof bump === "string" ? revisionAt(bump, { nowMs: Date.now(), isAlone }) : undefined;
    const identity = { restore: shortHash(`${bumpToRevision ?? bump} ${pairs.join()}`), member: shortHash(flags.name) };
    const dataDir = flags["data-dir"] || `${flags.name}.etcd`;
    const walDir = flags["wal-dir"];
    const logFields = { path, "wal-dir": walDir || `${dataDir}/member/wal`, "data-dir": dataDir };
    const target = targetOf(invocation.flagSet);
    const isContinuousBackup = isBackup(path);
    if (!isContinuousBackup) {
      requireFile(databaseFileAt(path));
      if (Object.keys(target).length > 0)
        throw badArguments(
          `${path} is a single snapshot: --to-revision, --to-time and --history apply only to a continuous backup`,
        );
    }
    const progress = new Progress("restoring the database");
    let bytes = 0;
    // Each restore with a time gets its own IDs, and a host that was given another time cannot join.
    const tokenSuffix = bumpToRevision === undefined ? "" : ` ${bumpToRevision}`;
    let token = flags["initial-cluster-token"] + tokenSuffix;
    let printSummary = (): void => {};
    const fromBackup: SnapshotSource = async (dir, use) => {
      const state = await buildState(path, invocation, target, dir, {
        onProgress: progress.update,
        identity,
        bumpToRevision,
      });
      const { environment, keys, consistentIndex } = await state.builder.finishDatabase();
      // This token keeps members of the old cluster, and hosts that restored a different state, out of the new cluster.
      if (!invocation.flagSet.isChanged("initial-cluster-token"))
        token = `${state.history} ${consistentIndex}${tokenSuffix}`;
      printSummary = () => printRestored(invocation, state, keys);
      await use({ ...environment, token });
    };
    const fromFile: SnapshotSource = async (dir, use) => {
      const keys = await keysOf(invocation);
      const boltPath = await verifiedSnapshot(databaseFileAt(path), dir, flags["skip-hash-check"], keys);
      const file = openChecked(boltPath);
      bytes = databaseBytes(boltPath);
      await use({ file, fileBytes: bytes, token }).finally(() => file.close());
    };
    log("info", "restoring snapshot", logFields);
    let clusterId: bigint;
    try {
      clusterId = await restoreMember(isContinuousBackup ? fromBackup : fromFile, {
        dataDir,
        walDir,
        name: flags.name,
        initialCluster: flags["initial-cluster"],
        advertisedUrls: flags["initial-advertise-peer-urls"],
        bumpRevision: typeof bump === "number" ? bump : 0,
        bumpToRevision,
        onProgress: (done) => progress.update(done, bytes),
      });
    } catch (error) {
      throw toCommandError(error);
    } finally {
      progress.end();
    }
    // A restore without a bump has no clients to keep, so it is a test or an inspection.
    const locations = [
      isContinuousBackup && bump !== 0 ? path : "",
      invocation.flagSet.values(locationFlag)["backup-to"],
    ];
    for (const location of new Set(locations.filter(Boolean)))
      await supersedeLocation(location, invocation, { ...identity, cluster: clusterId.toString(16) });
    log("info", "restored snapshot", { ...logFields, "initial-cluster-token": token });
    printSummary();
  },
});

export const snapshotCommand = command({
  use: "snapshot <subcommand>",
  short: "Inspects and restores snapshots and continuous backups",
  commands: [restoreCommand, statusCommand, listCommand, verifyCommand, eventsCommand, salvageCommand],
});
