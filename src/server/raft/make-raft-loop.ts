/** Sets up Raft for a member, with etcd's settings and the state recovered from disk. */
import { totalmem } from "node:os";
import { quotaBytesOf } from "../../apply/index.js";
import { bufferBytes, memoryBudget } from "../../platform/base/index.js";
import { none, type RaftLimits } from "../../raft/index.js";
import { LogTruncation } from "../disk/log-truncation.js";
import type { MemberState, MemberDependencies } from "../member/member-dependencies.js";
import { RaftLoop, type RaftLoopOptions } from "./raft-loop.js";
import { SnapshotSender } from "./snapshot-sender.js";

const raftLimits: RaftLimits = {
  // An etcd leader has the same two limits, so an etcd follower has room for that much.
  appendBytesMax: 1 << 20,
  windowAppendsMax: 512,
  windowBytesMax: memoryBudget().backlogBytesMax,
  // A round trip to the apply thread takes milliseconds, so a small value would limit throughput.
  applyingBytesMax: bufferBytes("applyingEntries"),
  // Without this limit, proposals forwarded to a leader whose apply thread has stalled would exhaust its memory. The
  // lower bound has room for the backlogs of seven members with the smallest memory limit.
  unappliedBytesMax: Math.max(48 << 20, bufferBytes("unappliedEntries")),
};

/** Default size of the Raft log, in bytes, at which it is truncated early. */
const defaultLogBytesMax = bufferBytes("raftLog");
/**
 * Memory available to the process. Up to a quarter of it may hold Raft entries that followers will need after the
 * snapshot that they are receiving, while writes continue.
 */
const memoryBytes = Math.min(totalmem(), memoryBudget().limitBytes);
/** Under a low limit, the other budgets leave room for only half as much. */
const receiversShare = memoryBudget().bufferShare < 1 ? 1 / 8 : 1 / 4;

/** Returns the limit on those entries. It grows with the quota, because a larger snapshot takes longer to arrive. */
export function receiversBytesFor(quotaBackendBytes: number, availableBytes = memoryBytes * receiversShare): number {
  return Math.max(defaultLogBytesMax, Math.min(availableBytes, Math.max(2 ** 31, quotaBytesOf(quotaBackendBytes))));
}

/** Creates the loop together with its log truncation and snapshot sender. */
export function makeRaftLoop(
  dependencies: MemberDependencies,
  state: MemberState,
  parts: Pick<RaftLoopOptions, "waiters" | "ids" | "listener">,
): RaftLoop {
  const { config, identity, prng, limits } = dependencies;
  const { snapshotCount, snapshotCatchupEntries: catchupEntries } = config;
  const { log, ready } = state;
  const logBytesMax = Math.min(state.logBytesMax ?? Infinity, defaultLogBytesMax);
  const receiversBytesMax = limits?.receiversBytesMax ?? receiversBytesFor(config.quotaBackendBytes);
  const truncation = new LogTruncation({ snapshotCount, catchupEntries, logBytesMax, receiversBytesMax }, log.mark);
  // The store may have applied conf changes that follow the WAL's last snapshot record.
  if (ready.confState !== null) truncation.confChanged(ready.consistentIndex, ready.confState);
  truncation.appended(log.batches.reduce((sum, { bytes }) => sum + bytes.length, 0));
  const report = (to: bigint, term: number, index: number | null): void => {
    loop.node.snapshotEnded(to, term, index);
    loop.pump();
  };
  const id = identity.memberId;
  const snapshots = new SnapshotSender({ ...dependencies, id, report, truncation, graceMs: limits?.snapshotGraceMs });
  const logger = dependencies.logger.named("raft");
  const electionTicks = Math.floor(config.electionTimeout / config.heartbeatInterval);
  const loop: RaftLoop = new RaftLoop(
    { ...dependencies, ...parts, truncation, snapshots, logger },
    { ...raftLimits, ...limits, id, electionTicks, preVote: config.preVote, prng, logger },
    {
      hardState: log.hardState ?? { term: 0, vote: none, commit: 0 },
      prevIndex: log.mark.index,
      prevTerm: log.mark.term,
      entries: log.batches,
      appliedIndex: ready.consistentIndex,
      confState: ready.confState ?? log.mark.confState,
    },
  );
  return loop;
}
