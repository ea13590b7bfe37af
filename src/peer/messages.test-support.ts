/** Builds and selects Raft messages in tests. */
import { emptyConfState } from "../proto/index.js";
import { noEntries, type Message } from "../raft/index.js";

export type MessageKind = Message["kind"];
export type MessageOf<K extends MessageKind> = Extract<Message, { readonly kind: K }>;

const addressed = { from: 2n, to: 1n };
const inTerm = { ...addressed, term: 2 };
const noBytes = new Uint8Array(0);

const defaults: { readonly [K in MessageKind]: MessageOf<K> } = {
  append: { kind: "append", ...inTerm, prevIndex: 0, prevTerm: 0, entries: noEntries, commit: 0 },
  acknowledgment: { kind: "acknowledgment", ...inTerm, index: 0, canCommitWait: false },
  rejection: { kind: "rejection", ...inTerm, prevIndex: 0, hintIndex: 0, hintTerm: 0 },
  snapshot: { kind: "snapshot", ...inTerm, snapshot: { index: 0, term: 0, confState: emptyConfState, data: noBytes } },
  heartbeat: { kind: "heartbeat", ...inTerm, commit: 0, context: null, replicatedIndex: 0 },
  heartbeatResponse: {
    kind: "heartbeatResponse",
    ...inTerm,
    context: null,
    receivedIndex: 0,
    receivedTerm: 0,
    hasGap: false,
    isBacklogged: false,
  },
  voteRequest: { kind: "voteRequest", ...inTerm, isPreVote: false, isTransfer: false, lastIndex: 0, lastTerm: 0 },
  voteResponse: { kind: "voteResponse", ...inTerm, isPreVote: false, isGranted: true },
  timeoutNow: { kind: "timeoutNow", ...inTerm },
  transferRequest: { kind: "transferRequest", ...inTerm },
  proposal: { kind: "proposal", ...addressed, entries: noEntries },
  readRequest: { kind: "readRequest", ...addressed, context: noBytes, readerTerm: 0 },
  readResponse: { kind: "readResponse", ...inTerm, context: noBytes, index: 0 },
};

/** Returns a message that is by default from member 2 to member 1, in term 2. A vote is by default granted. */
export function message<K extends MessageKind>(kind: K, fields: Partial<MessageOf<K>> = {}): MessageOf<K> {
  return { ...defaults[kind], ...fields };
}

export function ofKind<K extends MessageKind>(kind: K, messages: readonly Message[]): MessageOf<K>[] {
  return messages.filter((each): each is MessageOf<K> => each.kind === kind);
}
