/** A streaming call whose responses are read with `for await`. A slow reader slows the server down. */
import type { EtcdError } from "../../proto/errors/index.js";
import { canceled } from "./failures.js";
import type { Call, CallListener } from "./http2/call.js";

/** Copies a message that is a small part of its buffer. A slow consumer would otherwise retain the whole buffer. */
function compacted(message: Uint8Array): Uint8Array {
  if (2 * message.length >= message.buffer.byteLength) return message;
  const copy = Buffer.allocUnsafeSlow(message.length);
  copy.set(message);
  return copy;
}

export class GrpcStream {
  readonly endpoint: string;
  readonly #call: Call;
  #inbox: Uint8Array[] = [];
  /** Undefined until the call has ended, and null if it succeeded. */
  #error: EtcdError | null | undefined;
  #wake: (() => void) | undefined;

  constructor(endpoint: string, start: (listener: CallListener) => Call) {
    this.endpoint = endpoint;
    this.#call = start({
      message: (bytes) => {
        this.#inbox.push(compacted(bytes));
        this.#call.setPaused(true);
        this.#wake?.();
      },
      end: (error) => {
        this.#error = error;
        this.#wake?.();
      },
    });
  }

  get bytesRead(): number {
    return this.#call.bytesRead;
  }

  send(message: Uint8Array, isCompressed = false): void {
    this.#call.send(message, false, isCompressed);
  }

  /** Half-closes the stream: no more messages will be sent. */
  end(): void {
    this.#call.end();
  }

  /** Ends the stream. `messages` then throws `error`. */
  cancel(error = canceled()): void {
    this.#call.cancel(error);
  }

  /** Yields the response messages. Throws EtcdError if the stream ends with an error. */
  async *messages(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      while (this.#inbox.length > 0 || this.#error === undefined) {
        const received = this.#inbox;
        this.#inbox = [];
        if (received.length > 0) yield* received;
        else await this.#nextEvent();
      }
      if (this.#error !== null) throw this.#error;
    } finally {
      this.cancel();
    }
  }

  #nextEvent(): Promise<void> {
    this.#call.setPaused(false);
    return new Promise((resolve) => (this.#wake = resolve));
  }
}
