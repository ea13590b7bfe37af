/**
 * The client-facing side of the proxy. It receives calls from the edge and dispatches each to its method's handler.
 *
 * Runs on the main thread. Invariant: records of a call that has ended are dropped.
 */
import { copyOf } from "../../../platform/base/index.js";
import { unmarshalMessageError, unmarshalRequestError } from "../../../proto/errors/index.js";
import {
  CallBatchReader,
  CallFlag,
  CallKind,
  InboxBuffer,
  MetadataTag,
  MethodKind,
  replyBatch,
  ReplyBatchWriter,
  startEdge,
} from "../../../platform/native/index.js";
import type { Edge, EdgeOptions } from "../../../platform/native/index.js";
import { electionRpc, lockRpc, validate, type MethodDescriptor } from "../../../proto/index.js";
import { ClientCall, type ReplyOutput } from "./client-call.js";

/**
 * A method and its handler. For a stream, `serve` must set `events` synchronously. The handler is responsible for
 * ending the call.
 */
export interface ServedMethod {
  readonly method: MethodDescriptor;
  readonly serve: (call: ClientCall) => void;
}

/** Unary calls that may block for as long as the client is willing to wait. */
const blockingPaths = new Set<string>([lockRpc.Lock.path, electionRpc.Campaign.path]);

const kindOf = ({ clientStreams, serverStreams }: MethodDescriptor): MethodKind =>
  clientStreams ? MethodKind.Bidi : serverStreams ? MethodKind.ServerStream : MethodKind.Unary;

export class Frontend implements ReplyOutput {
  readonly edge: Edge;
  readonly writer = new ReplyBatchWriter();
  readonly #served: readonly ServedMethod[];
  readonly #calls = new Map<number, ClientCall>();
  readonly #inbox = new InboxBuffer();
  readonly #reader = new CallBatchReader();
  #isFlushScheduled = false;

  /** Throws EdgeListenError. */
  constructor(options: Omit<EdgeOptions, "methods">, served: readonly ServedMethod[]) {
    this.#served = served;
    const methods = served.map(({ method }) => ({
      path: method.path,
      kind: kindOf(method),
      blocking: blockingPaths.has(method.path),
    }));
    this.edge = startEdge({ ...options, methods }, () => this.#drain());
  }

  flushSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      replyBatch(this.writer.bytes, this.writer.length);
      this.writer.clear();
    });
  }

  forget(callId: number): void {
    this.#calls.delete(callId);
  }

  #drain(): void {
    for (;;) {
      const length = this.#inbox.receive((into) => this.edge.drain(into));
      if (length === 0) return;
      this.#reader.reset(this.#inbox.bytes, length);
      while (this.#reader.next()) this.#handleRecord(this.#reader);
      this.#inbox.done(length);
    }
  }

  #handleRecord(reader: CallBatchReader): void {
    const { kind, callId } = reader;
    const call = kind === CallKind.Call ? this.#open(reader) : this.#calls.get(callId);
    if (call === undefined) return;
    try {
      if (kind === CallKind.Call) this.#startCall(call, reader);
      else if (kind === CallKind.Message) this.#handleMessage(call, reader);
      else if (kind === CallKind.HalfClose) call.events?.halfClose();
      else if (kind === CallKind.Writable) call.handleWritable();
      else if (kind === CallKind.Cancel) {
        this.#calls.delete(callId);
        call.cancel();
      }
    } catch (error) {
      // A deeply nested request can overflow the stack while it is decoded.
      call.fail(error);
    }
  }

  #open(reader: CallBatchReader): ClientCall {
    const { callId, flags } = reader;
    const token = reader.metadata(MetadataTag.Token);
    const info = {
      callId,
      request: messageOf(reader),
      token: token === undefined ? undefined : Buffer.from(token).toString("latin1"),
      needsLeader: (flags & CallFlag.RequireLeader) !== 0,
    };
    const call = new ClientCall(info, this);
    this.#calls.set(callId, call);
    return call;
  }

  #startCall(call: ClientCall, { method: index }: CallBatchReader): void {
    const { method, serve } = this.#served[index]!;
    const problem = method.clientStreams ? undefined : validate(method.request, call.request);
    if (problem === undefined) return serve(call);
    call.fail(method.serverStreams ? unmarshalMessageError(problem) : unmarshalRequestError(problem));
  }

  #handleMessage(call: ClientCall, reader: CallBatchReader): void {
    const message = messageOf(reader);
    const problem = validate(this.#served[reader.method]!.method.request, message);
    if (problem === undefined) call.events?.message(message);
    else call.fail(unmarshalMessageError(problem));
  }
}

/** Copies the message, because the inbox buffer is reused. */
const messageOf = (reader: CallBatchReader): Uint8Array => copyOf(reader.bytes, reader.messageStart, reader.messageEnd);
