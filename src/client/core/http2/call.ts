/** One gRPC call on a connection: an HTTP/2 stream with its flow control in both directions. */
import { errorOf, GrpcCode, type EtcdError } from "../../../proto/errors/index.js";
import { httpError, markUnsent } from "../failures.js";
import { framed, MessageReader, readingFailed, statusError } from "../grpc-messages.js";
import {
  Flag,
  FrameType,
  payloadBytesMax,
  ProtocolError,
  ResetCode,
  windowBytesMax,
  type FrameWriter,
} from "./frames.js";
import type { ResponseStatus } from "./hpack.js";

export interface CallListener {
  /** Receives a response message, which may be a view of a larger buffer. */
  message(bytes: Uint8Array): void;
  /** Called exactly once, with null if the call succeeded. */
  end(error: EtcdError | null): void;
}

/** The part of a connection that its calls use. */
export interface CallOwner {
  readonly writer: FrameWriter;
  /** Bytes that the server accepts on the whole connection. */
  sendWindow: number;
  /** Calls with data that flow control holds back. */
  readonly blocked: Set<Call>;
  remove(call: Call): void;
}

/** Bytes that a server may send on one call ahead of its consumer. */
export const receiveWindowBytes = 4 << 20;
const noBytes = new Uint8Array(0);

const malformed = (what: string): EtcdError => errorOf(GrpcCode.Internal, `malformed response: ${what}`);

export class Call {
  /** The stream ID, or 0 while the call waits for the server's limit on concurrent streams. */
  id = 0;
  /** Total bytes of response messages received, including incomplete ones. */
  bytesRead = 0;
  readonly #owner: CallOwner;
  readonly #headers: Uint8Array;
  readonly #listener: CallListener;
  readonly #reader: MessageReader;
  readonly #outbox: Uint8Array[] = [];
  #sendWindow = 0;
  #request: "open" | "ending" | "ended" = "open";
  /** Received bytes for which the server has not been given new window. */
  #unacknowledgedBytes = 0;
  #isPaused = false;
  #hasResponse = false;
  #isOver = false;

  constructor(owner: CallOwner, headers: Uint8Array, listener: CallListener, responseBytesMax: number) {
    this.#owner = owner;
    this.#headers = headers;
    this.#listener = listener;
    this.#reader = new MessageReader(responseBytesMax);
  }

  /** Sends a request message. `isLast` also half-closes the call. */
  send(message: Uint8Array, isLast = false, isCompressed = false): void {
    if (this.#isOver || this.#request !== "open") return;
    this.#outbox.push(framed(message, isCompressed));
    if (isLast) this.#request = "ending";
    this.flush();
  }

  /** Half-closes the call: no more messages will be sent. */
  end(): void {
    if (this.#isOver || this.#request !== "open") return;
    this.#outbox.push(noBytes);
    this.#request = "ending";
    this.flush();
  }

  /** Ends the call with `error`, and tells the server. */
  cancel(error: EtcdError): void {
    if (this.#isOver) return;
    if (this.id !== 0) this.#owner.writer.numberFrame(FrameType.Reset, this.id, ResetCode.Cancel);
    this.fail(error);
  }

  /** While a call is paused, the server can send at most `receiveWindowBytes` more. */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
    this.#replenishWindow();
  }

  // The remaining methods are for the connection.

  start(id: number, sendWindow: number): void {
    this.id = id;
    this.#sendWindow = sendWindow;
    this.#owner.writer.headers(id, this.#headers);
    this.flush();
  }

  growSendWindow(bytes: number): void {
    this.#sendWindow += bytes;
    if (this.#sendWindow > windowBytesMax) throw new ProtocolError("window overflow", ResetCode.FlowControl);
    this.flush();
  }

  /** Sends as much of the outbox as flow control allows. */
  flush(): void {
    const owner = this.#owner;
    const outbox = this.#outbox;
    while (this.id !== 0 && outbox.length > 0) {
      const next = outbox[0]!;
      const length = Math.max(0, Math.min(next.length, payloadBytesMax, this.#sendWindow, owner.sendWindow));
      if (length === 0 && next.length > 0) return void owner.blocked.add(this);
      if (length === next.length) outbox.shift();
      else outbox[0] = next.subarray(length);
      const isLast = outbox.length === 0 && this.#request === "ending";
      if (isLast) this.#request = "ended";
      const payload = length === next.length ? next : next.subarray(0, length);
      owner.writer.frame(FrameType.Data, isLast ? Flag.EndStream : 0, this.id, payload);
      this.#sendWindow -= length;
      owner.sendWindow -= length;
    }
    if (owner.blocked.size > 0) owner.blocked.delete(this);
  }

  handleData(data: Buffer, windowBytes: number, isLast: boolean): void {
    if (!this.#hasResponse) return this.cancel(malformed("DATA before HEADERS"));
    this.bytesRead += data.length;
    const error = this.#reader.read(data, this);
    if (error !== null) return this.cancel(error);
    if (isLast) return this.cancel(readingFailed("EOF"));
    this.#unacknowledgedBytes += windowBytes;
    this.#replenishWindow();
  }

  message(bytes: Uint8Array): void {
    if (!this.#isOver) this.#listener.message(bytes);
  }

  handleHeaders({ httpStatus, contentType, grpcStatus, grpcMessage }: ResponseStatus, isLast: boolean): void {
    if (!this.#hasResponse) {
      if (httpStatus === undefined) return this.cancel(malformed("no HTTP status"));
      if (httpStatus.startsWith("1") && !isLast) return;
      this.#hasResponse = true;
      if (httpStatus !== "200" || contentType?.startsWith("application/grpc") === false) {
        const reported = grpcStatus === undefined ? null : statusError(grpcStatus, grpcMessage);
        return this.cancel(reported ?? httpError(Number(httpStatus), contentType));
      }
      if (!isLast) return;
    } else if (!isLast) return this.cancel(malformed("trailers do not end the stream"));
    if (this.#request !== "ended") this.#owner.writer.numberFrame(FrameType.Reset, this.id, ResetCode.Cancel);
    const error = statusError(grpcStatus, grpcMessage);
    this.#finish(error ?? (this.#reader.isInsideMessage ? readingFailed("unexpected EOF") : null));
  }

  /** Ends the call with `error`, without telling the server. */
  fail(error: EtcdError): void {
    this.#finish(this.id === 0 ? markUnsent(error) : error);
  }

  /** Ends a call that the server claims not to have processed. The start of a response disproves that. */
  refuse(error: EtcdError): void {
    this.#finish(this.#hasResponse ? error : markUnsent(error));
  }

  #finish(error: EtcdError | null): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#outbox.length = 0;
    this.#owner.remove(this);
    this.#listener.end(error);
  }

  #replenishWindow(): void {
    if (this.#isOver || this.#isPaused || this.#unacknowledgedBytes < receiveWindowBytes / 4) return;
    this.#owner.writer.numberFrame(FrameType.WindowUpdate, this.id, this.#unacknowledgedBytes);
    this.#unacknowledgedBytes = 0;
  }
}
