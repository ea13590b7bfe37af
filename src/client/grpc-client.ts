/** Makes gRPC calls to one endpoint over a single HTTP/2 connection, which the first call opens. */
import { connect, type ClientHttp2Session, type ClientHttp2Stream, type IncomingHttpHeaders } from "node:http2";
import { errorOf, GrpcCode } from "../proto/errors/index.js";
import { framed, messagesOf, statusText } from "./grpc-frames.js";
import type { TlsDialer } from "./tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";
import { loadTlsDialer } from "./load-tls-dialer.js";

interface RequestOptions {
  readonly headers?: Readonly<Record<string, string>>;
  readonly isGzipped?: boolean;
}

function gzipFramed(message: Uint8Array): Buffer {
  const frame = framed(process.getBuiltinModule("node:zlib").gzipSync(message));
  // Set gRPC's Compressed-Flag.
  frame[0] = 1;
  return frame;
}

export class GrpcClient {
  readonly #endpoint: string;
  readonly #timeoutMs: number;
  readonly #tls: TlsOptions;
  #tlsDialer: TlsDialer | undefined;
  #session: ClientHttp2Session | null = null;

  /**
   * `endpoint` is an http or https URL, or host:port. `timeoutMs` is the maximum time that a call may be idle. `tls`
   * applies only to https.
   */
  constructor(endpoint: string, timeoutMs: number, tls: TlsOptions = {}) {
    this.#tls = tls;
    this.#endpoint = endpoint.includes("://") ? endpoint : `http://${endpoint}`;
    this.#timeoutMs = timeoutMs;
  }

  /** Makes a unary call and returns its response message. Throws EtcdError. */
  async unary(path: string, request: Uint8Array, options: RequestOptions = {}): Promise<Uint8Array> {
    let response: Uint8Array | undefined;
    for await (const message of this.stream(path, request, options)) response ??= message;
    if (response === undefined) throw errorOf(GrpcCode.Internal, `${path}: the response has no message`);
    return response;
  }

  /** Yields the response messages of a call. Throws EtcdError, possibly after some messages have been yielded. */
  async *stream(
    path: string,
    request: Uint8Array,
    { headers: metadata, isGzipped = false }: RequestOptions = {},
  ): AsyncGenerator<Uint8Array, void, undefined> {
    if (this.#endpoint.startsWith("https:")) this.#tlsDialer ??= await loadTlsDialer(this.#tls);
    const call = this.#call(path, { ...metadata, ...(isGzipped && { "grpc-encoding": "gzip" }) });
    let lastHeaders: IncomingHttpHeaders = {};
    const onHeaders = (headers: IncomingHttpHeaders): void => void (lastHeaders = headers);
    call.on("response", onHeaders);
    call.on("trailers", onHeaders);
    call.setTimeout(this.#timeoutMs, () => call.destroy(new Error("timed out waiting for a response")));
    call.end(isGzipped ? gzipFramed(request) : framed(request));
    try {
      yield* messagesOf(call);
    } catch (error) {
      throw errorOf(GrpcCode.Unavailable, `${this.#endpoint}: ${(error as Error).message}`);
    } finally {
      call.destroy();
    }
    const status = Number(lastHeaders["grpc-status"] ?? GrpcCode.Unknown);
    if (status !== GrpcCode.OK) throw errorOf(status as GrpcCode, statusText(lastHeaders["grpc-message"]));
  }

  close(): void {
    this.#session?.destroy();
    this.#session = null;
  }

  #call(path: string, metadata: Readonly<Record<string, string>>): ClientHttp2Stream {
    if (this.#session === null || this.#session.destroyed || this.#session.closed) {
      const dialer = this.#tlsDialer;
      this.#session = connect(this.#endpoint, dialer && { createConnection: () => dialer.connect(this.#endpoint) });
      // Each call receives the error through its own stream.
      this.#session.on("error", () => {});
    }
    return this.#session.request({
      ...metadata,
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
    });
  }
}
