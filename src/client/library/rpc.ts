/** Makes typed calls on a channel, with the library's timeouts and errors. */
import { Buffer } from "node:buffer";
import { tracingChannel } from "node:diagnostics_channel";
import { errorOf, GrpcCode } from "../../proto/errors/index.js";
import * as proto from "../../proto/index.js";
import { LinkedAbortController, waitOr, type Channel } from "../core/index.js";
import type { RequestTrace } from "./api/client.js";
import type { CallOptions } from "./api/common.js";
import { checkDuration, signalOf } from "./arguments.js";
import type { Availability } from "./availability.js";
import { ClosedError, UnavailableError } from "./errors.js";
import type { HistoryMonitor } from "./history-monitor.js";
import { publicError } from "./public-error.js";
import { WaitGroup } from "./wait-group.js";

interface WithHeader {
  readonly header?: proto.ResponseHeader | undefined;
}

const callKinds = {
  /** Never sent again if the server may have executed it. */
  write: { isWrite: true, needsLeader: true },
  /** A read, or a write that is harmless to repeat. */
  repeatable: { isWrite: false, needsLeader: true },
  /** A read whose response is certain to have the cluster's current revision. */
  currentRead: { isWrite: false, needsLeader: true },
  /** These two are served by a member without a leader too. */
  local: { isWrite: false, needsLeader: false },
  localWrite: { isWrite: true, needsLeader: false },
} as const;
type CallKind = keyof typeof callKinds;

const kvPaths: ReadonlySet<string> = new Set(Object.values(proto.kvRpc).map(({ path }) => path));

export const revisionOf = ({ header }: WithHeader): number => header?.revision ?? 0;

const requests = tracingChannel<unknown, RequestTrace>("etcd-ts:request");
const requestChannels = [requests.start, requests.end, requests.asyncStart, requests.asyncEnd, requests.error];

/** The response is kept out of the trace, because it may hold secrets and its type is not public. */
async function traced<R>(method: string, call: () => Promise<R>): Promise<R> {
  let response: Promise<R> | undefined;
  const run = async (): Promise<void> => void (await (response = call()));
  await Promise.resolve(requests.tracePromise(run, { method }));
  return response!;
}

export class Rpc {
  readonly channel: Channel;
  readonly monitor: HistoryMonitor;
  readonly timeoutMs: number;
  readonly #writes = new WaitGroup();
  readonly #availability: Availability | undefined;
  #acceptsWrites = true;

  constructor(channel: Channel, monitor: HistoryMonitor, timeoutMs: number, availability?: Availability) {
    this.#availability = availability;
    this.channel = channel;
    this.monitor = monitor;
    this.timeoutMs = timeoutMs;
  }

  deadline({ timeoutMs }: CallOptions): number {
    return performance.now() + (checkDuration("timeoutMs", timeoutMs) ?? this.timeoutMs);
  }

  /** Runs an operation of several requests under one timeout, after which its signal is aborted with UnavailableError. */
  async within<R>(options: CallOptions, operation: (signal: AbortSignal) => Promise<R>): Promise<R> {
    const deadline = this.deadline(options);
    const interrupted = new LinkedAbortController(signalOf(options));
    try {
      const result = operation(interrupted.signal);
      const timeOut = (): void => interrupted.abort(new UnavailableError("DeadlineExceeded", "the request timed out"));
      await waitOr<unknown>(result, { deadline }, timeOut);
      return await result;
    } finally {
      interrupted.detach();
    }
  }

  /** Rejects new writes, and waits for those in flight. */
  finishWrites(): Promise<void> {
    this.#acceptsWrites = false;
    return this.#writes.idle();
  }

  async range(request: proto.RangeRequestInit, options?: CallOptions): Promise<proto.RangeResponse> {
    if (request.serializable === true) return this.call(proto.kvRpc.Range, request, options, "local");
    if (request.rangeEnd !== undefined) return this.call(proto.kvRpc.Range, request, options, "currentRead");
    const history = this.monitor.current;
    const { revision } = history;
    const response = await this.call(proto.kvRpc.Range, request, options);
    // A leasing proxy serves single keys with old headers, so this is only a suspicion.
    if (revisionOf(response) < revision && history === this.monitor.current)
      await this.verifyHistory(request.key!, options);
    return response;
  }

  /** Makes a read that reveals a restore. The user must be allowed to read `key`. */
  async verifyHistory(key: Uint8Array, options?: CallOptions): Promise<void> {
    await this.range({ key, rangeEnd: Buffer.concat([key, Buffer.of(0)]), countOnly: true }, options);
  }

  /**
   * Rejects with one of the library's errors, or with the signal's reason. `kind` is needed only where the request, and
   * not just its method, decides how it is sent.
   */
  call<Request, Response extends WithHeader>(
    method: proto.Method<Request, Response>,
    request: NoInfer<Request>,
    options?: CallOptions,
    kind: CallKind = method.isRepeatable ? "repeatable" : "write",
  ): Promise<Response> {
    if (!requestChannels.some((channel) => channel.hasSubscribers)) return this.#call(method, request, kind, options);
    return traced(method.path, () => this.#call(method, request, kind, options));
  }

  async #call<Request, Response extends WithHeader>(
    { path, encode, decode }: proto.Method<Request, Response>,
    request: Request,
    kind: CallKind,
    options: CallOptions = {},
  ): Promise<Response> {
    const signal = signalOf(options);
    const { isWrite, needsLeader } = callKinds[kind];
    const history = this.monitor.current;
    const hasCurrentRevision = kind === "currentRead" || (kind === "write" && kvPaths.has(path));
    const revisionMin = hasCurrentRevision ? history.revision : 0;
    const policy = { deadline: this.deadline(options), signal, isRepeatable: !isWrite, needsLeader };
    if (isWrite && !this.#acceptsWrites) throw new ClosedError("client");
    if (isWrite) this.#writes.add();
    try {
      const response = decode(await this.channel.call(path, encode(request), policy));
      this.monitor.observe(response.header, history, revisionMin);
      if (needsLeader) this.#availability?.confirm();
      return response;
    } catch (error) {
      const isGarbled = error instanceof proto.ProtoError;
      const failure = isGarbled ? errorOf(GrpcCode.Internal, `invalid response: ${error.message}`) : error;
      throw this.publicError(failure, signal, isWrite);
    } finally {
      if (isWrite) this.#writes.done();
    }
  }

  publicError(error: unknown, signal: AbortSignal | undefined, isWrite = false): unknown {
    return publicError(error, { isWrite, isClosed: this.channel.closed.aborted, signal });
  }
}
