/**
 * Raft as a pure state machine. `RawNode` takes messages, proposals and ticks, and returns the work for its host to do.
 * It keeps the members agreed on one log of EntryBatches, despite network, disk and member failures. It is
 * wire-compatible with go.etcd.io/raft 3.7.
 *
 * In comments, "paper" is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended
 * version), and "thesis" is Ongaro, "Consensus: Bridging Theory and Practice".
 *
 * Thread: main. There is no I/O, clock, promise or randomness here: time comes from `tick()`, and random numbers from
 * the `Prng` that is passed in.
 *
 * Invariants, each asserted where it is maintained:
 * - There is at most one leader per term.
 * - If two logs agree on an entry, they agree on all earlier entries.
 * - Committed entries never change.
 * - Nothing is acknowledged to a peer before it is durable on this member.
 *
 *   const node = new RawNode({ id, electionTicks: 10, heartbeatTicks: 1, prng, … });
 *   node.tick(); node.propose(batch); node.step(message);          // inputs, in any order
 *   while (node.hasReady()) {
 *     const { append, apply, messages } = node.ready();
 *     send(messages);
 *     // Once `append` is durable, and once `apply` is applied, step each of its responses to this member:
 *     node.stepStorageResponse(response);
 *   }
 */
export {
  ConfChangeError,
  ConfChangeTransition,
  enterJoint,
  leaveJoint,
  simple,
  type ChangedConf,
  type ConfChangeSingle,
  type ConfChangeV2,
} from "./conf-change.js";
export { RaftConfigError, RaftStateError, type InitialState, type RawNodeConfig } from "./config.js";
export { entryCount } from "./entry-size.js";
export {
  blankMessage,
  lastIndexOf,
  localAppendThread,
  localApplyThread,
  message,
  messageName,
  MessageType,
  type Message,
} from "./message.js";
export { Progress, ProgressState, progressStateNames } from "./progress.js";
export { jointIndex, jointVote, majorityIndex, majorityVote, VoteResult } from "./quorum.js";
export { type StepResult } from "./raft.js";
export { RawNode, type Ready, type Status } from "./raw-node.js";
export { Tracker } from "./tracker.js";
export { none, Role, roleNames, type ReadState, type Snapshot, type SoftState } from "./types.js";
export { decodeReadContext, encodeReadContext } from "./read-context.js";
