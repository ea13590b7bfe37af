/**
 * A gRPC client on node:http2 for wire-level tests. It sends exactly the given bytes and headers, valid or not, and
 * returns everything it receives. It interprets nothing but the length-prefixed framing.
 */
import http2 from "node:http2";
import { gunzipSync } from "node:zlib";
import { hangMs } from "./until.js";

/** A server's complete response to a call. */
export interface GrpcReply {
  /** The HTTP status, or 0 if no headers arrived. */
  readonly httpStatus: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly trailers: Readonly<Record<string, string>>;
  /** grpc-status from the trailers, or from the headers of a trailers-only response. -1 if absent. */
  readonly status: number;
  /** grpc-message, percent-decoded; "" if absent. */
  readonly message: string;
  /** Messages without their 5-byte prefix. */
  readonly messages: readonly Buffer[];
  /** The HTTP/2 error code if the stream was reset, otherwise 0. */
  readonly reset: number;
}

/** A raw call. */
export interface RawCall {
  readonly path: string;
  /** The complete HTTP/2 body. Use `frame` to encode a message. */
  readonly body: Uint8Array;
  /** Headers that add to or replace the defaults. A null value removes a header. */
  readonly headers?: Readonly<Record<string, string | null>>;
  /** Client-side timeout. It is not sent to the server as a deadline. */
  readonly guardMs?: number;
  /** For streams: cancel after receiving this many messages. */
  readonly messagesMax?: number;
}

/** Encodes one length-prefixed gRPC message. */
export const frame = (message: Uint8Array, flag = 0): Buffer => {
  const head = Buffer.alloc(5);
  head[0] = flag;
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
};

/** Returns all complete messages in a body, decompressed. A server may respond with gzip to a client that used it. */
export const unframe = (body: Buffer): Buffer[] => {
  const messages: Buffer[] = [];
  for (let at = 0; at + 5 <= body.length;) {
    const end = at + 5 + body.readUInt32BE(at + 1);
    if (end > body.length) break;
    const message = body.subarray(at + 5, end);
    messages.push(body[at] === 1 ? gunzipSync(message) : message);
    at = end;
  }
  return messages;
};

const decodeGrpcMessage = (text: string): string =>
  Buffer.from(
    text.replace(/%([0-9a-fA-F]{2})/g, (_match, hex: string) => String.fromCharCode(Number.parseInt(hex, 16))),
    "latin1",
  ).toString("utf8");

const plainHeaders = (headers: http2.IncomingHttpHeaders): Record<string, string> => {
  const plain: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers)) {
    if (value !== undefined) plain[name] = Array.isArray(value) ? value.join(", ") : String(value);
  }
  return plain;
};

const requestHeaders = (call: RawCall): http2.OutgoingHttpHeaders => {
  const headers: http2.OutgoingHttpHeaders = {
    ":method": "POST",
    ":path": call.path,
    "content-type": "application/grpc",
    te: "trailers",
  };
  for (const [name, value] of Object.entries(call.headers ?? {})) {
    if (value === null) delete headers[name];
    else headers[name] = value;
  }
  return headers;
};

/** Collects the response of one stream. */
class ResponseCollector {
  #headers: Record<string, string> = {};
  #trailers: Record<string, string> = {};
  readonly #chunks: Buffer[] = [];

  get hasHeaders(): boolean {
    return this.#headers[":status"] !== undefined;
  }

  /** Whether grpc-status has arrived. */
  get hasStatus(): boolean {
    return this.#trailers["grpc-status"] !== undefined || this.#headers["grpc-status"] !== undefined;
  }

  onHeaders(headers: http2.IncomingHttpHeaders): void {
    this.#headers = plainHeaders(headers);
  }

  onTrailers(headers: http2.IncomingHttpHeaders): void {
    this.#trailers = plainHeaders(headers);
  }

  onData(chunk: Buffer): void {
    this.#chunks.push(chunk);
  }

  messageCount(): number {
    return unframe(Buffer.concat(this.#chunks)).length;
  }

  finish(reset: number): GrpcReply {
    const status = this.#trailers["grpc-status"] ?? this.#headers["grpc-status"];
    const message = this.#trailers["grpc-message"] ?? this.#headers["grpc-message"] ?? "";
    return {
      httpStatus: Number(this.#headers[":status"] ?? 0),
      headers: this.#headers,
      trailers: this.#trailers,
      status: status === undefined ? -1 : Number(status),
      message: decodeGrpcMessage(message),
      messages: unframe(Buffer.concat(this.#chunks)),
      reset,
    };
  }
}

const chunkBytes = 32 * 1024;

/**
 * Sends the body in chunks and stops once the server has responded, because Node loses a response that arrives during a
 * large write. The final DATA frame is sent even if it is empty, because grpc-go never responds to a call that ends
 * with its headers.
 */
const sendBody = (stream: http2.ClientHttp2Stream, body: Uint8Array, from: number): void => {
  if (stream.closed || stream.destroyed || stream.readableEnded) return;
  const to = Math.min(body.length, from + chunkBytes);
  if (to === body.length) stream.end(body.subarray(from));
  else stream.write(body.subarray(from, to), () => sendBody(stream, body, to));
};

/** A client with one HTTP/2 connection. If the connection breaks, the next call reconnects. */
export class GrpcClient {
  readonly #url: string;
  #session: http2.ClientHttp2Session | null = null;
  /** Number of connections that this client has opened. */
  connectionCount = 0;

  /** `host` is a name or an IP address. IPv6 addresses must be in brackets. */
  constructor(port: number, host = "127.0.0.1") {
    this.#url = `http://${host}:${port}`;
  }

  /** Makes a unary call with one correctly framed message. */
  unary(path: string, message: Uint8Array, headers?: Readonly<Record<string, string>>): Promise<GrpcReply> {
    return this.raw({ path, body: frame(message), ...(headers === undefined ? {} : { headers }) });
  }

  /** Sends `call` unmodified. Rejects only if the connection fails or the call does not end within `guardMs`. */
  raw(call: RawCall): Promise<GrpcReply> {
    return new Promise((resolve, reject) => {
      const session = this.#connected();
      const collector = new ResponseCollector();
      const stream = session.request(requestHeaders(call));
      const onSessionError = (error: Error): void => fail(error);
      const guard = setTimeout(() => {
        stream.close(http2.constants.NGHTTP2_CANCEL);
        fail(new Error(`${call.path}: no response within ${call.guardMs ?? hangMs} ms`));
      }, call.guardMs ?? hangMs);
      const settle = (): void => {
        clearTimeout(guard);
        session.off("error", onSessionError);
      };
      const fail = (error: Error): void => {
        settle();
        reject(error);
      };
      session.once("error", onSessionError);
      // A server may respond before it has read the request, and never read the rest. Node then emits "end" before the
      // headers, and never emits "close".
      const settleIfComplete = (): void => {
        if (!stream.readableEnded || !collector.hasStatus) return;
        settle();
        if (!stream.writableFinished) stream.close(http2.constants.NGHTTP2_CANCEL);
        resolve(collector.finish(0));
      };
      stream.on("response", (headers: http2.IncomingHttpHeaders) => {
        collector.onHeaders(headers);
        settleIfComplete();
      });
      stream.on("trailers", (headers: http2.IncomingHttpHeaders) => {
        collector.onTrailers(headers);
        settleIfComplete();
      });
      stream.once("end", settleIfComplete);
      stream.on("data", (chunk: Buffer) => {
        collector.onData(chunk);
        if (call.messagesMax !== undefined && collector.messageCount() >= call.messagesMax) {
          stream.close(http2.constants.NGHTTP2_CANCEL);
        }
      });
      // A reset emits "error" and then "close". The "close" handler reads the code.
      stream.on("error", () => {});
      stream.once("close", () => {
        settle();
        if (session.destroyed && !collector.hasHeaders) reject(new Error("connection closed before a response"));
        else resolve(collector.finish(stream.rstCode ?? 0));
      });
      sendBody(stream, call.body, 0);
    });
  }

  close(): void {
    this.#session?.destroy();
    this.#session = null;
  }

  #connected(): http2.ClientHttp2Session {
    if (this.#session !== null && !this.#session.closed && !this.#session.destroyed) return this.#session;
    const session = http2.connect(this.#url, { settings: { initialWindowSize: 1 << 24 } });
    session.once("connect", () => session.setLocalWindowSize(1 << 24));
    session.on("error", () => {});
    // Each call in flight adds a listener.
    session.setMaxListeners(0);
    this.#session = session;
    this.connectionCount++;
    return session;
  }
}
