/**
 * The binary format of call batches, which the edge and the JSON gateway send to the main thread, and the main thread
 * sends to the apply thread. `native/core/src/edge/batch.rs` is the Rust counterpart, with the same names and order.
 *
 * A batch is a sequence of little-endian records, each aligned to 8 bytes:
 *
 *   u32 0  length       of the whole record, including header and padding; a multiple of 8
 *   u32 1  callId       identifies the call in replies; bit 31 is set for calls from the JSON gateway
 *   u32 2  kind | flags << 8 | method << 16
 *   u32 3  messageLength
 *   u32 4  metadataLength
 *   u32 5  connectionId
 *   u32 6  arrival      µs since the process started, modulo 2^32
 *   u32 7  caller       the caller's identity; 0 (anonymous) until the main thread resolves it, before forwarding
 *   metadata bytes: {u8 tag, u8 0, u16 length, bytes}*
 *   message bytes: one whole protobuf message, without the gRPC frame
 *
 * Readers must not keep views into a batch, because its buffer is reused for the next drain.
 */
import { copyOf } from "../base/index.js";

/** The type of a record. */
export const CallKind = {
  /**
   * Starts a call. For a unary or server-streaming call it contains the request. For a client-streaming or bidi call it
   * has no message.
   */
  Call: 1,
  /** A message on a client-streaming or bidi call. */
  Message: 2,
  /** The client has finished sending on a client-streaming or bidi call. */
  HalfClose: 3,
  /**
   * The call has ended (reset, deadline or lost connection), and replies to it are dropped. The end of a stream is
   * always reported this way, whichever side ended it. If a handler sends a non-final reply to a call that has ended,
   * the Cancel is repeated, without the method.
   */
  Cancel: 4,
  /** A connection was accepted. The metadata has its address and certificate name. */
  Connect: 5,
  /** A connection was closed. A Cancel has already been delivered for each of its calls. */
  Disconnect: 6,
  /** A stream's send buffer has nearly drained. Sent only if a reply requested it with `finish(end, true)`. */
  Writable: 7,
  /**
   * A unary call has finished that was traced or that reached the edge's slow-call threshold. Its call ID may already
   * have been reused. The message contains:
   * - u64 duration in microseconds
   * - u32 request size and u32 response size in bytes (0 for an error)
   * - five u64 that summarize the response: the values of fields 2 and 4 if they are varints, the number of occurrences
   *   of fields 2 and 3 as messages, and the header's revision
   * - u64 gRPC status
   * - the first 16 KiB of the request
   */
  Slow: 8,
  /** An HTTP/1.1 client is waiting, but the HTTP server is not listening on its socket yet. Sent only once. */
  HttpWanted: 9,
  /** A connection was rejected. The metadata has its address, the server name that it requested, and the reason. */
  Rejected: 10,
  /** A sampled response, for load accounting. It has no call ID. See `src/api/load/sample.ts`. */
  Sample: 11,
} as const;
export type CallKind = (typeof CallKind)[keyof typeof CallKind];

/** Bits of a record's flags. */
export const CallFlag = {
  /** The client sent `hasleader: true`, so the call must fail if there is no leader. */
  RequireLeader: 1,
  /** `grpcgateway-accept` was sent, or the JSON gateway made the call. */
  Gateway: 2,
  /** The `client-api-version` header is not valid UTF-8, so the call must be rejected. */
  BadClientApiVersion: 4,
  /** The call is the member's own health probe and bypasses authorization. The edge never sets this flag. */
  Root: 8,
  /** The call is traced: a Slow record reports its completion regardless of its duration. */
  Traced: 16,
  /** The call is made on behalf of a Lock or Campaign call. Never set by the edge. */
  Waiter: 32,
} as const;

/** Tags of a record's metadata. */
export const MetadataTag = {
  /** On a call: the `token` header, or `authorization` without "Bearer ". */
  Token: 1,
  /** On a call: the `client-api-version` header. */
  ClientApiVersion: 2,
  /** On a connection: the client's address, as "ip:port". */
  RemoteAddress: 3,
  /** On a connection: the common name of a verified client certificate. */
  CommonName: 4,
  /**
   * This and the next three tags describe a rejected connection. `IpAddresses` and `DnsNames` are comma-separated, and
   * are present only if the client's certificate was examined.
   */
  ServerName: 5,
  Reason: 6,
  IpAddresses: 7,
  DnsNames: 8,
  /** On a traced call: the `traceparent` header, if any. */
  TraceParent: 9,
  /** On a call with a token. See `CallBatchReader.tokenNumber`. */
  TokenNumber: 10,
  /** With load accounting, samples and the calls of client streams have this, and all tags of their connection. */
  UserAgent: 12,
  /** On a connection, with load accounting: the certificate's common name, even if it does not identify a user. */
  CertificateName: 13,
  /** Accompanies `CertificateName`. In RFC 3339 format. */
  CertificateExpiry: 14,
} as const;

export const callHeaderBytes = 32;
/** Call IDs with this bit belong to the JSON gateway. */
export const gatewayCallBit = 0x8000_0000;

/** Encodes a Call record that contains `message`. */
export function callRecord(callId: number, method: number, message: Uint8Array): Uint8Array {
  const record = new Uint8Array(Math.ceil((callHeaderBytes + message.length) / 8) * 8);
  const view = new DataView(record.buffer);
  view.setUint32(0, record.length, true);
  view.setUint32(4, callId, true);
  view.setUint8(8, CallKind.Call);
  view.setUint16(10, method, true);
  view.setUint32(12, message.length, true);
  record.set(message, callHeaderBytes);
  return record;
}

/** Encodes a Cancel record. */
export function cancelRecord(callId: number): Uint8Array {
  const record = new Uint8Array(callHeaderBytes);
  const view = new DataView(record.buffer);
  view.setUint32(0, callHeaderBytes, true);
  view.setUint32(4, callId, true);
  view.setUint8(8, CallKind.Cancel);
  return record;
}

/** Iterates over the records of a batch. An instance is reusable and does not allocate per record. */
export class CallBatchReader {
  #bytes: Uint8Array = new Uint8Array(0);
  #view = new DataView(this.#bytes.buffer);
  #end = 0;
  #next = 0;
  #start = 0;
  /** Bounds of the metadata value found by the last `findMetadata`. */
  valueStart = 0;
  valueEnd = 0;

  /** Starts reading `bytes[from, length)`, which must contain whole records. */
  reset(bytes: Uint8Array, length: number, from = 0): void {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    this.#end = length;
    this.#next = from;
  }

  /** Advances to the next record. Returns false at the end of the batch. */
  next(): boolean {
    if (this.#next >= this.#end) return false;
    this.#start = this.#next;
    this.#next += this.#view.getUint32(this.#start, true);
    return true;
  }

  /** Advances over the messages of the current call that directly follow, and returns their number. */
  skipMessages(): number {
    // A burst arrives before this loop is fully optimized, and V8 inlines signed reads at an earlier stage.
    const view = this.#view;
    const bytes = this.#bytes;
    const callId = this.callId | 0;
    let count = 0;
    for (let at = this.#next; at < this.#end; this.#next = at += view.getInt32(at, true)) {
      if (view.getInt32(at + 4, true) !== callId || bytes[at + 8] !== CallKind.Message) break;
      this.#start = at;
      count++;
    }
    return count;
  }

  /**
   * Like `skipMessages`, but only over up to `countMax` messages that start with the same tag as the current one. They
   * also get its caller.
   */
  skipSimilarMessages(countMax: number): number {
    const { bytes, caller, messageStart, messageEnd } = this;
    if (messageStart === messageEnd) return 0;
    const view = this.#view;
    const callId = this.callId | 0;
    let count = 0;
    for (let at = this.#next; at < this.#end && count < countMax; this.#next = at += view.getInt32(at, true)) {
      if (view.getInt32(at + 4, true) !== callId || bytes[at + 8] !== CallKind.Message) break;
      const tagAt = at + callHeaderBytes + view.getInt32(at + 16, true);
      if (view.getInt32(at + 12, true) === 0 || bytes[tagAt] !== bytes[messageStart]) break;
      view.setInt32(at + 28, caller, true);
      this.#start = at;
      count++;
    }
    return count;
  }

  /** The bytes that all offsets below refer to. */
  get bytes(): Uint8Array {
    return this.#bytes;
  }
  /** Offset of the current record. With `recordEnd`, it allows copying the record into another batch. */
  get recordStart(): number {
    return this.#start;
  }
  get recordEnd(): number {
    return this.#next;
  }
  /** Size of the records after the current one. */
  get bytesLeft(): number {
    return this.#end - this.#next;
  }
  get callId(): number {
    return this.#view.getUint32(this.#start + 4, true);
  }
  get kind(): CallKind {
    return this.#view.getUint8(this.#start + 8) as CallKind;
  }
  get flags(): number {
    return this.#view.getUint8(this.#start + 9);
  }
  /** Index into the method table that the edge was started with. */
  get method(): number {
    return this.#view.getUint16(this.#start + 10, true);
  }
  get messageStart(): number {
    return this.#start + callHeaderBytes + this.#view.getUint32(this.#start + 16, true);
  }
  get messageEnd(): number {
    return this.messageStart + this.#view.getUint32(this.#start + 12, true);
  }
  get connectionId(): number {
    return this.#view.getUint32(this.#start + 20, true);
  }
  /** The caller's identity. It is stored in the record, so it is forwarded with it. */
  get caller(): number {
    return this.#view.getUint32(this.#start + 28, true);
  }
  set caller(caller: number) {
    this.#view.setUint32(this.#start + 28, caller, true);
  }

  /** A number that uniquely identifies the call's token, or 0 if there is no token or it has not been numbered. */
  get tokenNumber(): number {
    // If present, the token number is always the first metadata item.
    const at = this.#start + callHeaderBytes;
    const isPresent = at < this.messageStart && this.#bytes[at] === MetadataTag.TokenNumber;
    return isPresent ? this.#view.getUint32(at + 4, true) : 0;
  }

  /** Returns a copy of the metadata value for `tag`, or undefined if it is absent. */
  metadata(tag: number): Uint8Array | undefined {
    return this.findMetadata(tag) ? copyOf(this.#bytes, this.valueStart, this.valueEnd) : undefined;
  }

  /** Sets `valueStart` and `valueEnd` to the metadata value for `tag`. Returns false if it is absent. */
  findMetadata(tag: number): boolean {
    const end = this.messageStart;
    for (let at = this.#start + callHeaderBytes; at < end; at = this.valueEnd) {
      this.valueStart = at + 4;
      this.valueEnd = at + 4 + this.#view.getUint16(at + 2, true);
      if (this.#bytes[at] === tag) return true;
    }
    return false;
  }
}
