/**
 * The proxy's HTTP/1.1 server, which runs behind the edge. It serves the cluster's health and metrics, and the proxy's
 * own under /proxy.
 */
import { existsSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { goJsonString, type Logger } from "../../../platform/base/index.js";
import { clientText, fetchMetricsText, Watch, type EtcdClient, type TlsOptions } from "../../../client/index.js";
import { ErrPermissionDenied, EtcdError } from "../../../proto/errors/index.js";
import { mergeTexts, ProcessMetrics, registry } from "../../../platform/metrics/index.js";
import { kvRpc } from "../../../proto/index.js";

const readMsMax = 1000;
const watchMsMax = 3000;
const anyKey = Buffer.from("a");
const metricsType = "text/plain; version=0.0.4; charset=utf-8";

interface HttpOptions {
  readonly cluster: EtcdClient;
  /** TLS options for fetching the cluster's /metrics. */
  readonly tls: TlsOptions | undefined;
  /** A client of this proxy at its advertised address, or null if it advertises none. */
  readonly self: EtcdClient | null;
  readonly logger: Logger;
}

/** Reads a key. Returns the reason for the failure, or "" on success. */
async function checkRead(client: EtcdClient): Promise<string> {
  try {
    await client.invoke(kvRpc.Range, { key: anyKey }, { deadline: performance.now() + readMsMax });
    return "";
  } catch (error) {
    return error instanceof ErrPermissionDenied ? "" : `GET ERROR:${clientText(error)}`;
  }
}

async function checkProxy(client: EtcdClient | null): Promise<string> {
  if (client === null) return "no connection to proxy";
  const reason = await checkRead(client);
  if (reason !== "") return reason;
  const watch = new Watch(client, { key: anyKey }, { needsLeader: false });
  let isTimedOut = false;
  const timer = setTimeout(() => {
    isTimedOut = true;
    watch.cancel();
  }, watchMsMax);
  try {
    // The first response is enough. As in etcd, a rejection also counts as a response.
    for await (const _ of watch.responses()) break;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
  } finally {
    clearTimeout(timer);
  }
  return isTimedOut ? "WATCH TIMEOUT" : "";
}

class HttpService {
  readonly #options: HttpOptions;
  readonly #process = new ProcessMetrics();

  constructor(options: HttpOptions) {
    this.#options = options;
  }

  async handleRequest({ method = "", url = "" }: IncomingMessage, response: ServerResponse): Promise<void> {
    const { cluster, self } = this.#options;
    switch (url.replace(/[?#].*$/, "")) {
      case "/health":
        return this.#health(method, response, () => checkRead(cluster));
      case "/proxy/health":
        return this.#health(method, response, () => checkProxy(self));
      case "/metrics":
        return send(response, 200, await this.#clusterMetrics(), metricsType);
      case "/proxy/metrics":
        return send(response, 200, mergeTexts([registry.text(), await this.#process.text()]), metricsType);
      default:
        return send(response, 404, "404 page not found\n");
    }
  }

  async #health(method: string, response: ServerResponse, check: () => Promise<string>): Promise<void> {
    const { logger } = this.#options;
    if (method !== "GET") {
      response.setHeader("Allow", "GET");
      send(response, 405, "Method Not Allowed\n");
      return logger.warn("/health error", { "status-code": 405 });
    }
    const reason = await check();
    const output = `{"health":"${reason === ""}","reason":${goJsonString(reason)}}`;
    if (reason === "") return send(response, 200, output);
    send(response, 503, `${output}\n`);
    logger.warn("/health error", { output, "status-code": 503 });
  }

  #clusterMetrics(): Promise<string> {
    const { tls, cluster } = this.#options;
    return fetchMetricsText(cluster.endpoints[0] ?? "", tls);
  }
}

function send(response: ServerResponse, status: number, body: string, type = "text/plain; charset=utf-8"): void {
  // Always set Content-Length: the edge treats a body of unknown length as a stream of messages.
  response.writeHead(status, { "Content-Type": type, "Content-Length": Buffer.byteLength(body) }).end(body);
}

/**
 * Node's timeouts are disabled because the edge already limits the size and arrival time of headers, and closes idle
 * connections.
 */
const serverOptions = { headersTimeout: 0, requestTimeout: 0, keepAliveTimeout: 0 };

/** Creates the HTTP server. Start it with `listenForEdge`. */
export function httpServer(options: HttpOptions): Server {
  const service = new HttpService(options);
  return createServer(serverOptions, (request, response) => {
    service.handleRequest(request, response).catch((error: unknown) => {
      options.logger.warn("failed to handle an HTTP request", { path: request.url, error });
      if (response.headersSent) response.destroy();
      else send(response, 500, "Internal server error\n");
    });
  });
}

const descriptors = "/proc/self/fd";
/** Flag of open(2) for a descriptor that only refers to a file. Node has no constant for it. */
const O_PATH = 0o10000000;

/**
 * Listens on a Unix socket and returns the path at which the edge can connect to it. On Linux the socket file is
 * unlinked and the path is under /proc/self/fd, so a killed process leaves no file behind. Elsewhere, a function that
 * removes it is added to `cleanups`.
 */
export async function listenForEdge(server: Server, cleanups: (() => void)[]): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), "etcd-proxy-"));
  const removeDir = (): void => rmSync(dir, { recursive: true, force: true });
  const path = join(dir, "http.sock");
  await new Promise<void>((resolve) => server.listen(path, resolve));
  if (!existsSync(descriptors)) {
    cleanups.push(removeDir);
    return path;
  }
  const descriptor = openSync(path, O_PATH);
  removeDir();
  return `${descriptors}/${descriptor}`;
}
