/**
 * Binary messages between the main thread and the apply thread, sent through the addon's mailboxes. They are
 * little-endian. Every message starts with `u32 kind`. The mailbox aligns and pads it to 8 bytes.
 *
 *   ENTRIES  main → apply: one committed EntryBatch, and the call that waits for each entry
 *     u32 kind = 1, u32 count, f64 firstIndex, f64 term, f64 raftTerm, f64 startMs,
 *     u32 callIds[count], u32 ends[count], u8 types[count], padding to 8, bytes[ends[count - 1]]
 *   CALLS    main → apply: calls that are served without a Raft entry
 *     u32 kind = 2, u32 recordsLength, f64 raftTerm, f64 minAppliedIndex, f64 commitIndex, u64 leaderId, f64 startMs,
 *     call-batch records as received (each a multiple of 8 bytes)
 *   INSTALL  main → apply: replace the state with a received snapshot; no entries before it will follow
 *     u32 kind = 5, u32 0, f64 index, f64 term
 *   CALLER   main → apply: binds a caller number, which later calls carry, to a user
 *     u32 kind = 6, u32 number, f64 auth revision, u32 nameLength, u32 0, the user's name
 *   LIMIT    main → apply: the last entry that the database may commit; takes effect before queued entries
 *     u32 kind = 7, u32 0, f64 index
 *   PROGRESS apply → main: only the newest matters, so older ones may be lost
 *     u32 kind = 3, u32 0, then f64 each: appliedIndex, flushedIndex, revision, compactRevision,
 *     dbSize, dbSizeInUse, watchStreams, keyIndexBytes, isBackendFull, leaseTombstoneBytes
 *   LEASES   apply → main: see `lease-events.ts`
 *   ACCESS   apply → main: see `access-events.ts`
 *
 * Thread: encoders run on the sending thread. Each reuses its own buffer and allocates no object per record.
 */
import { fail, GrowableBuffer, type EntryBatch } from "../../platform/base/index.js";

export const ApplyMessageKind = {
  Entries: 1,
  Calls: 2,
  Progress: 3,
  Leases: 4,
  Install: 5,
  Caller: 6,
  Limit: 7,
  Access: 8,
} as const;
export type ApplyMessageKind = (typeof ApplyMessageKind)[keyof typeof ApplyMessageKind];

/** The sending end of a mailbox. See `Mailbox`. */
export interface Outbox {
  send(bytes: Uint8Array, length: number): boolean;
  sendParts?(head: Uint8Array, length: number, body: Uint8Array, isQuiet: boolean): boolean;
}

/** Placeholder call ID for an entry that this member proposed but that no call waits for. */
export const noWaiterCallId = 0xffff_fffe;

const entriesHeaderBytes = 40;
const callsHeaderBytes = 48;
const installBytes = 24;
const limitBytes = 16;
const callerHeaderBytes = 24;
export const progressMessageBytes = 88;
const bufferBytesMin = 1 << 16;

/** The main thread's Raft state at the time it forwards calls. */
export interface CallsHeader {
  raftTerm: number;
  /** Serve the calls once this index is applied. 0 means immediately (serializable). */
  minAppliedIndex: number;
  commitIndex: number;
  /** 0n if no leader is known. */
  leaderId: bigint;
  /** Arrival time of the calls, on the main thread's clock. */
  startMs: number;
}

function paddedTo8(length: number): number {
  return Math.ceil(length / 8) * 8;
}

/**
 * Builds messages for the apply thread. `bytes[0, length)` holds the last message or message head, and is valid until
 * the next one is built.
 *
 * Usage: call `entries(...)`, or call `beginCalls`, `appendCall` for each record, and `finishCalls`. Then call
 * `mailbox.send(writer.bytes, writer.length)`.
 */
export class ApplyMessageWriter {
  readonly #buffer = new GrowableBuffer(bufferBytesMin);
  #length = 0;

  get bytes(): Uint8Array {
    return this.#buffer.bytes;
  }
  get length(): number {
    return this.#length;
  }

  /**
   * Builds an ENTRIES message and returns its length. `callIds[from + i]` is the call that waits for entry i: 0 if a
   * peer proposed the entry, or `noWaiterCallId` if this member did but no call waits. `raftTerm` is the current term,
   * for response headers. `startMs` is when this member's entries were proposed, on the main thread's clock.
   */
  entries(batch: EntryBatch, callIds: Uint32Array, from: number, raftTerm: number, startMs = 0): number {
    const at = this.entriesHead(batch, callIds, from, raftTerm, startMs);
    this.#length = paddedTo8(at + batch.bytes.length);
    this.#buffer.reserve(this.#length, at).set(batch.bytes, at);
    return this.#length;
  }

  /** Like `entries`, but builds only the part before `batch.bytes`, which the caller can then send without a copy. */
  entriesHead(batch: EntryBatch, callIds: Uint32Array, from: number, raftTerm: number, startMs: number): number {
    const { count, ends, types } = batch;
    if (from + count > callIds.length)
      fail("apply entries: fewer call IDs than entries", { from, count, callIds: callIds.length });
    this.#length = paddedTo8(entriesHeaderBytes + 9 * count);
    this.#buffer.reserve(this.#length, 0);
    const view = this.#buffer.view;
    view.setUint32(0, ApplyMessageKind.Entries, true);
    view.setUint32(4, count, true);
    view.setFloat64(8, batch.firstIndex, true);
    view.setFloat64(16, batch.term, true);
    view.setFloat64(24, raftTerm, true);
    view.setFloat64(32, startMs, true);
    let at = entriesHeaderBytes;
    for (let i = 0; i < count; i++, at += 4) view.setUint32(at, callIds[from + i]!, true);
    for (let i = 0; i < count; i++, at += 4) view.setUint32(at, ends[i]!, true);
    this.bytes.set(types, at);
    return this.#length;
  }

  /** Builds a LIMIT message. */
  commitLimit(index: number): void {
    this.#buffer.reserve(limitBytes, 0);
    this.#buffer.view.setUint32(0, ApplyMessageKind.Limit, true);
    this.#buffer.view.setUint32(4, 0, true);
    this.#buffer.view.setFloat64(8, index, true);
    this.#length = limitBytes;
  }

  /** Builds an INSTALL message for the snapshot at `index` and `term`. */
  install(index: number, term: number): void {
    this.#buffer.reserve(installBytes, 0);
    this.#buffer.view.setUint32(0, ApplyMessageKind.Install, true);
    this.#buffer.view.setUint32(4, 0, true);
    this.#buffer.view.setFloat64(8, index, true);
    this.#buffer.view.setFloat64(16, term, true);
    this.#length = installBytes;
  }

  /**
   * Builds a CALLER message, which tells the apply thread that later calls carrying `number` come from `user`.
   * `revision` is the auth revision of the user's auth token, or 0 if the token is valid at any revision.
   */
  caller(number: number, user: Uint8Array, revision: number): void {
    this.#buffer.reserve(paddedTo8(callerHeaderBytes + user.length), 0);
    this.#buffer.view.setUint32(0, ApplyMessageKind.Caller, true);
    this.#buffer.view.setUint32(4, number, true);
    this.#buffer.view.setFloat64(8, revision, true);
    this.#buffer.view.setUint32(16, user.length, true);
    this.bytes.set(user, callerHeaderBytes);
    this.#length = paddedTo8(callerHeaderBytes + user.length);
  }

  /** Starts a CALLS message. */
  beginCalls(header: CallsHeader): void {
    this.#buffer.reserve(callsHeaderBytes, 0);
    const view = this.#buffer.view;
    view.setUint32(0, ApplyMessageKind.Calls, true);
    view.setFloat64(8, header.raftTerm, true);
    view.setFloat64(16, header.minAppliedIndex, true);
    view.setFloat64(24, header.commitIndex, true);
    view.setBigUint64(32, header.leaderId, true);
    view.setFloat64(40, header.startMs, true);
    this.#length = callsHeaderBytes;
  }

  /**
   * Copies one whole encoded call, `source[start, end)` as received from the network front end, into the CALLS message.
   */
  appendCall(source: Uint8Array, start: number, end: number): void {
    const count = end - start;
    this.#buffer.reserve(this.#length + count, this.#length);
    if (count > 256) this.bytes.set(source.subarray(start, end), this.#length);
    else for (let i = 0, to = this.#length; i < count; i++) this.bytes[to + i] = source[start + i]!;
    this.#length += count;
  }

  /** Ends the CALLS message and returns its length. */
  finishCalls(): number {
    this.#buffer.view.setUint32(4, this.#length - callsHeaderBytes, true);
    return this.#length;
  }

  /** Releases the buffer if it has grown large. Call after the message has been copied. */
  trim(): void {
    this.#buffer.trim();
  }
}

/** Reads one message in place. The reader is reused, and is valid only as long as the underlying buffer is. */
export class ApplyMessageReader {
  #bytes: Uint8Array = new Uint8Array(0);
  #view = new DataView(this.#bytes.buffer);
  #start = 0;
  #callIds = 0;
  #ends = 0;
  #types = 0;
  #data = 0;

  /** Positions the reader on the message at `start`, and returns its kind. */
  reset(bytes: Uint8Array, start: number): ApplyMessageKind {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    this.#start = start;
    const kind = this.#view.getUint32(start, true) as ApplyMessageKind;
    if (kind === ApplyMessageKind.Entries) {
      const count = this.count;
      this.#callIds = start + entriesHeaderBytes;
      this.#ends = this.#callIds + 4 * count;
      this.#types = this.#ends + 4 * count;
      this.#data = start + paddedTo8(entriesHeaderBytes + 9 * count);
    }
    return kind;
  }

  get bytes(): Uint8Array {
    return this.#bytes;
  }

  // ENTRIES

  get count(): number {
    return this.#view.getUint32(this.#start + 4, true);
  }
  get firstIndex(): number {
    return this.#view.getFloat64(this.#start + 8, true);
  }
  get term(): number {
    return this.#view.getFloat64(this.#start + 16, true);
  }
  /** The main thread's current term. */
  get raftTerm(): number {
    return this.#view.getFloat64(this.#start + 24, true);
  }
  /** Time at which this member's entries were proposed, on the main thread's clock. */
  get startMs(): number {
    return this.#view.getFloat64(this.#start + 32, true);
  }
  callId(i: number): number {
    return this.#view.getUint32(this.#callIds + 4 * i, true);
  }
  entryType(i: number): number {
    return this.#bytes[this.#types + i]!;
  }
  /** Returns the start offset of entry i's data in `bytes`. */
  entryStart(i: number): number {
    return i === 0 ? this.#data : this.#data + this.#view.getUint32(this.#ends + 4 * (i - 1), true);
  }
  /** Returns the end offset of entry i's data in `bytes`. */
  entryEnd(i: number): number {
    return this.#data + this.#view.getUint32(this.#ends + 4 * i, true);
  }

  // INSTALL

  /** Index and term of the snapshot to install. */
  get installMark(): { readonly index: number; readonly term: number } {
    return { index: this.#view.getFloat64(this.#start + 8, true), term: this.#view.getFloat64(this.#start + 16, true) };
  }

  // LIMIT

  get commitLimit(): number {
    return this.#view.getFloat64(this.#start + 8, true);
  }

  // CALLER

  /**
   * Contents of a CALLER message: the number by which later calls identify their user, and the user and auth revision
   * that it stands for.
   */
  get caller(): { readonly number: number; readonly user: string; readonly revision: number } {
    const start = this.#start + callerHeaderBytes;
    const user = Buffer.from(this.#bytes.subarray(start, start + this.#view.getUint32(this.#start + 16, true)));
    const number = this.#view.getUint32(this.#start + 4, true);
    return { number, user: user.toString(), revision: this.#view.getFloat64(this.#start + 8, true) };
  }

  // CALLS

  /** Copies the header of a CALLS message to `into`. */
  callsHeader(into: CallsHeader): void {
    into.raftTerm = this.#view.getFloat64(this.#start + 8, true);
    into.minAppliedIndex = this.#view.getFloat64(this.#start + 16, true);
    into.commitIndex = this.#view.getFloat64(this.#start + 24, true);
    into.leaderId = this.#view.getBigUint64(this.#start + 32, true);
    into.startMs = this.#view.getFloat64(this.#start + 40, true);
  }
  /** Start offset in `bytes` of the encoded calls of a CALLS message. */
  get recordsStart(): number {
    return this.#start + callsHeaderBytes;
  }
  get recordsEnd(): number {
    return this.recordsStart + this.#view.getUint32(this.#start + 4, true);
  }
}

/** The apply thread's progress, as reported to the main thread. */
export interface ApplyProgress {
  appliedIndex: number;
  /** The consistent_index that LMDB has flushed. WAL segments below it may be deleted. */
  flushedIndex: number;
  revision: number;
  compactRevision: number;
  dbSize: number;
  dbSizeInUse: number;
  /** Number of open watch streams. A change from or to zero is reported immediately. */
  watchStreams: number;
  /** Memory that the key index uses. */
  keyIndexBytes: number;
  /** Whether no entry can be applied until the backend has flushed. */
  isBackendFull: boolean;
  /** Estimate of the space that the database needs if all leases end. */
  leaseTombstoneBytes: number;
}

/** Returns the initial progress, before anything is applied. */
export function emptyProgress(): ApplyProgress {
  return {
    appliedIndex: 0,
    flushedIndex: 0,
    revision: 0,
    compactRevision: -1,
    dbSize: 0,
    dbSizeInUse: 0,
    watchStreams: 0,
    keyIndexBytes: 0,
    isBackendFull: false,
    leaseTombstoneBytes: 0,
  };
}

/** Writes a PROGRESS message at the start of `into`; returns its length. */
export function writeProgress(into: DataView, progress: ApplyProgress): number {
  into.setUint32(0, ApplyMessageKind.Progress, true);
  into.setUint32(4, 0, true);
  into.setFloat64(8, progress.appliedIndex, true);
  into.setFloat64(16, progress.flushedIndex, true);
  into.setFloat64(24, progress.revision, true);
  into.setFloat64(32, progress.compactRevision, true);
  into.setFloat64(40, progress.dbSize, true);
  into.setFloat64(48, progress.dbSizeInUse, true);
  into.setFloat64(56, progress.watchStreams, true);
  into.setFloat64(64, progress.keyIndexBytes, true);
  into.setFloat64(72, Number(progress.isBackendFull), true);
  into.setFloat64(80, progress.leaseTombstoneBytes, true);
  return progressMessageBytes;
}

/** Reads the PROGRESS message that begins at `start`. */
export function readProgress(from: DataView, start: number, into: ApplyProgress): void {
  const kind = from.getUint32(start, true);
  if (kind !== ApplyMessageKind.Progress) fail("apply message: expected a PROGRESS message", { kind });
  into.appliedIndex = from.getFloat64(start + 8, true);
  into.flushedIndex = from.getFloat64(start + 16, true);
  into.revision = from.getFloat64(start + 24, true);
  into.compactRevision = from.getFloat64(start + 32, true);
  into.dbSize = from.getFloat64(start + 40, true);
  into.dbSizeInUse = from.getFloat64(start + 48, true);
  into.watchStreams = from.getFloat64(start + 56, true);
  into.keyIndexBytes = from.getFloat64(start + 64, true);
  into.isBackendFull = from.getFloat64(start + 72, true) !== 0;
  into.leaseTombstoneBytes = from.getFloat64(start + 80, true);
}
