/**
 * Deliberate violations of the server's correctness rules, expressed as text replacements in the compiled files. The
 * simulation must detect each of them: `npm run mutants`.
 */

import { edit, type Mutation } from "./mutation.js";
import { fixedBugMutations } from "./mutations-fixed-bugs.js";
import { stateMutations } from "./mutations-state.js";

const raftMutations: readonly Mutation[] = [
  {
    name: "vote not persisted",
    rule: "term and vote are durable before they take effect (figure 2)",
    edits: [edit("server/raft/raft-loop", "if (entries.length > 0 || voteChanged)", "if (entries.length > 0)")],
  },
  {
    name: "vote forgotten at a restart",
    rule: "one vote per term, even across restarts (figure 2)",
    edits: [edit("raft/raft", "this.#vote = hardState?.vote ?? none;", "this.#vote = none;")],
  },
  {
    name: "vote sent before it is durable",
    rule: "responses wait for the WAL write (figure 2)",
    edits: [
      edit(
        "raft/election",
        "raft.sendAfterAppend({ type, to: m.from, term: m.term });",
        "raft.send({ type, to: m.from, term: m.term });",
      ),
    ],
  },
  {
    name: "acknowledge before fsync",
    rule: "a follower acknowledges only durable entries (§5.3)",
    edits: [
      edit(
        "raft/append",
        "raft.acknowledge(m.from, lastNew);",
        "raft.send({ type: MessageType.AppResp, to: m.from, index: lastNew });",
      ),
    ],
  },
  {
    name: "leader counts itself before fsync",
    rule: "a leader counts itself only for durable entries (thesis §10.2.1)",
    edits: [
      edit(
        "raft/raft",
        "this.acknowledge(this.id, this.log.lastIndex);",
        "this.tracker.progressOf(this.id).maybeUpdate(this.log.lastIndex); this.acknowledge(this.id, this.log.lastIndex);",
      ),
    ],
  },
  {
    name: "writes count as durable immediately",
    rule: "nothing counts as durable until the WAL reports it",
    edits: [
      edit(
        "server/raft/raft-loop",
        "if (this.#durableToken === this.#token)",
        "this.#durableToken = this.#token;\n        if (true)",
      ),
    ],
  },
  {
    name: "acknowledgment tied to the previous write",
    rule: "the WAL's thread sends an acknowledgment only after the write that it covers",
    edits: [
      edit(
        "server/raft/raft-loop",
        "acknowledgeWhenDurable(response, this.#token,",
        "acknowledgeWhenDurable(response, this.#token - 1,",
      ),
    ],
  },
  {
    name: "commit of entries of old terms",
    rule: "a leader commits by counting only entries of its own term (§5.4.2)",
    edits: [edit("raft/raft", "if (!this.log.matches(index, this.#term))", "if (false)")],
  },
  {
    name: "votes for a shorter log",
    rule: "a candidate's log is at least as up to date (§5.4.1)",
    edits: [edit("raft/election", "if (!mayVote || !raft.log.isUpToDate(m.index, m.logTerm)) {", "if (!mayVote) {")],
  },
  {
    name: "votes twice in one term",
    rule: "one vote per term (§5.2)",
    edits: [
      edit("raft/election", "if (!mayVote || ", "if ("),
      edit("raft/raft", "if (this.#vote !== none && this.#vote !== candidate) {", "if (false) {"),
    ],
  },
  {
    name: "half of the voters commit an entry",
    rule: "a quorum is more than half of the voters",
    edits: [
      edit(
        "raft/quorum",
        "return indexes[count - (Math.floor(count / 2) + 1)];",
        "return indexes[count - Math.floor(count / 2)];",
      ),
    ],
  },
  {
    name: "elected by half",
    rule: "an election requires more than half of the voters (§5.2)",
    edits: [
      edit(
        "raft/quorum",
        "const needed = Math.floor(ballots.length / 2) + 1;",
        "const needed = Math.max(1, Math.floor(ballots.length / 2));",
      ),
    ],
  },
  {
    name: "append without checking the preceding entry",
    rule: "logs match up to the start of an append (§5.3)",
    edits: [edit("raft/append", "if (!log.matches(m.index, m.logTerm)) {", "if (m.index > log.lastIndex) {")],
  },
  {
    name: "every append truncates the log",
    rule: "an append replaces only conflicting entries (figure 2)",
    edits: [
      edit(
        "raft/append",
        "const conflict = log.findConflict(m.entries);",
        "const conflict = m.entries.length === 0 ? 0 : Math.max(m.index, log.committed) + 1;",
      ),
    ],
  },
  {
    name: "committed entries are truncated",
    rule: "committed entries never change (§5.4)",
    edits: [
      edit(
        "raft/append",
        "const conflict = log.findConflict(m.entries);",
        "const conflict = m.entries.length === 0 ? 0 : m.index + 1;",
      ),
      edit("raft/append", "if (m.index < log.committed) {", "if (m.index + 3 < log.committed) {"),
      edit("raft/append", "if (conflict <= log.committed)", "if (false)"),
      edit("raft/log", "if (from <= this.#committed)", "if (false)"),
    ],
  },
  {
    name: "heartbeats commit entries that a follower may lack",
    rule: "a heartbeat's commit index does not exceed the follower's match index (§5.3)",
    edits: [
      edit(
        "raft/replication",
        "const commit = Math.min(member.match, raft.log.committed);",
        "const commit = raft.log.committed;",
      ),
    ],
  },
  {
    name: "ReadIndex without a quorum",
    rule: "a leader confirms its leadership before it serves a read (thesis §6.4)",
    edits: [edit("raft/read-index", "if (needsNoHeartbeats ||", "if (true ||")],
  },
  {
    name: "ReadIndex before a commit in the current term",
    rule: "a new leader knows the commit index only after committing in its term (thesis §6.4)",
    edits: [edit("raft/read-index", "if (!raft.committedInTerm) {", "if (false) {")],
  },
  {
    name: "a follower's ReadIndex counts as a quorum",
    rule: "the requester confirms a read only if it forms a quorum with the leader",
    edits: [
      edit(
        "raft/read-index",
        "return raft.tracker.quorumValue((id) => (id === raft.id || id === m.from ? 1 : 0)) === 1;",
        "return true;",
      ),
    ],
    test: { file: "test/exhaustive/search", name: "reads in a minority" },
  },
  {
    name: "read released at any index",
    rule: "a read is served at or after its read index",
    edits: [edit("server/requests/read-index", "calls.send(index, bytes", "calls.send(0, bytes")],
  },
  {
    name: "read does not wait for apply",
    rule: "a read is served only once its index is applied",
    edits: [edit("apply/calls", "if (header.minAppliedIndex > this.#appliedIndex) {", "if (false) {")],
  },
  {
    name: "ReadIndex responses from before a restart are accepted",
    rule: "a ReadIndex response belongs to the process that requested it",
    edits: [edit("server/requests/read-index", "this.#context = options.firstContext;", "this.#context = 0;")],
  },
  {
    name: "the database commits ahead of the WAL",
    rule: "a member commits only entries that are durable in its own WAL",
    edits: [edit("server/raft/raft-loop", "this.#options.apply.commitLimit(limit);", "")],
  },
  {
    name: "a configuration change is applied ahead of the WAL",
    rule: "a member applies only configuration changes that are durable in its own WAL",
    edits: [edit("raft/log", "return hasConfChange ? this.#stable : this.#committed;", "return this.#committed;")],
  },
  {
    name: "entries are applied again after a restart",
    rule: "entries that the backend contains are not applied again",
    edits: [
      edit("server/raft/raft-node", "applied: ready.consistentIndex,", "applied: log.mark.index,"),
      edit("apply/write/applier", "this.#appliedIndex = options.backend.consistentIndex;", "this.#appliedIndex = 0;"),
      edit("storage/backend/memory-backend", "if (index <= this.#consistentIndex) {", "if (false) {"),
      edit("storage/backend/memory-backend", "if (term < this.#term)", "if (false)"),
    ],
  },
  {
    name: "WAL released beyond the flushed index",
    rule: "the WAL keeps every entry that the backend may lose",
    edits: [
      edit("server/raft/raft-loop", "Math.min(apply.progress.flushedIndex, node.appliedIndex)", "node.appliedIndex"),
    ],
  },
  {
    name: "a stale key index checkpoint is used",
    rule: "a checkpoint restores the same state as the records",
    edits: [
      edit(
        "storage/mvcc/restore",
        "if (all?.count !== records.count + count || all.sum !== (records.sum + sum) % checksumsModulus)",
        "if (false)",
      ),
    ],
  },
  {
    name: "compaction runs during a defragmentation",
    rule: "no record is removed while the database is copied",
    edits: [
      edit(
        "apply/maintenance/defragmenter",
        "compactor.withoutCompaction(() => defragment(this.#options, pace))",
        "defragment(this.#options, pace)",
      ),
    ],
  },
  {
    name: "a postponed commit is forgotten",
    rule: "every applied entry is eventually flushed",
    edits: [
      edit(
        "storage/backend/commit-timer",
        "this.#start();\n        this.#options.onPostponed",
        "this.#options.onPostponed",
      ),
    ],
  },
  {
    name: "checksums are compared during a compaction",
    rule: "the divergence check raises no false alarm",
    edits: [
      edit(
        "apply/maintenance/state-sampler",
        "if (compactor.isRunning || store.pendingCompactions.length > 0)",
        "if (false)",
      ),
    ],
  },
  {
    name: "configuration not stored",
    rule: "the configuration is stored with the entry that changes it (thesis §4.1)",
    edits: [
      edit(
        "apply/write/cluster-applier",
        "return rejection === null ? membership.confStateBytes() : undefined;",
        "return change.id === 0n ? membership.confStateBytes() : undefined;",
      ),
    ],
  },
  {
    name: "rejected config changes take effect",
    rule: "a config change that is rejected when applied has no effect",
    edits: [
      edit("apply/write/cluster-applier", "nodeId: rejection === null ? change.nodeId : 0n,", "nodeId: change.nodeId,"),
      edit("server/raft/raft-node", "nodeId: accepted ? nodeId : none", "nodeId"),
    ],
  },
  {
    name: "apply depends on the member",
    rule: "applying an entry makes the same changes on every member",
    edits: [
      edit(
        "apply/write/applier",
        "const fits = this.#quota.allows(putCost(fields));",
        "if (this.#callId === 0 && this.#appliedIndex % 7 === 3) return null;\n        const fits = this.#quota.allows(putCost(fields));",
      ),
    ],
  },
  {
    name: "responses go to the wrong request",
    rule: "a response belongs to the proposed entry",
    edits: [
      edit(
        "server/requests/waiters",
        "const at = sequence - group.firstSequence;",
        "const at = group.callIds.length - 1 - (sequence - group.firstSequence);",
      ),
    ],
  },
  {
    name: "a peer's entry completes a local request",
    rule: "a response belongs to the proposed entry",
    edits: [edit("server/requests/request-header", "if (fields.high >>> 16 !== ids.prefix)", "if (false)")],
  },
  {
    name: "a duplicated entry gets two responses",
    rule: "one response per call",
    edits: [
      edit(
        "server/requests/waiters",
        "group.callIds[at] = resolvedMark;\n        this.#close(group);\n        this.startMs",
        "if (group.open > 1)\n            this.#close(group);\n        this.startMs",
      ),
    ],
  },
  {
    name: "request IDs resume from the last one in the log",
    rule: "a member never reuses a request ID after a restart",
    edits: [
      edit(
        "server/requests/request-id",
        "this.#sequence = (known + unloggedRequestsMax + prng.uint32()) % sequenceEnd;",
        "this.#sequence = known;",
      ),
    ],
  },
  {
    name: "timeouts are never reported",
    rule: "every request completes",
    edits: [edit("server/requests/waiters", "group.deadlineMs <= nowMs", "false")],
  },
  {
    name: "no heartbeats",
    rule: "a leader sends heartbeats (§5.2)",
    edits: [edit("raft/step", "broadcastHeartbeat(raft);", "")],
  },
  {
    name: "a leader ignores higher terms",
    rule: "a member that sees a higher term becomes a follower (§5.1)",
    edits: [
      edit(
        "raft/step",
        "handleHigherTerm(raft, m);",
        'if (raft.role !== Role.Leader) handleHigherTerm(raft, m); else return "ok";',
      ),
    ],
  },
  {
    name: "snapshot acknowledged before its mark is durable",
    rule: "acknowledged data is durable (§5.3, §7)",
    edits: [
      edit(
        "raft/append",
        "raft.acknowledge(m.from, index);",
        "raft.send({ type: MessageType.AppResp, to: m.from, index });",
      ),
    ],
  },
  {
    name: "snapshot installed before its mark is durable",
    rule: "the backend is never ahead of the WAL",
    edits: [
      edit(
        "server/raft/raft-loop",
        "this.#installs.push({ until: this.#token, index, term });",
        "this.#options.apply.install(index, term);",
      ),
    ],
  },
  {
    name: "an interrupted installation is not repeated",
    rule: "the backend contains everything that the WAL has released",
    edits: [edit("apply/apply-thread", "await installAtStart(", "if (false) await installAtStart(")],
  },
  {
    name: "entries are applied while a snapshot is being installed",
    rule: "entries are applied in order, after the snapshot (§7)",
    edits: [edit("apply/apply-loop", "!this.#suspended && !this.#installing &&", "!this.#suspended &&")],
  },
  {
    name: "the key index from before a snapshot is kept",
    rule: "a snapshot replaces all of the state (§7)",
    edits: [edit("storage/mvcc/store", "this.#index.adopt(other.#index);", "")],
  },
];

export const mutations: readonly Mutation[] = [...raftMutations, ...stateMutations, ...fixedBugMutations];
