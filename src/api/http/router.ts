/**
 * Routes HTTP requests, with etcd's steps in etcd's order: rewrite legacy gateway paths, reject unknown Host headers,
 * add CORS headers, respond to OPTIONS, redirect non-canonical paths, and then run the handler. Unlike etcd, it rejects
 * API requests from foreign origins, because a browser sends a simple POST or opens a WebSocket without asking first.
 */
import { isIP } from "node:net";
import { quoteText, type Logger } from "../../platform/base/index.js";
import {
  type BodyUse,
  type Handler,
  type HttpHandlers,
  type HttpRequest,
  type HttpResponse,
  jsonType,
  methodNotAllowed,
  plainError,
  statusTexts,
} from "./exchange.js";
import { gatewayPrefix, oldGatewayPrefix } from "./gateway-routes.js";
import type { Gateway } from "./gateway.js";
import { cleanPath, decodePath, malformed, Mux, redirect } from "./mux.js";
import { isProbePath } from "./probes.js";
import type { ServerState } from "./server-state.js";
import { isWebSocketUpgrade, webSocketErrorStatus } from "./web-socket.js";

const commonNameIgnoredText =
  "CommonName of client sending a request against gateway will be ignored and not used as expected";

interface RouterOptions {
  readonly gateway: Gateway | undefined;
  /** Handlers for /health, /metrics and the other non-gateway paths. */
  readonly handlers: ReadonlyMap<string, Handler>;
  readonly state: () => ServerState;
  readonly logger: Logger;
  /** Origins from which browsers may send requests. "*" allows any. */
  readonly corsOrigins: readonly string[];
  /** Host names allowed over plain HTTP. "*" or an empty list allows any. */
  readonly hostWhitelist: readonly string[];
  readonly serverVersion: string;
  /** Resolves once the member serves clients. As in etcd, requests wait until then. */
  readonly ready: Promise<void>;
  /** Replaces `ready` for health probes, which do not need the cluster to have a version. */
  readonly probesReady?: Promise<void>;
}

export class Router implements HttpHandlers {
  readonly #options: RouterOptions;
  readonly #mux: Mux;

  constructor(options: RouterOptions) {
    this.#options = options;
    const version: Handler = (request) => this.#version(request);
    this.#mux = new Mux(new Map([...options.handlers, ["/version", version]]));
  }

  /** Handles a request. Returns undefined if the client has disconnected. */
  async handle(request: HttpRequest): Promise<HttpResponse | undefined> {
    const { ready, probesReady = ready } = this.#options;
    await (isProbePath(request.path) ? probesReady : ready);
    const decoded = decodePath(request.path);
    if (decoded === undefined) return malformed();
    const isOld = decoded.startsWith(oldGatewayPrefix);
    const path = isOld ? rewriteLegacyPath(request.path) : request.path;
    const host = hostName(request.header("host"));
    if (!isSecure(request) && !this.#isHostAllowed(host)) return this.#misdirected(host);
    if (this.#wouldIgnoreCommonName(request, rewriteLegacyPath(decoded))) return plainError(400, commonNameIgnoredText);
    const cors = this.#corsHeaders(request.header("origin"));
    if (request.method === "OPTIONS") return { status: 200, headers: cors, body: "" };
    const response = await this.#route(request, path, rewriteLegacyPath(decoded));
    return response && { status: response.status, body: response.body, headers: [...cors, ...response.headers] };
  }

  /**
   * Returns how the request's body is consumed. A request stream is read in chunks, so that each request is handled as
   * it arrives.
   */
  bodyOf({ method, path }: Pick<HttpRequest, "method" | "path">): BodyUse {
    const { gateway } = this.#options;
    const decoded = decodePath(path);
    if (gateway === undefined || method !== "POST" || decoded === undefined) return "none";
    return gateway.bodyOf(rewriteLegacyPath(decoded));
  }

  /** Returns true if the request is a valid WebSocket handshake for a gateway path. */
  acceptsWebSocket(request: HttpRequest): boolean {
    const { gateway } = this.#options;
    if (gateway === undefined || decodePath(request.path) === undefined) return false;
    const path = rewriteLegacyPath(request.path);
    if (!path.startsWith(gatewayPrefix) || cleanPath(path) !== path) return false;
    if (!isSecure(request) && !this.#isHostAllowed(hostName(request.header("host")))) return false;
    return this.#isOriginAllowed(request) && isWebSocketUpgrade(request) && webSocketErrorStatus(request) === undefined;
  }

  async #route(request: HttpRequest, path: string, decoded: string): Promise<HttpResponse | undefined> {
    const { gateway } = this.#options;
    const clean = cleanPath(path);
    if (gateway && clean === "/v3") return redirect(request, gatewayPrefix);
    if (clean !== path) return redirect(request, clean);
    if (gateway && path.startsWith(gatewayPrefix)) {
      if (!this.#isOriginAllowed(request)) return foreignOrigin(request.header("origin"));
      if (isWebSocketUpgrade(request)) return webSocketErrorResponse(request);
      return gateway.handle(request, decoded);
    }
    return this.#mux.serve(request, decoded);
  }

  #version(request: HttpRequest): HttpResponse {
    if (request.method !== "GET") return methodNotAllowed();
    const { clusterVersion = "not_decided", storageVersion = "unknown" } = this.#options.state();
    const versions = { etcdserver: this.#options.serverVersion, etcdcluster: clusterVersion, storage: storageVersion };
    return { status: 200, headers: [jsonType], body: JSON.stringify(versions) };
  }

  #isHostAllowed(host: string): boolean {
    const { hostWhitelist } = this.#options;
    return hostWhitelist.length === 0 || hostWhitelist.includes("*") || hostWhitelist.includes(host);
  }

  /** Returns true unless the request may come from a web page that has no business with this member. */
  #isOriginAllowed(request: HttpRequest): boolean {
    const { corsOrigins, hostWhitelist } = this.#options;
    const origin = request.header("origin");
    if (origin === "" || corsOrigins.includes("*") || corsOrigins.includes(origin)) return true;
    // WebSocket libraries send the server's own address. So does a page whose public name has been rebound to it.
    const authority = request.header("host");
    const host = hostName(authority);
    const cannotBeRebound =
      isSecure(request) || isIP(host) !== 0 || !host.includes(".") || hostWhitelist.includes(host);
    return cannotBeRebound && origin.replace(/^\w+:\/\/|\/$/g, "") === authority;
  }

  /**
   * Returns true if a gateway request has a client certificate with a common name while authentication is enabled. That
   * name identifies a user only over gRPC, so the gateway's call would be anonymous.
   */
  #wouldIgnoreCommonName(request: HttpRequest, path: string): boolean {
    const { gateway, state } = this.#options;
    const isNamed = request.header("tls") === "named";
    return isNamed && gateway !== undefined && path.startsWith(gatewayPrefix) && state().isAuthOn;
  }

  #misdirected(host: string): HttpResponse {
    this.#options.logger.warn("rejecting HTTP request to prevent DNS rebinding attacks", { host });
    return plainError(
      421,
      `This member does not serve the host ${quoteText(host)} without TLS, because a web page could use an unknown name ` +
        `to reach it (DNS rebinding).\n` +
        `If the name is yours, connect over HTTPS, or add it to the member's --host-whitelist.`,
    );
  }

  #corsHeaders(origin: string): [string, string][] {
    const { corsOrigins } = this.#options;
    // A request without an origin gets the same headers as from etcd. Vary keeps a page from reading it from a cache.
    const isDefault = corsOrigins.length === 0 && origin === "";
    const allowed = isDefault || corsOrigins.includes("*") ? "*" : origin;
    if (!isDefault && !corsOrigins.includes(allowed)) return [];
    const headers: [string, string][] = [
      ["Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"],
      ["Access-Control-Allow-Origin", allowed],
      ["Access-Control-Allow-Headers", "accept, content-type, authorization"],
    ];
    return isDefault ? [...headers, ["Vary", "Origin"]] : headers;
  }
}

const foreignOrigin = (origin: string): HttpResponse =>
  plainError(
    403,
    `This member does not serve pages from ${quoteText(origin)}. To allow that, add the origin to its --cors.`,
  );

/** Returns true if the request arrived over TLS. The edge reports that in a header that clients cannot set. */
function isSecure(request: HttpRequest): boolean {
  return request.header("tls") !== "";
}

/** Returns the value of a Host header without its port. */
function hostName(host: string): string {
  const match = /^(?:\[([^\]]*)\]|([^:]*)):[0-9]*$/.exec(host);
  return match ? (match[1] ?? match[2]!) : host;
}

/** Rewrites the legacy /v3beta/ prefix to /v3/. */
function rewriteLegacyPath(path: string): string {
  return path.startsWith(oldGatewayPrefix) ? path.replace(oldGatewayPrefix, gatewayPrefix) : path;
}

/** Returns the response with which gorilla/websocket rejects a handshake. */
function webSocketErrorResponse(request: HttpRequest): HttpResponse {
  const status = webSocketErrorStatus(request) ?? 400;
  return plainError(status, statusTexts[status]!, ["Sec-Websocket-Version", "13"]);
}
