/** Encodes calls and decodes replies in the edge's binary batch formats, for the simulation's clients. */
import { copyOf } from "../../src/platform/base/index.js";
import { ErrNoLeader, ErrNotCapable, GrpcCode } from "../../src/proto/errors/index.js";
import { callHeaderBytes, CallKind, type ReplyKind } from "../../src/platform/native/index.js";

/** A decoded record of a reply batch. */
export interface Reply {
  readonly callId: number;
  readonly kind: ReplyKind;
  /**
   * The gRPC status. On a stream message, 1 means that the sender wants to be notified when the client has consumed it.
   */
  readonly code: number;
  readonly text: string;
  readonly message: Uint8Array;
}

/** Returns whether the reply is the error for a call that requires a leader when none is known. */
export function isNoLeader(reply: Reply | null): boolean {
  return reply?.code === GrpcCode.Unavailable && reply.text === ErrNoLeader.message;
}

/** Returns whether the reply is the error for a call made before the member knows the cluster version. */
export function isNotCapable(reply: Reply | null): boolean {
  return reply?.code === GrpcCode.FailedPrecondition && reply.text === ErrNotCapable.message;
}

/** Returns whether the reply is the error for a write that would exceed a prefix quota. */
export function isOverQuota(reply: Reply | null): boolean {
  return reply?.code === GrpcCode.ResourceExhausted && reply.text.includes(" have a quota of ");
}

/** Reads all records of a reply batch (src/platform/native/reply-batch.ts). */
export function parseReplies(bytes: Uint8Array, length: number): Reply[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const replies: Reply[] = [];
  for (let at = 0; at < length; at += view.getUint32(at, true)) {
    const messageEnd = at + 16 + view.getUint32(at + 12, true);
    const textEnd = messageEnd + view.getUint16(at + 10, true);
    replies.push({
      callId: view.getUint32(at + 4, true),
      // The batch writer only stores valid `ReplyKind` values.
      kind: view.getUint8(at + 8) as ReplyKind,
      code: view.getUint8(at + 9),
      text: Buffer.from(bytes.subarray(messageEnd, textEnd)).toString(),
      message: copyOf(bytes, at + 16, messageEnd),
    });
  }
  return replies;
}

/** Encodes one record of a call batch (src/platform/native/call-batch.ts). */
export function callRecord(
  callId: number,
  method: number,
  message: Uint8Array,
  kind: CallKind = CallKind.Call,
): Uint8Array {
  const record = new Uint8Array(Math.ceil((callHeaderBytes + message.length) / 8) * 8);
  const view = new DataView(record.buffer);
  view.setUint32(0, record.length, true);
  view.setUint32(4, callId, true);
  view.setUint8(8, kind);
  view.setUint16(10, method, true);
  view.setUint32(12, message.length, true);
  record.set(message, callHeaderBytes);
  return record;
}
