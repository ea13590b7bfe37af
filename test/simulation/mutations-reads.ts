/** Mutations of the read pipeline. The simulation detects some because its fetches complete late and out of order. */
import { edit, type Mutation } from "./mutation.js";

export const readMutations: readonly Mutation[] = [
  {
    name: "reads: a long read does not pin its revision",
    rule: "a compaction removes nothing that a read in progress needs",
    edits: [edit("apply/apply-thread", "longReads.oldestRevision + 1", "Infinity")],
    test: { file: "src/apply/apply-thread", name: "a compaction waits for a long read" },
  },
  {
    name: "reads: a long range finds the newest records",
    rule: "all records of a response belong to the revision in its header",
    edits: [edit("storage/mvcc/range-scan", "endStart, endEnd, this.#revision);", "endStart, endEnd, Infinity);")],
  },
  {
    name: "reads: each message of a stream has the newest revision",
    rule: "all messages of a RangeStream belong to one revision",
    edits: [
      edit(
        "apply/read/range-streams",
        "forRange(fields, fields.revision);",
        "forRange(fields, 0); plan.revision = store.currentRevision;",
      ),
    ],
    test: { file: "src/apply/maintenance/compaction", name: "40 keys, at one revision" },
  },
  {
    name: "reads: fetched records are sent in the order of their completion",
    rule: "records are sent in the order in which they were found",
    edits: [
      edit("apply/read/long-reads", "fetched[position] = records;", "fetched[fetched.indexOf(undefined)] = records;"),
    ],
  },
  {
    name: "reads: a long read ignores a change of permissions",
    rule: "a response is sent only under the permissions that authorized it",
    edits: [edit("apply/read/long-reads", "if (authRevision !== null &&", "if (false &&")],
    test: { file: "src/apply/read/range-streams", name: "a permission change between two messages" },
  },
  {
    name: "reads: a long read continues after a snapshot",
    rule: "references to records do not outlive the store in which they were found",
    test: { file: "src/apply/maintenance/snapshot-installer", name: "snapshot interrupts" },
    edits: [edit("apply/read/long-reads", "if (attempt.epoch !== store.epoch) {", "if (false) {")],
  },
  {
    name: "reads: a watcher skips an event after a fragment",
    firstSeed: 100,
    rule: "a watcher gets every event of its range",
    edits: [
      edit(
        "apply/watch/catch-up",
        "stream.fragmentedSub = this.#batch.subOf(event);",
        "stream.fragmentedSub = this.#batch.subOf(event) + 1;",
      ),
    ],
  },
  {
    name: "reads: a watch response is completed before its fetch",
    firstSeed: 100,
    rule: "a watcher gets every event of its range",
    edits: [
      edit(
        "apply/watch/long-response",
        "size += responses.sendFetched(watcher, this.#fetched);",
        "if (left > 0) size += responses.sendFetched(watcher, this.#fetched);",
      ),
    ],
  },
];
