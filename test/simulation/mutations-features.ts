/** Mutations of the features around the consensus core. Most bring back a bug that the server once had. */
import { edit, type Mutation } from "./mutation.js";

export const featureMutations: readonly Mutation[] = [
  {
    name: "a full member serves frozen reads",
    rule: "a member that has fallen behind for lack of space serves nothing",
    edits: [edit("server/withdrawal/health", "if (isOffline(current, seen))", "if (false)")],
  },
  {
    name: "a silent peer counts as full",
    rule: "NOSPACE needs the reports of full members in every quorum",
    edits: [edit("server/withdrawal/withdrawal", 'health !== "full"', 'health !== "full" && health !== "unreachable"')],
  },
  {
    name: "a member clears the alarm for its quota instead of that for its disk",
    rule: "a member clears its alarm when it has disk space again",
    edits: [edit("server/cluster/publisher", "diskAlarmIdOf(identity.memberId)", "identity.memberId")],
    test: { file: "src/server/cluster/publisher", name: "never clears another alarm" },
  },
  {
    name: "a full leader waits for its peers to finish starting",
    rule: "a quorum with disk space serves after a restart of all members",
    edits: [edit("server/cluster/leadership-policy", "working.length === 0", "false")],
    test: { file: "src/server/withdrawal/withdrawal", name: "cannot finish starting" },
  },
  {
    name: "a replacement swaps for a member that has only stored entries",
    rule: "a successor has applied the Raft log, and reaches the voters directly",
    edits: [
      edit(
        "server/cluster/replacer",
        "readiness.check(",
        '((member, done) => done(member.name === "" ? "start" : null))(',
      ),
    ],
  },
  {
    name: "a repeated replacement accepts any member at its URL",
    rule: "a replacement reports only its own new member",
    edits: [edit("server/cluster/replacements", "found?.id === id ?", "removed.has(oldId) || found?.id === id ?")],
    firstSeed: 27,
  },
  {
    name: "each member applies its own --max-learners",
    rule: "no local setting decides what a committed entry does",
    edits: [edit("state/membership/membership-store", "context?.maxLearners ?? ", "")],
  },
  {
    name: "a read replica prevents a replacement",
    rule: "a successor does not count toward --max-learners",
    edits: [edit("server/cluster/replacements", "learnersMax + view.members.size + 1", "learnersMax")],
  },
  {
    name: "abandoning removes a successor that has become a voter",
    rule: "abandoning a replacement never removes both members",
    edits: [edit("state/membership/membership-store", "context?.onlyIfLearner &&", "false &&")],
    firstSeed: 63,
  },
  {
    name: "only a joint configuration sends the commit hint",
    rule: "a quorum of the new voters can elect a leader after a promotion",
    edits: [
      edit(
        "raft/candidate",
        "committed: member.log.committed",
        "...(configuration.isJoint && { committed: member.log.committed })",
      ),
    ],
    test: { file: "test/scenario/configurations", name: "the other two elect a leader" },
  },
  {
    name: "a repeated replacement promotes a read replica",
    rule: "a replacement reports only its own new member",
    edits: [
      edit(
        "server/cluster/replacements",
        "found?.id === id ?",
        "(removed.has(oldId) && found?.isLearner) || found?.id === id ?",
      ),
    ],
    test: { file: "src/server/cluster/reconfiguration", name: "accepts only its own successor" },
  },
  {
    name: "a repeated replacement reports a dead successor",
    rule: "a replacement succeeds only with a member that runs",
    edits: [edit("server/cluster/replacements", "this.#isRunning(added.id)", "true")],
    firstSeed: 79,
  },
  {
    name: "a replacement in place cannot continue after the removal",
    rule: "an interrupted command can be repeated",
    edits: [edit("tools/etcdctl/member-join", " || request.inPlace", "")],
    // In the simulation, the leader adds the successor by itself.
    test: { file: "test/e2e/cluster/replace", name: "adds the new member after an interrupted replacement" },
  },
  {
    name: "a repeated --promote adds its learner again",
    rule: "an interrupted command can be repeated",
    edits: [edit("tools/etcdctl/member-join", "await this.#findAdded(name, peerURLs)", "null")],
    firstSeed: 27,
  },
  {
    name: "--promote accepts a member that has only stored entries",
    rule: "a new voter has applied the Raft log",
    edits: [edit("tools/etcdctl/member-join", "if (!(await this.#isReady(added)))", "if (false)")],
    test: { file: "src/tools/etcdctl/member-join", name: "only once it is ready" },
  },
  {
    name: "a read replica prevents a rejoin",
    rule: "a member that rejoins does not count toward --max-learners",
    edits: [
      edit(
        "server/cluster/replacements",
        "this.#replaceInPlace(id, learner, (outcome) => done(outcome, learner))",
        "reconfiguration.remove(id, () => reconfiguration.addMember(learner, this.#options.learnersMax, (o) => done(o, learner)))",
      ),
    ],
    firstSeed: 40,
  },
  {
    name: "a transfer waits for a host that was reset",
    rule: "no wait outlives the peer that it waits for",
    edits: [edit("peer/transfer-timeouts", "connection.setTimeout(this.#ordinaryMs)", "")],
    firstSeed: 10,
  },
  {
    name: "a member rejoins under an ID that is listed as unstarted",
    rule: "a member without its WAL gets a new ID",
    edits: [edit("server/bootstrap/start-decision", "entry.id !== formerId && !mayHaveRun && ", "")],
    test: { file: "src/server/bootstrap/start-decision", name: "has had data" },
  },
  {
    name: "a quarantined member gives up its data",
    rule: "the data of a quarantined member may be the only good copy",
    edits: [edit("server/recovery/recovery-policy", " || isQuarantined()", "")],
    firstSeed: 23,
  },
  {
    name: "a resent proposal is accepted twice",
    rule: "a write takes effect at most once",
    edits: [edit("peer/numbered-proposals", " || number < this.#expected || this.#accepted.has(number)", "")],
  },
  {
    name: "a caller keeps its first permissions",
    rule: "a revoked permission stops working",
    edits: [
      edit(
        "apply/requests/authorizer",
        "this.#rights = this.#auth.rightsOf(identity.user);",
        "this.#rights = identity.rights ??= this.#auth.rightsOf(identity.user);",
      ),
    ],
    firstSeed: 23,
  },
  {
    name: "a drain succeeds before the leader has handed over",
    rule: "a command that reports success has had its effect",
    edits: [edit("server/withdrawal/withdrawal", "if (this.#isDrained && !raft.isLeader)", "if (this.#isDrained)")],
    firstSeed: 78,
  },
];
