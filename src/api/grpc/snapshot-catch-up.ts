/**
 * Brings a member up to date before it sends a snapshot to a client.
 *
 * Without a quorum the snapshot is still sent, because disaster recovery depends on it, and is marked as possibly stale.
 * A member that reaches a quorum but cannot catch up fails the call: etcd's clients would not see that mark, and another
 * member has the missing writes. A withdrawn member that does not work sends its last committed state, with the mark,
 * because the operator may want to save its data before replacing it.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { registry } from "../../platform/metrics/index.js";
import { EtcdError, GrpcCode, toStatus } from "../../proto/errors/index.js";
import { SnapshotFreshness, snapshotFreshnessRequest } from "../../proto/index.js";
import { hasWithdrawn, type EtcdServer } from "../../server/index.js";

/** Maximum wait for a quorum. It outlasts a default election, and fits in etcdctl's usual timeout of 5 s. */
const quorumWaitMsMax = 3000;
/** Maximum wait for the database to commit. A hung disk must not make a backup job hang. */
const flushWaitMsMax = 30_000;

/** Maximum wait for a member that has withdrawn itself to catch up, and then to commit its database. */
const impairedWaitMsMax = 1000;

const staleSnapshots = registry.counter("etcd_server_stale_snapshots_total");

export class SnapshotCatchUp {
  readonly #server: Pick<EtcdServer, "core" | "replies" | "defragmentations">;
  readonly #logger: Logger;
  readonly #reportsFreshness: boolean;

  constructor(server: Pick<EtcdServer, "core" | "replies" | "defragmentations">, request: Uint8Array, logger: Logger) {
    this.#server = server;
    this.#logger = logger;
    this.#reportsFreshness = Buffer.compare(request, snapshotFreshnessRequest) === 0;
  }

  /** Resolves when the database file is as current as it can be. Rejects with EtcdError. */
  async prepare(flush: () => Promise<void>): Promise<SnapshotFreshness> {
    const isCurrent = await this.#catchUp(flush);
    if (!isCurrent) {
      staleSnapshots.inc();
      const { reason } = this.#server.core.withdrawal;
      if (reason === null) this.#logger.warn("cannot reach a quorum; sending a database snapshot that may be stale");
      else this.#logger.warn("the member is withdrawn; sending a database snapshot that may be stale", { reason });
    }
    if (!this.#reportsFreshness) return SnapshotFreshness.Unknown;
    return isCurrent ? SnapshotFreshness.Current : SnapshotFreshness.MaybeStale;
  }

  /** Resolves to whether the database file has every acknowledged write. */
  async #catchUp(flush: () => Promise<void>): Promise<boolean> {
    const { requests, cluster, withdrawal, raft } = this.#server.core;
    const flushWithin = (milliseconds: number): Promise<boolean> =>
      isTrueWithin(
        milliseconds,
        flush().then(() => true),
      );
    if (hasWithdrawn(withdrawal.health)) {
      const caughtUp = new Promise<boolean>((resolve) =>
        cluster.barriers.linearizable((error) => resolve(error === null)),
      );
      const hasCaughtUp = await isTrueWithin(impairedWaitMsMax, caughtUp);
      if (await flushWithin(impairedWaitMsMax)) return hasCaughtUp;
      if (raft.isInstalling || this.#server.defragmentations.isActive) throw unavailable("is replacing its database");
      return false;
    }
    // Both waits share one ReadIndex, which the barrier starts.
    const confirmed = new Promise<boolean>((resolve) => requests.reads.confirm(resolve));
    const applied = new Promise<EtcdError | null>((resolve) => cluster.barriers.linearizable(resolve));
    const hasQuorum = await isTrueWithin(quorumWaitMsMax, confirmed);
    if (hasQuorum && (await applied) !== null) throw unavailable("has not caught up with the cluster");
    if (!(await flushWithin(flushWaitMsMax))) throw unavailable("cannot commit its database");
    return hasQuorum;
  }

  fail(callId: number, error: unknown): void {
    const { code, message } = toStatus(error);
    this.#logger.warn("aborted a database snapshot", { error: message });
    this.#server.replies.status(callId, code, message);
    this.#server.replies.flush();
  }
}

function unavailable(reason: string): EtcdError {
  return new EtcdError(GrpcCode.Unavailable, `etcdserver: this member ${reason}; request the snapshot from another`);
}

function isTrueWithin(milliseconds: number, result: Promise<boolean>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(false), milliseconds).unref();
    result.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}
