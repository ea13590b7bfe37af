/**
 * Raft's messages, both between members and between Raft and its storage.
 *
 * Messages are immutable. All of them have the same fields in the same order, so that the code that reads them stays
 * monomorphic and fast. Entries are carried as batches that are shared with the log, never copied.
 */
import type { EntryBatch } from "../platform/base/index.js";
import type { Snapshot } from "./types.js";

/** raftpb.MessageType. Hup, Beat and CheckQuorum are methods here and never messages. */
export const MessageType = {
  Hup: 0,
  Beat: 1,
  Prop: 2,
  App: 3,
  AppResp: 4,
  Vote: 5,
  VoteResp: 6,
  Snap: 7,
  Heartbeat: 8,
  HeartbeatResp: 9,
  Unreachable: 10,
  SnapStatus: 11,
  CheckQuorum: 12,
  TransferLeader: 13,
  TimeoutNow: 14,
  ReadIndex: 15,
  ReadIndexResp: 16,
  PreVote: 17,
  PreVoteResp: 18,
  StorageAppend: 19,
  StorageAppendResp: 20,
  StorageApply: 21,
  StorageApplyResp: 22,
  ForgetLeader: 23,
} as const;
export type MessageType = (typeof MessageType)[keyof typeof MessageType];

const names: ReadonlyMap<number, string> = new Map(
  Object.entries(MessageType).map(([name, type]) => [type, `Msg${name}`]),
);

/** Returns a message type's name as etcd logs it, such as "MsgApp". */
export const messageName = (type: MessageType): string => names.get(type) ?? String(type);

/** The recipient of StorageAppend: the thread that writes the WAL. */
export const localAppendThread = 0xffff_ffff_ffff_ffffn;
/** The recipient of StorageApply: the thread that applies committed entries. */
export const localApplyThread = 0xffff_ffff_ffff_fffen;

/** raftpb.Message. The meaning of a field depends on the type. An unset field is 0, empty, false or null. */
export interface Message {
  readonly type: MessageType;
  readonly to: bigint;
  readonly from: bigint;
  readonly term: number;
  /** App, HeartbeatResp: the term at `index`. Vote: the last entry's term. Rejection: the term at `rejectHint`. */
  readonly logTerm: number;
  /**
   * App: the entry before `entries`. Vote: the last entry. AppResp: the last matching entry.
   * HeartbeatResp: the last received entry, or 0.
   */
  readonly index: number;
  /** Consecutive batches. In Prop, ReadIndex and ReadIndexResp they have no log position, so term and index are 0. */
  readonly entries: readonly EntryBatch[];
  readonly commit: number;
  readonly snapshot: Snapshot | null;
  readonly reject: boolean;
  readonly rejectHint: number;
  readonly context: Uint8Array | null;
  /** StorageAppend only. */
  readonly vote: bigint;
  /** StorageAppend and StorageApply: the messages to deliver, in order, once the entries are durable or applied. */
  readonly responses: readonly Message[];
}

export const noEntries: readonly EntryBatch[] = Object.freeze([]);
export const noMessages: readonly Message[] = Object.freeze([]);

/** The fields to set in a message. Omitted fields are left unset. */
export type MessageFields = Partial<Message> & { readonly type: MessageType; readonly to: bigint };

/** Creates a message with the given fields. */
export function message(fields: MessageFields & { readonly from: bigint }): Message {
  return messageFrom(fields.from, 0, fields);
}

/** Creates a message with the given fields. `from` and `term` are used unless `fields` sets them. */
export function messageFrom(from: bigint, term: number, fields: MessageFields): Message {
  return {
    type: fields.type,
    to: fields.to,
    from: fields.from ?? from,
    term: fields.term ?? term,
    logTerm: fields.logTerm ?? 0,
    index: fields.index ?? 0,
    entries: fields.entries ?? noEntries,
    commit: fields.commit ?? 0,
    snapshot: fields.snapshot ?? null,
    reject: fields.reject ?? false,
    rejectHint: fields.rejectHint ?? 0,
    context: fields.context ?? null,
    vote: fields.vote ?? 0n,
    responses: fields.responses ?? noMessages,
  };
}

/** A message that is still being built. */
type DraftMessage = { -readonly [Field in keyof Message]: Message[Field] };

/**
 * Creates a message whose other fields the caller sets before it passes it on. Code that runs for every request uses
 * this, because `message` reads objects of many shapes, which is slow.
 */
export function blankMessage(type: MessageType, from: bigint, to: bigint, term: number): DraftMessage {
  return {
    type,
    to,
    from,
    term,
    logTerm: 0,
    index: 0,
    entries: noEntries,
    commit: 0,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: null,
    vote: 0n,
    responses: noMessages,
  };
}

/** Returns the index of a MsgApp's last entry, or of the entry that precedes it if it has none. */
export function lastIndexOf({ index, entries }: Message): number {
  return entries.length === 0 ? index : entries[entries.length - 1]!.lastIndex;
}

/** Returns whether a message type is local, and so must never arrive from the network. */
export function isLocalType(type: MessageType): boolean {
  switch (type) {
    case MessageType.Hup:
    case MessageType.Beat:
    case MessageType.Unreachable:
    case MessageType.SnapStatus:
    case MessageType.CheckQuorum:
    case MessageType.StorageAppend:
    case MessageType.StorageAppendResp:
    case MessageType.StorageApply:
    case MessageType.StorageApplyResp:
      return true;
    default:
      return false;
  }
}

/**
 * Returns whether a message type is a peer's response. Responses are accepted only from members of the configuration.
 */
export function isResponseType(type: MessageType): boolean {
  switch (type) {
    case MessageType.AppResp:
    case MessageType.VoteResp:
    case MessageType.HeartbeatResp:
    case MessageType.ReadIndexResp:
    case MessageType.PreVoteResp:
      return true;
    default:
      return false;
  }
}
