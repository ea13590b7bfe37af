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
import { durationText, type LogFields, type Logger } from "../../platform/base/index.js";
import { ErrClusterIdMismatch, ErrCompacted, ErrFutureRevision, type EtcdError } from "../../proto/errors/index.js";
import { AlarmAction, AlarmType, encodeAlarmRequest, RequestField } from "../../proto/index.js";
import { memberIdText, quorumOf, type Member } from "../../state/membership/index.js";
import type { PeerHash, PeerNetwork } from "../../peer/index.js";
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
  readonly progress: { readonly dbSizeInUse: number };
  /** Intervals of the periodic check and the compaction check, in milliseconds. 0 disables a check. */
  readonly periodicMs: number;
  readonly compactionsMs: number;
  /** etcd's request timeout, which is how long peers have to respond. */
  readonly timeoutMs: number;
  readonly raft: Pick<RaftLoop, "isLeader">;
  readonly requests: Pick<Requests, "proposeInternal">;
  readonly logger: Logger;
}

/** The schedule of a recurring check. The next run is due `everyMs` after the previous one became due. */
interface Schedule {
  readonly everyMs: number;
  readonly check: () => Promise<void>;
  dueMs: number;
  isRunning: boolean;
}

/** A peer's response to a request for its hash. It has neither a hash nor an error if the peer did not respond. */
interface PeerResult {
  readonly peer: Member;
  readonly value?: PeerHash;
  readonly error?: EtcdError;
}

/** Evidence that a member is corrupt, as a line of log output. */
interface Finding {
  readonly id: bigint;
  readonly message: string;
  readonly fields: LogFields;
}

/** What the members' hashes of one compaction show. It is inconclusive if it is not confirmed and names no member. */
interface CompactionVerdict {
  /** Whether there are peers, and all of them have the leader's hash. */
  readonly isConfirmed: boolean;
  /** The members that get an alarm. ID 0 stands for a mismatch in which no hash has a majority. */
  readonly corruptIds: readonly bigint[];
  readonly lines: readonly { readonly level: "info" | "error"; readonly message: string; readonly fields: LogFields }[];
}

/** The errors of a peer that the initial check explains with a warning. */
const errorWarnings = [
  [ErrFutureRevision, "cannot fetch hash from slow remote peer"],
  [ErrCompacted, "cannot fetch hash from remote peer; local member is behind"],
  [ErrClusterIdMismatch, "cluster ID mismatch"],
] as const;

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #schedules: readonly Schedule[];
  /** The revision of the newest compaction on whose hash all members agreed. */
  #confirmedRevision = 0;

  constructor(options: CorruptionChecksOptions) {
    this.#options = options;
    const { compactionsMs, localId, logger, periodicMs } = options;
    const schedule = (everyMs: number, check: () => Promise<void>): Schedule => {
      return { everyMs, check, dueMs: -1, isRunning: false };
    };
    this.#schedules = [
      schedule(periodicMs, () => this.#scheduledPeriodic()),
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
    const { hashes, localId, logger, timeoutMs } = this.#options;
    const local = { "local-member-id": memberIdText(localId) };
    logger.info("starting initial corruption check", { ...local, timeout: durationText(timeoutMs) });
    const own = await hashes.hashNow();
    const results = await this.#askPeers(own.revision);
    for (const { peer, value, error } of results) {
      const fields = {
        ...local,
        ...hashFields("local-member", own),
        "remote-peer-id": memberIdText(peer.id),
        "remote-peer-endpoints": peer.peerURLs,
      };
      for (const [type, message] of errorWarnings)
        if (error instanceof type) logger.warn(message, { ...fields, error: error.message });
      if (value === undefined || value.hash === own.hash) continue;
      logger.warn(
        contradicts(value, own)
          ? "found different hash values from remote peer"
          : "found different compact revision values from remote peer",
        { ...fields, ...hashFields("remote-peer", { ...value, revision: value.currentRevision }) },
      );
    }
    if (results.some(({ value }) => value !== undefined && contradicts(value, own)))
      throw new Error(`${memberIdText(localId)} found data inconsistency with peers`);
    logger.info("initial corruption checking passed; no corruption", local);
  }

  /** Runs the periodic check for `tick`. */
  async #scheduledPeriodic(): Promise<void> {
    const error = await this.periodic();
    if (error !== null) this.#options.logger.warn("failed to check hash KV", { error: error.message });
  }

  /** Runs one periodic check of the whole store. Returns the error that prevented it from finishing, or null. */
  async periodic(): Promise<EtcdError | null> {
    const { barriers, hashes, localId, logger, progress } = this.#options;
    const before = await hashes.hashNow();
    const results = await this.#askPeers(before.revision, progress.dbSizeInUse);
    // A follower may apply an entry before the leader does. After the barrier, no peer's response can be ahead.
    const error = await new Promise<EtcdError | null>((resolve) => barriers.linearizable(resolve));
    if (error !== null) return error;
    const readings = { before, after: await hashes.hashNow() };
    const byPeer = results.flatMap(({ peer, value }) => (value ? [followerFindings(peer.id, value, readings)] : []));
    const findings = [leaderFindings(localId, readings), ...byPeer].flat();
    for (const { message, fields } of findings) logger.warn(message, fields);
    if (findings[0] !== undefined) this.#raiseAlarm(findings[0].id);
    logger.info("finished peer corruption check", { "number-of-peers-checked": byPeer.length });
    return null;
  }

  /** Runs the compaction check. It goes back from the newest compaction until one is conclusive. */
  async compactions(): Promise<void> {
    const { hashes, localId, logger, timeoutMs } = this.#options;
    const local = { "local-member-id": memberIdText(localId) };
    logger.info("starting compact hash check", { ...local, timeout: durationText(timeoutMs) });
    const pending = (await hashes.keptHashes()).filter(({ revision }) => revision > this.#confirmedRevision);
    let checked = 0;
    for (const own of pending.toReversed()) {
      checked++;
      const { isConfirmed, corruptIds, lines } = compactionVerdict(localId, own, await this.#askPeers(own.revision));
      for (const { level, message, fields } of lines) logger[level](message, fields);
      for (const id of corruptIds) this.#raiseAlarm(id);
      if (isConfirmed) this.#confirmedRevision = own.revision;
      if (isConfirmed || corruptIds.length > 0) break;
    }
    logger.info("finished compaction hash check", { "number-of-hashes-checked": checked });
  }

  /**
   * Asks all peers concurrently for their hash at `revision`, and logs those that give none. Beyond `timeoutMs`, they
   * get the time to read `storeBytes`.
   */
  async #askPeers(revision: number, storeBytes = 0): Promise<PeerResult[]> {
    const { localId, logger, network, view } = this.#options;
    const ask = (peer: Member): Promise<PeerResult> =>
      new Promise((resolve) =>
        network.sendRequest(peer, { topic: "hashKv", revision, storeBytes }, (response) =>
          resolve({ peer, ...response }),
        ),
      );
    const results = await Promise.all(view.others.filter(({ peerURLs }) => peerURLs.length > 0).map(ask));
    for (const { peer, error } of results.filter(({ value }) => value === undefined)) {
      logger.warn("failed hash kv request", {
        "local-member-id": memberIdText(localId),
        "requested-revision": revision,
        "remote-peer-endpoint": peer.peerURLs.join(","),
        error: error?.message ?? "no response",
      });
    }
    return results;
  }

  #raiseAlarm(memberID: bigint): void {
    const request = encodeAlarmRequest({ action: AlarmAction.ACTIVATE, memberID, alarm: AlarmType.CORRUPT });
    this.#options.requests.proposeInternal(RequestField.Alarm, request);
  }
}

/**
 * Returns whether two hashes that were taken at the same revision prove corruption. They cover the same records only if
 * the compact revisions are equal too.
 */
function contradicts(a: KeyValueHash, b: KeyValueHash): boolean {
  return a.compactRevision === b.compactRevision && a.hash !== b.hash;
}

function hashFields(owner: string, { revision, compactRevision, hash }: KeyValueHash): LogFields {
  return { [`${owner}-revision`]: revision, [`${owner}-compact-revision`]: compactRevision, [`${owner}-hash`]: hash };
}

/** The leader's hashes from before and after the peers responded. The peers hashed at the revision of `before`. */
type Readings = Readonly<Record<"before" | "after", PeerHash>>;

function leaderFindings(id: bigint, { before, after }: Readings): Finding[] {
  if (before.revision !== after.revision || !contradicts(before, after)) return [];
  const numbered = (n: number, { revision, compactRevision, hash }: PeerHash): LogFields => {
    return { [`revision-${n}`]: revision, [`compact-revision-${n}`]: compactRevision, [`hash-${n}`]: hash };
  };
  return [{ id, message: "found hash mismatch", fields: { ...numbered(1, before), ...numbered(2, after) } }];
}

function followerFindings(id: bigint, follower: PeerHash, { before, after }: Readings): Finding[] {
  const pair = (name: string, key: keyof PeerHash, leader: PeerHash): LogFields => {
    return { [`leader-${name}`]: leader[key], [`follower-${name}`]: follower[key] };
  };
  const rules = [
    {
      isBroken: follower.currentRevision > after.currentRevision,
      message: "revision from follower must be less than or equal to leader's",
      fields: pair("revision", "currentRevision", after),
    },
    {
      isBroken: follower.compactRevision > after.compactRevision,
      message: "compact revision from follower must be less than or equal to leader's",
      fields: pair("compact-revision", "compactRevision", after),
    },
    {
      isBroken: contradicts(follower, before),
      message: "same compact revision then hashes must match",
      fields: { ...pair("compact-revision", "compactRevision", before), ...pair("hash", "hash", before) },
    },
  ];
  return rules
    .filter(({ isBroken }) => isBroken)
    .map(({ message, fields }) => ({ id, message, fields: { ...fields, "follower-peer-id": memberIdText(id) } }));
}

/** Holds a vote on the hash of one compaction. A peer without a comparable hash abstains, but counts toward the total. */
function compactionVerdict(leaderId: bigint, own: KeyValueHash, results: readonly PeerResult[]): CompactionVerdict {
  const { revision, compactRevision } = own;
  const peerVotes = results.flatMap(({ peer, value }) =>
    value?.compactRevision === compactRevision ? [{ id: peer.id, hash: value.hash }] : [],
  );
  if (peerVotes.every(({ hash }) => hash === own.hash)) {
    const isConfirmed = results.length > 0 && peerVotes.length === results.length;
    const fields = { "number-of-peers-checked": results.length, revision, compactRevision };
    const line = { level: "info", message: "successfully checked hash on whole cluster", fields } as const;
    return { isConfirmed, corruptIds: [], lines: isConfirmed ? [line] : [] };
  }
  const votes = [{ id: leaderId, hash: own.hash }, ...peerVotes];
  const votersFor = (hash: number): bigint[] => votes.filter((vote) => vote.hash === hash).map(({ id }) => id);
  const hashes = [...new Set(votes.map(({ hash }) => hash))];
  const suspect = hashes.filter((hash) => votersFor(hash).length < quorumOf(results.length + 1));
  const hasMajority = suspect.length < hashes.length;
  const mismatch = (detail: string, fields: LogFields): CompactionVerdict["lines"][number] => ({
    level: "error",
    message: `Detected compaction hash mismatch${detail}`,
    fields: { "leader-id": memberIdText(leaderId), ...hashFields("leader", own), ...fields },
  });
  const lines = suspect.map((hash) => {
    const ids = votersFor(hash).map(memberIdText).join(",");
    return mismatch("", { "peer-hash": hash, "peer-ids": ids, "quorum-exist": hasMajority });
  });
  if (hasMajority) return { isConfirmed: false, corruptIds: suspect.flatMap(votersFor), lines };
  const undecided = mismatch(" but cannot identify the corrupted members, so intentionally set the memberID as 0", {});
  return { isConfirmed: false, corruptIds: [0n], lines: [undecided, ...lines] };
}
