/** Advice that changes the membership. It must not cancel a replacement, or give a read replica a vote by accident. */
import { isSeenByPeers, isUp, predecessorOf, serverOf, type ClusterState, type MemberState } from "../state.js";
import { namesOf, rollingRestart, type Finding } from "./check.js";

const memberCommand = (verb: string, { id }: MemberState, flags = ""): string =>
  `\`etcdctl member ${verb} ${id?.toString(16)}${flags && ` ${flags}`}\``;

/** Returns the command that removes a learner. Unlike a removal, --abandon fails if it has just become a voter. */
export function learnerRemoval(state: ClusterState, learner: MemberState): string {
  const old = predecessorOf(state, learner);
  return old === undefined ? memberCommand("remove", learner) : memberCommand("replace", old, "--abandon");
}

function learnerLimitStep({ members }: ClusterState): string {
  const count = members.filter(({ isLearner }) => isLearner).length;
  return count === 0 ? "" : ` If there are too many learners, ${rollingRestart(`--max-learners=${count + 1}`)}.`;
}

/** Returns what to do about a member that is down, and that a restart does not bring back. */
export function lostMemberStep(state: ClusterState, member: MemberState): string {
  const { name, isLearner, replacedBy, endpoint } = member;
  if (replacedBy !== undefined) return `Do not remove ${name}: that would cancel its replacement, which removes it.`;
  if (isLearner && endpoint === "")
    return `The learner ${name} has yet to start, and may be taking the place of a voter. Only if it is no longer wanted, run ${learnerRemoval(state, member)}.`;
  const condition = `Only if the data of ${name} is lost`;
  if (isLearner) return `${condition}, run ${learnerRemoval(state, member)}, and repeat the command that added it.`;
  if (predecessorOf(state, member) !== undefined) return `Do not remove ${name}: it already votes in a replacement.`;
  return state.members.filter(isUp).every((each) => serverOf(each)?.name === "etcd-ts")
    ? `${condition}, run ${memberCommand("replace", member, "--peer-urls=URL")}, and start a new member at that URL with the settings that it prints.`
    : `${condition}, run ${memberCommand("remove", member)} and add a new member.${learnerLimitStep(state)}`;
}

export function addVoterSteps(state: ClusterState): string {
  const learners = state.members.filter(({ isLearner }) => isLearner);
  const candidate = learners.find(({ isReplica }) => !isReplica);
  if (candidate !== undefined)
    return `If ${candidate.name} is meant to vote, run ${memberCommand("promote", candidate)} once it has caught up.`;
  const replicas = learners.length === 0 ? "" : `Read replicas do not vote: ${namesOf(learners)}. `;
  return `${replicas}Run \`etcdctl member add NAME --learner --peer-urls=URL\` for a new host, start the member, and run doctor again.${learnerLimitStep(state)}`;
}

export function replacementFinding(state: ClusterState, old: MemberState): Finding {
  const added = state.members.find(({ id }) => id === old.replacedBy);
  const summary = `${old.name} is being replaced by member ${old.replacedBy!.toString(16)}`;
  const finding = { id: "replacement-in-progress", severity: "info", summary } as const;
  if (added?.isLearner !== true) {
    const fix =
      "Stop no member: the cluster completes the replacement as soon as the old and the new voters each have a quorum.";
    return { ...finding, evidence: [added ? "the new member is a voter" : "the new member has been removed"], fix };
  }
  const isRunning = isUp(added) || isSeenByPeers(state, added);
  const step = isRunning
    ? "Wait for the new member. If you repeat the command that began the replacement, it shows which step is missing."
    : "Start the new member. If you repeat the command that began the replacement, it prints the settings again.";
  return {
    ...finding,
    evidence: [
      `the new member is still a learner, and is ${isRunning ? "running" : "not connected"}`,
      ...(added.lag.value ? [`it has ${added.lag.value} committed entries left to apply`] : []),
    ],
    fix: `${step} Once it has caught up, the cluster promotes it and removes ${old.name}. To abandon the replacement instead, run ${learnerRemoval(state, added)}.`,
  };
}
