/**
 * Sends calls to a cluster, as etcd's clientv3 does. A call waits for a connection until its deadline, and fails over to
 * another endpoint when one is lost. It is retried only if it is repeatable or cannot have been executed.
 */
import {
  ErrAuthNotEnabled,
  ErrInvalidAuthToken,
  ErrUserEmpty,
  errorOf,
  EtcdError,
  GrpcCode,
} from "../../proto/errors/index.js";
import { authRpc, type Method } from "../../proto/index.js";
import { LinkedAbortController, onAbort, sleep, type WaitOptions } from "./abort.js";
import { Connector, type ConnectorOptions } from "./connector.js";
import { canceled, clientClosed, DeadlineError, markUnsent } from "./failures.js";
import { isMisdirected, isOverloaded, isStaleToken, isUnavailable, wasUnsent } from "./failures.js";
import type { GrpcStream } from "./grpc-stream.js";
import type { KeepAliveOptions } from "./keep-alive.js";
import { Link, metadataOf } from "./link.js";
import { SharedTask } from "./shared-task.js";

interface User {
  readonly name: string;
  readonly password: string;
}

export interface ChannelOptions extends ConnectorOptions {
  readonly user?: User | undefined;
  /** Returns the current user or token, whenever the channel needs a new token. It replaces `user`. */
  readonly credentials?: (() => Promise<User | string>) | undefined;
  readonly token?: string | undefined;
  readonly keepAlive: KeepAliveOptions;
  readonly requestBytesMax: number;
  readonly responseBytesMax: number;
  readonly retry: {
    readonly attemptsMax: number;
    /** The pause between attempts starts at 25 ms and grows to this. */
    readonly pauseMsMax: number;
    /** Whether to send an invalid token again if there is no user to replace it, as clientv3 does. */
    readonly repeatsInvalidToken: boolean;
  };
  /** Called for each failed attempt, whether or not it is retried, except a first one that the member refused. */
  readonly onFailure?: ((failure: Failure) => void) | undefined;
  /** Called when the channel gives up a connection. */
  readonly onFailOver?: (() => void) | undefined;
  /** Called with the endpoint of each new connection. */
  readonly onConnect?: ((endpoint: string) => void) | undefined;
}

export interface Failure {
  readonly method: string;
  readonly endpoint: string;
  readonly attempt: number;
  readonly error: EtcdError;
}

interface CallOptions extends WaitOptions {
  /** Whether the call is safe to retry even if the server may have executed it. `invoke` defaults to the method's. */
  readonly isRepeatable?: boolean;
  /** Whether a member without a leader rejects the call at once. It is then retried, like one rejected for overload. */
  readonly needsLeader?: boolean;
  /** Auth token to use instead of that of this channel's own user. */
  readonly token?: string | undefined;
}

interface OpenOptions extends WaitOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** Skips authentication. For callers that open another stream if the token turns out to have expired. */
  readonly reusesToken?: boolean;
}

const pauseMsMin = 25;
/** A member that lets this many consecutive calls time out is left, even if it responds to pings. */
const timeoutsMax = 3;
const renewTokenMsMin = 4000;
const renewTokenMsMax = 60_000;
/** Time for which a token stays in use across reconnections, if its login has ended a connection. */
const tokenGraceMs = 5000;

export class Channel {
  readonly #options: ChannelOptions;
  readonly #connector: Connector;
  readonly #closed = new AbortController();
  /** All open connections: the current one, and earlier ones that still have calls in flight. */
  readonly #links = new Set<Link>();
  readonly #streamLinks = new WeakMap<GrpcStream, Link>();
  readonly #connecting: SharedTask<void>;
  readonly #authenticating: SharedTask<void>;
  #current: Link | null = null;
  #token: string | undefined;
  /**
   * Set by a reconnection, which may lead to a restored cluster. etcd's simple tokens contain a Raft index, and etcd
   * holds a request back, rather than rejecting it, until it has reached that index.
   */
  #isTokenSuspect = false;
  /**
   * Time until which a reconnection keeps the token. A withdrawn member closes the connection after each call, so a
   * client that logged in on every connection would never send its request.
   */
  #tokenGraceEndMs = 0;
  #hasConnected = false;

  constructor(options: ChannelOptions) {
    this.#options = options;
    this.#connector = new Connector(options);
    this.#token = options.token;
    const deadlineError = (): EtcdError => new DeadlineError(this.#connector.lastError);
    this.#connecting = new SharedTask((signal) => this.#connect(signal), deadlineError);
    this.#authenticating = new SharedTask((signal) => this.#renewToken(signal), deadlineError);
  }

  get endpoints(): readonly string[] {
    return this.#connector.endpoints;
  }

  /** Sets the endpoints for future connections. The current connection stays open. */
  set endpoints(endpoints: readonly string[]) {
    this.#connector.endpoints = endpoints;
  }

  /** Whether the channel can replace an expired token. */
  get canAuthenticate(): boolean {
    const { user, credentials } = this.#options;
    return credentials !== undefined || (user !== undefined && user.name !== "" && user.password !== "");
  }

  get token(): string | undefined {
    return this.#token;
  }

  /** Aborted by `close`. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Obtains an auth token for the configured user. Throws EtcdError. */
  async authenticate(deadline: number, options: CallOptions = {}): Promise<void> {
    if (this.canAuthenticate) await this.#requestToken({ ...options, deadline });
  }

  /** Waits until there is a connection. Throws EtcdError. */
  async connect(wait: WaitOptions): Promise<void> {
    await this.#link(wait, false);
  }

  /** Makes a unary call. Throws EtcdError, or ProtoError if the response is malformed. */
  async invoke<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Request>,
    options: CallOptions = {},
  ): Promise<Response> {
    const { isRepeatable = method.isRepeatable } = options;
    return method.decode(await this.call(method.path, method.encode(request), { ...options, isRepeatable }));
  }

  /** Makes a unary call with encoded messages. Throws EtcdError. */
  async call(method: string, request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    this.#checkSize(request);
    for (let attempt = 0; ; attempt++) {
      let link: Link | undefined;
      let token: string | undefined;
      try {
        const checksToken = options.needsLeader === true && options.token === undefined;
        link = this.#usableLink(options, checksToken) ?? (await this.#link(options, checksToken));
        token = options.token ?? this.#token;
        return await link.unary(method, request, metadataOf(options, token, options.needsLeader), options);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        await this.#handleFailure({ method, endpoint: link?.endpoint ?? "", attempt, error }, options, token, link);
      }
    }
  }

  /**
   * Opens a stream. Like clientv3, it authenticates first, because a stream cannot be retried transparently if the token
   * has expired. Throws EtcdError.
   */
  async open(method: string, options: OpenOptions = {}): Promise<GrpcStream> {
    if (this.canAuthenticate && options.reusesToken !== true) await this.#authenticating.join(options);
    const link = await this.#link(options, true);
    const stream = link.stream(method, metadataOf(options, this.#token), options.headers);
    this.#streamLinks.set(stream, link);
    return stream;
  }

  /** Yields the responses of a server-streaming call. It is retried if the member refuses it. Throws EtcdError. */
  async *serverStream(method: string, request: Uint8Array, options: OpenOptions = {}): AsyncGenerator<Uint8Array> {
    for (let attempt = 0; ; attempt++) {
      const stream = await this.open(method, { ...options, reusesToken: attempt > 0 });
      const detach = onAbort(options.signal, () => stream.cancel());
      try {
        stream.send(request);
        stream.end();
        return yield* stream.messages();
      } catch (error) {
        if (!(error instanceof EtcdError && wasUnsent(error))) throw error;
        await this.#handleFailure({ method, endpoint: stream.endpoint, attempt, error }, options);
      } finally {
        detach();
      }
    }
  }

  /** Makes the next call use another member, unless the channel has already left the one that `stream` is on. */
  failOver(stream?: GrpcStream): void {
    const link = this.#current;
    if (link === null || (stream !== undefined && this.#streamLinks.get(stream) !== link)) return;
    this.#connector.avoid(link.endpoint, link.address.ip);
    link.connection.drain();
    this.#current = null;
    this.#options.onFailOver?.();
  }

  /** Fails all calls and streams, and closes all connections. */
  close(): void {
    this.#closed.abort();
    for (const { connection } of this.#links) connection.destroy(new Error("closed"), clientClosed);
    this.#current = null;
  }

  #checkSize({ length }: Uint8Array): void {
    const bytesMax = this.#options.requestBytesMax;
    if (length <= bytesMax) return;
    throw errorOf(GrpcCode.ResourceExhausted, `trying to send message larger than max (${length} vs. ${bytesMax})`);
  }

  /** Returns when the call should be attempted again, and otherwise throws. `token` is the one that was sent. */
  async #handleFailure(failure: Failure, options: CallOptions, token?: string, link?: Link): Promise<void> {
    const { deadline = Infinity, signal } = options;
    const { attempt, endpoint } = failure;
    const { attemptsMax, pauseMsMax, repeatsInvalidToken } = this.#options.retry;
    const error = withOwnDeadline(failure.error, deadline);
    // A connection that is being closed refuses the first attempt as a matter of course.
    const isRefused = attempt === 0 && link !== undefined && isUnavailable(error) && wasUnsent(error);
    if (!isRefused) this.#options.onFailure?.({ ...failure, error });
    if (link !== undefined && link === this.#current && this.#shouldLeave(link, error, options)) this.failOver();
    if (error instanceof DeadlineError || performance.now() >= deadline || signal?.aborted === true) throw error;
    if (attempt + 1 >= attemptsMax || this.closed.aborted) throw error;
    if (
      options.token === undefined &&
      (isStaleToken(error) || (this.canAuthenticate && error instanceof ErrUserEmpty))
    ) {
      if (error instanceof ErrInvalidAuthToken && !this.canAuthenticate && !repeatsInvalidToken) throw error;
      // Another call may have replaced the token already.
      if (this.canAuthenticate && token === this.#token) await this.#authenticating.join(options);
    } else {
      if (!isRetriable(error, options)) throw error;
      if (link === undefined) this.#connector.avoid(endpoint);
    }
    // Pause after each quorum of endpoints.
    if ((attempt + 1) % (Math.floor(this.endpoints.length / 2) + 1) !== 0) return;
    const pauseMs = Math.min(pauseMsMin * 1.5 ** attempt, pauseMsMax);
    // An attempt just before the deadline would only replace this error with a less informative one.
    if (options.needsLeader === true && performance.now() + 2 * pauseMs >= deadline) throw error;
    const interrupted = new LinkedAbortController(signal, this.closed);
    await sleep(pauseMs, interrupted.signal);
    interrupted.detach();
  }

  /** Returns whether later calls should go to another member after this failure. */
  #shouldLeave(link: Link, error: EtcdError, { needsLeader = false }: CallOptions): boolean {
    if (error instanceof DeadlineError)
      return ++link.timeouts >= timeoutsMax && (this.endpoints.length > 1 || link.hasSiblings);
    return isUnavailable(error) || (needsLeader && isMisdirected(error));
  }

  /** Behind a proxy, only a timeout reveals a hung member. Each attempt gets twice as long as the previous one. */
  async #renewToken(signal: AbortSignal): Promise<void> {
    for (let timeoutMs = renewTokenMsMin; ; timeoutMs *= 2) {
      const attempt = new LinkedAbortController(signal);
      const timer = setTimeout(() => attempt.abort(), Math.min(timeoutMs, renewTokenMsMax));
      try {
        return await this.#requestToken({ signal: attempt.signal, isRepeatable: true, needsLeader: true });
      } catch (error) {
        if (signal.aborted || !attempt.signal.aborted) throw error;
      } finally {
        clearTimeout(timer);
        attempt.detach();
      }
    }
  }

  async #logIn(options: CallOptions): Promise<string> {
    const { user, credentials } = this.#options;
    const current = credentials === undefined ? user! : await credentials();
    if (typeof current === "string") return current;
    // Some versions of etcd reject even this call if it carries an expired token.
    return (await this.invoke(authRpc.Authenticate, current, { ...options, token: "" })).token;
  }

  async #requestToken(options: CallOptions): Promise<void> {
    try {
      this.#token = await this.#logIn(options);
    } catch (error) {
      if (!(error instanceof ErrAuthNotEnabled)) throw error instanceof EtcdError ? markUnsent(error) : error;
      this.#token = undefined;
    }
    this.#isTokenSuspect = false;
    if (this.#current?.connection.isUsable !== true) this.#tokenGraceEndMs = performance.now() + tokenGraceMs;
  }

  #usableLink({ signal }: WaitOptions, checksToken: boolean): Link | undefined {
    if (signal?.aborted === true) throw markUnsent(canceled());
    return this.#current?.isReady === true && !(checksToken && this.#isTokenSuspect) ? this.#current : undefined;
  }

  /** With `checksToken`, also replaces a suspect token. That needs a quorum, which other calls may not. */
  async #link(wait: WaitOptions, checksToken: boolean): Promise<Link> {
    for (;;) {
      if (this.closed.aborted) throw markUnsent(clientClosed());
      const link = this.#usableLink(wait, checksToken);
      if (link !== undefined) return link;
      await (this.#current?.isReady === true ? this.#authenticating : this.#connecting).join(wait);
    }
  }

  /** Verifies the current connection, or replaces it. */
  async #connect(signal: AbortSignal): Promise<void> {
    if (this.#current?.connection.isUsable === true && (await this.#current.keepAlive.verify())) return;
    this.failOver();
    const interrupted = new LinkedAbortController(signal, this.closed);
    const connected = await this.#connector.connect(interrupted.signal);
    interrupted.detach();
    if (connected === null || interrupted.signal.aborted) {
      connected?.connection.destroy(new Error("abandoned"));
      throw markUnsent(this.closed.aborted ? clientClosed() : canceled());
    }
    this.#isTokenSuspect = this.#hasConnected && this.canAuthenticate && performance.now() > this.#tokenGraceEndMs;
    this.#hasConnected = true;
    const link = (this.#current = new Link(connected, this.#options.keepAlive, this.#options.responseBytesMax));
    this.#links.add(link);
    void link.connection.closed.then(() => this.#links.delete(link));
    this.#options.onConnect?.(link.endpoint);
  }
}

function isRetriable(error: EtcdError, { isRepeatable = false, needsLeader = false }: CallOptions): boolean {
  if (needsLeader && (isMisdirected(error) || isOverloaded(error))) return true;
  return isUnavailable(error) && (isRepeatable || wasUnsent(error));
}

/**
 * Converts a DeadlineExceeded from the server to a `DeadlineError`. The server tracks the deadline too, and may report
 * its expiry first.
 */
function withOwnDeadline(error: EtcdError, deadline: number): EtcdError {
  const isFromServer = error.code === GrpcCode.DeadlineExceeded && !(error instanceof DeadlineError);
  return isFromServer && deadline !== Infinity ? new DeadlineError() : error;
}
