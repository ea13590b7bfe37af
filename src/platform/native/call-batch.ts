/**
 * The binary batch in which calls travel: edge → main, gateway → main, main → apply.
 * `native/core/src/edge/batch.rs` is its twin; names and order are the same on both sides.
 *
 * A batch is a run of records, each starting 8-byte aligned (lengths include padding), little-endian:
 *
 *   u32 0  length       of the whole record, header and padding included; a multiple of 8
 *   u32 1  callId       names the call in replies; bit 31 set: the call came from the JSON gateway
 *   u32 2  kind | flags << 8 | method << 16
 *   u32 3  messageLength
 *   u32 4  metadataLength
 *   u32 5  connectionId
 *   u32 6  arrival      µs since the process started, modulo 2^32
 *   u32 7  caller       who makes the call; 0, as it comes, is nobody in particular: main resolves it before it hands on
 *   metadata bytes: {u8 tag, u8 0, u16 length, bytes}*
 *   message bytes: one whole protobuf message, without the gRPC frame
 *
 * A reader never keeps a view: the buffer below is reused for the next drain.
 */
import { copyOf } from "../base/index.js";

/** What a record says. */
export const CallKind = {
  /** A unary or server-streaming call with its whole request message; a client or bidi stream's opening, without a message. */
  Call: 1,
  /** A further message of a client or bidi stream. */
  Message: 2,
  /** The client has sent all its messages of a client or bidi stream. */
  HalfClose: 3,
  /**
   * The call is gone (reset, deadline, connection lost); no reply is wanted or possible. A stream's end is always told so,
   * whoever has ended it. Who would go on answering a call that is gone is told again, then without its method.
   */
  Cancel: 4,
  /** A connection was accepted; metadata tells its address and certificate. */
  Connect: 5,
  /** A connection is gone. Its calls have each had their Cancel before. */
  Disconnect: 6,
  /** Little is left to send of a stream's replies, as one of them had asked to be told (`finish(end, true)`). */
  Writable: 7,
  /**
   * A unary call is answered that took as long as the edge was told to, or longer: u64 microseconds, u32 bytes of the
   * request, u32 bytes of the answer (0: an error), five u64 of the answer's facts
   * (fields 2 and 4 where they are varints, how often 2 and 3 are there as messages, the header's revision), u64 gRPC's
   * status, and the first 16 KiB of the request. Comes for each call that is traced, too. The call's ID may be another's by now.
   */
  Slow: 8,
  /** A client of HTTP/1.1 waits, and nobody listens on the HTTP server's socket. Comes once. */
  HttpWanted: 9,
  /** A connection was not accepted; metadata tells its address, the server's name that it asked for, and why. */
  Rejected: 10,
} as const;
export type CallKind = (typeof CallKind)[keyof typeof CallKind];

/** Bits of a record's flags. */
export const CallFlag = {
  /** `hasleader: true` was sent: the call needs a leader now. */
  RequireLeader: 1,
  /** `grpcgateway-accept` was sent, or the JSON gateway made the call. */
  Gateway: 2,
  /** The `client-api-version` that was sent is not UTF-8: the call is to be refused. */
  BadClientApiVersion: 4,
  /** The member's own probe (/health): needs no permission. Never set by the edge. */
  Root: 8,
  /** A Slow record will tell of its end, however quick it is. */
  Traced: 16,
} as const;

/** Tags of a record's metadata. */
export const MetadataTag = {
  /** Of a call: `token`, or `authorization` without "Bearer ". */
  Token: 1,
  /** Of a call: `client-api-version`. */
  ClientApiVersion: 2,
  /** Of a connection: the peer's address, "ip:port". */
  RemoteAddress: 3,
  /** Of a connection: the common name of a verified client certificate. */
  CommonName: 4,
  /** Of a rejected connection; the last two are there if its certificate was looked at, with commas between names. */
  ServerName: 5,
  Reason: 6,
  IpAddresses: 7,
  DnsNames: 8,
  /** Of a traced call: `traceparent`, or nothing. */
  TraceParent: 9,
  /** Of a call with a token; see `CallBatchReader.tokenNumber`. */
  TokenNumber: 10,
} as const;

export const callHeaderBytes = 32;
/** Call IDs with this bit belong to the JSON gateway. */
export const gatewayCallBit = 0x8000_0000;

/** A call that begins, with its whole message. */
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

/** The record that tells of a call's end. */
export function cancelRecord(callId: number): Uint8Array {
  const record = new Uint8Array(callHeaderBytes);
  const view = new DataView(record.buffer);
  view.setUint32(0, callHeaderBytes, true);
  view.setUint32(4, callId, true);
  view.setUint8(8, CallKind.Cancel);
  return record;
}

/** Walks the records of one drained batch; one instance is reused, and allocates nothing a record. */
export class CallBatchReader {
  #bytes: Uint8Array = new Uint8Array(0);
  #view = new DataView(this.#bytes.buffer);
  #end = 0;
  #next = 0;
  #start = 0;
  /** Of the metadata that was looked for last. */
  valueStart = 0;
  valueEnd = 0;

  /** Starts over on `bytes[from, length)`, which holds whole records. */
  reset(bytes: Uint8Array, length: number, from = 0): void {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    this.#end = length;
    this.#next = from;
  }

  /** Moves to the next record; false at the end of the batch. */
  next(): boolean {
    if (this.#next >= this.#end) return false;
    this.#start = this.#next;
    this.#next += this.#view.getUint32(this.#start, true);
    return true;
  }

  /** The bytes that all offsets below refer to. */
  get bytes(): Uint8Array {
    return this.#bytes;
  }
  /** Where the record starts and ends, for copying it whole into another batch. */
  get recordStart(): number {
    return this.#start;
  }
  get recordEnd(): number {
    return this.#next;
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
  get arrival(): number {
    return this.#view.getUint32(this.#start + 24, true);
  }
  /** Who makes the call; written into the record, so that it goes wherever that goes. */
  get caller(): number {
    return this.#view.getUint32(this.#start + 28, true);
  }
  set caller(caller: number) {
    this.#view.setUint32(this.#start + 28, caller, true);
  }

  /** A number for the call's token, which no other token has; 0: it has no token, or that has no number. */
  get tokenNumber(): number {
    // It comes before all other metadata.
    const at = this.#start + callHeaderBytes;
    const isPresent = at < this.messageStart && this.#bytes[at] === MetadataTag.TokenNumber;
    return isPresent ? this.#view.getUint32(at + 4, true) : 0;
  }

  /** The metadata value under `tag`, copied; undefined when it was not sent. */
  metadata(tag: number): Uint8Array | undefined {
    return this.findMetadata(tag) ? copyOf(this.#bytes, this.valueStart, this.valueEnd) : undefined;
  }

  /** Points `valueStart` and `valueEnd` at the metadata value under `tag`; false: it was not sent. */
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
