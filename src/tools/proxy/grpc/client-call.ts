/** A call of a client of the proxy, from its first message to its status. */
import { ErrContextCanceled, toStatus } from "../../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../../platform/native/index.js";

/** What a client sends on a stream. */
export interface StreamEvents {
  message(message: Uint8Array): void;
  /** No more messages follow. */
  halfClose(): void;
}

/** Where replies are gathered. */
export interface ReplyOutput {
  readonly writer: ReplyBatchWriter;
  /** What `writer` holds goes out at the end of this turn. */
  flushSoon(): void;
  /** No record of the call matters any more. */
  forget(callId: number): void;
}

/** After so many bytes a stream asks to be told when the client has taken them. */
const notifyAfterBytes = 1 << 18;

interface CallInfo {
  readonly callId: number;
  /** The request of a unary or server-streaming call; empty for others. */
  readonly request: Uint8Array;
  /** The client's token; undefined when it sent none. */
  readonly token: string | undefined;
  readonly needsLeader: boolean;
}

export class ClientCall {
  readonly request: Uint8Array;
  readonly token: string | undefined;
  readonly needsLeader: boolean;
  /** Set by who serves a stream, before the call's second record. */
  events: StreamEvents | null = null;
  readonly #endListeners: (() => void)[] = [];
  readonly #callId: number;
  readonly #output: ReplyOutput;
  #abort: AbortController | null = null;
  #isEnded = false;
  /** Bytes since the client was last known to have taken nearly all, and since that was last asked. */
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

  /** Aborts when the client gives up. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#isEnded) this.#abort.abort();
    return this.#abort.signal;
  }

  /** How much was sent that the client may not have taken yet. */
  get unsentBytes(): number {
    return this.#unsentBytes;
  }

  /** Calls `listener` when the call ends, for whatever reason. */
  onEnd(listener: () => void): void {
    this.#endListeners.push(listener);
  }

  /** The answer of a unary call. */
  respond(message: Uint8Array): void {
    if (this.#isEnded) return;
    this.#output.writer.message(this.#callId, ReplyKind.MessageAndEnd, message);
    this.#end();
  }

  /** One message of a stream. */
  send(message: Uint8Array): void {
    if (this.#isEnded) return;
    this.#unsentBytes += message.length;
    this.#bytesSinceNotifyRequest += message.length;
    const requestsNotification = this.#bytesSinceNotifyRequest >= notifyAfterBytes;
    if (requestsNotification) this.#bytesSinceNotifyRequest = 0;
    this.#output.writer.message(this.#callId, ReplyKind.Message, message, requestsNotification);
    this.#output.flushSoon();
  }

  /** Returns when the client has taken so much that more may be sent. */
  async writable(): Promise<void> {
    if (this.#unsentBytes < notifyAfterBytes || this.#isEnded) return;
    await new Promise<void>((resolve) => this.#writableWaiters.push(resolve));
  }

  /** Ends the call well. */
  finish(): void {
    this.#status(0, "");
  }

  fail(error: unknown): void {
    const { code, message } = toStatus(error);
    this.#status(code, message);
  }

  /** The client has taken nearly all. */
  handleWritable(): void {
    this.#unsentBytes = this.#bytesSinceNotifyRequest;
    this.#wake();
  }

  /** The client has gone, or has given the call up. */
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
