/**
 * Leader election: when a member campaigns, how it requests votes, and how it responds to vote requests (paper §5.2,
 * §5.4.1; thesis §3.10, §9.6).
 */
import { MessageType, type Message } from "./message.js";
import type { Raft } from "./raft.js";
import { none, Role } from "./types.js";

/**
 * PreElection requests pre-votes without incrementing the term. Transfer skips the pre-vote and overrides the leader's
 * lease, because the leader itself requested the election.
 */
export const CampaignType = { PreElection: 0, Election: 1, Transfer: 2 } as const;
export type CampaignType = (typeof CampaignType)[keyof typeof CampaignType];

/** Number of ticks between the campaigns of consecutive followers after their leader has exited or gone silent. */
const staggerTicks = 2;

/** The context of vote requests that result from a leadership transfer. The text is the same as in etcd. */
const transferContext = new TextEncoder().encode("CampaignTransfer");

/** Returns whether a vote request's context marks it as part of a leadership transfer. */
function isTransfer(context: Uint8Array | null): boolean {
  if (context === null || context.length !== transferContext.length) return false;
  return context.every((byte, i) => byte === transferContext[i]);
}

/** Returns the voters other than the leader, sorted by ID. This is the order in which they campaign. */
function campaignOrder({ lead, tracker }: Raft): bigint[] {
  return tracker.voterIds().filter((id) => id !== lead);
}

/**
 * Returns the number of ticks without a message from a leader after which this member campaigns. A member that knows no
 * leader, as after a failed campaign, uses the randomized timeout.
 */
export function electionTimeout(raft: Raft): number {
  const { config, id, lead } = raft;
  if (config.staggerElections !== true || lead === none) return raft.randomizedElectionTimeout;
  // Even the first follower waits `staggerTicks` extra, so that the leader's lease has also expired on its peers, whose
  // ticks are not aligned with its own.
  return config.electionTicks + staggerTicks * (1 + campaignOrder(raft).indexOf(id));
}

/** Starts a campaign, with a pre-vote phase if that is configured. */
export function startCampaign(raft: Raft): void {
  hup(raft, raft.config.preVote ? CampaignType.PreElection : CampaignType.Election);
}

/** Starts a campaign if this member is eligible. */
export function hup(raft: Raft, type: CampaignType): void {
  const fields = { member: raft.id.toString(16), term: raft.term };
  if (raft.role === Role.Leader) return;
  if (!raft.promotable) {
    raft.logger.warn("cannot campaign: unpromotable", fields);
    return;
  }
  // A committed configuration change affects the next election, so it must be applied first (thesis §4.1).
  if (raft.log.hasUnappliedConfChange()) {
    raft.logger.warn("cannot campaign: configuration changes are pending", fields);
    return;
  }
  raft.logger.info("starting a new election", fields);
  campaign(raft, type);
}

/**
 * Called when the leader's process has exited, so that followers need not wait for the election timeout.
 *
 * To avoid split votes, the followers campaign one after another in ID order, two ticks apart (the first tick may be
 * short). The first follower campaigns immediately. A follower that ignored a pre-vote request before it noticed the
 * exit responds now, as if the request had been delayed, and campaigns last.
 *
 * Does nothing without pre-vote, because a member that is wrong about the exit would then depose a live leader.
 */
export function leaderExited(raft: Raft): void {
  const { config, ignoredPreVote, lead, log } = raft;
  if (raft.role !== Role.Follower || lead === none) return;
  if (!config.preVote || config.readOnlyOption === "leaseBased") return;
  const order = campaignOrder(raft);
  let rank = order.indexOf(raft.id);
  raft.lead = none;
  raft.ignoredPreVote = null;
  if (ignoredPreVote !== null) {
    const { message } = ignoredPreVote;
    handleVote(raft, message);
    if (log.isUpToDate(message.index, message.logTerm)) rank = order.length;
  }
  if (rank === 0) startCampaign(raft);
  raft.electionElapsed = raft.randomizedElectionTimeout - staggerTicks * (rank > 0 ? rank : order.length);
}

/**
 * Becomes a candidate or pre-candidate and requests a vote from every voter. The member's own vote, like any other,
 * counts only once it is durable.
 *
 * Vote requests wait until the term, the vote and the log that they describe are durable. A candidate that won before
 * then could lose them in a crash, win the same term again, and write different entries at the same indexes. It is not
 * enough to wait before leading: a vote that was granted for the lost log could arrive in the second campaign. A
 * pre-vote changes no state, so it need not wait.
 */
export function campaign(raft: Raft, type: CampaignType): void {
  const pre = type === CampaignType.PreElection;
  if (pre) raft.becomePreCandidate();
  else raft.becomeCandidate();
  const term = pre ? raft.term + 1 : raft.term;
  const context = type === CampaignType.Transfer ? transferContext : null;
  const index = raft.log.lastIndex;
  const logTerm = raft.log.lastTerm;
  for (const to of raft.tracker.voterIds()) {
    if (to === raft.id) {
      raft.sendAfterAppend({ type: pre ? MessageType.PreVoteResp : MessageType.VoteResp, to, term });
    } else if (pre) {
      raft.send({ type: MessageType.PreVote, to, term, index, logTerm });
    } else {
      raft.sendAfterAppend({ type: MessageType.Vote, to, term, index, logTerm, context });
    }
  }
}

/**
 * Returns whether to ignore a vote request with a higher term because this member has heard from a leader within the
 * election timeout. This keeps removed or partitioned members from disrupting the cluster (paper §6, thesis §4.2.3).
 */
export function isVoteBlockedByLease(raft: Raft, m: Message): boolean {
  if (m.type !== MessageType.Vote && m.type !== MessageType.PreVote) return false;
  if (!raft.config.checkQuorum || isTransfer(m.context)) return false;
  return raft.lead !== none && raft.electionElapsed < raft.config.electionTicks;
}

/** Responds to Vote and PreVote. Learners vote too, because the candidate may already know that they were promoted. */
export function handleVote(raft: Raft, m: Message): void {
  const pre = m.type === MessageType.PreVote;
  const type = pre ? MessageType.PreVoteResp : MessageType.VoteResp;
  const mayVote = raft.vote === m.from || (raft.vote === none && raft.lead === none) || (pre && m.term > raft.term);
  if (!mayVote || !raft.log.isUpToDate(m.index, m.logTerm)) {
    raft.logger.info("rejected vote", { candidate: m.from.toString(16), term: raft.term });
    raft.sendAfterAppend({ type, to: m.from, reject: true });
    return;
  }
  raft.logger.info("cast vote", { candidate: m.from.toString(16), term: m.term });
  // Respond with the request's term, not the local one. A pre-candidate would discard a response with the local term as
  // stale.
  raft.sendAfterAppend({ type, to: m.from, term: m.term });
  if (pre) {
    // If two members request pre-votes at the same time, the one with the higher ID yields. Otherwise both would win
    // the pre-vote and then split the vote.
    const yields = raft.role === Role.PreCandidate && raft.config.staggerElections === true && m.from < raft.id;
    if (yields) raft.becomeFollower(raft.term, none);
    return;
  }
  raft.electionElapsed = 0;
  raft.castVote(m.from);
}
