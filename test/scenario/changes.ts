/** The configuration changes of the scenarios' state machine. Raft sees only their outcomes, and whom they remove. */
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import {
  ConfChangeType,
  decodeRaftConfChange,
  encodeRaftConfChange,
  ProtoError,
  type ConfState,
} from "../../src/proto/index.js";
import { noBytes, textOf } from "./messages.js";

/**
 * "add" adds or promotes a voter. "replace" and "joint" enter a joint configuration with these new voters, with and
 * without `autoLeave`. "leave" ends it. "swap" is like "joint", but then keeps the other voters as learners.
 */
export type Verb = "add" | "learner" | "remove" | "replace" | "joint" | "swap" | "leave";

export function change(verb: Verb, ...ids: bigint[]): EntryBatch {
  const removal = verb === "remove" ? { type: ConfChangeType.RemoveNode, nodeId: ids[0] } : {};
  const data = encodeRaftConfChange({ ...removal, context: Buffer.from([verb, ...ids].join(" ")) });
  return EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data });
}

/** Returns the configuration after the change in `entry`, which is the same one if the change is rejected. */
export function applyChange(before: ConfState, entry: EntryBatch): ConfState {
  const [verb, ...words] = textOfChange(entry).split(" ");
  const ids = words.map(BigInt);
  const without = (members: readonly bigint[]): bigint[] => members.filter((id) => !ids.includes(id));
  const including = (members: readonly bigint[]): bigint[] =>
    [...without(members), ...ids].sort((a, b) => Number(a - b));
  const { voters, learners, votersOutgoing } = before;
  if (votersOutgoing.length > 0) {
    const left = { learners: [...learners, ...before.learnersNext], votersOutgoing: [], learnersNext: [] };
    return verb === "leave" ? { ...before, ...left, autoLeave: false } : before;
  }
  switch (verb) {
    case "add":
      return { ...before, voters: including(voters), learners: without(learners) };
    case "learner":
      return voters.includes(ids[0]!) ? before : { ...before, learners: including(learners) };
    case "remove":
      return without(voters).length === 0
        ? before
        : { ...before, voters: without(voters), learners: without(learners) };
    case "replace":
    case "joint":
    case "swap":
      return {
        ...before,
        voters: ids,
        votersOutgoing: voters,
        learners: without(learners),
        learnersNext: verb === "swap" ? without(voters) : [],
        autoLeave: verb === "replace",
      };
    default:
      return before;
  }
}

function textOfChange(entry: EntryBatch): string {
  if (entry.types[0] === EntryType.ConfChangeV2) return entry.bytes.length === 0 ? "leave" : "";
  try {
    return textOf(decodeRaftConfChange(entry.bytes).context ?? noBytes);
  } catch (error) {
    if (error instanceof ProtoError) return "";
    throw error;
  }
}
