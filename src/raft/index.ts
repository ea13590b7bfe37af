/**
 * Raft as a deterministic state machine, which docs/internals/raft.md specifies. `RaftNode` takes messages, proposals,
 * ticks and completed writes, and acts through `RaftPorts`.
 *
 * In comments, "thesis" is Ongaro, "Consensus: Bridging Theory and Practice".
 *
 * Thread: main. There is no I/O, clock or promise here, and random numbers come from the `Prng` that is passed in.
 */
export type { EntriesRead, RaftLimits, RaftPorts, RaftSettings, RecoveredState } from "./host.js";
export {
  lastIndexOf,
  noEntries,
  none,
  type Acknowledgment,
  type Append,
  type Committed,
  type Heartbeat,
  type HeartbeatResponse,
  type Message,
  type Proposal,
  type Snapshot,
  type SnapshotMessage,
} from "./message.js";
export { RaftNode, RaftStateError, type MemberProgress, type Outcome } from "./node.js";
export { decodeReadContext, encodeReadContext } from "./read-context.js";
