/**
 * Writes a call's response stream as lines of JSON, as grpc-gateway does: `{"result":…}` for each message, and
 * `{"error":…}` if the call fails. The HTTP status is sent with the first line, so an error before any message gets its
 * own status.
 * A slow client applies backpressure: the call's owner sends no more once it has requested a writable notification.
 */
import { ErrContextCanceled, type EtcdError } from "../../proto/errors/index.js";
import type { MethodDescriptor } from "../../proto/index.js";
import type { Call, CallClient, StreamCall } from "./call-client.js";
import { type BodySink, type HttpRequest, type HttpResponse, jsonType } from "./exchange.js";
import { goJsonString } from "../../platform/base/index.js";
import { encodeJson } from "./json-encode.js";
import { httpStatuses, metadataTypeHeader } from "./gateway-status.js";

export class GatewayStream {
  readonly #method: MethodDescriptor;
  readonly #response: Promise<HttpResponse | undefined>;
  #resolve: (response: HttpResponse | undefined) => void = () => {};
  /** Timer for the client's deadline. Cleared when the stream ends. */
  timer: NodeJS.Timeout | undefined;
  #hasResponded = false;
  #call: StreamCall | undefined;
  #sink: BodySink | undefined;
  /** Lines produced before the sink was available. */
  #pendingLines: Uint8Array[] = [];
  #ended = false;
  /** True while the sink is applying backpressure. */
  #isFull = false;
  /** True while the call's owner is waiting for a writable notification. */
  #wantsWritable = false;

  /** Starts the call for a request. Throws what `CallClient.open` throws. */
  constructor(client: CallClient, method: MethodDescriptor, call: Call, request: HttpRequest) {
    this.#method = method;
    this.#response = new Promise((resolve) => (this.#resolve = resolve));
    this.#call = client.open(call, {
      message: (bytes, wantsWritable) => this.#message(bytes, wantsWritable),
      end: (error) => this.#end(error),
    });
    request.onDisconnect(() => {
      this.#resolveResponse(undefined);
      this.#markEnded();
      this.#call?.cancel(new ErrContextCanceled());
    });
  }

  /** Resolves with the HTTP response, or with undefined if the client disconnects first. */
  get response(): Promise<HttpResponse | undefined> {
    return this.#response;
  }

  get call(): StreamCall {
    return this.#call!;
  }

  #message(bytes: Uint8Array, wantsWritable: boolean): void {
    if (this.#ended) return;
    this.#resolveResponse({ status: 200, headers: [jsonType, metadataTypeHeader] });
    this.#write(encodeJson(this.#method.response, bytes, ",", '{"result":', "}\n"));
    this.#wantsWritable ||= wantsWritable;
    this.#notifyIfWritable();
  }

  #end(error: EtcdError | undefined): void {
    if (this.#ended) return;
    if (error === undefined) this.#resolveResponse({ status: 200, headers: [] });
    else {
      this.#resolveResponse({ status: httpStatuses[error.code], headers: [jsonType] });
      const text = error.message === "" ? "" : `,"message":${goJsonString(error.message)}`;
      this.#write(Buffer.from(`{"error":{"code":${error.code}${text}}}\n`));
    }
    this.#markEnded();
    this.#sink?.end();
  }

  #markEnded(): void {
    this.#ended = true;
    clearTimeout(this.timer);
  }

  #resolveResponse(head: Pick<HttpResponse, "status" | "headers"> | undefined): void {
    if (this.#hasResponded) return;
    this.#hasResponded = true;
    this.#resolve(head && { ...head, body: (sink) => this.#start(sink) });
  }

  #start(sink: BodySink): void {
    this.#sink = sink;
    sink.onDrain(() => {
      this.#isFull = false;
      this.#notifyIfWritable();
    });
    for (const line of this.#pendingLines.splice(0)) this.#write(line);
    if (this.#ended) sink.end();
    else this.#notifyIfWritable();
  }

  #write(line: Uint8Array): void {
    if (this.#sink === undefined) this.#pendingLines.push(line);
    else this.#isFull = !this.#sink.write(line);
  }

  #notifyIfWritable(): void {
    if (!this.#wantsWritable || this.#isFull || this.#sink === undefined) return;
    this.#wantsWritable = false;
    this.#call?.writable();
  }
}
