/**
 * Deliberate violations of the server's correctness rules, expressed as text replacements in the compiled files. The
 * simulation must detect each of them: `npm run mutants`.
 */

import { edit, type Mutation } from "./mutation.js";
import { featureMutations } from "./mutations-features.js";
import { fixedBugMutations } from "./mutations-fixed-bugs.js";
import { raftMutations } from "./mutations-raft.js";
import { readMutations } from "./mutations-reads.js";
import { simulatorMutations } from "./mutations-simulator.js";
import { startMutations } from "./mutations-start.js";
import { stateMutations } from "./mutations-state.js";

const hostMutations: readonly Mutation[] = [
  {
    name: "vote not persisted",
    rule: "term and vote are durable before they take effect (figure 2)",
    edits: [
      edit(
        "server/raft/raft-loop",
        "wal.append({ batches, hardState, token });",
        "wal.append({ batches, hardState: { ...hardState, vote: none }, token });",
      ),
    ],
  },
  {
    name: "writes count as durable immediately",
    rule: "nothing counts as durable until the WAL reports it",
    edits: [
      edit(
        "server/raft/raft-loop",
        "node.flush();",
        "node.flush(); node.durable(writes.durableToken + writes.inFlight); node.flush();",
      ),
    ],
  },
  {
    name: "acknowledgment tied to the previous write",
    rule: "the WAL's thread sends an acknowledgment only after the write that it covers",
    edits: [
      edit(
        "server/raft/raft-loop",
        "this.#withDemand(acknowledgment, entries), token)",
        "this.#withDemand(acknowledgment, entries), token - 1)",
      ),
    ],
  },
  {
    name: "messages stay in the network's queue",
    rule: "every group of inputs ends with a flush",
    edits: [edit("server/raft/raft-loop", "this.#options.network.flush();", "")],
  },
  {
    name: "read released at any index",
    rule: "a read is served at or after its read index",
    edits: [edit("server/requests/read-index", "calls.send(index, bytes", "calls.send(0, bytes")],
  },
  {
    name: "a ReadIndex response confirms later reads",
    rule: "a read is confirmed only by a request that was sent after its arrival",
    edits: [edit("server/requests/read-index", "this.#takeGroups(context)", "this.#takeGroups(Infinity)")],
  },
  {
    name: "a late range reads the current revision",
    rule: "a range that is read after its transaction sees no later write",
    edits: [
      edit(
        "apply/write/txn-writer",
        "this.#rangeFields, this.#store.visibleRevision))",
        "this.#rangeFields, Infinity))",
      ),
    ],
    test: { file: "src/apply/write/long-writes", name: "a long range after the last write" },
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
    // A member accepts calls only after a round trip through Raft, which a stale response rarely outlasts.
    test: { file: "src/server/requests/read-index", name: "from a previous run" },
  },
  {
    name: "the database commits ahead of the WAL",
    rule: "a member commits only entries that are durable in its own WAL",
    edits: [edit("server/raft/raft-loop", "this.#options.apply.commitLimit(limit);", "")],
  },
  {
    name: "entries are applied again after a restart",
    rule: "entries that the backend contains are not applied again",
    edits: [
      edit("server/raft/make-raft-loop", "appliedIndex: ready.consistentIndex,", "appliedIndex: log.mark.index,"),
      edit("apply/write/applier", "this.#appliedIndex = options.backend.consistentIndex;", "this.#appliedIndex = 0;"),
      edit("storage/backend/memory-backend", "if (index <= this.#consistentIndex) {", "if (false) {"),
      edit("storage/backend/memory-backend", "if (term < this.#term)", "if (false)"),
    ],
  },
  {
    name: "WAL released beyond the flushed index",
    rule: "the WAL keeps every entry that the backend may lose",
    edits: [
      edit(
        "server/raft/raft-loop",
        "Math.min(this.#options.apply.progress.flushedIndex, this.node.appliedIndex)",
        "this.node.appliedIndex",
      ),
    ],
  },
  {
    name: "a stale key index checkpoint is used",
    rule: "a checkpoint restores the same state as the records",
    test: { file: "src/apply/maintenance/checkpointer", name: "once a compaction has removed" },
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
    test: { file: "src/apply/maintenance/defragmenter", name: "with compaction paused" },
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
      edit(
        "apply/write/cluster-applier",
        "confState: membership.confState ?? emptyConfState,",
        "confState: applyConfChange(membership.confState ?? emptyConfState, change.type, change.nodeId),",
      ),
      edit(
        "apply/write/cluster-applier",
        "export class",
        'import { applyConfChange } from "../../state/membership/conf-state.js";\nexport class',
      ),
    ],
    firstSeed: 15,
  },
  {
    name: "apply depends on the member",
    rule: "applying an entry makes the same changes on every member",
    edits: [
      edit(
        "apply/write/applier",
        "if (!this.#quota.allows(putCost(fields)))",
        "if (this.#callId === 0 && this.#appliedIndex % 7 === 3) return null;\n        if (!this.#quota.allows(putCost(fields)))",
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
    firstSeed: 20,
  },
  {
    name: "timeouts are never reported",
    rule: "every request completes",
    edits: [edit("server/requests/waiters", "group.deadlineMs <= nowMs", "false")],
  },
  {
    name: "snapshot installed before its mark is durable",
    rule: "the backend is never ahead of the WAL",
    edits: [
      edit(
        "server/raft/raft-loop",
        "this.#installs.push({ token, index, term });",
        "this.#options.apply.install(index, term);",
      ),
    ],
  },
  {
    name: "an interrupted installation is not repeated",
    rule: "the backend contains everything that the WAL has released",
    edits: [edit("apply/apply-thread", "await installAtStart(", "if (false) await installAtStart(")],
    firstSeed: 10,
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

export const mutations: readonly Mutation[] = [
  ...raftMutations,
  ...hostMutations,
  ...stateMutations,
  ...readMutations,
  ...featureMutations,
  ...fixedBugMutations,
  ...startMutations,
  ...simulatorMutations,
];
