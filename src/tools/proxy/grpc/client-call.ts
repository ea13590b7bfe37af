/** The proxy's side of one client call, from its first message to its final status. */
import { ErrContextCanceled, toStatus } from "../../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../../platform/native/index.js";

/** Receives the messages that a client sends on a stream. */
export interface StreamEvents {
  message(message: Uint8Array): void;
  /** Called when the client has sent its last message. */
  halfClose(): void;
}

/** Collects replies into a batch for the edge. */
export interface ReplyOutput {
  readonly writer: ReplyBatchWriter;
  /** Schedules the contents of `writer` to be sent at the end of this event loop iteration. */
  flushSoon(): void;
  /** Unregisters a call, so that further records for it are ignored. */
  forget(callId: number): void;
}

/** A stream requests a writable notification from the edge each time it has sent this many bytes. */
const notifyAfterBytes = 1 << 18;

interface CallInfo {
  readonly callId: number;
  /** The request of a unary or server-streaming call. Empty for other calls. */
  readonly request: Uint8Array;
  /** The client's auth token, or undefined if it sent none. */
  readonly token: string | undefined;
  readonly needsLeader: boolean;
}

export class ClientCall {
  readonly request: Uint8Array;
  readonly token: string | undefined;
  readonly needsLeader: boolean;
  /** A stream's handler must set this before the call's second record is processed. */
  events: StreamEvents | null = null;
  readonly #endListeners: (() => void)[] = [];
  readonly #callId: number;
  readonly #output: ReplyOutput;
  #abort: AbortController | null = null;
  #isEnded = false;
  /**
   * `#unsentBytes` counts the bytes that the client may not have received yet. `#bytesSinceNotifyRequest` counts those
   * sent since a writable notification was last requested.
   */
  #unsentBytes = 0;
  #bytesSinceNotifyRequest = 0;
  #writableWaiters: (() => void)[] = [];

  constructor({ callId, request, token, needsLeader }: CallInfo, output: ReplyOutput) {
    this.#callId = callId;
    this.request = request;
    this.token = token;
    this.needsLeader = needsLeader;
    this.#output = output;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Aborted when the client cancels the call. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#isEnded) this.#abort.abort();
    return this.#abort.signal;
  }

  /** Number of bytes sent that the client may not have received yet. */
  get unsentBytes(): number {
    return this.#unsentBytes;
  }

  /** Calls `listener` when the call ends, for whatever reason. */
  onEnd(listener: () => void): void {
    this.#endListeners.push(listener);
  }

  /** Sends the response of a unary call and ends the call. */
  respond(message: Uint8Array): void {
    if (this.#isEnded) return;
    this.#output.writer.message(this.#callId, ReplyKind.MessageAndEnd, message);
    this.#end();
  }

  /** Sends one message on a stream. */
  send(message: Uint8Array): void {
    if (this.#isEnded) return;
    this.#unsentBytes += message.length;
    this.#bytesSinceNotifyRequest += message.length;
    const requestsNotification = this.#bytesSinceNotifyRequest >= notifyAfterBytes;
    if (requestsNotification) this.#bytesSinceNotifyRequest = 0;
    this.#output.writer.message(this.#callId, ReplyKind.Message, message, requestsNotification);
    this.#output.flushSoon();
  }

  /** Resolves when the client has consumed enough data for more to be sent. */
  async writable(): Promise<void> {
    if (this.#unsentBytes < notifyAfterBytes || this.#isEnded) return;
    await new Promise<void>((resolve) => this.#writableWaiters.push(resolve));
  }

  /** Ends the call with status OK. */
  finish(): void {
    this.#status(0, "");
  }

  fail(error: unknown): void {
    const { code, message } = toStatus(error);
    this.#status(code, message);
  }

  /** Called when the edge reports that the client has consumed nearly all buffered data. */
  handleWritable(): void {
    this.#unsentBytes = this.#bytesSinceNotifyRequest;
    this.#wake();
  }

  /** Called when the client has disconnected or canceled the call. */
  cancel(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#abort?.abort(new ErrContextCanceled());
    this.#wake();
    for (const listener of this.#endListeners) listener();
  }

  #status(code: number, text: string): void {
    if (this.#isEnded) return;
    this.#output.writer.status(this.#callId, code, text);
    this.#end();
  }

  #end(): void {
    this.#isEnded = true;
    this.#output.forget(this.#callId);
    this.#output.flushSoon();
    this.#wake();
    for (const listener of this.#endListeners) listener();
  }

  #wake(): void {
    for (const resolve of this.#writableWaiters.splice(0)) resolve();
  }
}
