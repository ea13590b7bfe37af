/** Bugs in the decision about who a member is. The simulation of hosts must detect each. */
import { edit, type Mutation } from "./mutation.js";

const decision = "server/bootstrap/start-decision";
const lostId = "no process acts under an ID whose data it has lost";
const oneCluster = "two clusters do not both serve under one --initial-cluster";
const voters = "nothing automatic removes a running voter, or changes the number of voters";
const prepared = "what an operator has prepared is used";

export const startMutations: readonly Mutation[] = [
  {
    name: "start: a founder takes silence for consent",
    rule: lostId,
    edits: [edit("server/member/peer-service", "start.admits(from)", "true")],
    firstSeed: 84,
  },
  {
    name: "start: a peer reports only applied attributes",
    rule: lostId,
    edits: [edit("server/cluster/used-ids", "this.#published.add(attributes.id)", "")],
    firstSeed: 183,
  },
  {
    name: "start: a leader does not report who has acknowledged entries",
    rule: lostId,
    edits: [edit("server/cluster/used-ids", "log.termAt(match) > 1", "false")],
    firstSeed: 93,
  },
  {
    name: "start: a former leader forgets who has acknowledged its entries",
    rule: lostId,
    edits: [edit("server/cluster/cluster", "this.usedIds.tick();", "")],
    firstSeed: 991240203,
  },
  {
    name: "start: founders ignore a cluster that runs alone",
    rule: oneCluster,
    edits: [
      edit(decision, "configuredId === clusterId || (isListing ? hasQuorum === true : isNamesake)", "false"),
      edit(decision, "response !== undefined && !isCopy", "false"),
    ],
    firstSeed: 15,
  },
  {
    name: "start: a member asks its configured peers only once",
    rule: oneCluster,
    edits: [edit("server/bootstrap/start", "this.#member.stop(verdict.reason)", "")],
    firstSeed: 15,
  },
  {
    name: "start: the host with the lower URL never waits for a rival",
    rule: oneCluster,
    edits: [
      edit(decision, "members.length > 0 || urlsOf(peer)", "urlsOf(peer)"),
      edit(decision, "electionTimeout : isInGrace(facts)", "electionTimeout : false"),
    ],
    firstSeed: 991252248,
  },
  {
    name: "start: any peer's word removes a member that has a leader",
    rule: "a member is removed only on request",
    edits: [edit("server/member/peer-service", "!isLed || id === core.leader", "true")],
    firstSeed: 87,
  },
  {
    name: "start: a leftover volume reports the removals of its installation",
    rule: "a member is removed only on request",
    edits: [
      edit("server/divergence/divergence-check", "caller.claim === null || !areSeparate", "true || !areSeparate"),
    ],
    firstSeed: 72,
  },
  {
    name: "start: --force-new-cluster drops the entries after the commit index",
    rule: "an acknowledged write is never lost",
    edits: [
      edit("server/recovery/force-new-cluster", "const rewritten =", "log.truncateAfter(committed); const rewritten ="),
    ],
    firstSeed: 60,
  },
  {
    name: "start: --force-new-cluster is applied at every start",
    rule: "a reboot does not evict a majority",
    edits: [edit(decision, "if (data.wasForced)", "if (false)")],
    firstSeed: 15,
  },
  {
    name: "start: --force-new-cluster ignores a running majority",
    rule: "a reboot does not evict a majority",
    edits: [edit(decision, "views[0]?.hasQuorum === true || running.length >= quorumOf(voters.length)", "false")],
    firstSeed: 18,
  },
  {
    name: "start: a forced copy contacts the original's peers",
    rule: "a copy does not disturb the original",
    edits: [edit("server/cluster/cluster-view", " && !this.#departed.has(id)", "")],
    firstSeed: 63,
  },
  {
    name: "start: a host that is not listed adds itself",
    rule: voters,
    edits: [
      edit(
        decision,
        "return blocked(facts, notAMember(self));",
        'return view.hasQuorum && view.leaderId ? { kind: "rejoin", former: self, peer: view.peer } : outstanding;',
      ),
      edit("server/recovery/rejoin", "const response = await", "const response = true ? { value: null } : await"),
      edit("server/recovery/rejoin", "peer.clientURLs", '["client"]'),
      edit("server/recovery/rejoin", "{ ID: id });", "{ ID: id }).catch(() => {});"),
    ],
    firstSeed: 9,
  },
  {
    name: "start: a rejection passes for the response of an etcd member",
    rule: voters,
    edits: [
      edit("server/recovery/rejoin", 'if ("error" in response)', "if (false)"),
      edit("server/recovery/rejoin", "response.value !== null", "response.value"),
    ],
    firstSeed: 9,
  },
  {
    name: "start: an empty host replaces the member that runs at its URL",
    rule: voters,
    edits: [edit(decision, "if (occupant !== undefined)", "if (false)")],
    firstSeed: 9,
  },
  {
    name: "start: --resume adds a member after a rejoin",
    rule: voters,
    edits: [
      edit(
        "server/cluster/replacements",
        "inPlace && this.#isVacant(oldId, urls)",
        "inPlace && view.removed.has(oldId)",
      ),
    ],
    firstSeed: 30,
  },
  {
    name: "start: a delayed rejoin removes the new learner",
    rule: voters,
    edits: [
      edit("server/cluster/replacements", "former.id === (formerId ?? former.id)", "true"),
      edit("server/cluster/replacements", "if (this.#isRunning(id))", "if (false)"),
    ],
    firstSeed: 9,
  },
  {
    name: "start: --wait-for-peers replaces a prepared entry",
    rule: prepared,
    edits: [edit(decision, 'entry.name !== "" && (config', "(config")],
    firstSeed: 30,
  },
  {
    name: "start: a successor that loses its disk ends the replacement",
    rule: prepared,
    edits: [edit("server/cluster/replacements", "if (replacement?.newId === id)", "if (false)")],
    firstSeed: 33,
  },
  {
    name: "start: only the proposer adds a successor again that has lost its disk",
    rule: prepared,
    edits: [edit("server/cluster/replacements", ", this.#asSuccessor(replacement.oldId, learner))", ")")],
    firstSeed: 881230842,
  },
  {
    name: "start: --wait-for-peers joins on the word of a minority",
    rule: lostId,
    edits: [edit(decision, "config.waitForPeers && !isEvenVoter(entry, view)", "false")],
    test: { file: "src/server/bootstrap/start-decision", name: "only a quorum can tell" },
  },
  {
    name: "start: --resume trusts a removal that was rejected before a restart",
    rule: voters,
    edits: [edit("state/membership/vacancies", " && ids.delete(nodeId)", "")],
    test: { file: "src/server/cluster/cluster", name: "removal that was rejected" },
  },
  {
    name: "start: --check-membership misses a successor that is yet to be added",
    rule: "a safe start is not refused",
    edits: [edit(decision, "members.length + vacancies", "members.length")],
    firstSeed: 991241823,
  },
  {
    name: "start: a second rejoin cancels the addition of the first",
    rule: prepared,
    edits: [edit("state/membership/vacancies", "[...vacancies, vacancy]", "[vacancy]")],
    firstSeed: 991244865,
  },
  {
    name: "start: --check-membership counts a successor",
    rule: "a safe start is not refused",
    edits: [edit(decision, "sizeMin <= configured.length", "members.length <= configured.length")],
    firstSeed: 45,
  },
  {
    name: "start: a learner votes without the ID of the lineage",
    rule: "a cluster keeps its lineage",
    edits: [edit("server/cluster/readiness", "report.lacksLineage === true", "false")],
    firstSeed: 279,
  },
  {
    name: "start: a pending successor survives --force-new-cluster",
    rule: voters,
    edits: [edit("server/recovery/force-new-cluster", "vacancies > 0", "false")],
    firstSeed: 72,
  },
];
