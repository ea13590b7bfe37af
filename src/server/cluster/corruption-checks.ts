/**
 * etcd's corruption checks, which verify that all members hold the same data by comparing hashes of their stores.
 * - Initial (--feature-gates=InitialCorruptCheck): runs once before a restarted member starts serving. A mismatch
 *   aborts the start.
 * - Periodic (--corrupt-check-time): the leader compares hashes of the whole store, and hashes its own store twice.
 * - Compaction (--feature-gates=CompactHashCheck and --compact-hash-check-time): the leader compares the hashes
 *   recorded by the newest compaction that every member has.
 *
 * A mismatch raises the CORRUPT alarm for the member that differs, or for member 0 if no majority agrees. Hashing the
 * whole store reads all of it, in time slices, so it detects disk corruption even in a single-member cluster.
 *
 * Thread: main. Reads no clock; each tick supplies the time.
 */
import { durationText, type Logger } from "../../platform/base/index.js";
import { ErrClusterIdMismatch, ErrCompacted, ErrFutureRevision, EtcdError } from "../../proto/errors/index.js";
import { memberIdText, quorumOf, type Member } from "../../state/membership/index.js";
import type { PeerRpcResponse, PeerHash, PeerNetwork } from "../../peer/index.js";
import { AlarmAction, AlarmType, encodeAlarmRequest, RequestField } from "../../proto/index.js";
import type { KeyValueHash } from "../../storage/mvcc/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";
import type { MemberHashes } from "./member-hashes.js";

interface CorruptionChecksOptions {
  readonly localId: bigint;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly barriers: Pick<Barriers, "linearizable">;
  readonly hashes: MemberHashes;
  /** Intervals of the periodic check and the compaction check, in milliseconds. 0 disables a check. */
  readonly periodicMs: number;
  readonly compactionsMs: number;
  /** etcd's request timeout, which is how long peers have to respond. */
  readonly timeoutMs: number;
  readonly raft: Pick<RaftLoop, "isLeader">;
  readonly requests: Pick<Requests, "proposeInternal">;
  readonly logger: Logger;
}

/** The warning that the initial check logs for each error from a peer. Other errors produce no such warning. */
const startWarnings: ReadonlyMap<unknown, string> = new Map([
  [ErrFutureRevision, "cannot fetch hash from slow remote peer"],
  [ErrCompacted, "cannot fetch hash from remote peer; local member is behind"],
  [ErrClusterIdMismatch, "cluster ID mismatch"],
]);

interface PeerHashResult {
  readonly member: Member;
  readonly response: PeerHash | EtcdError | null;
}

/** The schedule of a recurring check. The next run is due `everyMs` after the previous one became due. */
interface Schedule {
  readonly everyMs: number;
  readonly check: () => Promise<void>;
  dueMs: number;
  isRunning: boolean;
}

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #schedules: readonly Schedule[];
  /** Revision of the newest compaction whose hash matched on all members. */
  #checkedRevision = 0;

  constructor(options: CorruptionChecksOptions) {
    this.#options = options;
    const { compactionsMs, localId, logger, periodicMs } = options;
    const schedule = (everyMs: number, check: () => Promise<void>): Schedule => {
      return { everyMs, check, dueMs: -1, isRunning: false };
    };
    this.#schedules = [
      schedule(periodicMs, () => this.#periodicLogged()),
      schedule(compactionsMs, () => this.compactions()),
    ].filter(({ everyMs }) => everyMs > 0);
    if (periodicMs === 0) return;
    const interval = durationText(periodicMs);
    logger.info("enabled corruption checking", { "local-member-id": memberIdText(localId), interval });
  }

  tick(nowMs: number): void {
    for (const schedule of this.#schedules) {
      const isDue = schedule.dueMs !== -1 && nowMs >= schedule.dueMs;
      if (schedule.dueMs === -1 || isDue) schedule.dueMs = nowMs + schedule.everyMs;
      if (!isDue || schedule.isRunning || !this.#options.raft.isLeader) continue;
      schedule.isRunning = true;
      void schedule.check().finally(() => (schedule.isRunning = false));
    }
  }

  /** Runs the initial check. Throws if a peer has a different hash at the same revision and compact revision. */
  async initial(): Promise<void> {
    const { hashes, localId, logger } = this.#options;
    logger.info("starting initial corruption check", this.#startLogFields);
    const own = await hashes.hashNow();
    const results = await this.#fetchPeerHashes(own.revision);
    const different = results.filter((each) => this.#differsAtStart(own, each));
    if (different.length > 0) throw new Error(`${memberIdText(localId)} found data inconsistency with peers`);
    logger.info("initial corruption checking passed; no corruption", { "local-member-id": memberIdText(localId) });
  }

  #differsAtStart(own: KeyValueHash, { member, response }: PeerHashResult): boolean {
    const { localId, logger } = this.#options;
    if (response === null) return false;
    const logFields = {
      "local-member-id": memberIdText(localId),
      "local-member-revision": own.revision,
      "local-member-compact-revision": own.compactRevision,
      "local-member-hash": own.hash,
      "remote-peer-id": memberIdText(member.id),
      "remote-peer-endpoints": member.peerURLs,
    };
    if (response instanceof EtcdError) {
      const text = startWarnings.get(response.constructor);
      if (text !== undefined) logger.warn(text, { ...logFields, error: response.message });
      return false;
    }
    if (response.hash === own.hash) return false;
    const isSame = response.compactRevision === own.compactRevision;
    logger.warn(`found different ${isSame ? "hash" : "compact revision"} values from remote peer`, {
      ...logFields,
      "remote-peer-revision": response.currentRevision,
      "remote-peer-compact-revision": response.compactRevision,
      "remote-peer-hash": response.hash,
    });
    return isSame;
  }

  async #periodicLogged(): Promise<void> {
    const error = await this.periodic();
    if (error !== null) this.#options.logger.warn("failed to check hash KV", { error: error.message });
  }

  /** Runs one periodic check of the whole store. Returns the error that prevented it from finishing, or null. */
  async periodic(): Promise<EtcdError | null> {
    const { barriers, hashes, localId, logger } = this.#options;
    const own = await hashes.hashNow();
    const results = await this.#fetchPeerHashes(own.revision);
    const error = await new Promise<EtcdError | null>((resolve) => barriers.linearizable(resolve));
    if (error !== null) return error;
    const ownAfter = await hashes.hashNow();
    const found: bigint[] = [];
    const isSameState = ownAfter.revision === own.revision && ownAfter.compactRevision === own.compactRevision;
    if (isSameState && ownAfter.hash !== own.hash) {
      logger.warn("found hash mismatch", { ...numbered(own, 1), ...numbered(ownAfter, 2) });
      found.push(localId);
    }
    let checked = 0;
    for (const { member, response } of results) {
      if (response === null || response instanceof EtcdError) continue;
      checked++;
      if (this.#differsFrom(member, response, own, ownAfter)) found.push(member.id);
    }
    // As in etcd, raise at most one alarm per check.
    if (found.length > 0) this.#raise(found[0]!);
    logger.info("finished peer corruption check", { "number-of-peers-checked": checked });
    return null;
  }

  /**
   * Returns whether a peer's hash indicates corruption. No peer can be ahead of the leader after the leader's
   * linearizable read, and equal compact revisions must give equal hashes.
   */
  #differsFrom(member: Member, response: PeerHash, own: KeyValueHash, ownAfter: PeerHash): boolean {
    const { logger } = this.#options;
    const peer = { "follower-peer-id": memberIdText(member.id) };
    const isAhead = response.currentRevision > ownAfter.currentRevision;
    if (isAhead) {
      logger.warn("revision from follower must be less than or equal to leader's", {
        "leader-revision": ownAfter.currentRevision,
        "follower-revision": response.currentRevision,
        ...peer,
      });
    }
    const compactRevisions = {
      "leader-compact-revision": ownAfter.compactRevision,
      "follower-compact-revision": response.compactRevision,
    };
    const isCompactedFurther = response.compactRevision > ownAfter.compactRevision;
    if (isCompactedFurther) {
      const text = "compact revision from follower must be less than or equal to leader's";
      logger.warn(text, { ...compactRevisions, ...peer });
    }
    const isDifferent = response.compactRevision === own.compactRevision && response.hash !== own.hash;
    if (isDifferent) {
      const both = { "leader-hash": own.hash, "follower-hash": response.hash };
      logger.warn("same compact revision then hashes must match", { ...compactRevisions, ...both, ...peer });
    }
    return isAhead || isCompactedFurther || isDifferent;
  }

  /**
   * Runs the compaction check. Goes back from the newest unchecked compaction until all members report a matching hash,
   * or a mismatch is found.
   */
  async compactions(): Promise<void> {
    const { hashes, logger } = this.#options;
    logger.info("starting compact hash check", this.#startLogFields);
    const stored = await hashes.keptHashes();
    const unchecked = stored
      .filter(({ revision }) => revision > this.#checkedRevision)
      .toSorted((a, b) => b.revision - a.revision);
    let count = 0;
    for (const own of unchecked) {
      count++;
      const results = await this.#fetchPeerHashes(own.revision);
      if (results.length > 0 && this.#compareCompactionHashes(own, results)) break;
    }
    logger.info("finished compaction hash check", { "number-of-hashes-checked": count });
  }

  /**
   * Compares the members' hashes for one compaction. Returns false if the result is inconclusive and an older
   * compaction should be checked.
   */
  #compareCompactionHashes(own: KeyValueHash, results: readonly PeerHashResult[]): boolean {
    const { localId, logger } = this.#options;
    const byHash = new Map([[own.hash, [localId]]]);
    let checked = 0;
    for (const { member, response } of results) {
      const reason = skipReason(response, own);
      if (reason !== null || response === null || response instanceof EtcdError) {
        logger.warn("Skipped peer's hash", {
          "number-of-peers": results.length,
          "leader-id": memberIdText(localId),
          "peer-id": memberIdText(member.id),
          reason,
        });
        continue;
      }
      checked++;
      byHash.set(response.hash, [...(byHash.get(response.hash) ?? []), member.id]);
    }
    if (byHash.size > 1) {
      this.#reportMismatch(own, byHash, results.length + 1);
      return true;
    }
    const allChecked = checked === results.length;
    const logFields = { revision: own.revision, compactRevision: own.compactRevision };
    if (allChecked) {
      this.#checkedRevision = Math.max(this.#checkedRevision, own.revision);
      logger.info("successfully checked hash on whole cluster", { "number-of-peers-checked": checked, ...logFields });
    } else {
      const peers = { "number-of-peers-checked": checked, "number-of-peers": results.length };
      logger.warn("skipped revision in compaction hash check; was not able to check all peers", {
        ...peers,
        ...logFields,
      });
    }
    return allChecked;
  }

  /**
   * Raises CORRUPT for the members outside a quorum of equal hashes. Without such a quorum the corrupt members cannot
   * be identified, so it is raised for member 0.
   */
  #reportMismatch(own: KeyValueHash, byHash: Map<number, bigint[]>, members: number): void {
    const { localId, logger } = this.#options;
    const quorum = quorumOf(members);
    const leader = {
      "leader-id": memberIdText(localId),
      "leader-revision": own.revision,
      "leader-compact-revision": own.compactRevision,
      "leader-hash": own.hash,
    };
    const agreed = [...byHash].find(([, ids]) => ids.length >= quorum);
    if (agreed === undefined) {
      logger.error(
        "Detected compaction hash mismatch but cannot identify the corrupted members, so intentionally set the memberID as 0",
        leader,
      );
      this.#raise(0n);
    } else byHash.delete(agreed[0]);
    for (const [hash, ids] of byHash) {
      if (agreed !== undefined) for (const id of ids) this.#raise(id);
      logger.error("Detected compaction hash mismatch", {
        ...leader,
        "peer-hash": hash,
        "peer-ids": ids.map(memberIdText).join(","),
        "quorum-exist": agreed !== undefined,
      });
    }
  }

  /** Raises CORRUPT for a member. ID 0 means that the corrupt member is unknown. */
  #raise(memberID: bigint): void {
    const alarm = { action: AlarmAction.ACTIVATE, memberID, alarm: AlarmType.CORRUPT };
    this.#options.requests.proposeInternal(RequestField.Alarm, encodeAlarmRequest(alarm));
  }

  /** Requests every peer's hash up to `revision`. */
  #fetchPeerHashes(revision: number): Promise<readonly PeerHashResult[]> {
    const { localId, logger, network, view } = this.#options;
    const peers = view.others.filter(({ peerURLs }) => peerURLs.length > 0);
    return Promise.all(
      peers.map(async (member) => {
        const result = await new Promise<PeerRpcResponse<"hashKv">>((resolve) =>
          network.sendRequest(member, { topic: "hashKv", revision }, resolve),
        );
        const response = result === null ? null : "error" in result ? result.error : result.value;
        if (response === null || response instanceof EtcdError) {
          logger.warn("failed hash kv request", {
            "local-member-id": memberIdText(localId),
            "requested-revision": revision,
            "remote-peer-endpoint": member.peerURLs.join(","),
            error: response?.message ?? "no response",
          });
        }
        return { member, response };
      }),
    );
  }

  /** The log fields for the start of a check. */
  get #startLogFields(): Readonly<Record<string, string>> {
    const { localId, timeoutMs } = this.#options;
    return { "local-member-id": memberIdText(localId), timeout: durationText(timeoutMs) };
  }
}

function skipReason(response: PeerHashResult["response"], own: KeyValueHash): string | null {
  if (response === null || response instanceof EtcdError) return "no response";
  if (response.compactRevision === own.compactRevision) return null;
  return `the peer's CompactRevision ${response.compactRevision} doesn't match leader's CompactRevision ${own.compactRevision}`;
}

function numbered({ revision, compactRevision, hash }: KeyValueHash, n: number): Readonly<Record<string, number>> {
  return { [`revision-${n}`]: revision, [`compact-revision-${n}`]: compactRevision, [`hash-${n}`]: hash };
}
