/** Mutations that make the simulator fail a correct server. Each shows that a test in simulator.test.ts is effective. */
import { edit, type Mutation } from "./mutation.js";

const world = "test/simulation/world";

const falseFailure = (name: string, test: string, change: Mutation["edits"][number]): Mutation => ({
  name: `simulator: ${name}`,
  rule: "a correct server passes",
  edits: [change],
  test: { file: "test/simulation/simulator", name: test },
});

export const simulatorMutations: readonly Mutation[] = [
  falseFailure(
    "promise callbacks run during later events",
    "promise callbacks",
    edit(world, "new Promise((resolve) => process.nextTick(resolve))", "Promise.resolve()"),
  ),
  falseFailure(
    "a thread stays paused",
    "paused threads",
    edit("test/simulation/member", "this.process?.main.resume();", ""),
  ),
  falseFailure(
    "the stability check does not wait for a leader",
    "loss of the leader",
    edit(world, "() => this.#agreeOnLeader()", "() => true"),
  ),
  falseFailure(
    "a deposed leader counts as the leader of the next term",
    "all of its messages",
    edit("test/simulation/process", 'if (role !== "leader")', "if (!core.isLeader)"),
  ),
  falseFailure(
    "replaced entries must be durable",
    "a later leader",
    edit("test/simulation/message-durability", "if (isSuperseded(m, sender.disk))", "if (false)"),
  ),
  falseFailure("dropped proposals get no time", "overloaded leader", edit(world, "this.#droppedProposals++;", ";")),
  falseFailure(
    "a checkpoint in memory must survive a restart",
    "in a restart",
    edit("test/simulation/storage", "this.loadedIndex = ready.consistentIndex;", ""),
  ),
  falseFailure(
    "a checkpoint in memory must survive a snapshot",
    "in a snapshot",
    edit("test/simulation/storage", "this.loadedIndex = mark.index;", ""),
  ),
];
