/**
 * The follower role (paper §5.2): responds to the leader and forwards requests to it. A follower campaigns when the
 * leader goes silent.
 */
import { handleAppend, handleHeartbeat, handleSnapshot } from "./append.js";
import { CampaignType, hup } from "./election.js";
import { blankMessage, MessageType, type Message } from "./message.js";
import type { Raft, StepResult } from "./raft.js";
import { none } from "./types.js";

export function stepFollower(raft: Raft, m: Message): StepResult {
  switch (m.type) {
    case MessageType.Prop:
      return forwardProposal(raft, m);
    case MessageType.App:
      noteLeaderContact(raft, m);
      return handleAppend(raft, m);
    case MessageType.Heartbeat:
      noteLeaderContact(raft, m);
      return handleHeartbeat(raft, m);
    case MessageType.Snap:
      noteLeaderContact(raft, m);
      return handleSnapshot(raft, m);
    case MessageType.TransferLeader:
      return forwardTransfer(raft, m);
    case MessageType.TimeoutNow:
      // The leader requested this election, so the member is not recovering from a partition and can skip the pre-vote
      // (thesis §3.10).
      hup(raft, CampaignType.Transfer);
      if (raft.config.pipelineToPredecessor === true) raft.predecessor = m.from;
      return "ok";
    case MessageType.ReadIndex:
      // Without a leader the request is dropped, and the requester retries.
      if (raft.lead !== none) forward(raft, m);
      return "ok";
    case MessageType.ReadIndexResp:
      raft.readStates.push({ index: m.index, context: m.entries[0]!.bytes });
      return "ok";
    case MessageType.ForgetLeader:
      // With lease-based reads, voting for another member during the lease would let two leaders serve reads (thesis
      // §6.4.1).
      if (raft.config.readOnlyOption !== "leaseBased") raft.lead = none;
      return "ok";
    default:
      return "ok";
  }
}

function noteLeaderContact(raft: Raft, m: Message): void {
  raft.electionElapsed = 0;
  raft.lead = m.from;
}

function forwardProposal(raft: Raft, m: Message): StepResult {
  if (raft.lead === none) return "noLeader";
  if (raft.config.disableProposalForwarding === true) return "forwardingDisabled";
  forward(raft, m);
  return "ok";
}

/** Forwards a proposal or read to the leader, under the original sender's ID and without a term. */
function forward(raft: Raft, { type, from, entries }: Message): void {
  const forwarded = blankMessage(type, from, raft.lead, 0);
  forwarded.entries = entries;
  // See `isConfirmedByRequester`. The term is not in `term`, because etcd panics if it forwards a request that has one.
  const isOwnRead = type === MessageType.ReadIndex && from === raft.id;
  if (isOwnRead && raft.config.countReadRequester === true) forwarded.logTerm = raft.term;
  raft.messages.push(forwarded);
}

function forwardTransfer(raft: Raft, m: Message): StepResult {
  if (raft.lead === none) {
    raft.logger.info("no leader; dropping leader transfer", { term: raft.term });
    return "ok";
  }
  raft.send({ ...m, to: raft.lead, term: raft.term });
  return "ok";
}
