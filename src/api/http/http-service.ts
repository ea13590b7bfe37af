/**
 * Assembles everything that the HTTP worker runs: the servers, router, gateway, health checks and metrics, and their
 * channels to the main thread. Tests can run it without a thread, by faking the main thread behind `submit` and `send`.
 */
import {
  assert,
  type LogFields,
  type Logger,
  type ProfileRequest,
  profileThread,
  sampleHeap,
  silentLogger,
  type ThreadProfile,
} from "../../platform/base/index.js";
import { auditCall, CallFlag, gatewayResponseBytes, ReplyKind } from "../../platform/native/index.js";
import { encodeRangeRequest } from "../../proto/index.js";
import { readBytesMax } from "../../client/concurrency/index.js";
import { CallClient, type Submit } from "./call-client.js";
import { ConcurrencyCalls } from "./concurrency-calls.js";
import { EdgeChannels } from "./edge-channels.js";
import { methodNotAllowed, type Handler, type HttpRequest, type HttpResponse } from "./exchange.js";
import { Gateway, jsonGrowthMax } from "./gateway.js";
import { GatewayCounter } from "./gateway-counts.js";
import type { HealthChecksOptions } from "./health-checks.js";
import { RequestLog } from "../request-stats.js";
import type { FromHttpWorker, HttpWorkerData, ToHttpWorker } from "./http-messages.js";
import { HttpServer } from "./http-server.js";
import { MetricsHandler } from "./metrics-handler.js";
import { recordProbe } from "./metrics.js";
import { Mux } from "./mux.js";
import { pprofHandlers } from "./pprof-handler.js";
import { probeHandlers } from "./probes.js";
import { Router } from "./router.js";
import type { ServerState } from "./server-state.js";
import { UnsentBytes, unsentBytesDefaults } from "./unsent-bytes.js";
import { ownStatFile } from "./utilization.js";
import { loadUws, type Uws } from "./uws.js";

/** Maximum number of calls in flight on one thread. Each has a connection or stream of its own, which the edge limits. */
const callsMax = 1 << 20;
/** How long /metrics and /debug/vars wait for the other threads. */
const textsTimeoutMs = 10_000;
/** Event loop utilization, over at least the interval, from which further threads are worth their memory. */
const busyUtilization = 0.4;
const busyCheckIntervalMs = 250;
const anyKey = Uint8Array.of(0);

/** The channels through which the service reaches the main thread. */
interface HttpServiceChannels {
  readonly submit: Submit;
  readonly send: (message: FromHttpWorker) => void;
  /** Sends the reply records in `bytes[0, length)` to the clients that made the calls. */
  readonly reply: (bytes: Uint8Array, length: number) => void;
}

export class HttpService {
  readonly client: CallClient;
  readonly #concurrency: ConcurrencyCalls;
  readonly #data: HttpWorkerData;
  readonly #send: (message: FromHttpWorker) => void;
  readonly #server: HttpServer;
  /** The server for --listen-metrics-urls, or null if that flag is not set. */
  readonly #metricsServer: HttpServer | null;
  readonly #channels: EdgeChannels;
  readonly #counter: GatewayCounter;
  /** Callbacks of the pending requests to the main thread, by request ID. */
  readonly #pendingRequests = new Map<number, (texts: readonly string[]) => void>();
  #lastRequestId = 0;
  #loopTimes = performance.eventLoopUtilization();
  /** Time of the next check whether the thread is busy. */
  #busyCheckMs = performance.now() + busyCheckIntervalMs;
  readonly #logger: PortLogger;
  readonly #requestLog: RequestLog;
  #state: ServerState;
  /** True once the main thread accepts calls. */
  #isServing = false;
  #resolveReady = (): void => {};
  readonly #ready = new Promise<void>((resolve) => (this.#resolveReady = resolve));
  #resolveProbesReady = (): void => {};
  readonly #probesReady = new Promise<void>((resolve) => (this.#resolveProbesReady = resolve));

  constructor(data: HttpWorkerData, { submit, send, reply }: HttpServiceChannels) {
    this.#data = data;
    this.#send = send;
    this.#state = data.state;
    this.#counter = new GatewayCounter(data.served.length, data.history?.counts);
    const { thread = 0, samplesLoad } = data;
    const audit = data.isAudited ? auditCall : undefined;
    const unsent = new UnsentBytes({ ...unsentBytesDefaults, shared: gatewayResponseBytes(thread) });
    this.client = new CallClient(submit, {
      callsMax,
      counter: this.#counter,
      audit,
      samplesLoad,
      thread,
      sequence: data.history?.sequence,
      onBuffered: (bytes) => unsent.expect(jsonGrowthMax * bytes),
    });
    const logger = new PortLogger(send, data.logsDebug);
    const { messageBytesMax, served, slowAfterMs, logsDebug } = data;
    this.#logger = logger;
    this.#requestLog = new RequestLog({ logger, logsDebug, slowAfterMs });
    if (data.profiling?.samplesHeap === true) void sampleHeap();
    this.#concurrency = new ConcurrencyCalls({
      client: this.client,
      served,
      messageBytesMax: readBytesMax(messageBytesMax),
      reply,
      ended: (id) => send({ kind: "callEnded", id }),
    });
    const shared = {
      uws: data.avoidsUws ? undefined : findUws(thread === 0 ? logger : silentLogger),
      logger,
      messageBytesMax,
      bodyBytesMax: jsonGrowthMax * messageBytesMax,
      unsent,
    };
    const handlers = this.#probes(logger);
    this.#server = new HttpServer({ ...shared, handlers: this.#router(handlers, logger) });
    const hasMetrics = data.metricsSocketPath !== undefined;
    this.#metricsServer = hasMetrics ? new HttpServer({ ...shared, handlers: new Mux(handlers) }) : null;
    this.#channels = new EdgeChannels(reply, (connection, isMetrics) =>
      (isMetrics ? this.#metricsServer! : this.#server).serve(connection),
    );
  }

  /** Opens the sockets and notifies the main thread. */
  async start(): Promise<void> {
    const { socketPath, metricsSocketPath } = this.#data;
    await this.#server.listen(socketPath);
    if (metricsSocketPath !== undefined) await this.#metricsServer?.listen(metricsSocketPath);
    this.#send({ kind: "listening", statFile: ownStatFile() });
  }

  /** Handles a message from the gateway's mailbox, `bytes[start, end)`: replies to calls, or one record of a channel. */
  receiveReplies(bytes: Uint8Array, start: number, end: number): void {
    if (bytes[start + 8] === ReplyKind.Channel) this.#channels.receive(bytes.subarray(start, end));
    else this.client.receive(bytes, start, end);
    if (this.#data.reportsBusy === true) this.#checkBusy();
  }

  /** Handles a message from the main thread. */
  receive(message: ToHttpWorker): void {
    switch (message.kind) {
      case "state":
        this.#state = message.state;
        this.#isServing = message.acceptsCalls;
        this.#resolveProbesReady();
        if (message.acceptsCalls) this.#resolveReady();
        break;
      case "logsDebug":
        this.#logger.logsDebug = message.logsDebug;
        this.#requestLog.logsDebug = message.logsDebug;
        break;
      case "probed":
        recordProbe(message.result);
        break;
      case "texts":
        this.#pendingRequests.get(message.id)?.(message.texts);
        this.#pendingRequests.delete(message.id);
        break;
      case "call":
        this.#concurrency.start(message.call);
        break;
      case "cancelCall":
        this.#concurrency.cancel(message.id);
        break;
      case "endCalls":
        this.#concurrency.endAll();
        break;
      case "writableCall":
        this.#concurrency.writable(message.id);
        break;
      case "inspect":
        void this.#inspect(message.id, message.profile);
        break;
      case "close":
        this.stop();
    }
  }

  /** Fails the calls in flight, and closes all connections and listeners. */
  stop(): void {
    if (this.#data.thread !== undefined) {
      // The member outlives a further thread, which may not have noticed yet that its last clients have gone.
      this.client.cancelAll();
      this.#report(0, []);
    }
    this.client.close();
    this.#channels.close();
    this.#server.close();
    this.#metricsServer?.close();
  }

  async #inspect(id: number, request: ProfileRequest | undefined): Promise<void> {
    const profile = request && (await profileThread("http", request).catch(() => undefined));
    this.#report(id, profile === undefined ? [] : [profile]);
  }

  #report(id: number, profiles: readonly string[]): void {
    const history = { counts: this.#counter.counts, sequence: this.client.sequence };
    this.#send({ kind: "report", id, history, profiles });
  }

  /** Tells the main thread if this one is busy. Replies prompt the check, so that an idle thread needs no timer. */
  #checkBusy(): void {
    const nowMs = performance.now();
    if (nowMs < this.#busyCheckMs) return;
    this.#busyCheckMs = nowMs + busyCheckIntervalMs;
    const { utilization } = performance.eventLoopUtilization(this.#loopTimes);
    this.#loopTimes = performance.eventLoopUtilization();
    if (utilization > busyUtilization) this.#send({ kind: "busy" });
  }

  /** Returns the metrics and health check handlers by path. */
  #probes(logger: Logger): ReadonlyMap<string, Handler> {
    const { client } = this;
    const { served, requestTimeoutMs, alarmBoard } = this.#data;
    const method = served.indexOf("/etcdserverpb.KV/Range");
    assert(method !== -1, "http: KV.Range is not served");
    const read: HealthChecksOptions["read"] = (serializable) => {
      if (!this.#isServing) return { reply: this.#readEarly(serializable), cancel: () => {} };
      const message = encodeRangeRequest({ key: anyKey, keysOnly: true, limit: 1, serializable });
      const { id, reply } = client.start({ method, flags: CallFlag.Root, metadata: [], message });
      return { reply, cancel: (error) => client.cancel(id, error) };
    };
    const options = { logger, state: () => this.#state, read, record: recordProbe, requestTimeoutMs };
    const metrics = new MetricsHandler(() =>
      this.#queryMain((id) => ({ kind: "metrics", id, counts: this.#counter.counts })),
    );
    return new Map<string, Handler>([
      ["/metrics", (request) => metrics.handle(request)],
      ...probeHandlers(options, alarmBoard),
    ]);
  }

  /**
   * Performs a health check's read before the main thread accepts calls. A member that is waiting for a quorum is still
   * alive.
   */
  async #readEarly(isSerializable: boolean): Promise<void> {
    const timeoutMs = this.#data.requestTimeoutMs + textsTimeoutMs;
    const [failure] = await this.#queryMain((id) => ({ kind: "read", id, isSerializable }), timeoutMs);
    if (failure !== undefined) throw new Error(failure);
  }

  #router(handlers: ReadonlyMap<string, Handler>, logger: Logger): Router {
    const { served, messageBytesMax, enableGateway, profiling } = this.#data;
    const { corsOrigins, hostWhitelist, serverVersion } = this.#data;
    const requestLog = this.#requestLog;
    const profiles =
      profiling === null ? [] : pprofHandlers({ ...profiling, profiles: (request) => this.#profiles(request) });
    return new Router({
      gateway: enableGateway ? new Gateway(this.client, { served, messageBytesMax, requestLog }) : undefined,
      handlers: new Map([...handlers, ...profiles, ["/debug/vars", (request) => this.#debugVars(request)]]),
      state: () => this.#state,
      logger,
      corsOrigins,
      hostWhitelist,
      serverVersion,
      ready: this.#ready,
      probesReady: this.#probesReady,
    });
  }

  /** Profiles every thread. Returns null if one of them is already being profiled. */
  async #profiles(request: ProfileRequest): Promise<readonly ThreadProfile[] | null> {
    const durationMs = request.kind === "cpu" ? request.seconds * 1000 : 0;
    const [own, others] = await Promise.all([
      profileThread("http", request).catch(() => null),
      this.#queryMain((id) => ({ kind: "profiles", id, request }), durationMs + textsTimeoutMs),
    ]);
    if (own === null || others.length === 0) return null;
    return [...others, own].map((text) => JSON.parse(text) as ThreadProfile);
  }

  #queryMain(makeRequest: (id: number) => FromHttpWorker, timeoutMs = textsTimeoutMs): Promise<readonly string[]> {
    const id = ++this.#lastRequestId;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#pendingRequests.delete(id);
        reject(new Error("timed out waiting for the server's other threads"));
      }, timeoutMs);
      this.#pendingRequests.set(id, (texts) => {
        clearTimeout(timer);
        resolve(texts);
      });
      this.#send(makeRequest(id));
    });
  }

  /** Serves /debug/vars. As in etcd, it is available on client listeners but not on metrics listeners. */
  async #debugVars({ method }: HttpRequest): Promise<HttpResponse> {
    if (method !== "GET") return methodNotAllowed();
    const texts = await this.#queryMain((id) => ({ kind: "vars", id }));
    return { status: 200, headers: [["Content-Type", "application/json; charset=utf-8"]], body: texts.join("") };
  }
}

/** Loads uWebSockets.js. Returns undefined if no binary loads, in which case Node's HTTP server is used. */
function findUws(logger: Logger): Uws | undefined {
  const uws = loadUws();
  if (typeof uws !== "string") return uws;
  logger.info("failed to load uWebSockets.js; serving HTTP/1.1 with Node's built-in server", { reason: uws });
  return undefined;
}

/** A logger that forwards its lines to the main thread, which writes them. */
class PortLogger implements Logger {
  readonly #send: (message: FromHttpWorker) => void;
  logsDebug: boolean;

  constructor(send: (message: FromHttpWorker) => void, logsDebug: boolean) {
    this.#send = send;
    this.logsDebug = logsDebug;
  }

  debug(message: string, fields?: LogFields): void {
    if (this.logsDebug) this.#send({ kind: "log", level: "debug", message, fields });
  }
  info(message: string, fields?: LogFields): void {
    this.#send({ kind: "log", level: "info", message, fields });
  }
  warn(message: string, fields?: LogFields): void {
    this.#send({ kind: "log", level: "warn", message, fields });
  }
  error(message: string, fields?: LogFields): void {
    this.#send({ kind: "log", level: "error", message, fields });
  }
  named(): Logger {
    return this;
  }
}
