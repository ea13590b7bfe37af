/**
 * Collects the main thread's replies to calls and sends them as one batch at the end of each wake-up.
 *
 * Thread: main. The apply thread has its own reply batch.
 */
import type { EtcdError } from "../../proto/errors/index.js";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";

/** Receives the errors of calls. Successful responses come from the apply thread. */
export interface ErrorSink {
  /** Ends the call with an error. */
  error(callId: number, error: EtcdError): void;
  flush(): void;
}

/** Also receives the messages and the status of the streams that the main thread serves. */
export interface StreamSink extends ErrorSink {
  message(callId: number, message: Uint8Array): void;
  status(callId: number, code: number, text: string): void;
}

/** Passes the reply batch `bytes[0, length)` to the edge. */
export type SendReplies = (bytes: Uint8Array, length: number) => void;

export class Replies implements StreamSink {
  readonly #writer = new ReplyBatchWriter();
  readonly #send: SendReplies;

  constructor(send: SendReplies) {
    this.#send = send;
  }

  error(callId: number, error: EtcdError): void {
    this.#writer.status(callId, error.code, error.message);
  }

  /** Ends the call with a bare gRPC status. */
  status(callId: number, code: number, text: string): void {
    this.#writer.status(callId, code, text);
  }

  /** Asks the client of a call to make its next calls on a new connection. The call itself continues. */
  goAway(callId: number): void {
    this.#writer.finish(this.#writer.begin(callId, ReplyKind.GoAway, 0));
  }

  /** Sends the response to a unary call. */
  respond(callId: number, message: Uint8Array): void {
    this.#writer.message(callId, ReplyKind.MessageAndEnd, message);
  }

  /**
   * Sends one message of a stream. With `notifyWritable`, the network front end reports back with a Writable record
   * once the client has consumed the message.
   */
  message(callId: number, message: Uint8Array, notifyWritable = false): void {
    this.#writer.message(callId, ReplyKind.Message, message, notifyWritable);
  }

  /** Sends the collected replies. */
  flush(): void {
    if (this.#writer.length === 0) return;
    this.#send(this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }
}
