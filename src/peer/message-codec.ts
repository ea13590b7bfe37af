/**
 * Encodes and decodes raftpb.Message, compatibly with etcd.
 *
 * Invariants: a decoded message shares no memory with its input. Terms and indexes beyond 2^53 are decoded as 2^53 − 1,
 * which Raft rejects.
 */
import {
  decodeRaftMessage,
  sizeDelimited,
  sizeRaftMessage,
  writeRaftMessage,
  writeVarint,
  type ConfState,
  type RaftMessage,
  type RaftMessageInit,
} from "../proto/index.js";
import { message, type Message, type MessageType, type Snapshot } from "../raft/index.js";
import { EntryCollector, entryLengthBytes, type EncodedEntries } from "./entry-codec.js";

const entriesTag = 0x3a;

const omitZero = <T extends number | bigint>(value: T): T | undefined => (value ? value : undefined);

/** Returns fields 1 to 6 of raftpb.Message, which are encoded before the entries. */
function headOf(m: Message): RaftMessageInit {
  return {
    type: m.type,
    to: omitZero(m.to),
    from: omitZero(m.from),
    term: omitZero(m.term),
    logTerm: omitZero(m.logTerm),
    index: omitZero(m.index),
  };
}

/** Returns fields 8 to 12 of raftpb.Message, which are encoded after the entries. */
function tailOf(m: Message): RaftMessageInit {
  return {
    commit: omitZero(m.commit),
    snapshot: m.snapshot === null ? undefined : snapshotFields(m.snapshot),
    reject: m.reject ? true : undefined,
    rejectHint: omitZero(m.rejectHint),
    context: m.context ?? undefined,
  };
}

function snapshotFields({ index, term, confState, data }: Snapshot): RaftMessageInit["snapshot"] {
  return { data, metadata: { confState, index, term } };
}

export function encodeMessage(m: Message, encoded: EncodedEntries): Uint8Array {
  const head = headOf(m);
  const tail = tailOf(m);
  const batches = m.entries.map((batch) => encoded.of(batch));
  let size = sizeRaftMessage(head) + sizeRaftMessage(tail);
  for (const entries of batches) size += sizeOfRepeated(entries);
  const bytes = Buffer.allocUnsafeSlow(size);
  let at = writeRaftMessage(head, bytes, 0);
  for (const entries of batches) at = writeRepeated(entries, bytes, at);
  writeRaftMessage(tail, bytes, at);
  return bytes;
}

const entryLength = (entries: Uint8Array, at: number): number => {
  return ((entries[at + 4]! << 24) | (entries[at + 5]! << 16) | (entries[at + 6]! << 8) | entries[at + 7]!) >>> 0;
};

function sizeOfRepeated(entries: Uint8Array): number {
  let size = 0;
  for (let at = 0; at < entries.length;) {
    const length = entryLength(entries, at);
    size += 1 + sizeDelimited(length);
    at += entryLengthBytes + length;
  }
  return size;
}

function writeRepeated(entries: Uint8Array, bytes: Uint8Array, to: number): number {
  for (let at = 0; at < entries.length;) {
    const length = entryLength(entries, at);
    bytes[to++] = entriesTag;
    to = writeVarint(length, bytes, to);
    at += entryLengthBytes;
    bytes.set(entries.subarray(at, at + length), to);
    to += length;
    at += length;
  }
  return to;
}

/** Decodes a message. Throws ProtoError if it is malformed. `entries` is used as scratch space and left empty. */
export function decodeMessage(
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
  entries = new EntryCollector(),
): Message {
  const m = decodeRaftMessage(bytes, start, end);
  for (const entry of m.entries) entries.add(entry);
  return message({
    type: (m.type ?? 0) as MessageType,
    to: m.to ?? 0n,
    from: m.from ?? 0n,
    term: m.term ?? 0,
    logTerm: m.logTerm ?? 0,
    index: m.index ?? 0,
    entries: entries.takeBatches(),
    commit: m.commit ?? 0,
    snapshot: snapshotOf(m.snapshot),
    reject: m.reject ?? false,
    rejectHint: m.rejectHint ?? 0,
    context: m.context === undefined ? null : Uint8Array.from(m.context),
  });
}

/** Returns null for an absent or empty snapshot. Older etcd versions encode an empty one in every message. */
function snapshotOf(snapshot: RaftMessage["snapshot"]): Snapshot | null {
  if (snapshot?.metadata?.index === undefined || snapshot.metadata.index === 0) return null;
  const { index, term, confState } = snapshot.metadata;
  const sorted = (ids: readonly bigint[] | undefined): bigint[] => [...(ids ?? [])].sort((a, b) => (a < b ? -1 : 1));
  const state: ConfState = {
    voters: sorted(confState?.voters),
    learners: sorted(confState?.learners),
    votersOutgoing: sorted(confState?.votersOutgoing),
    learnersNext: sorted(confState?.learnersNext),
    autoLeave: confState?.autoLeave ?? false,
  };
  return { index, term: term ?? 0, confState: state, data: Uint8Array.from(snapshot.data ?? []) };
}
