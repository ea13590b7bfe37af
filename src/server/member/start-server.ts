/**
 * Starts an `EtcdServer` on the operating system's disk, clock and threads.
 *
 * Thread: main.
 */
import { quotaBytesOf } from "../../apply/index.js";
import { JobPool, SnapshotClient } from "../../jobs/index.js";
import { removeDurably, SeededPrng, writeDurably } from "../../platform/base/index.js";
import { registry } from "../../platform/metrics/index.js";
import { collectGarbage, passwordThreadsMax, releaseMemory, replyBatch } from "../../platform/native/index.js";
import { openTokens } from "../../state/auth/index.js";
import { volumeSpaceAsync } from "../../storage/backend/index.js";
import { Backups } from "../backup/backups.js";
import { destinationOptionsOf } from "../backup/store-options.js";
import { openStorage } from "../bootstrap/storage.js";
import { SnapshotFiles } from "../cluster/snapshot-files.js";
import { markLost } from "../disk/data-dir.js";
import { DataVolumes } from "../disk/data-volumes.js";
import { DatabaseLock } from "../disk/database-lock.js";
import { noteQuota } from "../disk/quota-note.js";
import { QuarantineMark } from "../divergence/quarantine-mark.js";
import { systemClock } from "./clock.js";
import { checkIntervalMs, EtcdServer } from "./etcd-server.js";
import { GrowthCollector } from "./growth-collector.js";
import { IdleMemory } from "./idle-memory.js";
import type { MemberStorage, StorageHooks } from "./ports.js";
import type { ServerDependencies } from "./server-dependencies.js";

/** See `EtcdServer.start`. */
export function startServer(dependencies: ServerDependencies): Promise<EtcdServer> {
  const { config, logger, fatal } = dependencies;
  const tokens = openTokens(config.authToken, { ttlSeconds: config.authTokenTtl, logger });
  const jobs = new JobPool({ logger, fatal });
  const release = (): void => void releaseMemory();
  return EtcdServer.start({
    ...dependencies,
    clock: systemClock,
    // Not seeded from the member ID or the time, which clients can learn. An unpredictable seed keeps them from
    // choosing IDs whose hashes collide.
    prng: new SeededPrng(Math.floor(Math.random() * 2 ** 53)),
    tokens,
    jobs,
    passwordThreads: passwordThreadsMax(),
    registry,
    sendReplies: replyBatch,
    openStorage: (hooks) => openDataDir(dependencies, jobs, hooks),
    idleMemory: new IdleMemory({ intervalMs: checkIntervalMs, cpuMs, collect: collectGarbage, release }),
    garbage: GrowthCollector.forProcess(),
  });
}

async function openDataDir(
  dependencies: ServerDependencies,
  jobs: JobPool,
  hooks: StorageHooks,
): Promise<MemberStorage> {
  const { config, logger, network, environment = {} } = dependencies;
  const destination = await destinationOptionsOf(config);
  const storage = await openStorage({ ...dependencies, jobs }, hooks);
  const { dataDir, identity, apply, wal, history } = storage;
  const { paths } = dataDir;
  noteQuota(paths, config.quotaBackendBytes, logger);
  const databaseLock = config.memoryMlock ? await DatabaseLock.hold(paths.dbPath, logger) : null;
  const quotaBytes = quotaBytesOf(config.quotaBackendBytes);
  const snapshots = new SnapshotClient({ dbPath: paths.dbPath, quotaBytes, flush: () => apply.flush(), logger, jobs });
  const common = { progress: apply.progress, jobs, registry, logger };
  return {
    ...storage,
    logBytesMax: dataDir.logShares.logBytesMax,
    volumes: new DataVolumes(paths, wal, apply),
    volumeSpace: () => volumeSpaceAsync(config.dataDir),
    marks: {
      quarantine: new QuarantineMark(paths.quarantineMark, logger),
      setRemoved: (isRemoved) => (isRemoved ? writeDurably(paths.removedMark, "") : removeDurably(paths.removedMark)),
      setLost: () => markLost(paths),
    },
    peerSnapshots: new SnapshotFiles({ ...common, directory: paths.snapDir, client: snapshots, network }),
    clientSnapshots: snapshots,
    openBackups: () =>
      config.backupTo === ""
        ? undefined
        : new Backups(
            { ...common, ...identity, config, environment, destination, snapshots, history, backlogDir: paths.snapDir },
            storage,
          ),
    release: () => {
      databaseLock?.release();
      dataDir.release();
    },
  };
}

/** Returns the CPU time that the process has used, in milliseconds. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
