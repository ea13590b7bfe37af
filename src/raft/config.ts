/** The configuration of a `RawNode`: its limits and options, and the initial state read from disk. */
import type { EntryBatch, Logger, Prng } from "../platform/base/index.js";
import { localApplyThread, localAppendThread } from "./message.js";
import { none, type Snapshot } from "./types.js";
import type { ConfState, HardState } from "../proto/index.js";

/** The state that a member reads from disk at startup. It is empty for a new member. */
export interface InitialState {
  readonly hardState: HardState | null;
  /** The configuration as of entry `applied`. */
  readonly confState: ConfState;
  /** Index of the entry before the first of `entries`, which is where the log was compacted. 0 if it never was. */
  readonly prevIndex: number;
  readonly prevTerm: number;
  /** Consecutive entries, starting at `prevIndex + 1`. All of them are durable. */
  readonly entries: readonly EntryBatch[];
  /**
   * Index of the last entry applied to the state machine. Entries up to it are committed even if the commit index in
   * `hardState` is lower.
   */
  readonly applied: number;
}

export interface RawNodeConfig {
  readonly id: bigint;
  /**
   * Election timeout. A follower campaigns after this many ticks without a message from its leader, plus a random
   * number of up to as many again (§5.2).
   */
  readonly electionTicks: number;
  /** Number of ticks between a leader's heartbeats. */
  readonly heartbeatTicks: number;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  /** Maximum encoded size in bytes of the entries in one append. A single larger entry is sent by itself. */
  readonly maxSizePerMessage: number;
  /** Maximum number of unacknowledged appends per follower. */
  readonly maxInflightMessages: number;
  /** Maximum payload bytes in unacknowledged appends per follower. Default: unlimited. */
  readonly maxInflightBytes?: number;
  /** Maximum payload bytes in the uncommitted part of a leader's log. Proposals over the limit are dropped. */
  readonly maxUncommittedSize: number;
  /**
   * Maximum encoded size in bytes of the entries being applied at one time. Default: `maxSizePerMessage`, as in etcd.
   */
  readonly maxApplyingSize?: number;
  /**
   * Hand out storage work as messages, whose responses the host steps back in once the work is done. Production runs in
   * this mode.
   */
  readonly asyncStorageWrites: boolean;
  /** Make followers drop proposals instead of forwarding them to the leader. */
  readonly disableProposalForwarding?: boolean;
  /**
   * Let a leader accept a configuration change while another is still unapplied. Only for hosts that validate changes
   * themselves.
   */
  readonly disableConfChangeValidation?: boolean;
  /**
   * How a leader confirms linearizable reads.
   * - "safe" (default): a read waits until a quorum confirms the leadership (thesis §6.4). etcd's server and this one
   *   use this mode.
   * - "leaseBased": the leader assumes that it keeps its quorum for an election timeout. This holds only if all clocks
   *   run at the same rate (§6.4.1). Requires `checkQuorum`.
   */
  readonly readOnlyOption?: "safe" | "leaseBased";
  /**
   * When a leader goes silent, its followers campaign one after another in ID order, instead of after random timeouts
   * as in etcd. This avoids split votes, each of which costs another timeout. Requires `preVote`, so that a follower
   * that cannot win does not delay the rest.
   */
  readonly staggerElections?: boolean;
  /**
   * A follower does not respond to an empty append that only advances its commit index, if it has already acknowledged
   * the same entries. A leader that missed that acknowledgment sends another append after a heartbeat, and gets a
   * response then, because the commit index cannot advance forever without new entries.
   */
  readonly omitRepeatedAcknowledgments?: boolean;
  /**
   * After a leadership transfer, the new leader pipelines appends to its predecessor without probing first. Their logs
   * were equal, and the predecessor's disk may be too slow to acknowledge a probe soon.
   */
  readonly pipelineToPredecessor?: boolean;
  /**
   * A follower states its term in a ReadIndex request, so that the leader can count the request as its acknowledgment.
   * An etcd leader ignores it.
   */
  readonly countReadRequester?: boolean;
  /**
   * A leader states `RawNode.replicatedIndex` in the `index` field of its heartbeats. An etcd follower ignores that
   * field, and an etcd leader leaves it 0.
   */
  readonly announceReplicatedIndex?: boolean;
  /** Make a leader step down as soon as it is removed or demoted to learner. etcd leaves this off. */
  readonly stepDownOnRemoval?: boolean;
  readonly prng: Prng;
  readonly initialState: InitialState;
  /** Returns a snapshot for a follower that needs compacted entries, or null if none is available right now. */
  readonly snapshot: () => Snapshot | null;
  readonly logger?: Logger;
}

/** Thrown for an invalid `RawNodeConfig`. */
export class RaftConfigError extends Error {
  override readonly name = "RaftConfigError";
}

/** Thrown when the state read from disk is inconsistent: entries or persisted Raft state are missing. */
export class RaftStateError extends Error {
  override readonly name = "RaftStateError";
}

/** Throws `RaftConfigError` if `config` is invalid. */
export function checkConfig(config: RawNodeConfig): void {
  const require = (holds: boolean, problem: string): void => {
    if (!holds) throw new RaftConfigError(problem);
  };
  require(config.id !== none, "cannot use none as id");
  require(config.id !== localAppendThread && config.id !== localApplyThread, "cannot use local target as id");
  require(config.heartbeatTicks > 0, "heartbeat tick must be greater than 0");
  require(config.electionTicks > config.heartbeatTicks, "election tick must be greater than heartbeat tick");
  require(config.maxInflightMessages > 0, "max inflight messages must be greater than 0");
  require(config.maxSizePerMessage >= 0, "max size per message must not be negative");
  require(config.maxUncommittedSize > 0, "max uncommitted size must be greater than 0");
  require((config.maxInflightBytes ?? Number.POSITIVE_INFINITY) >=
    config.maxSizePerMessage, "max inflight bytes must be >= max message size");
  require(config.checkQuorum ||
    config.readOnlyOption !== "leaseBased", "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased");
  require(config.preVote || config.staggerElections !== true, "PreVote must be enabled when elections are staggered");
  require((config.maxApplyingSize ?? 1) > 0, "max applying size must be greater than 0");
}
