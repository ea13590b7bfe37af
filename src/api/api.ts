/**
 * Opens the client listeners and serves a member's API on them.
 * Thread: main.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { join } from "node:path";
import {
  AlarmBoard,
  bufferBytes,
  memoryBudget,
  profileThread,
  type Environment,
  type EtcdUrl,
  type Logger,
  type ProfileRequest,
} from "../platform/base/index.js";
import { addressText, hasFeature, type Config } from "../platform/config/index.js";
import type { EtcdError } from "../proto/errors/index.js";
import { addressSpaceBytesMax, ProcessMetrics, registry } from "../platform/metrics/index.js";
import { serverVersionText } from "../state/membership/index.js";
import { auditUser, Mailbox, setGatewayMailbox, startEdge, usableCores, type Edge } from "../platform/native/index.js";
import { raftStatusOf, requestTimeoutMs, type EtcdServer } from "../server/index.js";
import { AuditLog } from "./audit-log.js";
import { auditRules } from "./audit-rules.js";
import { debugVars } from "./debug-vars.js";
import { clientDescriptorsMax } from "./descriptors.js";
import { EdgeSocket } from "./edge-socket.js";
import { edgeThreads } from "./edge-threads.js";
import { GrpcMetrics } from "./grpc/metrics.js";
import { Dispatcher } from "./grpc/dispatcher.js";
import { methodKind, servedMethods, type ServedMethod } from "./grpc/methods.js";
import {
  descriptorsPerGatewayThread,
  gatewayPathsOf,
  gatewayThreadsMax,
  type GatewayCounts,
  type HttpThread,
  HttpThreads,
  probePaths,
  ProbeServer,
  unknownState,
  type HttpWorkerData,
  type ServerState,
} from "./http/index.js";
import { listenConfig, type TlsFiles } from "../platform/tls/index.js";
import { boundUrls, edgeListeners, sharesPort } from "./listeners.js";
import { OfflineSwitch } from "./offline-switch.js";
import { RequestLog } from "./request-stats.js";
import { CallTracer, exporterSettings, SpanExporter } from "./tracing/index.js";

/** Allowance for gRPC's overhead on top of --max-request-bytes (etcd's grpcOverheadBytes). */
const grpcOverheadBytes = 512 << 10;
/** Capacity of the mailbox that carries replies to the HTTP thread. */
const gatewayMailboxBytes = bufferBytes("gatewayMailbox");
/**
 * Hard limit on the message size, regardless of --max-request-bytes: a message must fit in one buffer with 32-bit
 * offsets.
 */
const messageBytesCap = 2 ** 31;
/** How long a shutdown keeps idle connections, and those that have only subscriptions, such as watches. */
const subscriptionsGraceMs = 400;
/** How long a shutdown waits for the lock and campaign calls that it has ended to delete their keys. */
const contendersGraceMs = 400;
/** How long a shutdown waits for the remaining spans to be exported. */
const spansGraceMs = 200;

/** The client-facing side of a member. */
export interface Api {
  /** The apply thread's handler of each RPC, by method index. */
  readonly applyMethods: readonly ServedMethod["applyHandler"][];
  /**
   * Called once the data directory is locked, which allows the HTTP servers to create their sockets there. If there are
   * dedicated metrics listeners, the HTTP thread starts now and serves health checks. Otherwise its first client starts
   * it, once the member is ready, and the main thread serves health probes until it listens.
   */
  dataDirHeld(): void;
  /** Starts to report the server's state on the metrics listeners. Must be called before `serve`. */
  attach(server: EtcdServer): void;
  /** Connects health checks to the member immediately, and starts accepting calls as soon as the cluster is ready. */
  serve(server: EtcdServer): Promise<void>;
  /** Resumes dispatching calls after backpressure. */
  wake(): void;
  /** Shared memory of the `AlarmBoard`, which the apply thread writes and /health reads. */
  readonly alarmBoard: SharedArrayBuffer;
  /** Called when the leader, the membership, the alarms or the cluster version has changed. */
  stateChanged(): void;
  /** Whether debug logging is enabled, which logs one line per call. */
  logsDebug: boolean;
  /** Closes all listeners, waits up to `graceMs` for the calls in progress, and disconnects all clients. */
  close(graceMs: number): Promise<void>;
}

/**
 * Time for which a connection waits for its HTTP/2 handshake while the member starts. A client with several endpoints
 * then keeps using the others, as it does with etcd. This exceeds the 20 s after which gRPC clients dial again.
 */
const startingHandshakeDelayMs = 25_000;

interface ApiOptions {
  readonly logger: Logger;
  /** The process's command line. */
  readonly commandLine: readonly string[];
  /** Provides the OTEL_* variables. */
  readonly environment?: Environment;
  /** Reports a fatal error, which makes the member exit. */
  readonly fatal: (message: string, fields: Readonly<Record<string, unknown>>) => void;
  /** Null if no listener uses TLS. */
  readonly tls: TlsFiles | null;
}

/** Opens the client listeners. Throws EdgeListenError. */
export function startApi(config: Config, options: ApiOptions): Api {
  return new ClientApi(config, options);
}

class ClientApi implements Api {
  readonly applyMethods = servedMethods.map(({ applyHandler }) => applyHandler);
  readonly #config: Config;
  readonly #options: ApiOptions;
  readonly #logger: Logger;
  readonly #requestLog: RequestLog;
  readonly #edge: Edge;
  readonly #offline: OfflineSwitch;
  /**
   * Unix sockets to which the edge forwards HTTP: for the client listeners, for the metrics-only listeners, and for
   * health probes that precede the HTTP thread.
   */
  readonly #sockets: Readonly<Record<"clients" | "metrics" | "probes", EdgeSocket>>;
  readonly #gateway = new Mailbox(gatewayMailboxBytes);
  readonly alarmBoard = new AlarmBoard().memory;
  #processMetrics: ProcessMetrics | null = null;
  #dispatcher: Dispatcher | null = null;
  #server: EtcdServer | null = null;
  #grpcMetrics: GrpcMetrics | null = null;
  /** Maximum number of threads that the JSON gateway may use besides the HTTP thread. */
  readonly #gatewayThreadsMax: number;
  #http: HttpThreads | null = null;
  #probeServer: ProbeServer | null = null;
  #resolveReady = (): void => {};
  /** Whether the member has joined the cluster. From then on it serves health probes. */
  #isReady = false;
  #isClosing = false;
  #isProfiling = false;
  /** Null if tracing is disabled. */
  readonly #spans: SpanExporter | null;
  readonly #auditLog: AuditLog | null;

  constructor(config: Config, options: ApiOptions) {
    const { logger, tls } = options;
    this.#config = config;
    this.#options = options;
    this.#logger = logger;
    this.#requestLog = new RequestLog({
      logger,
      logsDebug: config.logLevel === "debug",
      slowAfterMs: config.warningUnaryRequestDuration,
    });
    const socket = join(config.dataDir, "member", "http.sock");
    this.#sockets = {
      clients: new EdgeSocket(socket),
      metrics: new EdgeSocket(`${socket}-m`),
      probes: new EdgeSocket(`${socket}-p`),
    };
    logger.info("configuring client listeners", {
      "listen-client-urls": config.listenClientUrls.map(({ text }) => text),
    });
    this.#spans = config.enableDistributedTracing ? exporterOf(config, options) : null;
    const descriptors = clientDescriptorsMax();
    const resources = {
      cores: usableCores(),
      descriptors,
      memoryBytes: memoryBudget().limitBytes,
      addressSpaceBytes: addressSpaceBytesMax(),
    };
    this.#gatewayThreadsMax = config.enableGrpcGateway ? gatewayThreadsMax(resources) : 0;
    this.#edge = startEdge(
      {
        listeners: edgeListeners(config, { clients: this.#sockets.clients.path, metrics: this.#sockets.metrics.path }),
        ...(tls !== null && { tls: listenConfig(tls.settings, tls.material) }),
        methods: servedMethods.map((method) => ({
          path: method.path,
          kind: methodKind(method),
          blocking: method.isEndless && !method.serverStreams,
        })),
        receiveBytesMax: this.#messageBytesMax,
        maxConcurrentStreams: config.maxConcurrentStreams,
        ...edgeThreads(descriptors - this.#gatewayThreadsMax * descriptorsPerGatewayThread),
        bufferShare: memoryBudget().bufferShare,
        // A login can wait long for its hash, which is skipped if the client has closed its connection.
        longPollHttpPaths: servedMethods.flatMap(({ path, isEndless, owner }) =>
          isEndless || owner === "auth" ? gatewayPathsOf(path) : [],
        ),
        probes: { socketPath: this.#sockets.probes.path, httpPaths: probePaths },
        reusePort: config.socketReusePort,
        handshakeDelayMs: startingHandshakeDelayMs,
        slowAfterMs: this.#requestLog.thresholdMs,
        ...(this.#spans !== null && { tracedPerMillion: config.distributedTracingSamplingRate }),
        samplesLoad: config.loadAccounting,
        audit: auditRules(config, servedMethods),
        keepalive: {
          minTimeMs: config.grpcKeepaliveMinTime,
          intervalMs: config.grpcKeepaliveInterval,
          timeoutMs: config.grpcKeepaliveTimeout,
        },
      },
      () => this.#dispatcher?.wake(),
    );
    this.#offline = new OfflineSwitch(this.#edge, logger);
    this.#auditLog = this.#isAudited ? new AuditLog(config, logger) : null;
    tls?.onChange((material) => this.#edge.setTls(listenConfig(tls.settings, material)));
  }

  dataDirHeld(): void {
    setGatewayMailbox(this.#gateway.handle);
    for (const socket of Object.values(this.#sockets)) socket.clear();
    if (this.#hasMetricsListeners) this.#startHttp();
    else this.#startProbeServer();
  }

  #startProbeServer(): void {
    const { probes } = this.#sockets;
    this.#probeServer = new ProbeServer({
      ...this.#probeSettings(),
      logger: this.#logger,
      state: () => (this.#server === null ? unknownState : stateOf(this.#server)),
      read: (isSerializable) => this.#earlyRead(isSerializable),
      // The first result starts the HTTP thread, which owns these metrics and serves all later probes.
      record: (result) => {
        if (!this.#isClosing) this.#startHttp().recordProbe(result);
      },
      ready: new Promise((resolve) => (this.#resolveReady = resolve)),
    });
    this.#probeServer
      .listen(probes.prepareListen())
      .then(() => probes.ready())
      .catch((error: unknown) => this.#logger.warn("failed to listen for early health probes", { error }));
  }

  /**
   * Returns the HTTP thread, starting it on first use. It is started lazily because it costs about a fifth of the
   * startup time and memory.
   */
  #startHttp(): HttpThread {
    if (this.#http !== null) return this.#http.first;
    const fatal = (error: Error): void =>
      this.#options.fatal("the HTTP thread failed", { error: error.message, stack: error.stack });
    const { commandLine } = this.#options;
    this.#http = new HttpThreads(this.#gatewayThreadsMax, {
      data: this.#httpData(),
      metricsTexts: (counts) => this.#metricsTexts(counts),
      debugVars: () => debugVars(commandLine, this.#server === null ? null : raftStatusOf(this.#server.core.raft.node)),
      profiles: (request) => this.#profiles(request),
      earlyRead: (isSerializable) => this.#earlyRead(isSerializable),
      onCallEnded: (callId) => this.#dispatcher?.callEnded(callId),
      logger: this.#logger,
      onFailure: fatal,
    });
    this.#http.first.listening.then(() => this.#onHttpListening()).catch(fatal);
    this.stateChanged();
    return this.#http.first;
  }

  #onHttpListening(): void {
    const { clients, metrics } = this.#sockets;
    for (const socket of this.#hasMetricsListeners ? [clients, metrics] : [clients]) {
      // A thread that was told to close while it was starting may already have removed its socket file.
      if (this.#isClosing) socket.clear();
      else socket.ready();
    }
  }

  get #hasMetricsListeners(): boolean {
    return this.#config.listenMetricsUrls.length > 0;
  }

  attach(server: EtcdServer): void {
    this.#server = server;
  }

  async serve(server: EtcdServer): Promise<void> {
    const { core } = server;
    // A diverged member accepts calls only to report its state.
    await Promise.race([core.ready, core.diverged]);
    this.#isReady = true;
    this.#resolveReady();
    this.stateChanged();
    if (!core.isDiverged) this.#logger.info("ready to serve client requests");
    // Clients connect as soon as the line above is logged, but the cluster version is set a moment later. Their calls
    // wait in the edge until then, or until the leader is lost. Health probes do not wait.
    await core.acceptsCalls;
    this.#edge.setHandshakeDelay(0);
    const tracer = this.#spans === null ? null : new CallTracer(this.#spans);
    if (tracer !== null) server.onCommitted((callIds) => tracer.committed(callIds));
    this.#dispatcher = new Dispatcher(server, this.#edge, {
      requestLog: this.#requestLog,
      tracer,
      noteUser: this.#isAudited ? auditUser : null,
      rateLimited: registry.counterVector("etcd_rate_limited_requests_total"),
      startHttp: () => this.#startHttp(),
      handOver: (message, transfer) => this.#startHttp().handOver(message, transfer),
      stopsOnDefragment: hasFeature(this.#config, "StopGRPCServiceOnDefrag"),
      logger: this.#logger,
    });
    this.#grpcMetrics = new GrpcMetrics(this.#edge, { hasTimes: this.#config.metrics === "extensive" });
    this.stateChanged();
    this.#dispatcher.wake();
    this.#logListeners();
    // Last, because loading prom-client would delay the first response.
    setImmediate(() => (this.#processMetrics ??= new ProcessMetrics()));
  }

  #logListeners(): void {
    const { clients, http, metrics } = boundUrls(this.#config, this.#edge.addresses);
    const logClients = (url: EtcdUrl, traffic: string): void => {
      const isSecure = url.scheme === "https" || url.scheme === "unixs";
      const message = isSecure
        ? "serving client traffic securely"
        : "serving client traffic insecurely; this is strongly discouraged!";
      this.#logger.info(message, { traffic, address: addressText(url) });
    };
    for (const url of clients) logClients(url, sharesPort(this.#config) ? "grpc+http" : "grpc");
    for (const url of http) logClients(url, "http");
    for (const { text } of metrics) this.#logger.info("serving metrics", { address: text });
  }

  wake(): void {
    this.#dispatcher?.wake();
  }

  stateChanged(): void {
    const isOffline = this.#server?.core.withdrawal.isOffline === true;
    this.#offline.set(isOffline);
    // A member that restarts on a full disk cannot join the cluster, but its metrics port must say why.
    this.#isReady ||= isOffline;
    this.#dispatcher?.stateChanged();
    if (this.#server !== null && this.#isReady) this.#http?.setState(stateOf(this.#server), this.#dispatcher !== null);
  }

  get logsDebug(): boolean {
    return this.#requestLog.logsDebug;
  }
  set logsDebug(logsDebug: boolean) {
    this.#requestLog.logsDebug = logsDebug;
    this.#edge.setSlowAfter(this.#requestLog.thresholdMs);
    if (this.#http !== null) this.#http.logsDebug = logsDebug;
  }

  async close(graceMs: number): Promise<void> {
    this.#isClosing = true;
    this.#probeServer?.close();
    const paths = servedMethods.flatMap(({ path, isSubscription }) =>
      isSubscription ? [path, ...gatewayPathsOf(path)] : [],
    );
    const timer = setTimeout(() => this.#http?.first.handOver({ kind: "endCalls" }), graceMs);
    await this.#edge.close(graceMs + contendersGraceMs, { graceMs: subscriptionsGraceMs, paths });
    clearTimeout(timer);
    await this.#http?.close();
    this.#auditLog?.close();
    if (this.#spans !== null)
      await Promise.race([this.#spans.close(), new Promise((resolve) => setTimeout(resolve, spansGraceMs))]);
    this.#gateway.close();
    for (const socket of Object.values(this.#sockets)) socket.close();
  }

  get #isAudited(): boolean {
    return this.#config.auditLog !== "";
  }

  get #messageBytesMax(): number {
    return Math.min(this.#config.maxRequestBytes + grpcOverheadBytes, messageBytesCap);
  }

  #httpData(): HttpWorkerData {
    const config = this.#config;
    return {
      socketPath: this.#sockets.clients.prepareListen(),
      metricsSocketPath: this.#hasMetricsListeners ? this.#sockets.metrics.prepareListen() : undefined,
      mailboxHandle: this.#gateway.handle,
      served: servedMethods.map(({ path }) => path),
      enableGateway: config.enableGrpcGateway,
      avoidsUws: config.nodeHttpServer,
      ...this.#probeSettings(),
      logsDebug: this.logsDebug,
      samplesLoad: config.loadAccounting,
      isAudited: this.#isAudited,
      profiling: this.#servesProfiles
        ? { commandLine: this.#options.commandLine, samplesHeap: config.enablePprof }
        : null,
      slowAfterMs: config.warningUnaryRequestDuration,
      messageBytesMax: this.#messageBytesMax,
      state: unknownState,
    };
  }

  /** Returns the settings that the HTTP thread and the probe server share. */
  #probeSettings(): Pick<
    HttpWorkerData,
    "corsOrigins" | "hostWhitelist" | "serverVersion" | "requestTimeoutMs" | "alarmBoard"
  > {
    const config = this.#config;
    return {
      corsOrigins: config.cors,
      hostWhitelist: config.hostWhitelist,
      serverVersion: serverVersionText,
      requestTimeoutMs: requestTimeoutMs(config),
      alarmBoard: this.alarmBoard,
    };
  }

  /** As in etcd, the debug log level alone enables /debug/pprof. */
  get #servesProfiles(): boolean {
    return this.#config.enablePprof || this.#config.logLevel === "debug";
  }

  /**
   * Profiles the main and apply threads. Returns an empty array if a profile is already in progress or cannot be taken.
   */
  async #profiles(request: ProfileRequest): Promise<readonly string[]> {
    if (this.#server === null || this.#isProfiling) return [];
    this.#isProfiling = true;
    const texts = await Promise.all([
      profileThread("main", request).catch(() => null),
      this.#server.applyProfile(request),
    ]);
    this.#isProfiling = false;
    return texts.every((text) => text !== null) ? texts : [];
  }

  /**
   * Simulates a health check's read while it cannot be made as a call. It sends a barrier along the path of a read: to the
   * apply thread, after a ReadIndex unless the read is serializable. Returns the error message, or an empty array on
   * success.
   */
  #earlyRead(isSerializable: boolean): Promise<readonly string[]> {
    const barriers = this.#server?.core.cluster.barriers;
    if (barriers === undefined) return Promise.resolve(["the member is still starting"]);
    return new Promise((resolve) => {
      const done = (error: EtcdError | null): void => resolve(error === null ? [] : [error.message]);
      if (isSerializable) barriers.applied(done, 0);
      else barriers.linearizable(done);
    });
  }

  async #metricsTexts(counts: GatewayCounts): Promise<readonly string[]> {
    if (this.#grpcMetrics !== null) this.#grpcMetrics.gateway = counts;
    const apply = (await this.#server?.applyMetrics()) ?? "";
    const own = await registry.textInSlices(nextTurn);
    return [own, apply, await (this.#processMetrics ??= new ProcessMetrics()).text()];
  }
}

function exporterOf(config: Config, { logger, environment = {} }: ApiOptions): SpanExporter | null {
  const settings = exporterSettings(config, environment, logger);
  if (settings === null) {
    logger.info("distributed tracing is disabled by OTEL_SDK_DISABLED");
    return null;
  }
  const { address, resource } = settings;
  logger.debug("distributed tracing enabled", {
    address,
    "service-name": resource["service.name"],
    "service-instance-id": resource["service.instance.id"] ?? "",
    "sampling-rate": config.distributedTracingSamplingRate,
  });
  return new SpanExporter(settings, logger);
}

/** Returns the member state that the HTTP thread reports. */
function stateOf(server: EtcdServer): ServerState {
  const clusterVersion = server.core.clusterVersion ?? undefined;
  return {
    ...unknownState,
    hasLeader: server.core.leader !== 0n,
    isLearner: server.core.cluster.view.local?.isLearner === true,
    isServingLearner: server.core.cluster.view.isServingLearner,
    isAuthOn: server.core.requests.callers.isAuthOn,
    alarms: server.core.alarms.map(({ alarm }) => alarm),
    isDiverged: server.core.isDiverged,
    withdrawal: server.core.withdrawal.reason ?? undefined,
    storageStall: server.commitMonitor.stall,
    clusterVersion,
    // The storage version always equals the cluster version.
    storageVersion: clusterVersion,
  };
}
