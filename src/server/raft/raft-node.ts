/** Sets up Raft for a member, with etcd's settings and the state recovered from disk. */
import { totalmem } from "node:os";
import { bufferBytes, fail, memoryBudget } from "../../platform/base/index.js";
import { ConfChangeTransition, none, RawNode, type ConfChangeV2, type Snapshot } from "../../raft/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import { LogTruncation } from "../disk/log-truncation.js";
import type { MemberState, MemberDependencies, RaftLimits } from "../member/member-dependencies.js";
import { RaftLoop, type RaftLoopOptions } from "./raft-loop.js";
import type { ConfChangeType, ConfState } from "../../proto/index.js";
import { SnapshotSender } from "./snapshot-sender.js";

/**
 * etcd's limits, except for `maxApplyingSize`: a round trip to the apply thread takes milliseconds, so etcd's value
 * would limit throughput.
 */
const raftLimits: RaftLimits = {
  maxSizePerMessage: 1 << 20,
  maxInflightMessages: 512,
  maxApplyingSize: bufferBytes(64 << 20),
};

/** Default size of the Raft log, in bytes, at which it is truncated early. */
const defaultLogBytesMax = bufferBytes(256 << 20);
/**
 * Memory available to the process. Up to a quarter of it may hold Raft entries that followers will need after the
 * snapshot that they are receiving, while writes continue.
 */
const memoryBytes = Math.min(totalmem(), memoryBudget().limitBytes);
/** Under a low limit, the other budgets leave room for only half as much. */
const receiversShare = memoryBudget().bufferShare < 1 ? 1 / 8 : 1 / 4;
const receiversBytesMax = Math.max(defaultLogBytesMax, Math.min(2 ** 31, memoryBytes * receiversShare));
/**
 * Maximum bytes of unapplied entries on a leader; further proposals are dropped. etcd has no such limit. Without it,
 * proposals forwarded to a leader whose apply thread has stalled would exhaust its memory. The lower bound has room
 * for the backlogs of seven members with the smallest memory limit.
 */
const maxUncommittedSize = Math.max(48 << 20, bufferBytes(256 << 20));

/** Creates the Ready loop together with its RawNode, log truncation and snapshot sender. */
export function makeRaftLoop(
  dependencies: MemberDependencies,
  state: MemberState,
  parts: Pick<RaftLoopOptions, "waiters" | "ids" | "listener">,
): RaftLoop {
  const { config, identity, logger, apply, limits } = dependencies;
  const { snapshotCount, snapshotCatchupEntries: catchupEntries } = config;
  const { log, ready } = state;
  const logBytesMax = Math.min(state.logBytesMax ?? Infinity, defaultLogBytesMax);
  const truncation = new LogTruncation(
    { snapshotCount, catchupEntries, logBytesMax, receiversBytesMax: limits?.receiversBytesMax ?? receiversBytesMax },
    log.mark,
  );
  // The store may have applied conf changes that follow the WAL's last snapshot record.
  if (ready.confState !== null) truncation.confChanged(ready.consistentIndex, ready.confState);
  const node: RawNode = makeRawNode(dependencies, state, () =>
    truncation.snapshotAt(Math.min(apply.progress.flushedIndex, node.appliedIndex), node),
  );
  const report = (id: bigint, delivered: boolean): void => {
    node.reportSnapshot(id, delivered);
    loop.pump();
  };
  const snapshots = new SnapshotSender({ ...dependencies, report, truncation, graceMs: limits?.snapshotGraceMs });
  const hardState = log.hardState ?? { term: 0, vote: none, commit: 0 };
  const loop: RaftLoop = new RaftLoop(
    {
      ...dependencies,
      ...parts,
      id: identity.memberId,
      node,
      truncation,
      snapshots,
      logger: logger.named("raft"),
    },
    { ...hardState, commit: Math.max(hardState.commit, ready.consistentIndex) },
  );
  truncation.appended(log.batches.reduce((sum, { bytes }) => sum + bytes.length, 0));
  return loop;
}

/** Returns the options that select the variant of the Raft protocol that members run. */
export function raftProtocolOptions(preVote: boolean) {
  return {
    heartbeatTicks: 1,
    preVote,
    staggerElections: preVote,
    checkQuorum: true,
    omitRepeatedAcknowledgments: true,
    countReadRequester: true,
    pipelineToPredecessor: true,
    announceReplicatedIndex: true,
    asyncStorageWrites: true,
  } as const;
}

function makeRawNode(
  { config, identity, logger, prng, limits = raftLimits }: MemberDependencies,
  { log, ready }: MemberState,
  snapshot: () => Snapshot | null,
): RawNode {
  return new RawNode({
    id: identity.memberId,
    electionTicks: Math.floor(config.electionTimeout / config.heartbeatInterval),
    ...raftProtocolOptions(config.preVote),
    ...limits,
    maxUncommittedSize,
    maxInflightBytes: memoryBudget().backlogBytesMax,
    prng,
    logger: logger.named("raft"),
    snapshot,
    initialState: {
      hardState: log.hardState,
      confState: ready.confState ?? log.mark.confState,
      prevIndex: log.mark.index,
      prevTerm: log.mark.term,
      entries: log.batches,
      applied: ready.consistentIndex,
    },
  });
}

/**
 * Applies the apply thread's outcome of a conf change to Raft, and verifies that Raft's configuration then equals the
 * stored one.
 */
export function applyConfChange(node: RawNode, event: Extract<ApplyEvent, { type: "confChange" }>): ConfState {
  // Raft may have restored a snapshot with a newer configuration in the meantime.
  const isOld = event.index <= node.confIndex;
  const confState = node.applyConfChange(confChangeOf(event), event.index);
  const inForce = confStateText(confState);
  const stored = confStateText(event.confState);
  if (!isOld && inForce !== stored) fail("Raft's configuration differs from the stored one", { inForce, stored });
  return confState;
}

function confStateText({ voters, learners, votersOutgoing, learnersNext }: ConfState): string {
  const lists = [voters, learners, votersOutgoing, learnersNext];
  return lists.map((ids) => ids.map((id) => id.toString(16)).join()).join(";");
}

/** Converts the event to a conf change. A rejected change gets no node ID, which makes it a no-op in Raft. */
function confChangeOf({ accepted, nodeId, changeType }: Extract<ApplyEvent, { type: "confChange" }>): ConfChangeV2 {
  const type = changeType as ConfChangeType;
  return { transition: ConfChangeTransition.Auto, changes: [{ type, nodeId: accepted ? nodeId : none }] };
}
