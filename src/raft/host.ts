/** What Raft needs from its host: settings, the state recovered from disk, and ports for its outputs. */
import type { EntryBatch, Logger, Prng } from "../platform/base/index.js";
import type { ConfState, HardState } from "../proto/index.js";
import type { Acknowledgment, Message, Snapshot } from "./message.js";

/** Sizes are bytes of entry data. Each limit admits one entry, or one proposal, whatever its size. */
export interface RaftLimits {
  /** Maximum size of one append, including an allowance for the framing of each entry. */
  readonly appendBytesMax: number;
  /** Maximum number and size of the appends that are on their way to one follower. */
  readonly windowAppendsMax: number;
  readonly windowBytesMax: number;
  /** Maximum size of the entries that `takeCommitted` has returned and that are not applied yet. */
  readonly applyingBytesMax: number;
  /** Size of a leader's unapplied entries above which it refuses proposals, other than configuration changes. */
  readonly unappliedBytesMax: number;
  /** Size of the committed, unapplied entries above which a follower that is catching up asks its leader to wait. */
  readonly catchUpBytesMax: number;
}

export interface RaftSettings extends RaftLimits {
  readonly id: bigint;
  /** The election timeout, in heartbeat intervals. At least 2. */
  readonly electionTicks: number;
  /** Ticks for which the WAL keeps the entries of a follower that was catching up, and has become silent. */
  readonly catchUpGraceTicks: number;
  readonly preVote: boolean;
  readonly prng: Prng;
  readonly logger: Logger;
}

/** What a member finds on disk when it starts. All of it is durable. */
export interface RecoveredState {
  /** Its commit index may be stale, and even below `appliedIndex`. */
  readonly hardState: HardState;
  /** The entry before `entries`, or 0 and 0. */
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly EntryBatch[];
  readonly appliedIndex: number;
  /** The configuration at `appliedIndex`. It is empty for a new member. */
  readonly confState: ConfState;
}

/** A request for entries of one term from the WAL, on behalf of follower `to`. */
export interface EntriesRead {
  readonly to: bigint;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly term: number;
  /** The result may end before `lastIndex` once it has about this size. */
  readonly bytes: number;
}

/** Raft's outputs. A port never calls Raft's inputs synchronously. */
export interface RaftPorts {
  /**
   * Starts a WAL write, and returns its number. Numbers increase, and writes complete in order. The entries replace any
   * earlier ones from their first index on.
   */
  write(hardState: HardState, entries: readonly EntryBatch[]): number;
  /** Starts a WAL write that replaces the whole Raft log with a snapshot, and returns its number. */
  writeSnapshot(hardState: HardState, snapshot: Snapshot): number;
  /** Sends a message. It may be lost, delayed, reordered or, unless it is a proposal, duplicated. */
  send(message: Message): void;
  /**
   * Offers to have an acknowledgment sent once `write`, which holds `entries`, is durable. Returns false if Raft must
   * send it itself.
   */
  sendWhenDurable(acknowledgment: Acknowledgment, write: number, entries: readonly EntryBatch[]): boolean;
  /** Returns whether the connection to member `id` can take an append now. */
  hasRoom(id: bigint): boolean;
  /** Starts sending the current snapshot to a follower. The host reports the outcome with `snapshotEnded`. */
  sendSnapshot(to: bigint, term: number): void;
  /** Starts a read from the WAL. The host reports the outcome with `entriesRead`. */
  readEntries(read: EntriesRead): void;
  /** Returns whether the disk has space for the WAL to keep entries for followers that are catching up. */
  canKeepEntries(): boolean;
  /** Returns whether the WAL is slow, and the member has memory for more entries. */
  wantsEntriesAhead(): boolean;
  /** Reports that the read with this context may be served once `index` is applied (thesis §6.4). */
  readConfirmed(context: Uint8Array, index: number): void;
}
