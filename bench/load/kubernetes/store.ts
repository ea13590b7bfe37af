/** The load's operations on the store as a whole: the checks before it, compactions and the cleanup. */
import { setTimeout as delay } from "node:timers/promises";
import { ErrFutureRevision, ErrLeaseNotFound } from "../../../src/proto/errors/index.js";
import { hasOtherHistory, OtherWrites } from "../running/history.js";
import { keysText, ownRange } from "../running/own-keys.js";
import { checkUnlocked } from "../running/run-lock.js";
import { ifPermitted, succeeds, type RunningCluster } from "../running/running-cluster.js";
import { endOf, keyPrefix, namespacePrefix, newLeaseIds, usedLeaseIds } from "./keys.js";
import { namespaces, resources } from "./model.js";

/** Above this number, keys are deleted by namespace. The server counts a whole range for each batch that it lists. */
const deleteKeysMax = 5000;
const cleanupRequests = 4;
const settleMs = 200;
const settleMsMin = 10_000;

async function forEach<T>(items: readonly T[], action: (item: T) => Promise<unknown>): Promise<void> {
  for (let i = 0; i < items.length; i += cleanupRequests)
    await Promise.all(items.slice(i, i + cleanupRequests).map(action));
}

/** A compaction would discard the history of other clients, and the user has not allowed that. */
export class ConsentError extends Error {
  constructor(reason: string) {
    super(`${reason}, and --kubernetes discards the history of all keys; --yes allows that`);
  }
}

export class Store {
  readonly #cluster: RunningCluster;
  /** Whether the user allows compactions although the cluster holds other data. */
  readonly #isConfirmed: boolean;
  #otherWrites: OtherWrites | undefined;
  /** Whether this run has written objects or deleted those of an earlier one. */
  hasWritten = false;
  /** The IDs of the leases since the last cleanup. */
  leaseIds = newLeaseIds();

  constructor(cluster: RunningCluster, isConfirmed: boolean) {
    this.#cluster = cluster;
    this.#isConfirmed = isConfirmed;
  }

  /** Throws unless the load may write its keys and compact the store. It changes nothing. */
  async checkAccess(): Promise<void> {
    await this.#cluster.checkPermission();
    await checkUnlocked(this.#cluster);
    // The server checks the permission before it rejects this revision.
    const probe = this.#cluster.compact(Number.MAX_SAFE_INTEGER, { physical: false });
    if ((await ifPermitted(succeeds(probe, ErrFutureRevision))) === null)
      throw new Error("--kubernetes measures compactions, which require a user with the root role");
    if (!this.#isConfirmed) await this.#checkUnused();
  }

  /** Throws if the cluster holds other keys or their history. Otherwise starts to watch for them. */
  async #checkUnused(): Promise<void> {
    const cluster = this.#cluster;
    const revision = await cluster.revision();
    const keys = await cluster.countOtherKeys();
    if (keys !== 0) {
      const holds = keys === null ? "may hold keys" : `holds ${keysText(keys)}`;
      throw new ConsentError(`the cluster ${holds} that the benchmark did not write`);
    }
    if (await hasOtherHistory(cluster, revision))
      throw new ConsentError("the cluster holds the history of deleted keys that the benchmark did not write");
    // A watch on the load's own keys would add to the load.
    this.#otherWrites = new OtherWrites(cluster, revision, [
      ["\0", keyPrefix],
      [endOf(keyPrefix), "\0"],
    ]);
  }

  close(): void {
    this.#otherWrites?.close();
  }

  /** Compacts the store, unless that needs the user's consent. Returns false if the revision was compacted already. */
  async compact(revision: number, { physical }: { readonly physical: boolean }): Promise<boolean> {
    if (!this.#isConfirmed && ((await this.#cluster.countKeysOutsideOwnRange()) > 0 || this.#otherWrites!.arePossible))
      throw new ConsentError("another client has written to the cluster during the run");
    return await this.#cluster.compact(revision, { physical });
  }

  /** Revokes the load's leases and deletes its keys, including those of a run that was killed. */
  async clean(): Promise<void> {
    const cluster = this.#cluster;
    await forEach(usedLeaseIds(this.leaseIds), (id) =>
      succeeds(cluster.callAnyMember("Lease/LeaseRevoke", { ID: String(id) }), ErrLeaseNotFound),
    );
    this.leaseIds = newLeaseIds();
    if ((await cluster.countKeys(...ownRange)) > deleteKeysMax) {
      const prefixes = resources.flatMap((each) =>
        Array.from({ length: namespaces }, (_, i) => namespacePrefix(each, i)),
      );
      await forEach(prefixes, (prefix) => cluster.clean([prefix, endOf(prefix)]));
    }
    await cluster.clean();
  }

  /**
   * Compacts the history of the deleted keys, and waits until no member uses more than `usedBytesMax` of its database.
   * It gives up after as long again as the compaction took, since other clients may have added data.
   */
  async reclaim(usedBytesMax: number, isInterrupted: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    const startMs = performance.now();
    const compaction = this.compact(await cluster.revision(), { physical: true }).then(() => true);
    while (!(await Promise.race([compaction, delay(settleMs, false)]))) if (isInterrupted()) return;
    const endMs = 2 * performance.now() - startMs + settleMsMin;
    while (performance.now() < endMs && !isInterrupted()) {
      // Followers finish later, and pages count as free only after further commits.
      await cluster.putFirstKey(0);
      await delay(settleMs);
      await cluster.refresh();
      if (cluster.members.every(({ usedBytes }) => usedBytes <= usedBytesMax)) return;
    }
  }
}
