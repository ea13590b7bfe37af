/**
 * Makes API calls from the HTTP thread. Requests go to the main thread as call batch records, and replies return as
 * reply batch records. Calls made in one iteration of the event loop are sent in one batch.
 *
 * Invariants:
 * - Call IDs have bit 31 set, are in the range of their thread, and are unique among the calls in flight.
 * - At most `callsMax` calls are in flight, not counting internal calls and the member's own.
 * - Each call is settled exactly once.
 */
import { ErrStopped, ErrTooManyRequests, errorOf, type EtcdError, GrpcCode } from "../../proto/errors/index.js";
import {
  CallFlag,
  CallKind,
  callHeaderBytes,
  callIdsPerHttpThread,
  gatewayCallBit,
  MetadataTag,
  PartCode,
  ReplyKind,
} from "../../platform/native/index.js";
import { GatewayLoad, originMetadata } from "../load/gateway-load.js";
import { CallAudit, type Audit, type CallToAudit } from "./call-audit.js";
import { freeBuffers } from "./free-buffers.js";
import { TransientMap } from "./transient-map.js";

/** Sends a batch of call records to the main thread. */
export type Submit = (bytes: Uint8Array, length: number) => void;

/** The parameters of a call. */
export interface Call {
  /** Index into the table of served methods. */
  readonly method: number;
  readonly flags: number;
  readonly metadata: readonly { readonly tag: number; readonly value: Uint8Array }[];
  readonly message: Uint8Array;
  /** True if the requests are sent later, with `StreamCall.send`. */
  readonly clientStreams?: boolean;
  /** Address of the gateway's client, as "ip:port". */
  readonly remote?: string;
  readonly userAgent?: string;
  /** The connection on whose behalf the call is made. Defaults to the gateway's. */
  readonly connectionId?: number;
  /** Set if the member makes this call to serve another one. It is then exempt from the metrics and from `callsMax`. */
  readonly isInternal?: true;
}

/** A unary call in flight. */
interface PendingCall {
  readonly id: number;
  /** Resolves with the response message, or rejects with an EtcdError. */
  readonly reply: Promise<Uint8Array>;
}

/** Receives the responses of a stream. */
export interface StreamListener {
  /**
   * Called with each message, whose buffer is valid only during the call. If `wantsWritable` is true, the sender waits
   * for `StreamCall.writable`, which must be called once the send buffer has drained.
   */
  message(bytes: Uint8Array, wantsWritable: boolean): void;
  /** Called when the stream ends. `error` is undefined on success. */
  end(error: EtcdError | undefined): void;
}

/** An open stream. */
export interface StreamCall {
  readonly id: number;
  /** Sends a request message. */
  send(message: Uint8Array): void;
  /** Signals that no more requests will be sent. */
  halfClose(): void;
  /** Signals that the responses received so far have mostly been sent on to the client. */
  writable(): void;
  /** Cancels the call. The listener receives `end` and nothing further. */
  cancel(error: EtcdError): void;
}

interface CallState {
  /** Undefined if there is no audit log, or the call is internal. */
  readonly audit: CallAudit | undefined;
  readonly load: GatewayLoad | undefined;
  readonly method: number;
  readonly sinceMs: number;
  /** True while the client may send more messages. */
  receives: boolean;
  readonly isStream: boolean;
  readonly isInternal: boolean;
  /** Undefined for internal calls and the member's own, which are not counted as client calls. */
  readonly counter: CallCounter | undefined;
  /** The parts received so far of an incomplete message. */
  parts: Uint8Array[];
  /** Unless `isOwned`, the buffer is valid only during the call. */
  message(bytes: Uint8Array, wantsWritable: boolean, isOwned: boolean): void;
  end(error: EtcdError | undefined): void;
}

/** Counts the HTTP thread's calls for the gRPC metrics, in the same way as the edge counts its own. */
export interface CallCounter {
  started(method: number, isStream: boolean, version: string | undefined): void;
  received(method: number, bytes: number): void;
  sent(method: number, bytes: number): void;
  ended(method: number, code: GrpcCode, seconds: number): void;
}

interface CallClientOptions {
  readonly callsMax: number;
  /** The number of this HTTP thread, and the last sequence number that it has used. */
  readonly thread?: number;
  readonly sequence?: number | undefined;
  readonly counter?: CallCounter;
  /** Receives every call except internal calls and the member's own. */
  readonly audit?: Audit | undefined;
  readonly samplesLoad?: boolean;
  /** Called with the size of each part of a message as it arrives, and with its negative size when it is released. */
  readonly onBuffered?: (bytes: number) => void;
}

/** Highest sequence number. On the last thread, the two call IDs above it mean "no call" elsewhere. */
const sequenceMax = callIdsPerHttpThread - 3;
/** A batch is sent immediately once it exceeds this size. */
const batchBytesMax = 1 << 20;

export class CallClient {
  readonly #submit: Submit;
  readonly #callsMax: number;
  readonly #inFlight = new TransientMap<number, CallState>();
  /** Number of internal calls in `#inFlight`. */
  #internalCount = 0;
  readonly #idBase: number;
  #sequence: number;
  #batch = new Uint8Array(1 << 16);
  #view = new DataView(this.#batch.buffer);
  #length = 0;
  #flushing = false;
  #closed = false;
  readonly #counter: CallCounter | undefined;
  readonly #audit: Audit | undefined;
  readonly #samplesLoad: boolean;
  readonly #onBuffered: ((bytes: number) => void) | undefined;

  constructor(submit: Submit, options: CallClientOptions) {
    this.#submit = submit;
    this.#callsMax = options.callsMax;
    this.#idBase = gatewayCallBit + (options.thread ?? 0) * callIdsPerHttpThread;
    this.#sequence = options.sequence ?? 0;
    this.#counter = options.counter;
    this.#audit = options.audit;
    this.#samplesLoad = options.samplesLoad ?? false;
    this.#onBuffered = options.onBuffered;
  }

  /** Sequence number in the ID of the last call. */
  get sequence(): number {
    return this.#sequence;
  }

  /** Number of calls in flight. */
  get inFlightCount(): number {
    return this.#inFlight.size;
  }

  /** Starts a unary call. Throws ErrTooManyRequests if too many are in flight, and ErrStopped after `close`. */
  start(call: Call): PendingCall {
    let settle: { resolve(message: Uint8Array): void; reject(error: EtcdError): void } | undefined;
    const reply = new Promise<Uint8Array>((resolve, reject) => (settle = { resolve, reject }));
    let response = emptyMessage;
    const id = this.#startCall(call, false, {
      message: (bytes, _, isOwned) => (response = isOwned ? bytes : Buffer.from(bytes)),
      end: (error) => (error === undefined ? settle?.resolve(response) : settle?.reject(error)),
    });
    return { id, reply };
  }

  /**
   * Starts a call with a response stream. For a server-streaming method, `call.message` is the request; other methods
   * send their requests with `send`. Throws the same errors as `start`.
   */
  open(call: Call, listener: StreamListener): StreamCall {
    const { method } = call;
    const id = this.#startCall(call, true, {
      message: (bytes, wantsWritable, isOwned) => {
        listener.message(bytes, wantsWritable);
        if (isOwned) freeBuffers([bytes]);
      },
      end: (error) => listener.end(error),
    });
    const sendRecord = (kind: CallKind, message = emptyMessage): void => {
      if (this.#inFlight.has(id)) this.#append(id, kind, { method, flags: call.flags, metadata: [], message });
    };
    return {
      id,
      send: (message) => {
        const state = this.#inFlight.get(id);
        state?.counter?.received(method, message.length);
        state?.audit?.sent(message);
        state?.load?.requested(message);
        sendRecord(CallKind.Message, message);
      },
      halfClose: () => {
        this.#stopReceiving(id);
        sendRecord(CallKind.HalfClose);
      },
      writable: () => sendRecord(CallKind.Writable),
      cancel: (error) => this.cancel(id, error),
    };
  }

  /** Reports a request that was rejected before it became a call to the audit log. */
  auditRejection(call: CallToAudit, code: GrpcCode): void {
    if (this.#audit !== undefined) new CallAudit(this.#audit, call).ended(code);
  }

  /** Cancels a call. Its promise rejects with `error`, and any later reply is dropped. */
  cancel(id: number, error: EtcdError): void {
    const state = this.#removeCall(id, error.code);
    if (!state) return;
    if (!this.#closed) this.#append(id, CallKind.Cancel, cancelOf(state.method));
    state.end(error);
  }

  /** Handles the reply records in `bytes[start, end)`. Anything that is retained is copied. */
  receive(bytes: Uint8Array, start: number, end: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    for (let at = start; at < end; at += view.getUint32(at, true)) this.#handleReply(bytes, view, at);
  }

  /** Fails all calls in flight. Called when the server stops. */
  close(): void {
    this.#closed = true;
    this.cancelAll();
  }

  /** Fails all calls in flight. Before `close`, this also tells the main thread. */
  cancelAll(): void {
    for (const id of this.#inFlight.keys()) this.cancel(id, new ErrStopped());
  }

  #startCall(call: Call, isStream: boolean, listener: Pick<CallState, "message" | "end">): number {
    const isInternal = call.isInternal === true || (call.flags & CallFlag.Root) !== 0;
    const audit = this.#audit === undefined || isInternal ? undefined : new CallAudit(this.#audit, call);
    if (this.#closed || (!isInternal && this.#inFlight.size - this.#internalCount >= this.#callsMax)) {
      const error = this.#closed ? new ErrStopped() : new ErrTooManyRequests();
      audit?.ended(error.code);
      throw error;
    }
    const id = this.#nextId();
    const { method, clientStreams: receives = false } = call;
    const counter = isInternal ? undefined : this.#counter;
    if (isInternal) this.#internalCount++;
    const sinceMs = performance.now();
    const load =
      this.#samplesLoad && !isInternal
        ? new GatewayLoad(method, call.message, (message) =>
            this.#append(0, CallKind.Sample, { ...withOrigin(call), message }),
          )
        : undefined;
    if (!receives) load?.requested(call.message);
    // Spreading objects into this one would cost more than the rest of the call.
    this.#inFlight.set(id, {
      message: listener.message,
      end: listener.end,
      method,
      sinceMs,
      receives,
      isStream,
      isInternal,
      counter,
      audit,
      load,
      parts: [],
    });
    counter?.started(method, isStream, versionOf(call));
    if (!receives) counter?.received(method, call.message.length);
    this.#append(id, CallKind.Call, load !== undefined && receives ? withOrigin(call) : call);
    return id;
  }

  /** Removes a call that has ended with `code`, and reports it to the metrics and the audit log. */
  #removeCall(id: number, code: GrpcCode): CallState | undefined {
    this.#stopReceiving(id);
    const state = this.#inFlight.get(id);
    if (state === undefined) return undefined;
    this.#inFlight.delete(id);
    this.#releaseParts(state);
    if (state.isInternal) this.#internalCount--;
    state.counter?.ended(state.method, code, (performance.now() - state.sinceMs) / 1000);
    state.audit?.ended(code);
    if (!this.#closed) state.load?.responded();
    return state;
  }

  /** Marks the end of the client's messages, which Go's metrics middleware counts as one more received message. */
  #stopReceiving(id: number): void {
    const state = this.#inFlight.get(id);
    if (state?.receives !== true) return;
    state.receives = false;
    state.counter?.received(state.method, 0);
  }

  #handleReply(bytes: Uint8Array, view: DataView, at: number): void {
    const id = view.getUint32(at + 4, true);
    const kind = view.getUint8(at + 8);
    const code = view.getUint8(at + 9);
    const state = this.#inFlight.get(id);
    const isStreamMessage = kind === ReplyKind.Message || kind === ReplyKind.LastPart;
    if (!state) {
      // Like the edge, send a cancellation if the sender would otherwise keep responding to a call that no longer
      // exists.
      const hasMore = kind === ReplyKind.Part ? code !== PartCode.Discard : isStreamMessage && code === 1;
      if (hasMore && !this.#closed) this.#append(id, CallKind.Cancel, cancelOf(0));
      return;
    }
    const messageEnd = at + 16 + view.getUint32(at + 12, true);
    if (kind === ReplyKind.Part && code === PartCode.Summary) return;
    if (kind === ReplyKind.Part && code === PartCode.Discard) return this.#releaseParts(state);
    if (kind === ReplyKind.Part) return this.#bufferPart(state, bytes.subarray(at + 16, messageEnd));
    if (kind !== ReplyKind.End) {
      let message = bytes.subarray(at + 16, messageEnd);
      if (kind === ReplyKind.LastPart) {
        this.#bufferPart(state, message);
        message = Buffer.concat(state.parts);
        this.#releaseParts(state);
      }
      state.counter?.sent(state.method, message.length);
      state.audit?.received(message, !state.isStream);
      state.load?.responded(message);
      state.message(message, isStreamMessage && code === 1, kind === ReplyKind.LastPart);
    }
    if (isStreamMessage) return;
    const status = (kind === ReplyKind.MessageAndEnd ? GrpcCode.OK : code) as GrpcCode;
    // The listener may have canceled the call while handling the message.
    if (this.#removeCall(id, status) === undefined) return;
    if (state.isStream) this.#append(id, CallKind.Cancel, cancelOf(state.method));
    if (status === GrpcCode.OK) return state.end(undefined);
    const text = Buffer.from(bytes.subarray(messageEnd, messageEnd + view.getUint16(at + 10, true))).toString();
    state.end(errorOf(status, text));
  }

  #bufferPart({ parts }: CallState, bytes: Uint8Array): void {
    this.#onBuffered?.(bytes.length);
    parts.push(Buffer.from(bytes));
  }

  #releaseParts({ parts }: CallState): void {
    if (parts.length === 0) return;
    this.#onBuffered?.(-parts.reduce((sum, { length }) => sum + length, 0));
    freeBuffers(parts.splice(0));
  }

  #nextId(): number {
    do this.#sequence = this.#sequence >= sequenceMax ? 1 : this.#sequence + 1;
    while (this.#inFlight.has(this.#idBase + this.#sequence));
    return this.#idBase + this.#sequence;
  }

  #append(id: number, kind: CallKind, call: Call): void {
    const { method, flags, metadata, message, connectionId = 0 } = call;
    let metadataLength = 0;
    for (const { value } of metadata) metadataLength += 4 + value.length;
    const length = (callHeaderBytes + metadataLength + message.length + 7) & ~7;
    const start = this.#reserve(length);
    const kindFlagsMethod = (kind | (flags << 8) | (method << 16)) >>> 0;
    const words = [length, id, kindFlagsMethod, message.length, metadataLength, connectionId, 0, 0];
    for (const [i, word] of words.entries()) this.#view.setUint32(start + 4 * i, word, true);
    let at = start + callHeaderBytes;
    for (const { tag, value } of metadata) {
      this.#view.setUint16(at, tag, true);
      this.#view.setUint16(at + 2, value.length, true);
      this.#batch.set(value, at + 4);
      at += 4 + value.length;
    }
    this.#batch.set(message, at);
    this.#batch.fill(0, at + message.length, start + length);
    if (this.#length > batchBytesMax) this.#flush();
    else if (!this.#flushing) {
      this.#flushing = true;
      setImmediate(() => this.#flush());
    }
  }

  #reserve(length: number): number {
    const start = this.#length;
    this.#length += length;
    if (this.#length > this.#batch.length) {
      const larger = new Uint8Array(Math.max(this.#length, 2 * this.#batch.length));
      larger.set(this.#batch.subarray(0, start));
      this.#batch = larger;
      this.#view = new DataView(larger.buffer);
    }
    return start;
  }

  #flush(): void {
    this.#flushing = false;
    const length = this.#length;
    if (length === 0) return;
    this.#length = 0;
    this.#submit(this.#batch, length);
    if (this.#batch.length > 2 * batchBytesMax) {
      this.#batch = new Uint8Array(1 << 16);
      this.#view = new DataView(this.#batch.buffer);
    }
  }
}

const emptyMessage: Uint8Array = new Uint8Array(0);

function withOrigin(call: Call): Call {
  return { ...call, metadata: [...call.metadata, ...originMetadata(call.remote, call.userAgent)] };
}

function cancelOf(method: number): Call {
  return { method, flags: 0, metadata: [], message: emptyMessage };
}

/** The client's API version, if it sent one. */
function versionOf({ metadata }: Call): string | undefined {
  const found = metadata.find(({ tag }) => tag === MetadataTag.ClientApiVersion);
  return found && Buffer.from(found.value).toString();
}
