/**
 * A client of a cluster, with the habits of etcd's clientv3: a call waits for a connection until its deadline, goes to
 * another endpoint when one has gone, and is only repeated when it cannot have been done already.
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
  /** Hears of each attempt that failed, whether or not another follows. */
  readonly onFailure?: ((failure: Failure) => void) | undefined;
}

export interface Failure {
  readonly method: string;
  readonly endpoint: string;
  readonly attempt: number;
  readonly error: EtcdError;
}

interface WaitOptions {
  /** In `performance.now()`'s milliseconds. */
  readonly deadline?: number | undefined;
  /** Gives the call up. */
  readonly signal?: AbortSignal | undefined;
}

interface CallOptions extends WaitOptions {
  /** It does no harm to ask again after a connection broke. */
  readonly isRepeatable?: boolean;
  /** Whose call this is, if not this client's own user's. */
  readonly token?: string | undefined;
  /** Nothing else happens meanwhile: the call may hold the thread, and then takes half the time (lone-call.ts). */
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
/** gRPC's timeouts have eight digits, and Node's timers reach no further than 24 days: nobody waits for longer. */
const waitMsMax = 99_999_999;

/** Whole milliseconds; a timeout of 0 would be none. */
function msUntil(deadline: number): number {
  return Math.min(Math.max(1, Math.ceil(deadline - performance.now())), waitMsMax);
}

/** The time is up, whatever was waited for. */
class DeadlineError extends EtcdError {
  constructor(cause: string) {
    const reason = `latest balancer error: connection error: desc = "transport: Error while dialing: ${cause}"`;
    super(GrpcCode.DeadlineExceeded, cause === "" ? "context deadline exceeded" : reason);
  }
}

/** A server counts the time, too, and may be the first to say that it is up. */
function withOwnDeadline(error: EtcdError, { deadline = Infinity }: WaitOptions): EtcdError {
  const isFromServer = error.code === GrpcCode.DeadlineExceeded && !(error instanceof DeadlineError);
  return isFromServer && deadline !== Infinity ? new DeadlineError("") : error;
}

const canceled = (): EtcdError => errorOf(GrpcCode.Canceled, "context canceled");

/** As clientv3's errors print themselves: what etcd has said stands alone, the rest with gRPC's code. */
export function clientText(error: unknown): string {
  if (error instanceof DeadlineError) return "context deadline exceeded";
  if (!(error instanceof EtcdError)) return error instanceof Error ? error.message : String(error);
  return isEtcdServerError(error) ? error.message : rpcText(error);
}

/** Returns whether the server rejected a token that has expired or predates a change of permissions. */
export function isStaleToken(error: unknown): boolean {
  return error instanceof ErrInvalidAuthToken || error instanceof ErrAuthOldRevision;
}

/** With gRPC's code, whoever has said it. */
export function rpcText(error: EtcdError): string {
  return `rpc error: code = ${grpcCodeNames[error.code]} desc = ${error.message}`;
}

function isEtcdServerError(error: EtcdError): boolean {
  return error.name !== "EtcdError" && error.message.startsWith("etcdserver: ");
}

/** A call in both directions, or one whose answers do not end soon. */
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

  /** No more messages follow. */
  end(): void {
    this.#call.end();
  }

  cancel(): void {
    this.#call.close(8);
  }

  /** The messages of the answer. Throws EtcdError when it ends with one. */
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
  /** Who waits for a connection. */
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

  /** For the connections to come; the present one stays. */
  set endpoints(endpoints: readonly string[]) {
    this.#connector.endpoints = endpoints;
  }

  /** Gets the user's token. Throws EtcdError. */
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

  /** One message for one message. Throws EtcdError. */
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

  /** The next call goes to another endpoint than this, if there is one; by default than the present one. */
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

  /** Null: it cannot be asked that way, or nobody is there. */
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
