/**
 * The messages that members exchange. Each kind has only the fields that it uses; peer/message-codec.ts maps them to
 * etcd's single message type. Messages are immutable.
 */
import type { EntryBatch } from "../platform/base/index.js";
import type { ConfState } from "../proto/index.js";

/** The member ID that means "no member": no leader is known, or no vote was cast. */
export const none = 0n;

/** Describes an image of the state machine that replaces the Raft log up to `index`. `data` is opaque to Raft. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
  readonly data: Uint8Array;
}

interface Addressed {
  readonly from: bigint;
  readonly to: bigint;
}

interface InTerm extends Addressed {
  readonly term: number;
}

/** Entries that follow the entry at `prevIndex`. There may be none. */
export interface Append extends InTerm {
  readonly kind: "append";
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly EntryBatch[];
  readonly commit: number;
}

/** States that the sender's durable Raft log equals the leader's up to `index`. */
export interface Acknowledgment extends InTerm {
  readonly kind: "acknowledgment";
  readonly index: number;
  /** Whether the leader may delay telling the sender that these entries are committed. Only the host sets it. */
  readonly canCommitWait: boolean;
}

/** States that the sender lacks the entry before an append. The hint is its last entry that could still match. */
export interface Rejection extends InTerm {
  readonly kind: "rejection";
  readonly prevIndex: number;
  readonly hintIndex: number;
  readonly hintTerm: number;
}

export interface SnapshotMessage extends InTerm {
  readonly kind: "snapshot";
  readonly snapshot: Snapshot;
}

export interface Heartbeat extends InTerm {
  readonly kind: "heartbeat";
  /** Never above the index that the receiver has acknowledged. */
  readonly commit: number;
  /** Opaque to the receiver, which returns it in its response. */
  readonly context: Uint8Array | null;
  /** The last entry that every member has, or 0 if that is unknown. */
  readonly replicatedIndex: number;
  /** Used only by peer/: see route.ts and numbered-proposals.ts. */
  readonly link?: { readonly isBroken: boolean; readonly session: number; readonly expectedNumber: number };
}

export interface HeartbeatResponse extends InTerm {
  readonly kind: "heartbeatResponse";
  readonly context: Uint8Array | null;
  /** The last entry in the memory of a follower with a slow WAL, or 0 and 0. It never counts toward a quorum. */
  readonly receivedIndex: number;
  readonly receivedTerm: number;
  /** Whether that follower has rejected an append since its last report. The rejection itself waits for the WAL. */
  readonly hasGap: boolean;
  /** Whether the follower is catching up, and has more unapplied entries than it wants to hold. */
  readonly isBacklogged: boolean;
}

/** The last entry that the sender knows to be committed. */
export interface Committed {
  readonly index: number;
  readonly term: number;
}

/** In a pre-vote, `term` is the term in which the sender would campaign. */
export interface VoteRequest extends InTerm {
  readonly kind: "voteRequest";
  readonly isPreVote: boolean;
  /** Whether the leader has asked the sender to take over. */
  readonly isTransfer: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** For a voter that may not know of the candidate's configuration yet. etcd does not send it. */
  readonly committed?: Committed;
}

/** A granted pre-vote has the term of the request. Every other response has the sender's own. */
export interface VoteResponse extends InTerm {
  readonly kind: "voteResponse";
  readonly isPreVote: boolean;
  readonly isGranted: boolean;
  /** Sent with a learner's refusal, to a candidate that may not know of the learner's demotion yet. */
  readonly committed?: Committed;
}

/** Tells the receiver to campaign at once, without a pre-vote. */
interface TimeoutNow extends InTerm {
  readonly kind: "timeoutNow";
}

/** Asks the leader to transfer its leadership to `from`. Only etcd members send it. */
interface TransferRequest extends InTerm {
  readonly kind: "transferRequest";
}

/** Entries for the leader to append. `from` stays the same when the message is forwarded again. */
export interface Proposal extends Addressed {
  readonly kind: "proposal";
  readonly entries: readonly EntryBatch[];
  /** Used only by peer/: see numbered-proposals.ts. */
  readonly numbering?: { readonly session: number; readonly number: number; readonly retainedFrom: number };
}

/** Asks the leader for a read index. `from` stays the same when the message is forwarded again. */
export interface ReadRequest extends Addressed {
  readonly kind: "readRequest";
  readonly context: Uint8Array;
  /** The term of `from` after the read began, or 0 if it is an etcd member. */
  readonly readerTerm: number;
}

interface ReadResponse extends InTerm {
  readonly kind: "readResponse";
  readonly context: Uint8Array;
  readonly index: number;
}

export type Message =
  | Append
  | Acknowledgment
  | Rejection
  | SnapshotMessage
  | Heartbeat
  | HeartbeatResponse
  | VoteRequest
  | VoteResponse
  | TimeoutNow
  | TransferRequest
  | Proposal
  | ReadRequest
  | ReadResponse;

/** The `entries` of an empty append. */
export const noEntries: readonly EntryBatch[] = [];

/** Returns the index at which an append ends. */
export function lastIndexOf({ prevIndex, entries }: Append): number {
  return entries.length === 0 ? prevIndex : entries[entries.length - 1]!.lastIndex;
}
