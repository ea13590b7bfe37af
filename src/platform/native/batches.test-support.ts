/** Encodes calls and decodes replies in the edge's batch formats, for tests that take the place of the edge. */
import { copyOf } from "../base/index.js";
import { callRecord as newCallRecord, CallKind } from "./call-batch.js";
import { PartCode, ReplyKind } from "./reply-batch.js";

const kindOffset = 8;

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

/** Reads all records of a reply batch. A SharedTail record becomes a whole Message. */
export function parseReplies(bytes: Uint8Array, length: number): Reply[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const replies: Reply[] = [];
  for (let at = 0; at < length; at += view.getUint32(at, true)) {
    const messageEnd = at + 16 + view.getUint32(at + 12, true);
    const textEnd = messageEnd + view.getUint16(at + 10, true);
    const reply = {
      callId: view.getUint32(at + 4, true),
      // The batch writer only stores valid `ReplyKind` values.
      kind: view.getUint8(at + 8) as ReplyKind,
      code: view.getUint8(at + 9),
      text: Buffer.from(bytes.subarray(messageEnd, textEnd)).toString(),
      message: copyOf(bytes, at + 16, messageEnd),
    };
    if (reply.kind === ReplyKind.SharedTail) {
      const tailStart = at - view.getUint32(messageEnd, true);
      const tail = bytes.subarray(tailStart, tailStart + view.getUint32(messageEnd + 4, true));
      Object.assign(reply, {
        kind: ReplyKind.Message,
        text: "",
        message: copyOf(Buffer.concat([reply.message, tail])),
      });
    }
    replies.push(reply);
  }
  return replies;
}

/** Reads reply batches, and turns each message that arrives in parts into a single reply. */
export class ReplyJoiner {
  readonly #parts = new Map<number, Uint8Array[]>();
  readonly #isUnary: (callId: number) => boolean;

  /** The message of a unary call is also joined with its status. */
  constructor(isUnary: (callId: number) => boolean) {
    this.#isUnary = isUnary;
  }

  parse(bytes: Uint8Array, length: number): Reply[] {
    const joined: Reply[] = [];
    let completed: Reply | null = null;
    for (const reply of parseReplies(bytes, length)) {
      const { callId, kind, code, message } = reply;
      const parts = this.#parts.get(callId) ?? [];
      if (kind === ReplyKind.Part) {
        if (code === PartCode.Discard) parts.length = 0;
        else if (code !== PartCode.Summary) parts.push(message);
        this.#parts.set(callId, parts);
      } else if (kind === ReplyKind.LastPart) {
        this.#parts.delete(callId);
        completed = { ...reply, kind: ReplyKind.Message, message: copyOf(Buffer.concat([...parts, message])) };
        joined.push(completed);
      } else if (kind === ReplyKind.End && code === 0 && completed?.callId === callId && this.#isUnary(callId))
        joined[joined.indexOf(completed)] = { ...completed, kind: ReplyKind.MessageAndEnd };
      else joined.push(reply);
    }
    return joined;
  }
}

/** Encodes one record of a call batch: a new call, or a later event of the given `kind`. */
export function callRecord(
  callId: number,
  method: number,
  message: Uint8Array,
  kind: CallKind = CallKind.Call,
): Uint8Array {
  const record = newCallRecord(callId, method, message);
  record[kindOffset] = kind;
  return record;
}
