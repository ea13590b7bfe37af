/**
 * Linearizable reads without log entries (ReadIndex, thesis §6.4). The leader records its commit index, and returns it
 * to the requester once a quorum has confirmed its leadership.
 */
import type { EntryBatch } from "../platform/base/index.js";
import { MessageType, type Message } from "./message.js";
import type { Raft } from "./raft.js";
import { decodeReadContext } from "./read-context.js";
import { pendingReadsMax } from "./read-only.js";
import { broadcastHeartbeat } from "./replication.js";

/** Handles a read request that this member made or that a follower forwarded. */
export function handleReadIndex(raft: Raft, m: Message): void {
  // Until an entry of this term is committed, the commit index may be lower than writes already acknowledged to
  // clients. etcd lets a single voter respond even then, and so serves stale data after a crash that lost the commit
  // index.
  if (!raft.committedInTerm) {
    if (raft.earlyReads.length < pendingReadsMax) raft.earlyReads.push(m);
    return;
  }
  startRead(raft, m);
}

/** Resumes the reads that were waiting for the first commit of this term. */
export function releaseEarlyReads(raft: Raft): void {
  if (raft.earlyReads.length === 0 || !raft.committedInTerm) return;
  const early = raft.earlyReads;
  raft.earlyReads = [];
  for (const m of early) startRead(raft, m);
}

function startRead(raft: Raft, m: Message): void {
  const { readOnly, log } = raft;
  const needsNoHeartbeats = raft.tracker.isOnlyVoter(raft.id) || isConfirmedByRequester(raft, m);
  if (needsNoHeartbeats || raft.config.readOnlyOption === "leaseBased") {
    respondToRead(raft, m.from, m.entries, log.committed);
    return;
  }
  if (readOnly.full) return;
  readOnly.add({ from: m.from, request: m.entries, index: log.committed });
  readOnly.acknowledge(raft.id, readOnly.position);
  broadcastHeartbeat(raft);
}

/**
 * Returns whether the leader and the requesting follower form a quorum that was in this term after the read began. The
 * follower states its term in the request, and the leader is in that term now. No later leader can have been elected
 * before the read began, so heartbeats are unnecessary. With three voters, that applies to every follower's read.
 */
function isConfirmedByRequester(raft: Raft, m: Message): boolean {
  if (m.logTerm !== raft.term) return false;
  return raft.tracker.quorumValue((id) => (id === raft.id || id === m.from ? 1 : 0)) === 1;
}

/**
 * Returns the position up to which a heartbeat response acknowledges reads: 0 if it acknowledges none, -1 if the
 * position is malformed or was never sent.
 */
export function readPosition(raft: Raft, m: Message): number {
  if (m.context === null || m.context.length === 0) return 0;
  const position = decodeReadContext(m.context);
  return position > raft.readOnly.position ? -1 : position;
}

/**
 * Records that `from` still follows this leader as of the read at `position`, and responds to the reads that a quorum
 * has now acknowledged.
 */
export function acknowledgeReads(raft: Raft, from: bigint, position: number): void {
  const { readOnly } = raft;
  readOnly.acknowledge(from, position);
  const reached = raft.tracker.quorumValue((id) => readOnly.acknowledgedBy(id));
  for (const read of readOnly.releaseTo(Math.min(reached, readOnly.position))) {
    respondToRead(raft, read.from, read.request, read.index);
  }
}

function respondToRead(raft: Raft, from: bigint, request: readonly EntryBatch[], index: number): void {
  if (from === raft.id) {
    raft.readStates.push({ index, context: request[0]!.bytes });
  } else {
    raft.send({ type: MessageType.ReadIndexResp, to: from, index, entries: request });
  }
}
