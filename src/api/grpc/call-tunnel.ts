/**
 * One connection on which this member forwards calls to a peer. A client's flow control extends to the peer, because
 * writable notifications are passed on. If the connection fails, its calls fail as those of a member that has exited.
 *
 * Thread: main.
 */
import type { Duplex } from "node:stream";
import { bufferBytes } from "../../platform/base/index.js";
import { CallKind, pendingReplyBytes, type CallBatchReader } from "../../platform/native/index.js";
import { ErrTimeoutDueToConnectionLost, ErrTooManyRequests, GrpcCode } from "../../proto/errors/index.js";
import { CallEventKind, type CallEvent, type CallEventInit } from "../../proto/index.js";
import type { Replies } from "../../server/index.js";
import { framedEvent, readEvents } from "../call-events.js";
import { servedMethods } from "./methods.js";

const pingIntervalMs = 500;
/** Number of ping intervals without input after which the connection has failed. */
const silentIntervalsMax = 10;
/** Number of ping intervals without calls after which the connection is closed. */
const idleIntervalsMax = 60;
const unsentBytesMax = bufferBytes(64 << 20);
/** While clients have left this much unread, large unary responses are discarded. Streams have flow control. */
const unreadBytesMax = bufferBytes(512 << 20);
const largeResponseBytes = 64 << 10;

interface ForwardedCall {
  readonly number: bigint;
  readonly callId: number;
  readonly isUnary: boolean;
}

export class CallTunnel {
  readonly #connection: Duplex;
  readonly #replies: Replies;
  /** The calls in flight, by local call ID and by their number on the connection. A call ID can be reused at once. */
  readonly #byCallId = new Map<number, ForwardedCall>();
  readonly #byNumber = new Map<bigint, ForwardedCall>();
  #lastNumber = 0n;
  #silentIntervals = 0;
  #idleIntervals = 0;

  /** `closed` is called once, after which the tunnel must not be used. */
  constructor(connection: Duplex, replies: Replies, closed: (hasFailed: boolean) => void) {
    this.#connection = connection;
    this.#replies = replies;
    const timer = setInterval(() => this.#tick(), pingIntervalMs).unref();
    readEvents(connection, (event) => this.#receive(event));
    connection.on("data", () => {
      this.#silentIntervals = 0;
      replies.flush();
    });
    connection.once("close", () => {
      clearInterval(timer);
      closed(this.#idleIntervals < idleIntervalsMax);
      for (const callId of this.#byCallId.keys()) replies.error(callId, new ErrTimeoutDueToConnectionLost());
      replies.flush();
    });
  }

  /** Whether the tunnel can take no more requests. */
  get isFull(): boolean {
    return this.#connection.destroyed || this.#connection.writableLength > unsentBytesMax;
  }

  start(record: CallBatchReader, event: CallEventInit): void {
    const { callId, method } = record;
    const call = { number: ++this.#lastNumber, callId, isUnary: !servedMethods[method]!.serverStreams };
    this.#byCallId.set(callId, call);
    this.#byNumber.set(call.number, call);
    this.#idleIntervals = 0;
    this.#send({ ...event, call: call.number, message: messageOf(record) });
  }

  /** Passes on a later record of a call. Returns false if the call is not on this connection. */
  deliver(record: CallBatchReader): boolean {
    const call = this.#byCallId.get(record.callId);
    if (call === undefined) return false;
    if (record.kind === CallKind.Cancel) this.#cancel(call);
    else if (record.kind === CallKind.HalfClose) this.#send({ kind: CallEventKind.HALF_CLOSE, call: call.number });
    else if (record.kind === CallKind.Writable) this.#send({ kind: CallEventKind.WRITABLE, call: call.number });
    else if (!this.isFull) this.#send({ kind: CallEventKind.MESSAGE, call: call.number, message: messageOf(record) });
    else {
      this.#cancel(call);
      this.#replies.error(call.callId, new ErrTooManyRequests());
    }
    return true;
  }

  #receive({ kind, call: number, message, wantsWritable, code, error }: CallEvent): void {
    const call = this.#byNumber.get(number);
    if (call === undefined) return;
    if (kind === CallEventKind.MESSAGE) return this.#replies.message(call.callId, message, wantsWritable);
    this.#forget(call);
    if (message.length > largeResponseBytes && pendingReplyBytes() > unreadBytesMax)
      this.#replies.error(call.callId, new ErrTooManyRequests());
    else if (call.isUnary && code === GrpcCode.OK) this.#replies.respond(call.callId, message);
    else this.#replies.status(call.callId, Math.min(code, GrpcCode.Unauthenticated), error);
  }

  #cancel(call: ForwardedCall): void {
    this.#forget(call);
    this.#send({ kind: CallEventKind.END, call: call.number });
  }

  #forget({ number, callId }: ForwardedCall): void {
    this.#byNumber.delete(number);
    this.#byCallId.delete(callId);
  }

  #tick(): void {
    if (this.#byCallId.size === 0) this.#idleIntervals++;
    if (++this.#silentIntervals > silentIntervalsMax || this.#idleIntervals >= idleIntervalsMax)
      this.#connection.destroy();
    else this.#send({ kind: CallEventKind.PING });
  }

  #send(event: CallEventInit): void {
    this.#connection.write(framedEvent(event));
  }
}

const messageOf = ({ bytes, messageStart, messageEnd }: CallBatchReader): Uint8Array =>
  bytes.subarray(messageStart, messageEnd);
