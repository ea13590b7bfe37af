/** Mutations that bring back bugs that the server once had. */
import { edit, type Mutation } from "./mutation.js";

/** In two parts, because the tidy rule against this call also reads this file. */
const setV8Flags = ["v8.setFlags", "FromString"].join("");

export const fixedBugMutations: readonly Mutation[] = [
  {
    name: "responses overtake their lease events",
    rule: "the main thread has a lease's events before any client sees them",
    edits: [edit("apply/apply-thread", "leaseEvents.send(given.toMain);", "")],
  },
  {
    name: "watch events overtake their lease events",
    rule: "the main thread has a lease's events before any client sees them",
    edits: [edit("apply/apply-thread", "replyInBulk: afterEvents(replyInBulk)", "replyInBulk")],
    test: { file: "src/apply/apply-thread", name: "before a watcher" },
  },
  {
    name: "rejected lease events are ignored",
    rule: "no response leaves if the main thread's mailbox rejects lease events",
    edits: [edit("apply/leases/lease-events", "assert(isSent,", "assert(true,")],
    test: { file: "src/apply/apply-loop", name: "rejects lease events" },
  },
  {
    name: "held messages wait for a progress report",
    rule: "a member recovers from a full mailbox",
    test: { file: "src/server/raft/wake-ups", name: "held for a full mailbox" },
    edits: [edit("server/raft/raft-loop", "this.#demand.tick() || apply.blocked", "this.#demand.tick()")],
  },
  {
    name: "a lease expires while its renewal waits for a quorum",
    rule: "a renewal that reaches the leader in time keeps the lease",
    edits: [
      edit(
        "server/leases/lease-keeper",
        "if (!this.#isRenewalWaiting)\n            this.#renewedUpToMs",
        "this.#renewedUpToMs",
      ),
    ],
    test: { file: "src/server/leases/lease-keeper", name: "renewals that arrive in time" },
  },
  {
    name: "a lease expires while its checkpoint is cleared",
    rule: "a renewal that reaches the leader in time keeps the lease",
    edits: [
      edit("state/lease/lease-clock", "if (this.remainingMs(low, high) < this.#effectiveTtlMs(slot))", "if (false)"),
    ],
    test: { file: "src/server/leases/lease-keeper", name: "a checkpointed lease does not expire" },
  },
  {
    name: "a renewal drops a new leader's extension",
    rule: "a renewal does not shorten a TTL that the previous leader may have promised",
    edits: [edit("state/lease/lease-clock", "Math.max(0, extendedUntil - now)", "0")],
    test: { file: "src/state/lease/lease-clock", name: "does not undercut" },
  },
  {
    name: "a previous leader's late grant is not extended",
    rule: "a new leader extends every lease that a previous leader may have renewed",
    edits: [
      edit("server/leases/lease-keeper", "ttl, remainingTtl, isFromPreviousLeader)", "ttl, remainingTtl, false)"),
    ],
    test: { file: "src/server/leases/lease-keeper", name: "only if a previous leader granted it" },
  },
  {
    name: "a new leader writes checkpoints before it has caught up",
    rule: "a leader applies its predecessors' entries before it writes a lease checkpoint",
    edits: [edit("server/leases/lease-keeper", "return this.#catchUp();", "this.#catchUp();")],
    test: { file: "src/server/leases/lease-checkpoints", name: "writes no checkpoint until" },
  },
  {
    name: "the Raft log is truncated beyond Raft's applied index",
    rule: "only entries that Raft knows to be applied are compacted",
    edits: [edit("server/raft/raft-loop", "progress.flushedIndex, this.node.appliedIndex)", "progress.flushedIndex)")],
    test: { file: "src/server/raft/raft-loop", name: "past a flushed conf change" },
  },
  {
    name: "fast failover from an etcd leader",
    rule: "no lease ends early in a mixed cluster",
    edits: [edit("peer/remote-peer", "this.#mayReportExit = isFromEtcdTs(headers)", "this.#mayReportExit = true")],
    test: { file: "src/peer/http-network", name: "does not report an etcd member as exited" },
  },
  {
    name: "ReadIndex retries reuse their context",
    rule: "an etcd leader never confirms a read with an earlier heartbeat",
    edits: [
      edit(
        "server/requests/read-index",
        "encodeReadContext(++this.#context)",
        "encodeReadContext(this.#context = this.#inFlight.at(-1).context)",
      ),
    ],
    test: { file: "src/server/requests/read-index", name: "with a new context" },
  },
  {
    name: "a key index checkpoint reattaches a deleted key",
    rule: "a checkpoint restores the same state as the records",
    edits: [
      edit("storage/mvcc/index-checkpoint", "if (index.get(chunk, start, start + length, Infinity))", "if (true)"),
    ],
    test: { file: "src/apply/maintenance/checkpointer", name: "attachment of a deleted key" },
  },
  {
    name: "a zeroed key index checkpoint is loaded as empty",
    rule: "a checkpoint restores the same state as the records",
    edits: [edit("storage/mvcc/index-checkpoint", "if (this.#left > 0)", "if (false)")],
    test: { file: "src/apply/maintenance/checkpointer", name: "corrupt or truncated" },
  },
  {
    name: "snapshot save does not catch up",
    rule: "a snapshot has every acknowledged write",
    edits: [edit("api/grpc/snapshot-catch-up", "if (hasQuorum && (await applied) !== null)", "if (false)")],
    test: { file: "src/api/grpc/snapshot-catch-up", name: "has applied every acknowledged write" },
  },
  {
    name: "snapshot save hides a missing quorum",
    rule: "a snapshot that may be stale is reported",
    edits: [edit("api/grpc/snapshot-catch-up", ": SnapshotFreshness.MaybeStale", ": SnapshotFreshness.Current")],
    test: { file: "test/e2e/snapshot-freshness", name: "without a quorum, a save fails" },
  },
  {
    name: "v2 keys are dropped silently",
    rule: "adoption and conversion reject v2 data",
    edits: [edit("server/offline/v2-data", "if (found !== null && !discardV2Data)", "if (false)")],
    test: { file: "test/e2e/data-dir/v2-data", name: "prevents adoption and conversion" },
  },
  {
    name: "a truncated export is imported",
    rule: "import detects missing lines",
    edits: [edit("tools/etcdctl/export-markers", "if (this.#starts > this.#ends)", "if (false)")],
    test: { file: "test/e2e/tools/import", name: "rejects an export that lacks any line" },
  },
  {
    name: "a member joins another history",
    rule: "members of different histories exchange no Raft messages",
    edits: [
      edit(
        "server/divergence/history",
        'sharesRequest || sharesId(own.identity, peer.formerIdentity) ? "same" : "unrelated"',
        '"same"',
      ),
    ],
    test: { file: "src/server/divergence/evidence", name: "identities decide" },
  },
  {
    name: "a V8 flag changes at run time",
    rule: "V8's flags are set only on the command line",
    edits: [edit("apply/apply.worker.ts", 'nameThread("apply");', `${setV8Flags}("--heap-growing-percent=30");`)],
    test: { file: "test/tidy", name: "V8" },
  },
];
