/** Makes gRPC calls to one endpoint over a single HTTP/2 connection, which the first call opens. */
import { endpointUrl, parseEndpoint } from "../platform/base/index.js";
import { errorOf, GrpcCode } from "../proto/errors/index.js";
import type { Method } from "../proto/index.js";
import { connectPlain } from "./connect-plain.js";
import { Connection, encodeHeaders, grpcHeaders, GrpcStream, type Address } from "./core/index.js";
import { secureDialer } from "./load-tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";

interface RequestOptions {
  readonly headers?: Readonly<Record<string, string>>;
  readonly isGzipped?: boolean;
}

/** Larger than any message that etcd sends. */
const responseBytesMax = 512 << 20;

export class GrpcClient {
  readonly #endpoint: string;
  readonly #timeoutMs: number;
  readonly #dialSecure: ReturnType<typeof secureDialer>;
  #connection: Connection | null = null;

  /**
   * `endpoint` is an http or https URL, or host:port. `timeoutMs` is the maximum time that a call may be idle. `tls`
   * applies only to https.
   */
  constructor(endpoint: string, timeoutMs: number, tls: TlsOptions = {}) {
    this.#endpoint = endpoint;
    this.#timeoutMs = timeoutMs;
    this.#dialSecure = secureDialer(tls);
  }

  /** Makes a unary call. Throws EtcdError, or ProtoError if the response is malformed. */
  async invoke<Request, Response>(method: Method<Request, Response>, request: NoInfer<Request>): Promise<Response> {
    return method.decode(await this.unary(method.path, method.encode(request)));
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
    { headers, isGzipped = false }: RequestOptions = {},
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const url = endpointUrl(this.#endpoint, false);
    const address = parseEndpoint(this.#endpoint);
    const connection = await this.#connect(address);
    const encoding = isGzipped && { "grpc-encoding": "gzip" };
    const lowercase = Object.fromEntries(
      Object.entries(headers ?? {}).map(([name, text]) => [name.toLowerCase(), text]),
    );
    const block = encodeHeaders({ ...grpcHeaders(address, path), ...lowercase, ...encoding });
    const stream = new GrpcStream(url, (listener) => connection.call(block, listener, responseBytesMax));
    const giveUp = (): void => {
      stream.cancel(errorOf(GrpcCode.Unavailable, `${url}: timed out waiting for a response`));
      connection.drain();
    };
    const idleTimer = this.#timeoutMs > 0 ? setTimeout(giveUp, Math.min(this.#timeoutMs, 2 ** 31 - 1)) : undefined;
    stream.send(isGzipped ? process.getBuiltinModule("node:zlib").gzipSync(request) : request, isGzipped);
    stream.end();
    try {
      for await (const message of stream.messages()) {
        idleTimer?.refresh();
        yield message;
      }
    } finally {
      clearTimeout(idleTimer);
    }
  }

  close(): void {
    this.#connection?.destroy(new Error("the client is closed"));
    this.#connection = null;
  }

  /** Calls may start before the server has responded. If it never does, they fail with the connection's error. */
  async #connect(address: Address): Promise<Connection> {
    const previous = this.#connection;
    if (previous?.isUsable === true) return previous;
    const opened = new Connection(address.isSecure ? await this.#dialSecure(address) : connectPlain(address));
    // A concurrent call may have connected in the meantime.
    if (this.#connection?.isUsable !== true) return (this.#connection = opened);
    opened.destroy(new Error("not needed"));
    return this.#connection;
  }
}
