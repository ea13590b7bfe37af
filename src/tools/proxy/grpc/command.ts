/** `etcd grpc-proxy start`: assembles and starts the proxy, following etcd's etcdmain/grpc_proxy.go. */
import { hostname } from "node:os";
import { splitHostPort, splitUrl, tryParse, type HostPort, type RootLogger } from "../../../platform/base/index.js";
import { command, type Invocation, type Command } from "../../cli/index.js";
import { clientText, EtcdClient, tlsOptionsError, type TlsOptions } from "../../../client/index.js";
import { grpcCodeNames } from "../../../proto/errors/index.js";
import { addProcessMetrics, GrpcSeries, registry as metrics } from "../../../platform/metrics/index.js";
import { edgeCounters, EdgeListenError, type EdgeListener } from "../../../platform/native/index.js";
import { clusterRpc } from "../../../proto/index.js";
import { listenConfig, type TlsFiles } from "../../../platform/tls/index.js";
import { discoverEndpoints } from "../discovery.js";
import { ProxyStartError, type ProxyDependencies } from "../proxy-dependencies.js";
import { flags, type GrpcProxyOptions } from "./flags.js";
import { Frontend, type ServedMethod } from "./frontend.js";
import { httpServer, listenForEdge } from "./http.js";
import { clusterKv, type KvStore } from "./kv-store.js";
import { LeasingKv } from "./leasing.js";
import { Namespace, NamespacedKv } from "./namespace.js";
import { checkOptions, clusterTls, listenTls } from "./options.js";
import { OrderedKv } from "./ordering.js";
import { servedMethods } from "./proxy.js";
import { ProxyRegistry } from "./registration.js";

/** grpc-go's default limit on the size of a received message. */
const receiveBytesMax = 4 << 20;

function addressOf(text: string): HostPort {
  const address = splitHostPort(text);
  if (address === undefined) throw new ProxyStartError(`listen tcp: address ${text}: missing port in address`);
  return address;
}

async function clusterClient(
  options: GrpcProxyOptions,
  tls: TlsOptions | undefined,
  logger: RootLogger,
): Promise<EtcdClient> {
  const problem = await tlsOptionsError(tls);
  if (problem !== undefined) throw new ProxyStartError(problem);
  const discovery = {
    domain: options["discovery-srv"],
    service: options["discovery-srv-name"],
    isInsecure: options["insecure-discovery"],
  };
  const found = (await discoverEndpoints(discovery, logger)).map(({ url }) => url);
  const client = new EtcdClient({
    endpoints: found.length > 0 ? found : options.endpoints,
    tls,
    keepAlive: { everyMs: options["dial-keepalive-time"], timeoutMs: options["dial-keepalive-timeout"] },
    requestBytesMax: options["max-send-bytes"] || undefined,
    responseBytesMax: options["max-recv-bytes"] || undefined,
  });
  const syncMs = options["endpoints-auto-sync-interval"];
  if (syncMs > 0) setInterval(() => void syncEndpoints(client, logger), syncMs);
  return client;
}

/** Updates the client's endpoints from the member list, because membership can change. */
async function syncEndpoints(client: EtcdClient, logger: RootLogger): Promise<void> {
  try {
    const deadline = performance.now() + 5000;
    const { members } = await client.invoke(clusterRpc.MemberList, { linearizable: true }, { deadline });
    // Unstarted members and learners cannot serve clients.
    const endpoints = members
      .filter(({ name, isLearner }) => name !== "" && !isLearner)
      .flatMap((one) => one.clientURLs);
    if (endpoints.length === 0 || endpoints.join() === client.endpoints.join()) return;
    client.endpoints = endpoints;
    logger.info("set etcd endpoints by autoSync", { endpoints });
  } catch (error) {
    logger.info("Auto sync endpoints failed.", { error: clientText(error) });
  }
}

/**
 * Returns a client of this proxy itself, or null if it advertises no address. The client presents the proxy's
 * certificate, if any.
 */
function selfClient({ "advertise-client-url": address }: GrpcProxyOptions, files: TlsFiles | null): EtcdClient | null {
  if (address === "") return null;
  if (files === null) return new EtcdClient({ endpoints: [address] });
  const { certificate: cert, key, trustedCas } = files.material;
  const tls = { cert, key, ca: trustedCas ?? undefined, skipVerify: files.settings.isSelfSigned };
  return new EtcdClient({ endpoints: [address], tls });
}

/**
 * Builds the ordering, namespace and leasing layers between clients and the cluster. Returns null if none is enabled.
 */
async function buildKvLayers(
  options: GrpcProxyOptions,
  { client, namespace, logger }: { client: EtcdClient; namespace: Namespace | null; logger: RootLogger },
): Promise<KvStore | null> {
  const { "experimental-leasing-prefix": prefix, "experimental-serializable-ordering": isOrdered } = options;
  if (!isOrdered && namespace === null && prefix === "") return null;
  let store = clusterKv(client);
  if (isOrdered) {
    const ordered = new OrderedKv(store, client);
    await ordered.recover(logger);
    store = ordered;
  }
  if (namespace !== null) store = new NamespacedKv(store, namespace);
  return prefix === "" ? store : new LeasingKv(store, { client, namespace, prefix, logger });
}

async function start(
  { flags: options, cleanups }: Invocation<typeof flags>,
  dependencies: ProxyDependencies,
): Promise<void> {
  const { openLogger, ready, stopped } = dependencies;
  checkOptions(options);
  const logger = openLogger(options.debug ? "debug" : "info");
  const files = listenTls(options, logger);
  const tls = clusterTls(options, logger);
  const client = await clusterClient(options, tls, logger);
  const namespace = options.namespace === "" ? null : new Namespace(options.namespace);
  const store = await buildKvLayers(options, { client, namespace, logger });
  const registration = {
    prefix: options["resolver-prefix"] === "" ? "" : options.namespace + options["resolver-prefix"],
    address: options["advertise-client-url"],
    ttlSeconds: options["resolver-ttl"],
    hostname: hostname(),
  };
  const registry = registration.prefix === "" ? null : new ProxyRegistry(client, registration, logger);
  registry?.start();

  const http = httpServer({ cluster: client, tls, self: selfClient(options, files), logger });
  const httpSocketPath = await listenForEdge(http, cleanups);

  const served = servedMethods({ client, store, namespace, registration, registry, logger });
  const frontend = openFrontend(options, files, httpSocketPath, served);
  addGrpcMetrics(frontend, served);
  addProcessMetrics(metrics);
  files?.onChange((material) => frontend.edge.setTls(listenConfig(files.settings, material)));
  const [clients = "", metricsAddress = ""] = frontend.edge.addresses;
  const address = withBoundPort(options["listen-addr"], clients);
  logger.info("listening for gRPC proxy client requests", { address });
  if (options["metrics-addr"] !== "")
    logger.info("gRPC proxy listening for metrics", {
      address: withBoundPort(options["metrics-addr"], metricsAddress),
    });
  logger.info("started gRPC proxy", { address });
  ready(logger);
  await stopped;
}

/** Replaces port 0 in `given` with the port of the listener's real address. */
function withBoundPort(given: string, bound: string): string {
  return given.replace(/:0$/, bound.slice(bound.lastIndexOf(":")));
}

function addGrpcMetrics({ edge }: Frontend, served: readonly ServedMethod[]): void {
  const methods = served.map(({ method }) => method);
  const series = new GrpcSeries(metrics, { methods, layout: edgeCounters, codeNames: grpcCodeNames, bounds: null });
  const counts = edge.counterBuffer();
  metrics.onCollect(() => {
    edge.counters(counts);
    series.load(counts);
  });
}

function openFrontend(
  options: GrpcProxyOptions,
  files: TlsFiles | null,
  httpSocketPath: string,
  served: readonly ServedMethod[],
): Frontend {
  const security = files === null ? {} : ({ tls: "only" } as const);
  const listeners: EdgeListener[] = [
    { address: addressOf(options["listen-addr"]), grpc: true, httpSocketPath, ...security },
  ];
  const metricsUrl = options["metrics-addr"];
  if (metricsUrl !== "") {
    const url = tryParse(splitUrl, metricsUrl);
    if (url?.scheme !== "http" && url?.scheme !== "https")
      throw new ProxyStartError(`cannot parse ${JSON.stringify(metricsUrl)}`);
    const isSecure = url.scheme === "https";
    if (isSecure && files === null)
      throw new ProxyStartError(`cannot listen on TLS for ${url.address}: KeyFile and CertFile are not presented`);
    listeners.push({ address: addressOf(url.address), grpc: false, httpSocketPath, ...(isSecure ? security : {}) });
  }
  try {
    return new Frontend(
      {
        listeners,
        ...(files !== null && { tls: listenConfig(files.settings, files.material) }),
        receiveBytesMax,
        maxConcurrentStreams: options["max-concurrent-streams"],
        keepalive: {
          minTimeMs: options["grpc-keepalive-min-time"],
          intervalMs: options["grpc-keepalive-interval"],
          timeoutMs: options["grpc-keepalive-timeout"],
        },
      },
      served,
    );
  } catch (error) {
    if (error instanceof EdgeListenError) throw new ProxyStartError(error.message);
    throw error;
  }
}

export function grpcProxyCommand(dependencies: ProxyDependencies): Command {
  return command({
    use: "grpc-proxy <subcommand>",
    short: "Takes load off a cluster by sharing watches and caching serializable reads",
    commands: [
      command({
        use: "start",
        short: "Runs the gRPC proxy in the foreground",
        long: `Runs the gRPC proxy in the foreground.

A serializable read can miss the last second of writes that bypassed the proxy. Reads with an auth token are not cached.`,
        examples: {
          "Serve three members on a local port":
            "etcd grpc-proxy start --listen-addr 127.0.0.1:23790 --endpoints n1:2379,n2:2379,n3:2379",
          "Keep the keys of all clients under a prefix":
            "etcd grpc-proxy start --endpoints n1:2379 --namespace staging/",
        },
        flags,
        run: (invocation) => start(invocation, dependencies),
      }),
    ],
  });
}
