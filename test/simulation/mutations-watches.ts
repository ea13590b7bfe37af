/** Mutations of the watch guarantees and of the handling of clients that require a leader. */
import { edit, type Mutation } from "./mutation.js";

const events: readonly Mutation[] = [
  {
    name: "the first event is lost during catch-up",
    rule: "a watcher sees every event from its start revision",
    test: { file: "src/apply/watch/watches", name: "history is sent 1,000 revisions" },
    edits: [edit("apply/watch/catch-up", "if (main < watchers.minRevision(", "if (main <= watchers.minRevision(")],
  },
  {
    name: "a blocked watcher loses the event that did not fit",
    rule: "a watcher sees every event",
    edits: [
      edit(
        "apply/watch/synced-watchers",
        "watchers.setMinRevision(watcher, pending.firstRevision(slot));",
        "watchers.setMinRevision(watcher, pending.firstRevision(slot) + 1);",
      ),
    ],
    firstSeed: 27,
  },
  {
    name: "a watcher blocked during catch-up loses the next event",
    rule: "a watcher sees every event",
    edits: [
      edit(
        "apply/watch/catch-up",
        "watchers.setMinRevision(watcher, this.#position.main);",
        "watchers.setMinRevision(watcher, this.#position.main + 1);",
      ),
    ],
    firstSeed: 27,
  },
  {
    name: "a watcher dropped from a catch-up restarts from revision 1",
    rule: "a watcher sees an event once",
    test: { file: "src/apply/watch/etcd-bugs", name: "of a slow stream" },
    edits: [
      edit(
        "apply/watch/catch-up",
        "this.#watchers.setMinRevision(watcher, pending.firstRevision(slot));",
        "this.#watchers.setMinRevision(watcher, 1);",
      ),
    ],
  },
  {
    name: "events within a revision are reordered",
    rule: "a watcher sees events in order",
    edits: [
      edit(
        "apply/watch/synced-watchers",
        "for (let i = 0; i < changes.count; i++) {",
        "for (let i = changes.count - 1; i >= 0; i--) {",
      ),
    ],
  },
  {
    name: "events are repeated when a turn reaches its delivery limit",
    rule: "a watcher sees an event once",
    edits: [
      edit(
        "apply/watch/synced-watchers",
        "#fallBehind(changes.revision, true);",
        "#fallBehind(changes.revision - 1, true);",
      ),
    ],
    firstSeed: 37,
  },
  {
    name: "the event before a snapshot is repeated",
    rule: "a watcher sees an event once",
    test: { file: "src/apply/watch/etcd-bugs", name: "before a snapshot is installed" },
    edits: [
      edit(
        "apply/watch/synced-watchers",
        "this.#fallBehind(this.#notifiedRevision + 1, false);",
        "this.#fallBehind(this.#notifiedRevision, false);",
      ),
    ],
  },
  {
    name: "watchers are not notified of a snapshot",
    rule: "a watcher sees the events that an installed snapshot adds",
    test: { file: "src/apply/watch/etcd-bugs", name: "before a snapshot is installed" },
    edits: [edit("apply/watch/synced-watchers", "this.#fallBehind(this.#notifiedRevision + 1, false);", "")],
  },
  {
    name: "watchers become synced one revision early",
    rule: "an unsynced watcher becomes synced only once it has every event",
    test: { file: "src/apply/watch/etcd-bugs", name: "before a snapshot is installed" },
    edits: [
      edit(
        "apply/watch/catch-up",
        "return this.#position.main > this.#dependencies.store.currentRevision;",
        "return this.#position.main >= this.#dependencies.store.currentRevision;",
      ),
      edit(
        "apply/watch/catch-up",
        "const more = backend.scanRecords(position, limits, this);",
        "const more = position.main < store.currentRevision && backend.scanRecords(position, limits, this);",
      ),
      edit(
        "apply/watch/catch-up",
        "position.main = store.currentRevision + 1;",
        "position.main = store.currentRevision;",
      ),
    ],
  },
  {
    name: "progress is reported to unsynced watchers",
    rule: "a progress notification follows every event up to its revision",
    edits: [
      edit("apply/watch/watches", "progressDue(watcher) && this.#synced.has(watcher) &&", "progressDue(watcher) &&"),
    ],
    firstSeed: 37,
  },
  {
    name: "each part of a catch-up has the current revision in its header",
    rule: "a watcher has been sent every event up to a header's revision",
    test: { file: "src/apply/watch/watches", name: "resumes after the revision of any header" },
    edits: [
      edit(
        "apply/watch/catch-up",
        "return this.#position.main - 1;",
        "return this.#dependencies.store.currentRevision;",
      ),
    ],
  },
  {
    name: "watchers of compacted revisions are not canceled",
    rule: "a watcher is notified when its revision has been compacted",
    edits: [edit("apply/watch/catch-up", "this.#cancelCompacted();", "")],
    firstSeed: 83,
  },
];

const requireLeader: readonly Mutation[] = [
  {
    name: "calls that require a leader are accepted without one",
    rule: "hasleader: a call is rejected when no leader is known",
    edits: [edit("api/grpc/admission", "(flags & CallFlag.RequireLeader) !== 0 && !status.hasLeader", "false")],
  },
  {
    name: "streams that require a leader stay open without one",
    rule: "hasleader: a stream ends after three election timeouts without a leader",
    edits: [edit("api/grpc/leader-streams", "if (this.#leaderlessChecks >= leaderlessChecksMax) {", "if (false) {")],
    test: { file: "src/api/grpc/leader-streams", name: "fails streams at the third" },
  },
];

export const watchMutations: readonly Mutation[] = [...events, ...requireLeader];
