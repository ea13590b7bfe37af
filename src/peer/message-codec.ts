/**
 * Encodes and decodes raftpb.Message, compatibly with etcd. The generated codec would allocate an object per entry and
 * convert both member IDs for each message, so it is used only for snapshots.
 *
 * Invariants: a decoded message shares no memory with its input. Terms and indexes beyond 2^53 are decoded as 2^53 − 1,
 * which Raft rejects.
 */
import { copyOf } from "../platform/base/index.js";
import {
  decodeRaftMessage,
  FieldCursor,
  sizeRaftMessage,
  writeRaftMessage,
  writeVarint,
  type ConfState,
  type RaftMessage,
  type RaftMessageInit,
} from "../proto/index.js";
import { none, type Snapshot } from "../raft/index.js";
import { entriesBytesMax, EntryCollector, entrySize, positionOf, writeEntry } from "./entry-codec.js";
import { blankMessage, type WireMessage } from "./wire-message.js";

const typeTag = 0x08;
const toTag = 0x10;
const fromTag = 0x18;
const termTag = 0x20;
const logTermTag = 0x28;
const indexTag = 0x30;
const entriesTag = 0x3a;
const commitTag = 0x40;
const snapshotTag = 0x4a;
const rejectTag = 0x50;
const rejectHintTag = 0x58;
const contextTag = 0x62;
/** Maximum size of the numeric fields, and of the context's tag and length. */
const fixedBytesMax = 10 * 11;

/** Returns an upper bound on the encoded size of a message. */
export function messageBytesMax({ entries, snapshot, context }: WireMessage): number {
  const snapshotBytes = snapshot === null ? 0 : sizeRaftMessage(snapshotField(snapshot));
  return fixedBytesMax + entriesBytesMax(entries) + snapshotBytes + (context === null ? 0 : context.length);
}

function snapshotField({ index, term, confState, data }: Snapshot): RaftMessageInit {
  return { snapshot: { data, metadata: { confState, index, term } } };
}

/** Encodes a numeric field, unless it is zero, and returns the end offset. */
function writeNumber(tag: number, value: number, into: Uint8Array, at: number): number {
  if (value === 0) return at;
  into[at] = tag;
  return writeVarint(value, into, at + 1);
}

/** Encodes messages. It caches the encoded sender and recipient, which rarely change on one stream. */
export class MessageEncoder {
  #to = none;
  #from = none;
  #addresses = new Uint8Array(0);

  /** Encodes `m` at offset `at`, and returns the end offset. `into` must have space for `messageBytesMax(m)`. */
  write(m: WireMessage, into: Uint8Array, at: number): number {
    into[at++] = typeTag;
    into[at++] = m.type;
    if (m.to !== this.#to || m.from !== this.#from) this.#encodeAddresses(m);
    into.set(this.#addresses, at);
    at = writeNumber(termTag, m.term, into, at + this.#addresses.length);
    at = writeNumber(logTermTag, m.logTerm, into, at);
    at = writeNumber(indexTag, m.index, into, at);
    const { entries, snapshot, context } = m;
    for (let b = 0; b < entries.length; b++) {
      const batch = entries[b]!;
      for (let i = 0; i < batch.ends.length; i++) {
        into[at] = entriesTag;
        at = writeEntry(batch, i, into, writeVarint(entrySize(batch, i), into, at + 1));
      }
    }
    at = writeNumber(commitTag, m.commit, into, at);
    if (snapshot !== null) at = writeRaftMessage(snapshotField(snapshot), into, at);
    at = writeNumber(rejectTag, m.reject ? 1 : 0, into, at);
    at = writeNumber(rejectHintTag, m.rejectHint, into, at);
    if (context === null) return at;
    into[at] = contextTag;
    at = writeVarint(context.length, into, at + 1);
    into.set(context, at);
    return at + context.length;
  }

  #encodeAddresses({ to, from }: WireMessage): void {
    const fields = { to: to === none ? undefined : to, from: from === none ? undefined : from };
    this.#to = to;
    this.#from = from;
    this.#addresses = new Uint8Array(sizeRaftMessage(fields));
    writeRaftMessage(fields, this.#addresses, 0);
  }
}

export function encodeMessage(m: WireMessage): Uint8Array {
  const bytes = new Uint8Array(messageBytesMax(m));
  return bytes.subarray(0, new MessageEncoder().write(m, bytes, 0));
}

/** Converts member IDs to bigint. It caches the last one, because that conversion is slow. */
class IdReader {
  #low = 0;
  #high = 0;
  #id = none;

  read(cursor: FieldCursor): bigint {
    if (cursor.low !== this.#low || cursor.high !== this.#high) {
      this.#low = cursor.low;
      this.#high = cursor.high;
      this.#id = BigInt.asUintN(64, cursor.int64Exact);
    }
    return this.#id;
  }
}

/** Decodes messages. After an exception it must not be used again. */
export class MessageDecoder {
  readonly entries = new EntryCollector();
  readonly #cursor = new FieldCursor();
  readonly #to = new IdReader();
  readonly #from = new IdReader();

  /** Decodes `bytes[start, end)`. Throws ProtoError if it is malformed. */
  read(bytes: Uint8Array, start: number, end: number): WireMessage {
    const cursor = this.#cursor;
    const m = blankMessage(0, none, none, 0);
    let hasSnapshot = false;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      const { tag } = cursor;
      if (tag === typeTag) m.type = cursor.low;
      else if (tag === toTag) m.to = this.#to.read(cursor);
      else if (tag === fromTag) m.from = this.#from.read(cursor);
      else if (tag === termTag) m.term = positionOf(cursor);
      else if (tag === logTermTag) m.logTerm = positionOf(cursor);
      else if (tag === indexTag) m.index = positionOf(cursor);
      else if (tag === entriesTag) this.entries.read(bytes, cursor.start, cursor.end);
      else if (tag === commitTag) m.commit = positionOf(cursor);
      else if (tag === rejectHintTag) m.rejectHint = positionOf(cursor);
      else if (tag === contextTag) m.context = copyOf(bytes, cursor.start, cursor.end);
      else if (tag === rejectTag) m.reject = cursor.bool;
      else if (tag === snapshotTag) hasSnapshot = true;
    }
    m.entries = this.entries.takeBatches(bytes) ?? m.entries;
    if (hasSnapshot) m.snapshot = snapshotOf(decodeRaftMessage(bytes, start, end).snapshot);
    return m;
  }
}

/** Decodes a message. Throws ProtoError if it is malformed. */
export function decodeMessage(bytes: Uint8Array): WireMessage {
  return new MessageDecoder().read(bytes, 0, bytes.length);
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
