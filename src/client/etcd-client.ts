/**
 * A cluster client that behaves like etcd's clientv3. A call waits for a connection until its deadline, and fails over
 * to another endpoint when one is lost. It is retried only if it is repeatable or cannot have been executed yet.
 */
import type { ClientHttp2Stream, IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import { ErrAuthNotEnabled, ErrAuthOldRevision, ErrInvalidAuthToken, ErrUserEmpty } from "../proto/errors/index.js";
import { errorOf, EtcdError, GrpcCode, grpcCodeNames } from "../proto/errors/index.js";
import { decodeAuthenticateResponse, encodeAuthenticateRequest } from "../proto/index.js";
import { Connector, plainAddress, type Connected } from "./connector.js";
import { framed, MessageTooLongError, messagesOf, readingFailed, statusText } from "./grpc-frames.js";
import { KeepAlive, type KeepAliveOptions } from "./keep-alive.js";
import type { TlsOptions } from "./tls-options.js";
import { UnaryCall } from "./unary-call.js";

export interface EtcdClientOptions {
  readonly endpoints: readonly string[];
  readonly tls?: TlsOptions | undefined;
  readonly user?: { readonly name: string; readonly password: string } | undefined;
  readonly token?: string | undefined;
  readonly keepAlive?: KeepAliveOptions | undefined;
  readonly requestBytesMax?: number | undefined;
  readonly responseBytesMax?: number | undefined;
  /** Called for each failed attempt, whether or not it is retried. */
  readonly onFailure?: ((failure: Failure) => void) | undefined;
}

export interface Failure {
  readonly method: string;
  readonly endpoint: string;
  readonly attempt: number;
  readonly error: EtcdError;
}

interface WaitOptions {
  /** Deadline, as a `performance.now()` timestamp. */
  readonly deadline?: number | undefined;
  /** Cancels the call. */
  readonly signal?: AbortSignal | undefined;
}

interface CallOptions extends WaitOptions {
  /** Whether the call is safe to retry after a connection failure. */
  readonly isRepeatable?: boolean;
  /** Auth token to use instead of that of this client's own user. */
  readonly token?: string | undefined;
  /**
   * Set if the process has nothing else to do during the call. The call may then block the thread, which halves its
   * latency (see blocking-call.ts).
   */
  readonly mayBlock?: boolean;
}

interface OpenOptions extends WaitOptions {
  readonly headers?: Readonly<Record<string, string>>;
}

const attemptsMax = 100;
const pauseMs = 25;
const requestBytesMax = 2 << 20;
const responseBytesMax = 2 ** 31 - 1;
/** As in grpc-go. */
const keepAliveDefault: KeepAliveOptions = { everyMs: 0, timeoutMs: 20_000 };
const apiVersion = "3.7";
/** Maximum timeout. gRPC timeouts have at most eight digits, and Node's timers are limited to 24 days. */
const waitMsMax = 99_999_999;

/** Returns the whole milliseconds until `deadline`, but at least 1, because 0 would mean no timeout. */
function msUntil(deadline: number): number {
  return Math.min(Math.max(1, Math.ceil(deadline - performance.now())), waitMsMax);
}

/** The call's deadline expired, while waiting either for a connection or for the response. */
class DeadlineError extends EtcdError {
  constructor(cause: string) {
    const reason = `latest balancer error: connection error: desc = "transport: Error while dialing: ${cause}"`;
    super(GrpcCode.DeadlineExceeded, cause === "" ? "context deadline exceeded" : reason);
  }
}

/**
 * Converts a DeadlineExceeded from the server to a `DeadlineError`. The server tracks the deadline too, and may report
 * its expiry first.
 */
function withOwnDeadline(error: EtcdError, { deadline = Infinity }: WaitOptions): EtcdError {
  const isFromServer = error.code === GrpcCode.DeadlineExceeded && !(error instanceof DeadlineError);
  return isFromServer && deadline !== Infinity ? new DeadlineError("") : error;
}

const canceled = (): EtcdError => errorOf(GrpcCode.Canceled, "context canceled");

/**
 * Formats an error as clientv3 does: etcd's own errors by their message alone, and other gRPC errors with their status
 * code.
 */
export function clientText(error: unknown): string {
  if (error instanceof DeadlineError) return "context deadline exceeded";
  if (!(error instanceof EtcdError)) return error instanceof Error ? error.message : String(error);
  return isEtcdServerError(error) ? error.message : rpcText(error);
}

/** Returns whether the server rejected a token that has expired or predates a change of permissions. */
export function isStaleToken(error: unknown): boolean {
  return error instanceof ErrInvalidAuthToken || error instanceof ErrAuthOldRevision;
}

/** Formats an error with its gRPC status code, regardless of its origin. */
export function rpcText(error: EtcdError): string {
  return `rpc error: code = ${grpcCodeNames[error.code]} desc = ${error.message}`;
}

function isEtcdServerError(error: EtcdError): boolean {
  return error.name !== "EtcdError" && error.message.startsWith("etcdserver: ");
}

/** A bidirectional or long-lived server-streaming call. */
export class GrpcStream {
  readonly #call: ClientHttp2Stream;
  readonly #endpoint: string;
  readonly #responseBytesMax: number;
  #headers: IncomingHttpHeaders = {};

  constructor(call: ClientHttp2Stream, endpoint: string, bytesMax: number) {
    this.#call = call;
    this.#endpoint = endpoint;
    this.#responseBytesMax = bytesMax;
    const onHeaders = (headers: IncomingHttpHeaders): void => void (this.#headers = headers);
    call.on("response", onHeaders);
    call.on("trailers", onHeaders);
    call.on("error", () => {});
  }

  get endpoint(): string {
    return this.#endpoint;
  }

  send(message: Uint8Array): void {
    if (!this.#call.destroyed && !this.#call.writableEnded) this.#call.write(framed(message));
  }

  /** Half-closes the stream: no more messages will be sent. */
  end(): void {
    this.#call.end();
  }

  cancel(): void {
    this.#call.close(8);
  }

  /** Yields the response messages. Throws EtcdError if the stream ends with an error. */
  async *messages(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      yield* messagesOf(this.#call, this.#responseBytesMax);
    } catch (error) {
      if (error instanceof MessageTooLongError) throw errorOf(GrpcCode.ResourceExhausted, error.message);
      throw readingFailed((error as Error).message);
    } finally {
      this.#call.destroy();
    }
    const status = this.#headers["grpc-status"];
    if (status === undefined) throw readingFailed("EOF");
    if (Number(status) !== GrpcCode.OK)
      throw errorOf(Number(status) as GrpcCode, statusText(this.#headers["grpc-message"]));
  }
}

interface Connection extends Connected {
  readonly keepAlive: KeepAlive;
}

interface Waiter {
  readonly resolve: (connected: Connection) => void;
  readonly reject: (error: unknown) => void;
}

export class EtcdClient {
  readonly #options: EtcdClientOptions;
  readonly #connector: Connector;
  /** Calls that are waiting for a connection. */
  readonly #waiting = new Set<Waiter>();
  #isConnecting = false;
  #current: Connection | null = null;
  #token: string | undefined;

  constructor(options: EtcdClientOptions) {
    this.#options = options;
    this.#connector = new Connector(options.endpoints, options.tls);
    this.#token = options.token;
  }

  get endpoints(): readonly string[] {
    return this.#connector.endpoints;
  }

  /** Sets the endpoints for future connections. The current connection stays open. */
  set endpoints(endpoints: readonly string[]) {
    this.#connector.endpoints = endpoints;
  }

  /** Obtains an auth token for the configured user. Throws EtcdError. */
  async authenticate(deadline: number, options: CallOptions = {}): Promise<void> {
    const { user } = this.#options;
    if (user === undefined || user.name === "" || user.password === "") return;
    try {
      const request = encodeAuthenticateRequest({ name: user.name, password: user.password });
      const response = await this.call("/etcdserverpb.Auth/Authenticate", request, { ...options, deadline });
      this.#token = decodeAuthenticateResponse(response).token;
    } catch (error) {
      if (!(error instanceof ErrAuthNotEnabled)) throw error;
      this.#token = undefined;
    }
  }

  /** Makes a unary call. Throws EtcdError. */
  async call(method: string, request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    const bytesMax = this.#options.requestBytesMax ?? requestBytesMax;
    if (request.length > bytesMax) {
      const text = `trying to send message larger than max (${request.length} vs. ${bytesMax})`;
      throw errorOf(GrpcCode.ResourceExhausted, text);
    }
    for (let attempt = 0; ; attempt++) {
      let endpoint = "";
      try {
        if (options.mayBlock === true && attempt === 0 && this.#current === null) {
          endpoint = this.#connector.next;
          const response = await this.#sendBlocking(endpoint, method, request, options);
          if (response !== null) return response;
          endpoint = "";
        }
        const connected = await this.#connected(options);
        endpoint = connected.endpoint;
        return await this.#sendUnary(connected, method, request, options);
      } catch (caught) {
        if (!(caught instanceof EtcdError)) throw caught;
        const error = withOwnDeadline(caught, options);
        this.#options.onFailure?.({ method, endpoint, attempt, error });
        if (attempt + 1 === attemptsMax || !(await this.#shouldRetry(error, options))) throw error;
        this.#drop(endpoint);
        if ((attempt + 1) % (Math.floor(this.endpoints.length / 2) + 1) === 0)
          await new Promise((resolve) => setTimeout(resolve, pauseMs));
      }
    }
  }

  /** Whether the client can replace an expired token. */
  get hasUser(): boolean {
    return this.#options.user !== undefined;
  }

  /**
   * Opens a stream. Like clientv3, it authenticates first, because a stream cannot be retried transparently if the token
   * has expired. Throws EtcdError.
   */
  async open(method: string, options: OpenOptions = {}): Promise<GrpcStream> {
    await this.authenticate(options.deadline ?? Infinity, { signal: options.signal, isRepeatable: true });
    const connected = await this.#connected(options);
    const call = connected.session.request(this.#headers(method, options.deadline, options.headers));
    connected.keepAlive.trackCall(call);
    return new GrpcStream(call, connected.endpoint, this.#options.responseBytesMax ?? responseBytesMax);
  }

  /** Makes the next call use an endpoint other than `endpoint`, if there is one. Defaults to the current endpoint. */
  failOver(endpoint = this.#current?.endpoint): void {
    if (endpoint !== undefined) this.#drop(endpoint);
  }

  close(): void {
    this.#connector.close();
    this.#current?.session.destroy();
    this.#current = null;
  }

  async #shouldRetry(error: EtcdError, options: CallOptions): Promise<boolean> {
    const { isRepeatable = false, deadline = Infinity, signal, token } = options;
    if (error instanceof DeadlineError || performance.now() >= deadline || signal?.aborted === true) return false;
    if (token !== undefined) return isRepeatable && error.code === GrpcCode.Unavailable;
    const isTokenOld = isStaleToken(error);
    if (this.hasUser && (isTokenOld || error instanceof ErrUserEmpty)) {
      await this.authenticate(deadline);
      return true;
    }
    return isTokenOld || (isRepeatable && error.code === GrpcCode.Unavailable);
  }

  #connected({ deadline = Infinity, signal }: WaitOptions): Promise<Connection> {
    const current = this.#current;
    if (signal?.aborted === true) return Promise.reject(canceled());
    if (current !== null && !current.session.closed && !current.session.destroyed) return Promise.resolve(current);
    return new Promise((resolve, reject) => {
      const done = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        this.#waiting.delete(waiter);
      };
      const fail = (error: unknown): void => {
        done();
        reject(error);
      };
      const waiter: Waiter = {
        resolve: (connected) => {
          done();
          resolve(connected);
        },
        reject: fail,
      };
      const abort = (): void => fail(canceled());
      const onDeadline = (): void => fail(new DeadlineError(this.#connector.lastError));
      const timer = deadline === Infinity ? undefined : setTimeout(onDeadline, msUntil(deadline));
      signal?.addEventListener("abort", abort);
      this.#waiting.add(waiter);
      if (!this.#isConnecting) void this.#connect();
    });
  }

  async #connect(): Promise<void> {
    this.#isConnecting = true;
    try {
      const found = await this.#connector.connect();
      const keepAlive = new KeepAlive(found.session, this.#options.keepAlive ?? keepAliveDefault);
      const connection = (this.#current = { ...found, keepAlive });
      for (const waiter of this.#waiting) waiter.resolve(connection);
    } catch (error) {
      for (const waiter of this.#waiting) waiter.reject(error);
    } finally {
      this.#isConnecting = false;
    }
  }

  async #withDeadline<T>(promise: Promise<T>, deadline: number): Promise<T> {
    if (deadline === Infinity) return promise;
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<never>((_, reject) => {
      const fail = (): void => reject(new DeadlineError(this.#connector.lastError));
      timer = setTimeout(fail, msUntil(deadline));
    });
    try {
      return await Promise.race([promise, timeout]);
    } finally {
      clearTimeout(timer);
    }
  }

  async #sendUnary(
    { session, keepAlive }: Connection,
    method: string,
    request: Uint8Array,
    { deadline = Infinity, signal, token }: CallOptions,
  ): Promise<Uint8Array> {
    const headers = this.#headers(method, deadline, token === undefined ? {} : { token });
    const stream = session.request(headers);
    keepAlive.trackCall(stream);
    const call = new UnaryCall(stream, this.#options.responseBytesMax ?? responseBytesMax);
    const cancelCall = (): void => {
      keepAlive.probe();
      call.cancel();
    };
    signal?.addEventListener("abort", cancelCall);
    try {
      return await this.#withDeadline(call.send(request), deadline);
    } catch (error) {
      if (signal?.aborted === true) throw canceled();
      if (error instanceof DeadlineError) cancelCall();
      throw error;
    } finally {
      signal?.removeEventListener("abort", cancelCall);
    }
  }

  /**
   * Makes the call synchronously in native code. Returns null if the endpoint needs TLS or DNS, or if connecting fails.
   */
  async #sendBlocking(
    endpoint: string,
    method: string,
    request: Uint8Array,
    { deadline = Infinity }: CallOptions,
  ): Promise<Uint8Array | null> {
    const address = plainAddress(endpoint, this.#options.tls !== undefined);
    if (address === null) return null;
    const { callBlocking } = await import("./blocking-call.js");
    return callBlocking(address, this.#headers(method, deadline), request, {
      waitMs: deadline === Infinity ? null : msUntil(deadline),
      responseBytesMax: this.#options.responseBytesMax ?? responseBytesMax,
    });
  }

  #headers(method: string, deadline = Infinity, more: Readonly<Record<string, string>> = {}): OutgoingHttpHeaders {
    const headers: OutgoingHttpHeaders = {
      ":method": "POST",
      ":path": method,
      "content-type": "application/grpc",
      te: "trailers",
      "client-api-version": apiVersion,
    };
    if (deadline !== Infinity) headers["grpc-timeout"] = `${msUntil(deadline)}m`;
    if (this.#token !== undefined && this.#token !== "") headers["token"] = this.#token;
    return Object.assign(headers, more);
  }

  #drop(endpoint: string): void {
    if (this.#current?.endpoint !== endpoint) return;
    this.#connector.avoid(endpoint);
    this.#current.session.close();
    this.#current = null;
  }
}
