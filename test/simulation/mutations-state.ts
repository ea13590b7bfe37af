/** Mutations of the layers above Raft: leases, watches, compaction, membership, snapshots and storage. */
import { edit, type Mutation } from "./mutation.js";
import { watchMutations } from "./mutations-watches.js";

const leases: readonly Mutation[] = [
  {
    name: "a non-leader expires leases",
    rule: "only the leader expires leases",
    // A demoted leader's lease clock reports no expiries, so demotion has to be disabled too.
    edits: [
      edit("state/lease/lease-clock", "demote() {", "demote() {\n        if (this.#isLeader)\n            return;"),
      edit(
        "server/leases/lease-keeper",
        "if (!raft.isLeader)\n            return;\n        if (!this.#isCaughtUp)",
        "if (raft.isLeader && !this.#isCaughtUp)",
      ),
      edit("server/leases/lease-keeper", "if (!raft.isLeader || !this.#isCaughtUp)\n            return;", ""),
    ],
  },
  {
    name: "leases are not extended on promotion",
    rule: "a new leader gives each lease its TTL plus an election timeout",
    edits: [
      edit(
        "server/leases/lease-keeper",
        "promote(electionTimeout, Math.max(0, failoverTimeoutsMax * electionTimeout - leaderSilentMs));",
        "promote(0);",
      ),
    ],
    firstSeed: 30,
  },
  {
    name: "renewals are ignored",
    rule: "a renewal restores the full TTL",
    edits: [edit("state/lease/lease-clock", "this.#refresh(slot, now, Math.max(0, extendedUntil - now));", "")],
  },
  {
    name: "a renewal does not reset the checkpoint",
    rule: "a renewed lease keeps its full TTL on the next leader",
    edits: [
      edit(
        "state/lease/lease-clock",
        "if (this.#remainingTtl[slot] > 0 || this.#checkpoints.isInFlight(slot))",
        "if (false)",
      ),
    ],
  },
  {
    name: "a renewal ignores an in-flight checkpoint",
    rule: "a checkpoint written before a renewal does not apply after it",
    edits: [edit("state/lease/lease-clock", " || this.#checkpoints.isInFlight(slot)", "")],
    firstSeed: 23,
  },
  {
    name: "a new leader ignores checkpoints",
    rule: "a lease's remaining TTL comes from its last checkpoint",
    edits: [
      edit(
        "state/lease/lease-clock",
        "(this.#remainingTtl[slot] > 0 ? this.#remainingTtl[slot] : this.#ttl[slot])",
        "this.#ttl[slot]",
      ),
    ],
  },
  {
    name: "a checkpoint rounds down",
    rule: "a checkpoint never records less than the remaining TTL",
    edits: [
      edit(
        "state/lease/lease-clock",
        "Math.ceil((this.#expiry[slot] - now) / 1000)",
        "Math.floor((this.#expiry[slot] - now) / 1000)",
      ),
    ],
  },
  {
    name: "a new leader renews before applying earlier checkpoints",
    rule: "a leader applies its predecessors' entries before it renews a lease",
    edits: [
      edit(
        "server/leases/lease-keeper",
        "return false;\n        if (!this.#isCaughtUp) {\n            this.#catchUp();",
        "return false;\n        if (false) {\n            this.#catchUp();",
      ),
    ],
    test: { file: "src/server/leases/lease-checkpoints", name: "a new leader renews nothing" },
  },
  {
    name: "an unknown lease is assumed to be gone",
    rule: "a leader may lag its followers in applying a grant",
    edits: [
      edit(
        "server/leases/lease-keeper",
        "return this.#unconfirmedLookups.confirmMissing(leaseIdOf(low, high)) ? 0 : null;",
        "return 0;",
      ),
    ],
    firstSeed: 32,
  },
  {
    name: "revokes are not checked",
    rule: "a nonexistent lease cannot be revoked",
    test: { file: "src/apply/leases/leases", name: "grant and revoke return" },
    edits: [
      edit(
        "apply/write/lease-writer",
        "if (!this.#leases.has(this.#low, this.#high))\n            return ErrLeaseNotFound;",
        "",
      ),
    ],
  },
  {
    name: "a revoked lease's last key is not deleted",
    rule: "revoking a lease deletes all of its keys",
    edits: [edit("state/lease/attached-keys", "i < items.length;", "i < items.length - 1;")],
  },
  {
    name: "a key overwritten without a lease stays attached",
    rule: "a put attaches its key to the request's lease, or detaches it",
    edits: [
      edit(
        "state/lease/lease-table",
        "this.#keys.attach(bytes, start, end, slot);",
        "slot === -1 ? slot : this.#keys.attach(bytes, start, end, slot);",
      ),
    ],
  },
];

const compaction: readonly Mutation[] = [
  {
    name: "a compaction removes a revision that it must keep",
    rule: "a key's newest revision at or before the compaction revision is kept",
    edits: [edit("storage/mvcc/compaction", "if (!isKept) {", "if (main < this.scheduled.revision || !isKept) {")],
  },
  {
    name: "a compaction goes one revision too far",
    rule: "revisions after the compaction revision are kept",
    edits: [
      edit("storage/mvcc/compaction", "if (main > this.scheduled.revision)", "if (main > this.scheduled.revision + 1)"),
    ],
  },
  {
    name: "the key index drops a revision that a compaction keeps",
    rule: "a key's newest revision at or before the compaction revision is kept",
    edits: [
      edit(
        "storage/mvcc/key-index-generations",
        "this.#trimHistory(record, newer + 1);",
        "this.#trimHistory(record, newer);",
      ),
    ],
  },
  {
    name: "compacted revisions are read",
    rule: "compacted revisions cannot be read",
    edits: [edit("apply/read/range-plan", "revision < readable.compactRevision ? ErrCompacted : null", "null")],
    test: { file: "src/apply/calls", name: "rejects a compacted or future revision" },
  },
  {
    name: "an interrupted compaction is not resumed",
    rule: "every member removes compacted revisions",
    test: { file: "src/apply/apply-thread", name: "resumes an interrupted compaction" },
    edits: [edit("apply/apply-thread", "        compactor.resume();\n", "")],
  },
];

const membership: readonly Mutation[] = [
  {
    name: "a membership change is applied twice",
    rule: "a membership change is validated and applied once",
    edits: [
      edit(
        "apply/write/cluster-applier",
        "const rejection = membership.apply(change);",
        "membership.apply(change); const rejection = membership.apply(change);",
      ),
    ],
  },
  {
    name: "a removed member is stored as a voter",
    rule: "a removed member does not count toward the quorum",
    edits: [
      edit("state/membership/conf-state", "return { ...state, voters, learners };", "return { ...state, learners };"),
    ],
  },
];

const snapshots: readonly Mutation[] = [
  {
    name: "an older snapshot is installed at startup",
    rule: "an installed snapshot is not installed again",
    edits: [
      edit(
        "apply/maintenance/snapshot-installer",
        "if (mark === undefined || mark.index <= backend.consistentIndex)",
        "if (mark === undefined || mark.index === 0)",
      ),
    ],
  },
  {
    name: "in-memory state switches to a snapshot before the backend does",
    rule: "a snapshot replaces all of the state atomically",
    edits: [
      edit(
        "apply/maintenance/snapshot-installer",
        "await backend.finishInstall(fresh, () => this.#adopt(state));",
        "this.#adopt(state);\n        await backend.finishInstall(fresh, () => { });",
      ),
    ],
  },
  {
    name: "the snapshot for a different index is installed",
    rule: "a mark's snapshot holds the state at the mark's index",
    edits: [
      edit(
        "apply/maintenance/snapshot-installer",
        "const file = snapshotPath(snapshotDir, mark.index);",
        "const file = snapshotPath(snapshotDir, mark.index - 1);",
      ),
    ],
  },
];

/** These mutate the in-memory backend that the simulation uses. The real backend has its own tests. */
const database: readonly Mutation[] = [
  {
    name: "the stored applied index lags by one entry",
    rule: "the applied index is stored atomically with the entry's changes",
    edits: [
      edit(
        "storage/backend/memory-backend",
        'this.#putSmall("meta", metaKey.consistentIndex, encodeUint64(index));',
        'this.#putSmall("meta", metaKey.consistentIndex, encodeUint64(index - 1));',
      ),
    ],
  },
  {
    name: "database checksums are not verified",
    rule: "corruption is detected",
    test: { file: "src/storage/backend/corruption", name: "in-memory backend detects" },
    edits: [
      edit("storage/backend/memory-backend", "if (isCorrupt)", "if (false)"),
      edit("storage/backend/memory-backend", "if (this.#corruptSmall.get(bucket).has(text))", "if (false)"),
    ],
  },
];

/** These mutate the simulation's own WAL reader. The real one has its own tests. */
const disks: readonly Mutation[] = [
  {
    name: "a WAL record with a flipped bit is accepted",
    rule: "corruption is detected",
    edits: [edit("test/simulation/log-disk", "if (crc32c(0, bytes.subarray(headBytes)) !== crc)", "if (false)")],
  },
  {
    name: "a misdirected write is accepted",
    rule: "corruption is detected",
    edits: [
      edit("test/simulation/log-disk", "=== magic && follows && isHeadAnywhere(sector, place.sector)", "=== magic"),
    ],
    firstSeed: 23,
  },
];

export const stateMutations: readonly Mutation[] = [
  ...leases,
  ...watchMutations,
  ...compaction,
  ...membership,
  ...snapshots,
  ...database,
  ...disks,
];
