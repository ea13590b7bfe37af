/**
 * The JSON gateway. It turns a POST to /v3/… with a JSON request into a call, and converts the response back to JSON.
 * It is driven by the protobuf descriptors, so a route works as soon as the main thread serves
 * its RPC.
 */
import { timerMsMax } from "../../platform/base/index.js";
import {
  ErrContextCanceled,
  ErrContextDeadlineExceeded,
  EtcdError,
  GrpcCode,
  messageTooLargeError,
  toStatus,
  unknownMethodError,
} from "../../proto/errors/index.js";
import { CallFlag, MetadataTag } from "../../platform/native/index.js";
import { emptyBytes, methods, type MethodDescriptor } from "../../proto/index.js";
import { summarizeResponse } from "../request-summary.js";
import type { RequestLog } from "../request-stats.js";
import type { Call, CallClient } from "./call-client.js";
import { type BodyUse, type HttpRequest, type HttpResponse, jsonType } from "./exchange.js";
import { freeBuffers } from "./free-buffers.js";
import { gatewayRoutes } from "./gateway-routes.js";
import { errorResponse, metadataTypeHeader } from "./gateway-status.js";
import { GatewayStream } from "./gateway-stream.js";
import { decodeJson, ProtoJsonError } from "./json-decode.js";
import { encodeJson } from "./json-encode.js";
import { JsonSyntaxError } from "./json-scan.js";
import { JsonStream } from "./json-stream.js";

/** Maximum size of a JSON body, as a multiple of the message size limit. */
export const jsonGrowthMax = 4;
/** Maximum number of request bytes kept for the slow-request log. Same as in the edge. */
const loggedRequestBytesMax = 16 << 10;
const metadataPrefix = "grpc-metadata-";

interface Route {
  readonly method: MethodDescriptor;
  /** The method index, or undefined if the main thread does not serve the RPC. */
  readonly index: number | undefined;
}

interface ParsedRequest {
  readonly call: Call;
  readonly timeoutMs: number | undefined;
}

interface GatewayOptions {
  /** Paths of the served RPCs, by method index. */
  readonly served: readonly string[];
  readonly messageBytesMax: number;
  readonly requestLog: RequestLog;
}

export class Gateway {
  readonly #routes = new Map<string, Route>();
  readonly #client: CallClient;
  readonly #messageBytesMax: number;
  readonly #services: ReadonlySet<string>;
  readonly #options: GatewayOptions;

  constructor(client: CallClient, options: GatewayOptions) {
    this.#client = client;
    this.#options = options;
    this.#messageBytesMax = options.messageBytesMax;
    this.#services = new Set(methods.map(({ service }) => service));
    for (const [path, rpc] of Object.entries(gatewayRoutes)) {
      const index = options.served.indexOf(rpc);
      const method = methods.find((one) => one.path === rpc)!;
      this.#routes.set(path, { method, index: index < 0 ? undefined : index });
    }
  }

  /** Returns how the request body is consumed for this percent-decoded path. */
  bodyOf(path: string): BodyUse {
    const route = this.#routes.get(path);
    if (route === undefined) return "none";
    return route.index !== undefined && route.method.clientStreams ? "pieces" : "whole";
  }

  /** Handles a request under /v3/. `path` is percent-decoded. */
  async handle(request: HttpRequest, path: string): Promise<HttpResponse | undefined> {
    const route = this.#routes.get(path);
    if (!route) return errorResponse(new EtcdError(GrpcCode.NotFound, "Not Found"));
    if (request.method !== "POST") return errorResponse(new EtcdError(GrpcCode.Unimplemented, "Method Not Allowed"));
    try {
      return await this.#call(request, route);
    } catch (error) {
      return errorResponse(statusOf(error));
    }
  }

  #call(request: HttpRequest, route: Route): Promise<HttpResponse | undefined> {
    const { method } = route;
    const { call, timeoutMs } = this.#readOrAudit(request, route);
    if (method.clientStreams) return this.#requestStream(request, method, call, timeoutMs);
    if (!method.serverStreams) return this.#unary(request, method, call, timeoutMs);
    return this.#respondWithDeadline(new GatewayStream(this.#client, method, call, request), timeoutMs);
  }

  #readOrAudit(request: HttpRequest, route: Route): ParsedRequest {
    try {
      return this.#read(request, route);
    } catch (error) {
      if (route.index !== undefined)
        this.#auditUnreadable(callOf(request, route.index, emptyBytes), statusOf(error).code);
      throw error;
    }
  }

  #auditUnreadable(call: Call, code: GrpcCode): void {
    this.#client.auditRejection({ ...call, message: null }, code);
  }

  /** Throws if the request cannot become a call. The messages of a client's stream are read later. */
  #read(request: HttpRequest, { method, index }: Route): ParsedRequest {
    const timeoutMs = timeoutOf(request);
    const message = method.clientStreams && index !== undefined ? emptyBytes : this.#readMessage(request, method);
    if (index === undefined) throw unknownMethodError(method.path, this.#services);
    if (timeoutMs !== undefined && timeoutMs < 0) throw new ErrContextDeadlineExceeded();
    return { call: callOf(request, index, message), timeoutMs };
  }

  #readMessage({ body, droppedBytes }: HttpRequest, method: MethodDescriptor): Uint8Array {
    // etcd reports the message's length. If the body was dropped, only the body's length is known.
    if (droppedBytes !== undefined) throw messageTooLargeError(droppedBytes, this.#messageBytesMax);
    const message = decodeJson(method.request, body);
    this.#checkLength(message);
    return message;
  }

  async #unary(
    request: HttpRequest,
    method: MethodDescriptor,
    call: Call,
    timeoutMs: number | undefined,
  ): Promise<HttpResponse | undefined> {
    const { id, reply } = this.#client.start(call);
    let isDisconnected = false;
    request.onDisconnect(() => {
      isDisconnected = true;
      this.#client.cancel(id, new ErrContextCanceled());
    });
    const timer = this.#deadline(id, timeoutMs);
    const sinceMs = performance.now();
    let message: Uint8Array = emptyBytes;
    let tookMs: number | undefined;
    try {
      message = await reply;
      tookMs = performance.now() - sinceMs;
      const body = encodeJson(method.response, message);
      return { status: 200, headers: [jsonType, metadataTypeHeader], body };
    } catch (error) {
      if (isDisconnected) return undefined;
      throw error;
    } finally {
      clearTimeout(timer);
      this.#log(method.path, tookMs ?? performance.now() - sinceMs, call.message, message);
      freeBuffers([message]);
    }
  }

  #log(path: string, milliseconds: number, request: Uint8Array, response: Uint8Array): void {
    const { requestLog } = this.#options;
    if (milliseconds < requestLog.thresholdMs) return;
    requestLog.add({
      milliseconds,
      remote: "gateway",
      path,
      requestBytes: request.length,
      responseBytes: response.length,
      response: summarizeResponse(response),
      request: request.subarray(0, loggedRequestBytesMax),
    });
  }

  /**
   * Starts a call with a request stream. Each JSON object in the body is sent as one request as soon as it arrives. As
   * in etcd, malformed JSON ends the request stream at that point, without an error.
   */
  #requestStream(
    request: HttpRequest,
    method: MethodDescriptor,
    call: Call,
    timeoutMs: number | undefined,
  ): Promise<HttpResponse | undefined> {
    const stream = new GatewayStream(this.#client, method, { ...call, clientStreams: true }, request);
    const objects = new JsonStream(jsonGrowthMax * this.#messageBytesMax, (json) => {
      const message = decodeJson(method.request, json);
      this.#checkLength(message);
      stream.call.send(message);
    });
    let isBodyDone = false;
    request.onBody((chunk, isLast) => {
      if (isBodyDone) return;
      const error = this.#feed(objects, chunk, isLast);
      isBodyDone = isLast || objects.state !== "open";
      if (error !== undefined) stream.call.cancel(error);
      else if (isBodyDone) stream.call.halfClose();
      if (error === undefined && objects.state === "broken") this.#auditUnreadable(call, GrpcCode.InvalidArgument);
    });
    return this.#respondWithDeadline(stream, timeoutMs);
  }

  /** Feeds one chunk of the body to the parser. Returns an error if the call must fail. */
  #feed(objects: JsonStream, chunk: Uint8Array, isLast: boolean): EtcdError | undefined {
    try {
      objects.push(chunk);
      if (isLast) objects.end();
    } catch (error) {
      if (error instanceof EtcdError) return error;
    }
    const max = this.#messageBytesMax;
    return objects.state === "tooLarge" ? messageTooLargeError(jsonGrowthMax * max, max) : undefined;
  }

  /** Applies the client's deadline to the whole stream, and returns the stream's response. */
  #respondWithDeadline(stream: GatewayStream, timeoutMs: number | undefined): Promise<HttpResponse | undefined> {
    stream.timer = this.#deadline(stream.call.id, timeoutMs);
    return stream.response;
  }

  #deadline(callId: number, timeoutMs: number | undefined): NodeJS.Timeout | undefined {
    if (timeoutMs === undefined) return undefined;
    const expire = (): void => this.#client.cancel(callId, new ErrContextDeadlineExceeded());
    return setTimeout(expire, Math.min(timeoutMs, timerMsMax));
  }

  #checkLength(message: Uint8Array): void {
    if (message.length > this.#messageBytesMax) throw messageTooLargeError(message.length, this.#messageBytesMax);
  }
}

function statusOf(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  if (error instanceof JsonSyntaxError || error instanceof ProtoJsonError)
    return new EtcdError(GrpcCode.InvalidArgument, error.message);
  return new EtcdError(GrpcCode.Internal, toStatus(error).message);
}

/** Returns the request's timeout in milliseconds, or undefined if it has none or it is zero. */
function timeoutOf(request: HttpRequest): number | undefined {
  const text = request.header("grpc-timeout");
  if (text === "") return undefined;
  const timeoutMs = parseGrpcTimeout(text);
  if (timeoutMs === undefined) throw new EtcdError(GrpcCode.InvalidArgument, `invalid grpc-timeout: ${text}`);
  return timeoutMs === 0 ? undefined : timeoutMs;
}

/** Builds a call from the request's `authorization` and `grpc-metadata-*` headers. */
function callOf(request: HttpRequest, method: number, message: Uint8Array): Call {
  const metadata: { tag: number; value: Uint8Array }[] = [];
  const token = request.header(`${metadataPrefix}token`) || request.header("authorization");
  if (token !== "")
    metadata.push({ tag: MetadataTag.Token, value: Buffer.from(token.replace(/^Bearer /, ""), "latin1") });
  const version = request.header(`${metadataPrefix}client-api-version`);
  if (version !== "") metadata.push({ tag: MetadataTag.ClientApiVersion, value: Buffer.from(version, "latin1") });
  const needsLeader = request.header(`${metadataPrefix}hasleader`) === "true";
  const flags = CallFlag.Gateway | (needsLeader ? CallFlag.RequireLeader : 0);
  return {
    method,
    flags,
    metadata,
    message,
    remote: request.header("remote"),
    userAgent: request.header("user-agent"),
  };
}

const timeoutUnitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

/**
 * Parses a Grpc-Timeout header, an integer and a unit such as "1500m", into milliseconds. Returns undefined if it is
 * malformed.
 */
function parseGrpcTimeout(text: string): number | undefined {
  const match = /^([+-]?[0-9]+)([HMSmun])$/.exec(text);
  if (!match || !Number.isSafeInteger(Number(match[1]))) return undefined;
  return Number(match[1]) * timeoutUnitsMs[match[2]!]!;
}
