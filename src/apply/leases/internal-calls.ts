/**
 * Internal calls, which the main thread builds and sends to the apply thread in CALLS messages. Most are lease calls:
 * the main thread has checked them against its lease clock, but only the apply thread knows the revision for the
 * response header, and whether the lease exists at that revision.
 *
 * They are call-batch records with the reserved method index `internalCallMethod`. The message layout is:
 *
 *   u32 op, u32 operand, u32 idLow, u32 idHigh, f64 number, then bytes
 *
 *   EndWatch    End the watch stream so that its client can resume it on another member.
 *   TimeToLive  operand 1: include the keys. number: milliseconds left on the lease clock, NaN if unknown there.
 *   Leases      number: sequence number of a copy of the lease clock. operand 1: `bytes` hold that copy (all IDs,
 *               little-endian, then their f64 expiry times). operand 0: an earlier call carried the copy.
 *   Head        Respond with a header, followed by the other fields in `bytes`.
 *   Barrier     No client call. Post `number` to the main thread's port, after all earlier events.
 *   Keys        No client call. Post the lease's keys to the main thread's port, with `number` as the token.
 *   Permission  No client call. Post whether the record's caller has the `Permission` in `operand`, with `number`
 *               as the token.
 */
import { callHeaderBytes, CallKind } from "../../platform/native/index.js";

export const internalCallMethod = 0xffff;
export const InternalOp = {
  EndWatch: 2,
  TimeToLive: 3,
  Leases: 4,
  Head: 5,
  Barrier: 6,
  Keys: 7,
  Permission: 8,
} as const;
export type InternalOp = (typeof InternalOp)[keyof typeof InternalOp];

/**
 * Permissions that the main thread can query for a caller: in general, for the lease that the query names, or for the
 * TxnRequest in its tail.
 */
export const Permission = { Administration: 1, RenewLease: 2, ReadLease: 3, ReadLeases: 4, Txn: 5 } as const;
export type Permission = (typeof Permission)[keyof typeof Permission];

const fieldBytes = 24;
const bufferBytesMin = 1 << 12;
/** A writer's buffer that has grown beyond this size shrinks when it is cleared. */
const bufferBytesKept = 1 << 20;

/** Accumulates internal call records for the apply thread. */
export class InternalCallWriter {
  bytes = new Uint8Array(bufferBytesMin);
  #view = new DataView(this.bytes.buffer);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  clear(): void {
    this.#length = 0;
    if (this.bytes.length > bufferBytesKept) this.#resize(bufferBytesMin);
  }

  appendCall(
    callId: number,
    op: InternalOp,
    operand: number,
    idLow: number,
    idHigh: number,
    number: number,
    tail?: Uint8Array,
    caller = 0,
  ): void {
    const messageBytes = fieldBytes + (tail?.length ?? 0);
    const recordBytes = Math.ceil((callHeaderBytes + messageBytes) / 8) * 8;
    const start = this.#length;
    if (start + recordBytes > this.bytes.length) this.#resize(Math.max(start + recordBytes, 2 * this.bytes.length));
    const view = this.#view;
    this.bytes.fill(0, start, start + callHeaderBytes);
    view.setUint32(start, recordBytes, true);
    view.setUint32(start + 4, callId, true);
    view.setUint32(start + 8, CallKind.Call | (internalCallMethod << 16), true);
    view.setUint32(start + 12, messageBytes, true);
    view.setUint32(start + 28, caller, true);
    const at = start + callHeaderBytes;
    view.setUint32(at, op, true);
    view.setUint32(at + 4, operand, true);
    view.setUint32(at + 8, idLow, true);
    view.setUint32(at + 12, idHigh, true);
    view.setFloat64(at + 16, number, true);
    if (tail !== undefined) this.bytes.set(tail, at + fieldBytes);
    this.#length = start + recordBytes;
  }

  #resize(size: number): void {
    const bytes = new Uint8Array(size);
    bytes.set(this.bytes.subarray(0, this.#length));
    this.bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }
}

/** Decodes one internal call in place. */
export class InternalCallReader {
  op: InternalOp = InternalOp.Barrier;
  operand = 0;
  idLow = 0;
  idHigh = 0;
  number = 0;
  tailStart = 0;
  tailEnd = 0;

  read(bytes: Uint8Array, start: number, end: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset + start, end - start);
    this.op = view.getUint32(0, true) as InternalOp;
    this.operand = view.getUint32(4, true);
    this.idLow = view.getUint32(8, true);
    this.idHigh = view.getUint32(12, true);
    this.number = view.getFloat64(16, true);
    this.tailStart = start + fieldBytes;
    this.tailEnd = end;
  }
}
