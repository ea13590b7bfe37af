/**
 * Connects to the first endpoint that responds. Attempts are staggered across all endpoints and retried with backoff.
 */
import type { ClientHttp2Session, ClientSessionOptions } from "node:http2";
import type { TlsDialer } from "./tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";
import { loadTlsDialer } from "./load-tls-dialer.js";

export interface Connected {
  readonly endpoint: string;
  readonly session: ClientHttp2Session;
}

/** Time to wait for an endpoint before the next one is tried concurrently. */
const headStartMs = 200;
const pauseMsMin = 50;
const pauseMsMax = 1000;
const windowBytes = 1 << 24;

export class Connector {
  /** The candidate endpoints for the next connection. */
  endpoints: readonly string[];
  readonly #tls: TlsOptions | undefined;
  #tlsDialer: TlsDialer | undefined;
  #first = 0;
  #lastError = "";
  #isClosed = false;

  constructor(endpoints: readonly string[], tls: TlsOptions | undefined) {
    this.endpoints = endpoints;
    this.#tls = tls;
  }

  /** The error message of the last failed connection attempt. */
  get lastError(): string {
    return this.#lastError;
  }

  /** The endpoint that the next connection tries first. */
  get next(): string {
    return this.endpoints[this.#first]!;
  }

  /** Makes the next connection start with the endpoint after this one. */
  avoid(endpoint: string): void {
    this.#first = (this.endpoints.indexOf(endpoint) + 1) % this.endpoints.length;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Retries until an endpoint responds. Throws if the connector is closed first. */
  async connect(): Promise<Connected> {
    for (let pauseMs = pauseMsMin; ; pauseMs = Math.min(pauseMsMax, pauseMs * 2)) {
      const connected = await this.#attempt();
      if (connected !== null) return connected;
      if (this.#isClosed) throw new Error("the client is closed");
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }

  async #attempt(): Promise<Connected | null> {
    const isSecure = (endpoint: string): boolean =>
      addressOf(endpoint, this.#tls !== undefined).url.startsWith("https:");
    try {
      if (this.endpoints.some(isSecure)) this.#tlsDialer ??= await loadTlsDialer(this.#tls);
    } catch (error) {
      this.#lastError = (error as Error).message;
      return null;
    }
    return this.#tryAll();
  }

  #tryAll(): Promise<Connected | null> {
    return new Promise((resolve) => {
      const order = this.endpoints.map((_, i) => this.endpoints[(this.#first + i) % this.endpoints.length]!);
      const sessions: ClientHttp2Session[] = [];
      let failed = 0;
      let isDone = false;
      let timer: NodeJS.Timeout | undefined;
      const startNext = (): void => {
        clearTimeout(timer);
        if (isDone || sessions.length === order.length) return;
        const endpoint = order[sessions.length]!;
        const session = this.#open(endpoint);
        sessions.push(session);
        if (sessions.length < order.length) timer = setTimeout(startNext, headStartMs);
        // Wait for the server's SETTINGS frame. A TCP connection alone proves nothing: the kernel accepts connections
        // for a hung process, and a load balancer accepts them for a dead one.
        session.once("remoteSettings", () => {
          isDone = true;
          clearTimeout(timer);
          for (const other of sessions) if (other !== session) other.destroy();
          session.setLocalWindowSize(windowBytes);
          resolve({ endpoint, session });
        });
        let errorText = "error reading server preface: EOF";
        session.once("error", (error: Error) => (errorText = dialText(error)));
        session.once("close", () => {
          if (isDone) return;
          this.#lastError = errorText;
          if (++failed === order.length) resolve(null);
          else startNext();
        });
      };
      startNext();
    });
  }

  #open(endpoint: string): ClientHttp2Session {
    const { url, path } = addressOf(endpoint, this.#tls !== undefined);
    const options: ClientSessionOptions = { settings: { enablePush: false, initialWindowSize: windowBytes } };
    if (url.startsWith("https:")) options.createConnection = () => this.#tlsDialer!.connect(url, path);
    else if (path !== undefined) options.createConnection = () => process.getBuiltinModule("node:net").connect(path);
    // Loaded lazily, because loading it takes longer than many commands take to run.
    const session = process.getBuiltinModule("node:http2").connect(url, options);
    // Each call receives the error through its own stream.
    session.on("error", () => {});
    session.setMaxListeners(0);
    return session;
  }
}

/**
 * Resolves an endpoint to a URL and an optional Unix socket path. https:// uses TLS and http:// does not. An endpoint
 * without a scheme uses TLS if TLS options are configured.
 */
function addressOf(endpoint: string, hasTls: boolean): { url: string; path?: string } {
  const unix = /^(unixs?):(?:\/\/)?(.*)$/.exec(endpoint);
  if (unix !== null) return { url: `${unix[1] === "unixs" || hasTls ? "https" : "http"}://localhost`, path: unix[2]! };
  if (endpoint.includes("://")) return { url: endpoint };
  return { url: `${hasTls ? "https" : "http"}://${endpoint}` };
}

/** Returns the endpoint's "host:port" if connecting needs neither TLS nor DNS, or null otherwise. */
export function plainAddress(endpoint: string, hasTls: boolean): string | null {
  const { url } = addressOf(endpoint, hasTls);
  return /^http:\/\/((?:localhost|[\d.]+|\[[\da-f:]+\]):\d+)\/?$/i.exec(url)?.[1] ?? null;
}

/** Formats a connection error in Go's wording, which is what operators search for. */
function dialText(error: Error): string {
  const { code, syscall, address, port } = error as NodeJS.ErrnoException & { address?: string; port?: number };
  if (error.message.startsWith("tls: ")) return `authentication handshake failed: ${error.message}`;
  if (syscall !== "connect" || address === undefined) return error.message;
  const goMessages = { ECONNREFUSED: "connection refused", EHOSTUNREACH: "no route to host", ETIMEDOUT: "i/o timeout" };
  const target =
    port === undefined ? `unix ${address}` : `tcp ${address.includes(":") ? `[${address}]` : address}:${port}`;
  return `dial ${target}: connect: ${goMessages[code as keyof typeof goMessages] ?? error.message}`;
}
