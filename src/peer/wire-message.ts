/**
 * Maps Raft's messages to and from raftpb.Message, etcd's single type for all of them. Our extensions use fields that
 * etcd ignores in a message of that type; docs/internals/protocol.md lists them.
 */
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { noEntries, type Committed, type Message, type Snapshot } from "../raft/index.js";

/** The values of raftpb.MessageType that travel between members. */
export const MessageType = {
  Prop: 2,
  App: 3,
  AppResp: 4,
  Vote: 5,
  VoteResp: 6,
  Snap: 7,
  Heartbeat: 8,
  HeartbeatResp: 9,
  TransferLeader: 13,
  TimeoutNow: 14,
  ReadIndex: 15,
  ReadIndexResp: 16,
  PreVote: 17,
  PreVoteResp: 18,
} as const;

export interface WireMessage {
  type: number;
  from: bigint;
  to: bigint;
  term: number;
  logTerm: number;
  index: number;
  entries: readonly EntryBatch[];
  commit: number;
  snapshot: Snapshot | null;
  reject: boolean;
  rejectHint: number;
  context: Uint8Array | null;
}

/** The context of a vote request during a leadership transfer. */
const transferContext = new TextEncoder().encode("CampaignTransfer");
/** The `rejectHint` of an acknowledgment whose commit index may wait. */
const canWaitMark = 1;
/** The `rejectHint` of a heartbeat response from a follower with a backlog. */
const backlogMark = 1;

const names = new Map<number, string>(Object.entries(MessageType).map(([name, type]) => [type, `Msg${name}`]));

/** Returns etcd's name for the type of a message. */
export const messageName = (message: Message): string => names.get(toWire(message).type)!;

/** Returns a message whose other fields are unset. */
export function blankMessage(type: number, from: bigint, to: bigint, term: number): WireMessage {
  return {
    type,
    from,
    to,
    term,
    logTerm: 0,
    index: 0,
    entries: noEntries,
    commit: 0,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: null,
  };
}

export function toWire(m: Message): WireMessage {
  const wire = blankMessage(0, m.from, m.to, m.kind === "proposal" || m.kind === "readRequest" ? 0 : m.term);
  switch (m.kind) {
    case "append":
      wire.entries = m.entries;
      wire.commit = m.commit;
      return positioned(wire, MessageType.App, m.prevIndex, m.prevTerm);
    case "acknowledgment":
      wire.rejectHint = m.canCommitWait ? canWaitMark : 0;
      return positioned(wire, MessageType.AppResp, m.index);
    case "rejection":
      wire.reject = true;
      wire.rejectHint = m.hintIndex;
      return positioned(wire, MessageType.AppResp, m.prevIndex, m.hintTerm);
    case "snapshot":
      wire.snapshot = m.snapshot;
      return positioned(wire, MessageType.Snap);
    case "heartbeat":
      wire.commit = m.commit;
      wire.context = m.context;
      wire.reject = m.link?.isBroken ?? false;
      wire.rejectHint = m.link?.expectedNumber ?? 0;
      return positioned(wire, MessageType.Heartbeat, m.replicatedIndex, m.link?.session);
    case "heartbeatResponse":
      wire.context = m.context;
      wire.reject = m.hasGap;
      wire.rejectHint = m.isBacklogged ? backlogMark : 0;
      return positioned(wire, MessageType.HeartbeatResp, m.receivedIndex, m.receivedTerm);
    case "voteRequest":
      wire.context = m.isTransfer ? transferContext : null;
      setCommitted(wire, m.committed);
      return positioned(wire, m.isPreVote ? MessageType.PreVote : MessageType.Vote, m.lastIndex, m.lastTerm);
    case "voteResponse":
      wire.reject = !m.isGranted;
      setCommitted(wire, m.committed);
      return positioned(wire, m.isPreVote ? MessageType.PreVoteResp : MessageType.VoteResp);
    case "timeoutNow":
      return positioned(wire, MessageType.TimeoutNow);
    case "transferRequest":
      return positioned(wire, MessageType.TransferLeader);
    case "proposal":
      wire.entries = m.entries;
      wire.commit = m.numbering?.retainedFrom ?? 0;
      return positioned(wire, MessageType.Prop, m.numbering?.number, m.numbering?.session);
    case "readRequest":
      wire.entries = entriesOf(m.context);
      return positioned(wire, MessageType.ReadIndex, 0, m.readerTerm);
    case "readResponse":
      wire.entries = entriesOf(m.context);
      return positioned(wire, MessageType.ReadIndexResp, m.index);
  }
}

function positioned(wire: WireMessage, type: number, index = 0, logTerm = 0): WireMessage {
  wire.type = type;
  wire.index = index;
  wire.logTerm = logTerm;
  return wire;
}

/** etcd neither sets nor reads these two fields in the messages of an election. */
function setCommitted(wire: WireMessage, committed: Committed | undefined): void {
  wire.commit = committed?.index ?? 0;
  wire.rejectHint = committed?.term ?? 0;
}

const committedIn = ({ commit, rejectHint }: WireMessage): { committed?: Committed } =>
  commit === 0 ? {} : { committed: { index: commit, term: rejectHint } };

/** A read's context travels as the data of one entry. */
const entriesOf = (data: Uint8Array): EntryBatch[] => [
  EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data }),
];

/** Returns null if members do not exchange messages of this type, or if the message lacks a part that it needs. */
export function fromWire(wire: WireMessage): Message | null {
  const { type, from, to, term, logTerm, index, entries, commit, snapshot, reject, rejectHint, context } = wire;
  switch (type) {
    case MessageType.App:
      return { kind: "append", from, to, term, prevIndex: index, prevTerm: logTerm, entries, commit };
    case MessageType.AppResp:
      return reject
        ? { kind: "rejection", from, to, term, prevIndex: index, hintIndex: rejectHint, hintTerm: logTerm }
        : { kind: "acknowledgment", from, to, term, index, canCommitWait: rejectHint === canWaitMark };
    case MessageType.Snap:
      return snapshot && { kind: "snapshot", from, to, term, snapshot };
    case MessageType.Heartbeat: {
      const kind = "heartbeat";
      if (logTerm === 0 && !reject) return { kind, from, to, term, commit, context, replicatedIndex: index };
      const link = { isBroken: reject, session: logTerm, expectedNumber: rejectHint };
      return { kind, from, to, term, commit, context, replicatedIndex: index, link };
    }
    case MessageType.HeartbeatResp: {
      const kind = "heartbeatResponse";
      const isBacklogged = rejectHint === backlogMark;
      return {
        kind,
        from,
        to,
        term,
        context,
        receivedIndex: index,
        receivedTerm: logTerm,
        hasGap: reject,
        isBacklogged,
      };
    }
    case MessageType.Vote:
    case MessageType.PreVote: {
      const isPreVote = type === MessageType.PreVote;
      const isTransfer = context !== null && Buffer.compare(context, transferContext) === 0;
      const position = { lastIndex: index, lastTerm: logTerm, ...committedIn(wire) };
      return { kind: "voteRequest", from, to, term, isPreVote, isTransfer, ...position };
    }
    case MessageType.VoteResp:
    case MessageType.PreVoteResp: {
      const isPreVote = type === MessageType.PreVoteResp;
      return { kind: "voteResponse", from, to, term, isPreVote, isGranted: !reject, ...committedIn(wire) };
    }
    case MessageType.TimeoutNow:
      return { kind: "timeoutNow", from, to, term };
    case MessageType.TransferLeader:
      return { kind: "transferRequest", from, to, term };
    case MessageType.Prop:
      if (logTerm === 0) return { kind: "proposal", from, to, entries };
      return {
        kind: "proposal",
        from,
        to,
        entries,
        numbering: { session: logTerm, number: index, retainedFrom: commit },
      };
    case MessageType.ReadIndex:
    case MessageType.ReadIndexResp:
      if (entries.length !== 1 || entries[0]!.count !== 1) return null;
      return type === MessageType.ReadIndex
        ? { kind: "readRequest", from, to, context: entries[0]!.bytes, readerTerm: logTerm }
        : { kind: "readResponse", from, to, term, context: entries[0]!.bytes, index };
    default:
      return null;
  }
}
