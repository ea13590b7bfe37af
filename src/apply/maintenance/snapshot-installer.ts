/**
 * Installs a snapshot received from a peer. The new store is built next to the current one, which keeps serving reads
 * and watches, and then replaces it atomically.
 *
 * Durability order: the snapshot file and the WAL's snapshot mark are durable before installation starts. The new
 * database is flushed, then replaces the old one with a single rename. An interrupted installation is repeated at the
 * next startup, because the mark is then above the consistent index.
 *
 * Thread: apply.
 */
import { type Logger, type SerialQueue } from "../../platform/base/index.js";
import { AuthStore } from "../../state/auth/index.js";
import { LeaseTable } from "../../state/lease/index.js";
import type { MembershipStore } from "../../state/membership/index.js";
import type { Backend } from "../../storage/backend/index.js";
import { MvccStore, type MvccStoreOptions } from "../../storage/mvcc/index.js";
import { snapshotPath } from "../../storage/snap/index.js";
import { AlarmStore } from "../write/alarm-store.js";
import { TenantStore } from "../write/tenant-store.js";
import type { Applier } from "../write/applier.js";
import type { Compactor } from "./compactor.js";
import type { FromApply, InstallMark } from "../messages/control.js";
import type { ApplyMetrics } from "../requests/metrics.js";
import type { Watches } from "../watch/index.js";

export interface SnapshotInstallerOptions {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly leases: LeaseTable;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  readonly tenants: TenantStore;
  readonly applier: Pick<Applier, "appliedIndex" | "restored">;
  readonly auth: AuthStore;
  readonly compactor: Compactor;
  readonly watches: Pick<Watches, "restored">;
  readonly metrics: Pick<ApplyMetrics, "installing">;
  /** Serializes snapshot installations and defragmentations. */
  readonly rebuilds: SerialQueue;
  readonly mvcc: Pick<MvccStoreOptions, "yield" | "crc32c">;
  readonly leaseTtlMin: number;
  /** Hash seed for the lease table. */
  readonly hashBasis: number;
  /** Directory that holds the snapshots received from peers. */
  readonly snapshotDir: string;
  readonly post: (event: FromApply) => void;
  readonly logger: Logger;
}

type InstalledState = Pick<SnapshotInstallerOptions, "leases" | "store" | "membership" | "alarms" | "auth" | "tenants">;

export class SnapshotInstaller {
  readonly #options: SnapshotInstallerOptions;

  constructor(options: SnapshotInstallerOptions) {
    this.#options = options;
  }

  /**
   * Resolves when the snapshot has replaced the state and the main thread has been notified. No entry may be in
   * progress or be applied until then.
   */
  async install(mark: InstallMark): Promise<void> {
    const { applier, compactor, rebuilds, metrics, logger } = this.#options;
    if (mark.index <= applier.appliedIndex) return;
    logger.info("applying snapshot", {
      "current-applied-index": applier.appliedIndex,
      "incoming-leader-snapshot-index": mark.index,
      "incoming-leader-snapshot-term": mark.term,
    });
    metrics.installing(true);
    await rebuilds.run(() => compactor.withoutCompaction(() => this.#replaceState(mark)));
    metrics.installing(false);
    compactor.restored();
    logger.info("applied snapshot", { "current-applied-index": applier.appliedIndex });
  }

  async #replaceState(mark: InstallMark): Promise<void> {
    const { backend, mvcc, leaseTtlMin, hashBasis, snapshotDir, membership, logger } = this.#options;
    const fresh = await openSnapshot(backend, mark, snapshotDir);
    const leases = new LeaseTable(fresh, leaseTtlMin, hashBasis);
    const store = await MvccStore.open({ ...mvcc, backend: fresh, keyLeases: leases });
    // Load all parts first, so that an invalid snapshot is detected before any state is changed.
    const auth = new AuthStore(fresh, logger);
    const tenants = TenantStore.open({ backend: fresh, store, auth, logger });
    const state = {
      leases,
      store,
      membership: membership.loadFrom(fresh),
      alarms: new AlarmStore(fresh),
      auth,
      tenants,
    };
    logger.info("restored store from snapshot", { revision: store.currentRevision, leases: leases.count });
    await backend.finishInstall(fresh, () => this.#adopt(state));
  }

  #adopt(state: InstalledState): void {
    const { store, leases, membership, alarms, auth, tenants, applier, watches, backend, post } = this.#options;
    const invalidatedUsers = auth.usersInvalidatedIn(state.auth);
    store.adopt(state.store);
    leases.adopt(state.leases);
    membership.adopt(state.membership);
    alarms.adopt(state.alarms);
    // This must follow the leases, because it makes `AccessEvents` copy their keys.
    auth.adopt(state.auth);
    tenants.adopt(state.tenants);
    applier.restored();
    watches.restored();
    post({
      type: "installed",
      index: backend.consistentIndex,
      members: membership.sortedMembers(),
      removedMembers: [...membership.removed],
      clusterVersion: membership.clusterVersion,
      downgrade: membership.downgrade,
      alarms: alarms.all,
      auth: auth.state,
      invalidatedUsers,
      tenants: tenants.state,
    });
  }
}

/**
 * Builds a new backend, next to the current one, from the received snapshot whose index and term are given by `mark`.
 */
async function openSnapshot(backend: Backend, mark: InstallMark, snapshotDir: string): Promise<Backend> {
  const file = snapshotPath(snapshotDir, mark.index);
  const fresh = await backend.beginInstall(file);
  if (fresh.consistentIndex === mark.index && fresh.term === mark.term) return fresh;
  throw new Error(
    `the snapshot ${file} holds the state at entry ${fresh.consistentIndex} of term ${fresh.term}, ` +
      `not at entry ${mark.index} of term ${mark.term}`,
  );
}

/** Repeats an interrupted snapshot installation at startup. Must run before anything else reads the backend. */
export async function installAtStart(
  mark: InstallMark | undefined,
  { backend, snapshotDir, logger }: Pick<SnapshotInstallerOptions, "backend" | "snapshotDir" | "logger">,
): Promise<void> {
  if (mark === undefined || mark.index <= backend.consistentIndex) return;
  logger.info("repeating an interrupted snapshot installation", { "snapshot-index": mark.index });
  const fresh = await openSnapshot(backend, mark, snapshotDir);
  await backend.finishInstall(fresh, () => {});
}
