/**
 * Serves the calls that a peer forwards on one connection, by making them like calls of the JSON gateway. The main
 * thread owns the connection, and exchanges its events with this thread through a port.
 *
 * Thread: HTTP.
 */
import type { MessagePort } from "node:worker_threads";
import { copyOf } from "../../platform/base/index.js";
import { CallFlag, MetadataTag } from "../../platform/native/index.js";
import { ErrContextCanceled, ErrRequestTooLarge, errorOf, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { CallEventKind, type CallEvent, type CallEventInit } from "../../proto/index.js";
import { framedEvent } from "../call-events.js";
import { servedMethods } from "../grpc/methods.js";
import type { Call, CallClient, StreamCall } from "./call-client.js";
import type { UnsentBytes } from "./unsent-bytes.js";

/** Limit on a metadata value in a call record. */
const metadataBytesMax = 0xffff;

export class ForwardedCalls {
  readonly #port: MessagePort;
  readonly #client: CallClient;
  readonly #messageBytesMax: number;
  readonly #unsent: UnsentBytes;
  /** Bytes that the main thread has not yet reported as written to the connection. */
  #unsentBytes = 0;
  #isClosed = false;
  /** The calls in flight, by their number on the connection. */
  readonly #calls = new Map<bigint, { readonly id: number; readonly requests?: StreamCall; writable?(): void }>();

  constructor(port: MessagePort, client: CallClient, unsent: UnsentBytes, messageBytesMax: number) {
    this.#unsent = unsent;
    this.#port = port;
    this.#client = client;
    this.#messageBytesMax = messageBytesMax;
  }

  /** Handles the connection's events until it closes, and then cancels the remaining calls. */
  serve(): void {
    this.#port.on("message", (input: CallEvent | number) =>
      typeof input === "number" ? this.#countUnsent(-input) : this.#receive(input),
    );
    this.#port.once("close", () => {
      for (const { id } of this.#calls.values()) this.#client.cancel(id, new ErrContextCanceled());
      this.#countUnsent(-this.#unsentBytes);
      this.#isClosed = true;
    });
    this.#port.unref();
  }

  #receive(event: CallEvent): void {
    const { kind, message } = event;
    const call = this.#calls.get(event.call);
    if (kind === CallEventKind.PING) return this.#send({ kind });
    if (call === undefined) return kind === CallEventKind.START ? this.#start(event) : undefined;
    if (message.length > this.#messageBytesMax) this.#client.cancel(call.id, new ErrRequestTooLarge());
    else if (kind === CallEventKind.MESSAGE) call.requests?.send(message);
    else if (kind === CallEventKind.HALF_CLOSE) call.requests?.halfClose();
    else if (kind === CallEventKind.WRITABLE) call.writable?.();
    else this.#client.cancel(call.id, new ErrContextCanceled());
  }

  #start(event: CallEvent): void {
    const number = event.call;
    const end = (error?: EtcdError, message?: Uint8Array): void => {
      this.#calls.delete(number);
      this.#send({ kind: CallEventKind.END, call: number, message, code: error?.code, error: error?.message });
    };
    try {
      const call = this.#callOf(event);
      if (!servedMethods[call.method]!.serverStreams) {
        const { id, reply } = this.#client.start(call);
        this.#calls.set(number, { id });
        return void reply.then((response) => end(undefined, response), end);
      }
      const stream = this.#client.open(call, {
        message: (message, wantsWritable) =>
          this.#send({ kind: CallEventKind.MESSAGE, call: number, message, wantsWritable }),
        end,
      });
      const requests = call.clientStreams === true && { requests: stream };
      this.#calls.set(number, { id: stream.id, writable: () => stream.writable(), ...requests });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      end(error);
    }
  }

  /** Throws EtcdError if this member cannot make the call. */
  #callOf({ path, message, token, user, remote, requiresLeader }: CallEvent): Call {
    const method = servedMethods.findIndex((served) => served.path === path);
    if (method === -1) throw errorOf(GrpcCode.Unimplemented, "etcdserver: the peer does not know this method");
    if (message.length > this.#messageBytesMax || Math.max(token.length, user.length, remote.length) > metadataBytesMax)
      throw new ErrRequestTooLarge();
    const metadata = [
      { tag: MetadataTag.Token, value: token },
      { tag: MetadataTag.CommonName, value: user },
    ].filter(({ value }) => value.length > 0);
    const flags = CallFlag.Forwarded | (requiresLeader ? CallFlag.RequireLeader : 0);
    return { method, flags, metadata, message, remote, clientStreams: servedMethods[method]!.clientStreams };
  }

  #send(event: CallEventInit): void {
    if (this.#isClosed) return;
    const bytes = copyOf(framedEvent(event));
    this.#countUnsent(bytes.length);
    this.#port.postMessage(bytes, [bytes.buffer]);
  }

  /** Large ranges wait while too much is unsent. */
  #countUnsent(bytes: number): void {
    this.#unsentBytes += bytes;
    this.#unsent.change(bytes);
  }
}
