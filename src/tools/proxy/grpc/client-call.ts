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
const askAfterBytes = 1 << 18;

interface CallFacts {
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
  #isOver = false;
  /** Bytes since the client was last known to have taken nearly all, and since that was last asked. */
  #unsentBytes = 0;
  #unaskedBytes = 0;
  #writable: (() => void)[] = [];

  constructor({ callId, request, token, needsLeader }: CallFacts, output: ReplyOutput) {
    this.#callId = callId;
    this.request = request;
    this.token = token;
    this.needsLeader = needsLeader;
    this.#output = output;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Aborts when the client gives up. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#isOver) this.#abort.abort();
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
  answer(message: Uint8Array): void {
    if (this.#isOver) return;
    this.#output.writer.message(this.#callId, ReplyKind.MessageAndEnd, message);
    this.#end();
  }

  /** One message of a stream. */
  send(message: Uint8Array): void {
    if (this.#isOver) return;
    this.#unsentBytes += message.length;
    this.#unaskedBytes += message.length;
    const asks = this.#unaskedBytes >= askAfterBytes;
    if (asks) this.#unaskedBytes = 0;
    this.#output.writer.message(this.#callId, ReplyKind.Message, message, asks);
    this.#output.flushSoon();
  }

  /** Returns when the client has taken so much that more may be sent. */
  async writable(): Promise<void> {
    if (this.#unsentBytes < askAfterBytes || this.#isOver) return;
    await new Promise<void>((resolve) => this.#writable.push(resolve));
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
  taken(): void {
    this.#unsentBytes = this.#unaskedBytes;
    this.#wake();
  }

  /** The client has gone, or has given the call up. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#abort?.abort(new ErrContextCanceled());
    this.#wake();
    for (const listener of this.#endListeners) listener();
  }

  #status(code: number, text: string): void {
    if (this.#isOver) return;
    this.#output.writer.status(this.#callId, code, text);
    this.#end();
  }

  #end(): void {
    this.#isOver = true;
    this.#output.forget(this.#callId);
    this.#output.flushSoon();
    this.#wake();
    for (const listener of this.#endListeners) listener();
  }

  #wake(): void {
    for (const resolve of this.#writable.splice(0)) resolve();
  }
}
