/**
 * Whether all members hold equal data (etcd's corruption checks). Hashes of what is stored are compared:
 *
 * initial      --feature-gates=InitialCorruptCheck, once before a restarted member takes part: a difference ends the start;
 * periodic     --corrupt-check-time, by the leader: of all there is, its own a second time;
 * compactions  --feature-gates=CompactHashCheck and --compact-hash-check-time, by the leader: of what compactions have
 *              left, the newest that every member has.
 *
 * A difference raises CORRUPT for whom it points at, and for member 0 where no majority agrees. A hash of all there is
 * reads it all, in slices; so even a member alone finds out by it what has rotted on its disk.
 *
 * Thread: main. No clock of its own: the time comes with each tick.
 */
import type { Logger } from "../../platform/base/index.js";
import { printDuration } from "../../platform/config/index.js";
import { ErrClusterIdMismatch, ErrCompacted, ErrFutureRevision, EtcdError } from "../../proto/errors/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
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
  /** Between two checks, in milliseconds; 0: never. */
  readonly periodicMs: number;
  readonly compactionsMs: number;
  /** etcd's limit of a request, which others are given to answer. */
  readonly timeoutMs: number;
  readonly raft: Pick<RaftLoop, "isLeader">;
  readonly requests: Pick<Requests, "proposeInternal">;
  readonly logger: Logger;
}

/** What a refusal says of the other member at a start; others say nothing. */
const startWarnings: ReadonlyMap<unknown, string> = new Map([
  [ErrFutureRevision, "cannot fetch hash from slow remote peer"],
  [ErrCompacted, "cannot fetch hash from remote peer; local member is behind"],
  [ErrClusterIdMismatch, "cluster ID mismatch"],
]);

interface PeerHashResult {
  readonly member: Member;
  readonly response: PeerHash | EtcdError | null;
}

/** One of the checks that come again and again; the next is due so long after the last one's turn. */
interface Schedule {
  readonly everyMs: number;
  readonly check: () => Promise<void>;
  dueMs: number;
  isRunning: boolean;
}

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #schedules: readonly Schedule[];
  /** All members had equal hashes of the compaction at this revision. */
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
    const interval = printDuration(periodicMs);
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

  /** Throws when another member has something else at the same revision, compacted to the same one. */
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

  /** One look at all there is; what it could not be finished for. */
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
    // As in etcd, one alarm a look.
    if (found.length > 0) this.#raise(found[0]!);
    logger.info("finished peer corruption check", { "number-of-peers-checked": checked });
    return null;
  }

  /** Nobody is ahead of the leader once it knows what was committed, and equal compactions leave equal data. */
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

  /** The newest compaction that every member tells the hash of, or at which they differ. */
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

  /** False: an older compaction is to be looked at. */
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

  /** Those outside a quorum of equal hashes are corrupt; without one nobody can tell who is. */
  #reportMismatch(own: KeyValueHash, byHash: Map<number, bigint[]>, members: number): void {
    const { localId, logger } = this.#options;
    const quorum = Math.floor(members / 2) + 1;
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

  /** Raises CORRUPT for a member; 0: nobody knows for which. */
  #raise(memberID: bigint): void {
    const alarm = { action: AlarmAction.ACTIVATE, memberID, alarm: AlarmType.CORRUPT };
    this.#options.requests.proposeInternal(RequestField.Alarm, encodeAlarmRequest(alarm));
  }

  /** Every other member's hash up to the revision. */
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

  /** What lines tell at the beginning of a check. */
  get #startLogFields(): Readonly<Record<string, string>> {
    const { localId, timeoutMs } = this.#options;
    return { "local-member-id": memberIdText(localId), timeout: printDuration(timeoutMs) };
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
