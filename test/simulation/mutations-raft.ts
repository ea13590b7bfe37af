/**
 * Mutations of `src/raft/`. The exhaustive search also loads many of them: see test/exhaustive/search.test.ts.
 */
import { edit, type Mutation } from "./mutation.js";

type Edits = Mutation["edits"];

/** Names the search from the start state that matches `pattern` as the test that must fail. */
const searchFrom = (pattern: string) => ({ file: "test/exhaustive/search", name: `${pattern}.*: every sequence` });

/** Sends messages of one kind without waiting for the WAL. */
const sentAtOnce = (kind: string): Edits[number] =>
  edit(
    "raft/durability",
    "function dependsOnWal(message) {",
    `function dependsOnWal(message) { if (message.kind === "${kind}") return false;`,
  );

/** The places that compute a quorum, by what it decides. */
const quorumUses = {
  commits: [["raft/leader", "const index = this.#member.configuration.quorumValue("]],
  elections: [["raft/candidate", "const ballot = this.#member.configuration.quorumValue("]],
  reads: [
    ["raft/leader", "const needsRound = configuration.quorumValue("],
    ["raft/leader", "const round = configuration.quorumValue("],
  ],
} as const;

/** Replaces the quorum for one use with `expression`, which is evaluated in `Configuration`. */
const wrongQuorum = (use: keyof typeof quorumUses, expression: string): Edits => [
  edit(
    "raft/configuration",
    "quorumValue(values) {",
    `wrongValue(values) { return ${expression}; } quorumValue(values) {`,
  ),
  ...quorumUses[use].map(([file, call]) => edit(file, call, call.replace("quorumValue", "wrongValue"))),
];

const half =
  "this.#incomingSlots.map((slot) => values[slot]).sort((a, b) => b - a)[Math.max(1, this.#incomingSlots.length >> 1) - 1]";
const newVotersOnly = "majorityValue(this.#incomingSlots, values)";
const oldVotersOnly = "majorityValue(this.isJoint ? this.#outgoingSlots : this.#incomingSlots, values)";

const elections: readonly Mutation[] = [
  {
    name: "vote forgotten at a restart",
    rule: "one vote per term, even across restarts (figure 2)",
    edits: [edit("raft/durability", "this.#term === recovered.term ? recovered.vote : none", "none")],
  },
  {
    name: "vote sent before it is durable",
    rule: "responses wait for the WAL write (figure 2)",
    edits: [sentAtOnce("voteResponse")],
  },
  {
    name: "votes requested before the term is durable",
    rule: "a member leads only in a term that is on its disk",
    edits: [
      sentAtOnce("voteRequest"),
      edit("raft/candidate", "Ballot.Granted && !this.awaitsOwnVote", "Ballot.Granted"),
    ],
  },
  {
    name: "a candidate wins before its own vote is durable",
    rule: "a member sends appends only in a term that is on its disk",
    edits: [edit("raft/candidate", "Ballot.Granted && !this.awaitsOwnVote", "Ballot.Granted")],
    test: { file: "test/scenario/durability", name: "wins only after its own vote" },
  },
  {
    name: "votes for a shorter log",
    rule: "a candidate's log is at least as up to date (§5.4.1)",
    edits: [edit("raft/node", "isFree && this.#member.log.isCoveredBy(request)", "isFree")],
  },
  {
    name: "votes twice in one term",
    rule: "one vote per term (§5.2)",
    edits: [
      edit("raft/node", "const isGranted = isFree && ", "const isGranted = "),
      edit("raft/durability", "if (this.#vote !== none)", "if (false)"),
    ],
  },
  {
    name: "elected by half",
    rule: "an election requires more than half of the voters (§5.2)",
    edits: wrongQuorum("elections", half),
  },
  {
    name: "a duplicated vote counts twice",
    rule: "an election counts each voter once (§5.2)",
    edits: [
      edit(
        "raft/candidate",
        "const slot = this.#member.configuration.slotOf(from);",
        "let slot = this.#member.configuration.slotOf(from); if (this.#ballots[slot] === Ballot.Granted) slot = this.#ballots.indexOf(Ballot.Outstanding);",
      ),
    ],
    test: searchFrom("in an election among five"),
  },
  {
    name: "no heartbeats",
    rule: "a leader sends heartbeats (§5.2)",
    edits: [edit("raft/leader", "this.#isHeartbeatDue = true;", "")],
  },
  {
    name: "a leader renews on a stale quorum confirmation",
    rule: "a leader that may have been deposed confirms its quorum before it renews (thesis §6.4.1)",
    edits: [
      edit(
        "server/leases/lease-keeper",
        "const confirmationValidTimeouts = 0.5;",
        "const confirmationValidTimeouts = 4;",
      ),
    ],
    test: { file: "src/server/leases/lease-keeper", name: "renews for half an election timeout" },
  },
  {
    name: "a leader ignores higher terms",
    rule: "a member that sees a higher term becomes a follower (§5.1)",
    edits: [
      edit(
        "raft/node",
        "if (message.term > this.term) {",
        'if (message.term > this.term) { if (this.#role.kind === "leader") return "ok";',
      ),
    ],
  },
];

const replication: readonly Mutation[] = [
  {
    name: "acknowledge before fsync",
    rule: "a follower acknowledges only durable entries (§5.3)",
    edits: [
      edit(
        "raft/follower",
        "this.#acknowledge(end);",
        "this.#member.ports.send(acknowledgmentOf(this.#member, append.from, end));",
      ),
    ],
  },
  {
    name: "leader counts itself before fsync",
    rule: "a leader counts itself only for durable entries (thesis §10.2.1)",
    edits: [edit("raft/leader", "this.#committableIndex(log.durableIndex)", "this.#committableIndex(log.lastIndex)")],
  },
  {
    name: "a write in flight counts for replaced entries",
    rule: "the durable index covers only entries that the WAL holds",
    edits: [
      edit("raft/durability", "this.#limitWrites(index - 1);", ""),
      edit(
        "raft/durability",
        "this.#log.markDurable(lastIndex);",
        "this.#log.markDurable(Math.min(lastIndex, this.#log.lastIndex));",
      ),
    ],
    test: searchFrom("a deposed leader with writes"),
  },
  {
    name: "commit of entries of old terms",
    rule: "a leader commits by counting only entries of its own term (§5.4.2)",
    edits: [edit("raft/leader", "return index >= this.#firstIndex ? index : 0;", "return index;")],
  },
  {
    name: "half of the voters commit an entry",
    rule: "a quorum is more than half of the voters",
    edits: wrongQuorum("commits", half),
  },
  {
    name: "append without checking the preceding entry",
    rule: "logs match up to the start of an append (§5.3)",
    edits: [
      edit(
        "raft/follower",
        "log.entries.termAt(append.prevIndex) !== append.prevTerm",
        "append.prevIndex > log.lastIndex",
      ),
    ],
  },
  {
    name: "every append truncates the log",
    rule: "an append replaces only conflicting entries (figure 2)",
    edits: [
      edit("raft/follower", "const isKnown = log.entries.termAt(firstIndex) === term;", "const isKnown = false;"),
    ],
  },
  {
    name: "committed entries are truncated",
    rule: "committed entries never change (§5.4)",
    edits: [
      edit("raft/follower", "const isKnown = log.entries.termAt(firstIndex) === term;", "const isKnown = false;"),
      edit("raft/follower", "if (append.prevIndex < commitIndex)", "if (append.prevIndex + 3 < commitIndex)"),
      edit("raft/raft-log", 'fail("truncation of committed entries", ', "void ("),
    ],
  },
  {
    name: "heartbeats commit entries that a follower may lack",
    rule: "a heartbeat's commit index does not exceed the follower's match index (§5.3)",
    edits: [
      edit("raft/follower-stream", "Math.min(member.log.commitIndex, this.#matchIndex)", "member.log.commitIndex"),
    ],
  },
];

const reads: readonly Mutation[] = [
  {
    name: "ReadIndex without a quorum",
    rule: "a leader confirms its leadership before it serves a read (thesis §6.4)",
    edits: [
      edit("raft/leader", "const needsRound = configuration.quorumValue(values) === 0;", "const needsRound = false;"),
    ],
    firstSeed: 158,
  },
  {
    name: "ReadIndex before a commit in the current term",
    rule: "a new leader knows the commit index only after committing in its term (thesis §6.4)",
    edits: [
      edit("raft/leader", "Math.max(log.commitIndex, this.#firstIndex)", "log.commitIndex"),
      edit("raft/leader", "if (log.commitIndex < this.#firstIndex)", "if (false)"),
    ],
    test: { file: "test/scenario/reads", name: "a read waits for the new leader" },
  },
  {
    name: "a follower's ReadIndex counts as a quorum",
    rule: "the requester confirms a read only if it forms a quorum with the leader",
    edits: [edit("raft/leader", "const needsRound = ", "const needsRound = witness === null && ")],
    test: searchFrom("reads in a minority"),
  },
  {
    name: "an earlier round of heartbeats confirms a read",
    rule: "a read is confirmed only by heartbeats that were sent after it arrived (thesis §6.4)",
    edits: [edit("raft/pending-reads", "const round = decodeReadContext(context);", "const round = this.#sentRound;")],
    test: searchFrom("a second read"),
  },
];

const configurations: readonly Mutation[] = [
  {
    name: "a leader of two voters commits its own removal",
    rule: "the last voter can lead",
    edits: [edit("raft/leader", "this.transferTo(staying[0]);", "log.commit(index);")],
    test: searchFrom("the removal of the leader of two"),
  },
  {
    name: "the removal of the only peer is committed before the WAL records that",
    rule: "the last voter can lead",
    edits: [edit("raft/leader", "durability.saveCommitAhead(index);", "log.commit(index);")],
    test: searchFrom("the removal of the follower of two"),
  },
  {
    name: "a configuration change is applied ahead of the WAL",
    rule: "a member applies only configuration changes that are durable in its own WAL",
    edits: [edit("raft/raft-log", "if (this.#changes[i] > this.#durableIndex)", "if (false)")],
    test: { file: "test/scenario/durability", name: "not applied ahead of the WAL" },
  },
  {
    name: "Raft still counts a removed member",
    rule: "a removed member does not count toward the quorum",
    edits: [
      edit(
        "raft/node",
        "this.#member.adopt(confState);",
        "this.#member.adopt({ ...confState, voters: [...new Set([...this.confState.voters, ...confState.voters])] });",
      ),
    ],
  },
  {
    name: "learners count toward the quorum",
    rule: "learners do not vote (thesis §4.2.1)",
    edits: [
      edit(
        "raft/configuration",
        "this.#incomingSlots = state.voters.map(",
        "this.#incomingSlots = [...state.voters, ...state.learners].map(",
      ),
    ],
  },
  {
    name: "config changes overlap",
    rule: "one change at a time (thesis §4.1)",
    edits: [edit("raft/leader", "(log.hasPendingChange ? 0 : 1)", "1")],
  },
  {
    name: "a member campaigns before it has applied a committed change",
    rule: "a candidate's configuration is at most one change old",
    edits: [
      edit("raft/node", " || log.hasCommittedChange", ""),
      edit(
        "raft/node",
        'fail("campaigned before a committed change was applied", { index });',
        "return this.#member.adopt(confState), void this.#follow(none);",
      ),
    ],
    test: searchFrom("neither of two removals"),
  },
  {
    name: "one half of a joint configuration decides",
    rule: "both halves must agree (thesis §4.3)",
    edits: [edit("raft/configuration", "return this.isJoint ? Math.min(", "return false ? Math.min(")],
    firstSeed: 18,
  },
  ...(["commits", "elections", "reads"] as const).flatMap((use) =>
    Object.entries({ old: newVotersOnly, new: oldVotersOnly }).map(([ignored, expression]) => ({
      name: `${use} ignore the ${ignored} voters of a joint configuration`,
      rule: "a quorum is a majority of both sets of voters (thesis §4.3)",
      edits: wrongQuorum(use, expression),
      test: searchFrom("a joint configuration that"),
    })),
  ),
];

const snapshots: readonly Mutation[] = [
  {
    name: "snapshot acknowledged before its mark is durable",
    rule: "acknowledged data is durable (§5.3, §7)",
    edits: [
      edit(
        "raft/follower",
        "this.#acknowledge(log.commitIndex);",
        "member.ports.send(acknowledgmentOf(member, this.#leader, log.commitIndex));",
      ),
    ],
  },
  {
    name: "an older snapshot is accepted",
    rule: "a snapshot never discards committed entries (§7)",
    edits: [
      edit(
        "raft/follower",
        "snapshot.index > log.commitIndex &&",
        "log.entries.termAt(snapshot.index) !== snapshot.term &&",
      ),
      edit("raft/raft-log", 'fail("snapshot of committed entries", ', "void ("),
    ],
    test: { file: "test/scenario/snapshots", name: "already compacted" },
  },
  {
    name: "the configuration from before a snapshot is kept",
    rule: "a snapshot replaces all of the state (§7)",
    edits: [edit("raft/follower", "member.adopt(snapshot.confState);", "")],
  },
  {
    name: "a write in flight counts for entries that a snapshot has replaced",
    rule: "the durable index covers only entries that the WAL holds",
    edits: [edit("raft/durability", "this.#limitWrites(this.#log.commitIndex);", "")],
    test: searchFrom("a snapshot with a new configuration"),
  },
  {
    name: "entries are applied before the snapshot that precedes them is durable",
    rule: "entries are applied in order, after the snapshot (§7)",
    edits: [edit("raft/raft-log", "if (!this.#isSnapshotDurable)", "if (false)")],
    test: searchFrom("a snapshot in flight"),
  },
];

const catchUpTest = (name: string) => ({ file: "test/scenario/catch-up", name });

const catchUps: readonly Mutation[] = [
  {
    name: "catch-up: a read's entries are sent for a later position",
    rule: "an append holds the leader's entries at its indexes (§3.5)",
    edits: [
      edit(
        "raft/catch-up",
        "this.#entries = null;\n        if (this.#pendingRead",
        `if (entries !== null && index > entries.lastIndex) {
          const [stale] = entries.slice(entries.lastIndex, entries.lastIndex);
          entries.push(stale.at(stale.term, entries.lastIndex + 1));
          return this.entriesAt(index);
        }
        this.#entries = null; if (this.#pendingRead`,
      ),
    ],
  },
  {
    name: "catch-up: a read is trusted to start at the requested entry",
    rule: "a read that returns other entries counts as failed",
    edits: [
      edit("raft/catch-up", "batch.firstIndex !== nextIndex || ", ""),
      edit(
        "raft/catch-up",
        "this.#entries.push(batch);",
        "this.#entries.push(batch.at(batch.term, this.#entries.lastIndex + 1));",
      ),
    ],
    test: { file: "test/scenario/catch-up", name: "a read that returns a later entry" },
  },
  {
    name: "catch-up: entries that have left memory get the latest term",
    rule: "an append states the term of the entry before it (§3.5)",
    edits: [edit("raft/wal-prefix", "this.runAt(index)?.term ?? unknownTerm", "this.#runs.at(-1).term")],
  },
  {
    name: "catch-up: the WAL is released although Raft still reads it",
    rule: "the WAL keeps the entries that a follower needs",
    edits: [edit("server/raft/raft-loop", "Math.min(unneededIndex, markIndex, ", "Math.min(markIndex, ")],
  },
  {
    name: "catch-up: overwritten entries are accepted from the WAL",
    rule: "an index and a term identify an entry (§3.5)",
    edits: [edit("raft/catch-up", " || batch.term !== term", "")],
    test: catchUpTest("returns an overwritten entry"),
  },
  {
    name: "catch-up: a backlog pauses a voter",
    rule: "backpressure costs no commit",
    edits: [edit("raft/catch-up", "return !this.#member.configuration.isVoter(this.#to)", "return true")],
    test: catchUpTest("the quorum needs"),
  },
];

export const raftMutations: readonly Mutation[] = [
  ...elections,
  ...replication,
  ...reads,
  ...configurations,
  ...snapshots,
  ...catchUps,
];
