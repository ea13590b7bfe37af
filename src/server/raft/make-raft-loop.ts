/** Sets up Raft for a member, with etcd's settings and the state recovered from disk. */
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
  // The lower bound keeps the apply thread busy during the round trip that resumes the stream.
  catchUpBytesMax: Math.max(8 << 20, bufferBytes("pendingEntries")),
};

/** Default size of the Raft log, in bytes, at which it is truncated early. */
const defaultLogBytesMax = bufferBytes("raftLog");
/** Default for `MemberLimits.snapshotGraceMs`. */
const defaultGraceMs = 30_000;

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
  const truncation = new LogTruncation({ snapshotCount, catchupEntries, logBytesMax }, log.mark);
  // The store may have applied conf changes that follow the WAL's last snapshot record.
  if (ready.confState !== null) truncation.confChanged(ready.consistentIndex, ready.confState);
  truncation.appended(log.batches.reduce((sum, { bytes }) => sum + bytes.length, 0));
  const report = (to: bigint, term: number, index: number | null): void => {
    loop.node.snapshotEnded(to, term, index);
    loop.pump();
  };
  const id = identity.memberId;
  const snapshots = new SnapshotSender({ ...dependencies, id, report });
  const logger = dependencies.logger.named("raft");
  const electionTicks = Math.floor(config.electionTimeout / config.heartbeatInterval);
  const catchUpGraceTicks = Math.ceil((limits?.snapshotGraceMs ?? defaultGraceMs) / config.heartbeatInterval);
  const loop: RaftLoop = new RaftLoop(
    { ...dependencies, ...parts, truncation, snapshots, logger },
    { ...raftLimits, ...limits, id, electionTicks, catchUpGraceTicks, preVote: config.preVote, prng, logger },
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
